# Sourced by systemd-test: a machine with two disks is renamed, and stays one machine.
status_of() { on "$1" ralnode status --json; } # PID
hosts_of() { on "$1" ralnode nodes --json | grep -o '"host": "[^"]*"'; }
counts_as() { # PID NODES MACHINES: whether that many nodes are online, on that many hosts
    [ "$(on "$1" ralnode nodes --json | grep -o '"liveness": "alive"' | wc -l)" = "$2" ] &&
        [ "$(hosts_of "$1" | sort -u | wc -l)" = "$3" ]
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
switch_off
