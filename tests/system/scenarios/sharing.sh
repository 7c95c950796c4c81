# Sourced by systemd-test: a folder is shared through Debian's Samba, on a machine of its own.
[ -c /dev/fuse ] || { skip_part "SMB shares, which need /dev/fuse"; return 0; }
samba_packages='samba samba-vfs-modules fuse3 smbclient avahi-daemon avahi-utils wsdd2'
fetch_packages six "$samba_packages" || { skip_part "SMB shares, since Samba could not be fetched"; return 0; }
boot six; here=$booted
smb() { on "$here" smbclient //127.0.0.1/photos --user "$1%secret" -c "$2"; } # USER COMMANDS
fetched() { smb anna 'get holiday/film /root/fetched' && on "$here" sh -c 'cmp /root/film /root/fetched && rm /root/fetched'; }
share_add() { on "$here" ralnode smb add "$@" --user anna; }
as_teen() { on "$here" smbclient //127.0.0.1/family --user 'teen%a long password' -c "$1"; } # COMMANDS
teen_is_connected() { on "$here" smbstatus --processes | grep -q ralnode-smb-; }
connect_teen() {
    on "$here" systemd-run --quiet sh -c "sleep 600 | smbclient //127.0.0.1/family --user 'teen%a long password'"
    must "the user keeps a session open" until_true "$patience" teen_is_connected
}
odd_folder='50% [of] "all" $HOME; it'\''s'
no_shares() {
    on "$here" cmp /etc/samba/smb.conf /root/smb.conf && ! on "$here" grep ralnode-smb /etc/passwd /etc/group &&
        ! on "$here" sh -c 'ls -d /mnt/ralnode-smb /etc/samba/ralnode* /var/lib/samba/ralnode /etc/systemd/system/ralnode-smb* \
            /etc/systemd/system/*/ralnode-smb* 2>/dev/null | grep .'
}

for who in anna otto; do on "$here" useradd --create-home "$who"; done
installed "$here"
must "the service starts" on "$here" systemctl enable --now ralnode
must "without Samba, a share says how to install it" says 'apt install samba fuse3' share_add photos
on "$here" systemctl --quiet mask nmbd # it would wait for a network
on "$here" sh -c 'ip link add eth0 type veth peer name end && ip addr add 192.168.9.6/24 dev eth0 &&
    ip link set end up && ip link set eth0 up' # a cable that leads nowhere, for the announcements
must "... and that works" on "$here" sh -c \
    "DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-download --no-install-recommends $samba_packages 2>&1"
on "$here" cp /etc/samba/smb.conf /root/smb.conf
must "a folder is shared" says 'sudo smbpasswd -a anna' share_add photos
for who in anna otto; do on "$here" sh -c "printf 'secret\nsecret\n' | smbpasswd -s -a $who >/dev/null"; done
on "$here" sh -c 'head -c 3000000 /dev/urandom >/root/film'
must "... and its user stores a file" smb anna 'mkdir holiday; put /root/film holiday/film'
must "... which is in the pool" on "$here" sh -c 'ralnode cat photos/holiday/film | cmp - /root/film'
on "$here" ralnode mv photos renamed >/dev/null
must "a share follows its renamed folder" until_true "$patience" says renamed on "$here" ralnode smb list
must "... and has the file" until_true "$patience" fetched
must "another account is refused" says NT_STATUS_ACCESS_DENIED smb otto ls
must "... also at the mount point" not as_user otto test -r /mnt/ralnode-smb/photos
must "a folder with an odd name is shared" share_add "$odd_folder" --name odd
must "... and written" on "$here" smbclient //127.0.0.1/odd --user anna%secret -c 'put /etc/hostname name'
must "... under that very name" says six on "$here" ralnode cat "$odd_folder/name"
on "$here" systemctl kill -s KILL --kill-who=main ralnode-smb-odd
must "... and its share is removed, though the mount was killed" on "$here" ralnode smb remove odd
must "... with its mount point" test "$(on "$here" ls /mnt/ralnode-smb)" = photos

must "SMB is enabled for the pool's users" on "$here" ralnode smb enable
on "$here" sh -c "echo 'a long password' | ralnode user add teen --write family --password-stdin >/dev/null"
must "... and a new user stores a file" until_true "$patience" as_teen 'put /root/film film'
must "... but cannot change the password in Samba alone" says 'rejected to change the password' on "$here" sh -c \
    "printf 'a long password\nanother password\nanother password\n' | smbpasswd -s -r 127.0.0.1 -U \$(pdbedit -L | grep -o '^ralnode-smb-[0-9a-f]*')"
connect_teen
on "$here" ralnode user set teen --read family >/dev/null
must "... which ends with the right to write" until_true "$patience" not teen_is_connected
must "... and the user can only read" says NT_STATUS_ACCESS_DENIED as_teen 'put /root/film other'
connect_teen
on "$here" systemctl kill -s KILL --kill-who=main ralnode-smb-root-helper
must "... which ends with a killed helper" until_true "$patience" not teen_is_connected
must "... and systemd brings the share back" until_true "$patience" as_teen 'ls film'
on "$here" chmod -x /usr/bin/pdbedit
on "$here" ralnode user set teen --write family >/dev/null
must "a change that cannot be applied shows in the status" until_true "$patience" says pdbedit on "$here" ralnode status --json
must "... and the share is closed" not as_teen ls
on "$here" chmod +x /usr/bin/pdbedit
must "... until the cause is gone" until_true "$patience" as_teen 'put /root/film other'
must "a share for Time Machine is added" share_add mac --time-machine --quota 50MB
on "$here" systemctl restart smbd # it announces such shares only at its start
must "Avahi announces the machine" until_true 60 says SIX on "$here" avahi-browse -tp _smb._tcp
must "... and that share" until_true 60 says adVN=mac on "$here" avahi-browse -trp _adisk._tcp
must "wsdd2 listens for Windows" says wsdd2 on "$here" ss -lunp sport = 3702

on "$here" systemctl reboot || true
must "the machine goes down" until_true 60 not kill -0 "$here"
boot six; here=$booted
must "the share comes back by itself, with the file" until_true 60 fetched
must "... as does the users' share" until_true "$patience" as_teen 'ls film'
must "... and is listed as mounted" says '"is_mounted": true' as_user otto ralnode smb list --json

on "$here" systemctl stop ralnode-smb-photos
must "without the mount a client gets an error" says NT_STATUS smb anna 'put /root/film lost'
on "$here" umount /mnt/ralnode-smb/photos # the placeholder
must "... and nothing is written below it" test -z "$(on "$here" ls -A /mnt/ralnode-smb/photos)"
as_unit_of_0_3_0 "$here" ralnode-smb-photos
on "$here" systemctl start ralnode-smb-photos
before=$(shown "$here" MainPID ralnode-smb-photos)
must "an upgrade of the package" on "$here" /var/lib/dpkg/info/ralnode.postinst configure 0.1.0
must "... mends the unit" says smbd.service shown "$here" Before ralnode-smb-photos
must "... restarts the mount" test "$(shown "$here" MainPID ralnode-smb-photos)" -gt "$before"
on "$here" systemctl kill -s KILL --kill-who=main ralnode-smb-photos
must "kill -9 of the mount is healed by systemd" until_true 60 fetched
must "the users' share has outlasted the upgrade" until_true "$patience" as_teen 'ls film'

must "removing the package names the share" says 'Removed the share photos' on "$here" dpkg --force-unsafe-io -r ralnode
must "... and leaves Samba as it was" no_shares
if [ -x dist/ralnode ]; then
    must "the trial file takes the node over" on "$here" /root/trial install --now
    must "... and shares the folder again" share_add renamed --name photos
    must "... and serves the pool's users" on "$here" ralnode smb enable
    as_unit_of_0_3_0 "$here" ralnode-smb-photos
    on "$here" sh -c 'echo "0.0.9 2026-01-01T00:00:00Z" >/opt/ralnode/_internal/share/build'
    must "an upgrade by \`install\`" on "$here" /root/trial install
    must "... mends the unit" says smbd.service shown "$here" Before ralnode-smb-photos
    must "... and the share has the file" until_true 60 fetched
    must "\`ralnode uninstall\` names the share" says ralnode-smb-photos on "$here" ralnode uninstall
    must "... and leaves Samba as it was" no_shares
fi
kill -9 "$here"
