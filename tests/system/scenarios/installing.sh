# Sourced by systemd-test: `install`, `install --join`, an upgrade and `smb enable` are interrupted again and again, and
# each is finished by repeating it. Then an address comes late, a disk stops, and data_dir vanishes.
[ -c /dev/fuse ] || { skip_part "interrupted installations, whose shares need /dev/fuse"; return 0; }
samba_packages='samba samba-vfs-modules fuse3 smbclient restic'
fetch_packages nas "$samba_packages" || { skip_part "interrupted installations, since Samba could not be fetched"; return 0; }

after_each_step() { # PID OPTION...: a run whose output fails ends just after its first change
    target=$1 left=
    shift
    until [ "$left" = "$(on "$target" /root/trial install --dry-run "$@" 2>&1 | cksum)" ]; do
        left=$(on "$target" /root/trial install --dry-run "$@" 2>&1 | cksum)
        on "$target" /root/trial install "$@" >/dev/full 2>/dev/null || true
        interruption_count=$((interruption_count + 1))
        [ -z "$must_have_program" ] || on "$target" ralnode version || return 1
    done
}
killed_after() { # SECONDS PID COMMAND...: kills the command with all its processes
    seconds=$1 target=$2
    shift 2
    on "$target" timeout --signal KILL "$seconds" "$@" >/dev/null 2>&1 || true
}
as_earlier_build() { on "$1" sh -c 'echo "0.0.9 2026-01-01T00:00:00Z" >/opt/ralnode/_internal/share/build'; }
runs_new_code() { # PID
    on "$1" sh -c '! ls -l /proc/[0-9]*/exe 2>/dev/null | grep -q "ralnode (deleted)"' && ! on "$1" ls -d /opt/.ralnode-* 2>/dev/null
}
both_are_safe() { nodes "$attic" 2 && safe "$nas" && safe "$attic"; }
power_cycle_attic() {
    kill -9 "$attic"
    gone "$attic"
    until_true 30 not on "$nas" ip link show eth0
    boot attic; attic=$booted
    cable "$nas" 192.168.1.20 "$attic" 192.168.1.21
}
share_works() { on "$nas" smbclient //127.0.0.1/family --user 'teen%a long password' -c 'put /etc/hostname name'; }

add_disk nas; boot nas; nas=$booted
add_disk attic; boot attic; attic=$booted
cable "$nas" 192.168.1.20 "$attic" 192.168.1.21
options='--now --disk /mnt/disk1' must_have_program='' interruption_count=0

# shellcheck disable=SC2086 # several options
{
    must "the first machine's install is interrupted after each step" after_each_step "$nas" $options
    must "... which were many" test $interruption_count -ge 15
    must "... and a repetition finishes it" on "$nas" /root/trial install $options
    must "... with nine tenths of its disk" says 'shares 2.0 TB' on "$nas" ralnode capacity
    must "... and no code in output that is no terminal" not says ral1 on "$nas" /root/trial install $options 2>/dev/null
    on "$nas" sh -c 'head -c 3000000 /dev/urandom >/root/film; ralnode add /root/film' >/dev/null
    code=$(on "$nas" ralnode invite)

    for seconds in 0.9 1.2 1.5 1.8; do killed_after $seconds "$attic" /root/trial install $options --join "$code"; done
    power_cycle_attic
    must "the second machine's install is killed, and interrupted after each step" after_each_step "$attic" $options --join "$code"
    must "... and a repetition finishes it" says 'has reached nas' on "$attic" /root/trial install $options --join "$code"
    must "... without having founded a pool" not on "$attic" sh -c 'ls -d /mnt/disk1/ralnode/before-join-* 2>/dev/null'
    must "... and ralnode has not logged the code" not on "$attic" sh -c "journalctl | grep -q '$code'"
    must "... and neither has the JSON" not says "$code" on "$attic" /root/trial --json install $options --join "$code" 2>/dev/null
    must "the pool is healthy" until_true "$patience" both_are_safe
}

before=$(shown "$attic" MainPID)
must "a repeated install has nothing to do" says 'nothing to do' on "$attic" /root/trial install --now
must "... and restarts nothing" test "$(shown "$attic" MainPID)" = "$before"

on "$nas" systemctl --quiet mask nmbd
must "Samba is installed" on "$nas" sh -c \
    "DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-download --no-install-recommends $samba_packages 2>&1"
on "$nas" cp /etc/samba/smb.conf /root/smb.conf
for seconds in 0.3 0.5 0.7 0.9 1.2 1.6; do killed_after $seconds "$nas" ralnode smb enable; done
must "\`smb enable\` is killed again and again, and a repetition finishes it" on "$nas" ralnode smb enable
on "$nas" sh -c "echo 'a long password' | ralnode user add teen --write family --password-stdin >/dev/null"
must "... so that a user stores a file" until_true "$patience" share_works
on "$nas" systemctl --quiet disable ralnode-smb-pool-users
must "an enable that ended before its unit was enabled shows in the status" until_true 60 says 'has not finished' on "$nas" ralnode status
must "... and its remedy works" on "$nas" ralnode smb enable
on "$nas" cp /root/smb.conf /etc/samba/smb.conf
must "a replaced smb.conf shows in the status" until_true 60 says 'sudo ralnode smb mend' on "$nas" ralnode status --json
must "... and its remedy works" on "$nas" ralnode smb mend
must "... for the user too" until_true "$patience" share_works
must "the pool is healthy" until_true "$patience" both_are_safe

on "$nas" sh -c 'echo "a long password" >/root/password; echo another >/root/other; mkdir /mnt/usb'
set_up_copy() { on "$nas" ralnode offsite setup "$1" --password-file "/root/${2:-password}" --yes; }
must "an off-site copy is not set up on a disk that is not mounted" says 'not on a disk of its own' set_up_copy /mnt/usb/pool
must "... nor at an address that refuses" says 'cannot' set_up_copy sftp:nobody@127.0.0.1:pool
must "... and nothing is saved" not on "$nas" test -e /etc/ralnode/offsite.password
must "... nor on the disk of the pool" says 'not on a disk of its own' set_up_copy /mnt/disk1/copy
on "$nas" sh -c 'cd /run; mkdir low up work; mount -t overlay -o lowerdir=low,upperdir=up,workdir=work usb /mnt/usb'
must "on a mounted disk it is set up" says 'The first copy has started' set_up_copy '/mnt/usb/our 100% copy'
must "... and the unit completes a copy" until_true "$patience" says 'copy was made' on "$nas" ralnode offsite
must "... with its timer on" on "$nas" systemctl is-active --quiet ralnode-offsite.timer
must "... and a repetition checks it" says 'The password opens the repository' set_up_copy '/mnt/usb/our 100% copy'
must "... but replaces no password" says 'has another password' set_up_copy '/mnt/usb/our 100% copy' other

must_have_program=yes
as_earlier_build "$nas"
must "an upgrade is interrupted after each step" after_each_step "$nas" --now
must "... and a repetition finishes it" on "$nas" /root/trial install --now
must "... so that nothing runs old code" runs_new_code "$nas"
must "... and the node has announced its restart" says 'expects it back within 10' on "$nas" journalctl
must "... and the share works" until_true "$patience" share_works
for seconds in 1.0 1.3 1.6 1.9 2.2 2.6 3.0; do
    as_earlier_build "$attic"
    killed_after $seconds "$attic" /root/trial install --now
    must "after an upgrade was killed at $seconds s, the node runs" until_true 60 on "$attic" ralnode status
done
power_cycle_attic
on "$attic" mkdir /mnt/pool
as_earlier_build "$attic"
must "after a power cut, the upgrade says that the pool is ready" says 'The pool is ready for the upgrade' on "$attic" /root/trial install --now
must "... and nothing runs old code" runs_new_code "$attic"

on "$nas" mkdir /mnt/pool
on "$nas" systemd-run --quiet --unit by-hand ralnode mount /mnt/pool
must "a mount runs" until_true "$patience" on "$nas" test -e /mnt/pool/film
on "$nas" sh -c 'for library in /opt/ralnode/_internal/libpython*; do cp /dev/null /tmp/empty; mv /tmp/empty "$library"; done'
must "a damaged program does not run" not on "$nas" ralnode version 2>/dev/null
must "... and is replaced, with a note on the mount" says 'mount /mnt/pool` still runs the old program' on "$nas" /root/trial install
must "... which goes on working" on "$nas" cmp /mnt/pool/film /root/film

on "$attic" sed -i '/^data_dir/d' /etc/ralnode/ralnode.toml
on "$attic" systemctl restart ralnode 2>/dev/null || true
must "a vanished data_dir is a setting to restore" says 'Put data_dir = "/mnt/disk1/ralnode" back' on "$attic" ralnode status
must "... which doctor calls a fault" not on "$attic" ralnode doctor
must "... and install restores" says 'set data_dir to /mnt/disk1/ralnode' on "$attic" ralnode install --now

on "$attic" sed -i 's/^\[node\]/&\nlisten_host = "192.168.1.31"/' /etc/ralnode/ralnode.toml
must "a service whose address is missing does not hold systemd up" on "$attic" timeout 60 systemctl restart ralnode
must "... and --join does not take it for a clone" not says clone on "$attic" /root/trial install --join "$code" 2>/dev/null
must "... and the status says what it waits for" says 'waiting for the address 192.168.1.31' on "$attic" ralnode status
on "$attic" ip addr add 192.168.1.31/24 dev eth0
must "... and it starts once the address is there" until_true "$patience" both_are_safe
must "... without a failure" test "$(shown "$attic" NRestarts)" = 0

on "$nas" mkdir /srv/disk2
must "a further disk is added" on "$nas" ralnode disk add /srv/disk2 --same-disk --capacity 1GB
on "$nas" systemctl stop ralnode@disk2
must "... and when it stops, doctor names it" says 'the disk disk2 does not run' on "$nas" ralnode doctor --json
must "... and disk list has the remedy" says 'sudo systemctl enable --now ralnode@disk2' on "$nas" ralnode disk list --json
must "... which works" on "$nas" systemctl enable --now ralnode@disk2
must "the disk is back" until_true "$patience" safe "$nas"
on "$nas" ralnode --socket /run/ralnode-disk2/ralnode.sock stop --away 5 >/dev/null
must "an announced absence raises no alarm" until_true 30 says 'as was announced' on "$nas" ralnode doctor --json
switch_off
