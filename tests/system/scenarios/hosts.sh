# Sourced by systemd-test: a machine with two disks is renamed, and stays one machine. Then it is cloned, and the copy
# becomes a second machine.
status_of() { on "$1" ralnode status --json; } # PID
hosts_of() { on "$1" ralnode nodes --json | grep -o '"host": "[^"]*"'; }
counts_online() { [ "$(on "$1" ralnode nodes --json | grep -o '"liveness": "alive"' | wc -l)" = "$2" ]; } # PID NODES
counts_as() { # PID NODES MACHINES: whether that many nodes are online, on that many hosts
    counts_online "$1" "$2" && [ "$(hosts_of "$1" | sort -u | wc -l)" = "$3" ]
}
restart() { # PID UNIT...
    where=$1
    shift
    on "$where" systemctl reset-failed && on "$where" systemctl restart "$@"
}
stays_one() { until_true 60 counts_as "$nas" 2 1 && sleep 3 && counts_as "$nas" 2 1; }
shut_down() { on "$1" systemctl poweroff || true; until_true 60 not kill -0 "$1"; }
disk_file=/etc/ralnode/disk1.toml

add_disk nas
boot nas; nas=$booted
must "the service is installed" on "$nas" /root/trial install --now
first_host=$(hosts_of "$nas")
on "$nas" hostname renamed
must "a disk is added after a change of the host name" on "$nas" ralnode disk add /mnt/disk1 --capacity 300MB
must "... and belongs to the same machine" stays_one
must "... whose host is on no disk" not on "$nas" grep -r "$(echo "$first_host" | cut -d'"' -f4)" /etc
on "$nas" sh -c 'echo 0123456789abcdef0123456789abcdef >/etc/machine-id'
for units in ralnode ralnode@disk1 'ralnode ralnode@disk1'; do
    # shellcheck disable=SC2086 # several units
    restart "$nas" $units
    must "after a change of the machine id, it stays one machine through a restart of $units" stays_one
done
on "$nas" systemctl stop ralnode ralnode@disk1
restart "$nas" ralnode@disk1
restart "$nas" ralnode
must "... and through a stop of both" stays_one
must "... with its first host" test "$(hosts_of "$nas" | sort -u)" = "$first_host"

on "$nas" sed -i "/^gossip_port/a host = \"$(echo "$first_host" | cut -d'"' -f4)\"" $disk_file # as release 0.6.0 did
shut_down "$nas"
boot nas; nas=$booted
must "after a reboot, a disk ignores the host that \`disk add\` used to save" stays_one
must "... and the host is derived anew" test "$(hosts_of "$nas" | sort -u)" != "$first_host"

on "$nas" sh -c 'rm /run/ralnode.host; hostname again' # as if the nodes had been started by an earlier release
restart "$nas" ralnode
must "a node that finds no shared host takes that of the running one" stays_one

on "$nas" sed -i 's/"host": "[0-9a-f]*"/"host": "ffffffffffffffff"/' /run/ralnode.host
restart "$nas" ralnode@disk1
must "nodes on one kernel with different hosts are noticed inside the sandbox" until_true 60 says 'shares a computer' status_of "$nas"
restart "$nas" ralnode
must "... until both have the same host" stays_one

on "$nas" sed -i '/^\[node\]/a host = "rack"' /etc/ralnode/ralnode.toml
restart "$nas" ralnode
must "after the owner sets a host, a restart of the main node is enough" stays_one
must "... for both to have it" test "$(hosts_of "$nas" | sort -u)" = '"host": "rack"'
on "$nas" sed -i '/^host = "rack"/d' /etc/ralnode/ralnode.toml
restart "$nas" ralnode@disk1
must "after the owner removes it, a restart of the disk is enough" stays_one
must "... for both to lose it" not says rack hosts_of "$nas"

# --- a clone, which has the original's host name and machine id

shut_down "$nas"
add_disk copy
cp -a "$place/nas/up/." "$place/copy/up/"
cp -a "$place/nas/disk/up/." "$place/copy/disk/up/"
boot copy; copy=$booted
on "$copy" sh -c 'systemctl stop ralnode ralnode@disk1; hostname nas; rm /run/ralnode.host'
restart "$copy" ralnode ralnode@disk1
copy_started=$(date +%s)
boot nas; nas=$booted
must "the original runs beside its copy" stays_one
must "... and both have one host" test "$(hosts_of "$nas" | sort -u)" = "$(hosts_of "$copy" | sort -u)"
for pid in $nas $copy; do
    on "$pid" sh -c "echo $pid >/root/note-$pid; ralnode add /root/note-$pid" >/dev/null
done
has_run_long() { [ "$(date +%s)" -gt $((copy_started + 70)) ]; }
until_true 90 has_run_long
on "$nas" systemctl stop ralnode ralnode@disk1
cable "$nas" 10.77.0.1 "$copy" 10.77.0.2
on "$copy" systemctl stop ralnode@disk1 # it would pass the original's changes on to the copy
restart "$nas" ralnode
code_of() { on "$1" ralnode invite --json | sed -n 's/.*"code": "\([^"]*\)".*/\1/p'; }
remedy='`sudo ralnode install --new-node` on the copy'
must "join on the copy names the remedy" says "$remedy" on "$copy" ralnode join "$(code_of "$nas")"
must "... and fails" not on "$copy" ralnode join "$(code_of "$nas")"
sleep 12
must "the original started later, and keeps running since the copy lacks its file" on "$nas" ralnode cat "note-$nas"
for pid in $nas $copy; do
    must "the status names the remedy" says "$remedy" status_of "$pid"
    must "... and so does the doctor" says "$remedy" on "$pid" ralnode doctor --json
    must "... and the log" says "$remedy" on "$pid" journalctl -u ralnode --no-pager
done
restart "$copy" ralnode@disk1
must "without a terminal the remedy is refused" says 'already has a node' on "$copy" sudo ralnode install --new-node
keys() { on "$copy" find /var/lib /mnt/disk1 -name identity.key -exec sha256sum {} + | cut -d' ' -f1 | sort; }
keys >"$place/keys"
typed() { on "$copy" sh -c "echo $1 | script -qec 'sudo ralnode install --new-node' /dev/null"; } # ANSWER
must "in a terminal it asks" says 'Nothing was changed' typed n
must "... and after a yes it says how to add the disk again" says 'sudo ralnode disk add /mnt/disk1' typed y
cat "$place/said"
must "... and the disk's old node is off" not on "$copy" systemctl is-active --quiet ralnode@disk1
must "... and the new node is alone" counts_as "$copy" 1 1
on "$copy" systemctl disable --now ralnode # as an interrupted run leaves it
must "a second run does no harm" on "$copy" sudo ralnode install --new-node --yes --now
must "... and both old nodes are kept" test "$(keys | grep -cFf "$place/keys")" = 2
restart "$nas" ralnode@disk1
must "the copy joins" says 'has joined' on "$copy" sudo ralnode join "$(code_of "$nas")"
must "... and adds its disk" on "$copy" sudo ralnode disk add /mnt/disk1 --capacity 300MB
must "the pool has four disks on two machines" until_true 60 counts_as "$nas" 4 2
must "... and the copy reads the original's file" until_true 60 on "$copy" ralnode cat "note-$nas"
shut_down "$copy"
boot copy; copy=$booted
must "after a reboot the copy's two nodes are one machine" until_true 60 counts_online "$copy" 2
must "... and the pool still has two" test "$(hosts_of "$copy" | sort -u | wc -l)" = 2
switch_off
