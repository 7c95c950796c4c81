# Sourced by systemd-test: a folder is shared through Debian's Samba, on a machine of its own.
[ -c /dev/fuse ] || { echo "skipped: SMB shares, which need /dev/fuse" >&2; return 0; }
samba_packages='samba samba-vfs-modules fuse3 smbclient'
fetch_packages six "$samba_packages" || { echo "skipped: SMB shares, since Samba could not be fetched" >&2; return 0; }
boot six; here=$booted
smb() { on "$here" smbclient //127.0.0.1/photos --user "$1%secret" -c "$2"; } # USER COMMANDS
fetched() { smb anna 'get holiday/film /root/fetched' && on "$here" sh -c 'cmp /root/film /root/fetched && rm /root/fetched'; }
share_add() { on "$here" ralnode smb add "$@" --user anna; }
odd_folder='50% [of] "all" $HOME; it'\''s'
no_shares() {
    on "$here" cmp /etc/samba/smb.conf /root/smb.conf &&
        ! on "$here" sh -c 'ls -d /mnt/ralnode-smb /etc/samba/ralnode* /etc/systemd/system/ralnode-smb* \
            /etc/systemd/system/*/ralnode-smb* 2>/dev/null | grep .'
}

for who in anna otto; do on "$here" useradd --create-home "$who"; done
installed "$here"
must "the service starts" on "$here" systemctl enable --now ralnode
must "without Samba, a share says how to install it" says 'apt install samba samba-vfs-modules fuse3' share_add photos
on "$here" systemctl --quiet mask nmbd # it would wait for a network
must "... and that works" on "$here" sh -c \
    "DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-download --no-install-recommends $samba_packages 2>&1"
on "$here" cp /etc/samba/smb.conf /root/smb.conf
must "a folder is shared" says 'sudo smbpasswd -a anna' share_add photos
for who in anna otto; do on "$here" sh -c "printf 'secret\nsecret\n' | smbpasswd -s -a $who >/dev/null"; done
on "$here" sh -c 'head -c 3000000 /dev/urandom >/root/film'
must "... and its user stores a file" smb anna 'mkdir holiday; put /root/film holiday/film'
must "... which is in the pool" on "$here" sh -c 'ralnode cat photos/holiday/film | cmp - /root/film'
on "$here" ralnode mv photos renamed >/dev/null
must "a share whose folder was renamed does not look empty" says NT_STATUS smb anna ls
on "$here" ralnode mv renamed photos >/dev/null
must "another account is refused" says NT_STATUS_ACCESS_DENIED smb otto ls
must "... also at the mount point" not as_user otto test -r /mnt/ralnode-smb/photos
must "a folder with an odd name is shared" share_add "$odd_folder" --name odd
must "... and written" on "$here" smbclient //127.0.0.1/odd --user anna%secret -c 'put /etc/hostname name'
must "... under that very name" says six on "$here" ralnode cat "$odd_folder/name"
on "$here" systemctl kill -s KILL --kill-who=main ralnode-smb-odd
must "... and its share is removed, though the mount was killed" on "$here" ralnode smb remove odd
must "... with its mount point" test "$(on "$here" ls /mnt/ralnode-smb)" = photos

on "$here" systemctl reboot || true
must "the machine goes down" until_true 60 not kill -0 "$here"
boot six; here=$booted
must "the share comes back by itself, with the file" until_true 60 fetched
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

must "removing the package names the share" says 'Removed the share photos' on "$here" dpkg --force-unsafe-io -r ralnode
must "... and leaves Samba as it was" no_shares
if [ -x dist/ralnode ]; then
    must "the trial file takes the node over" on "$here" /root/trial install --now
    must "... and shares the folder again" share_add photos
    as_unit_of_0_3_0 "$here" ralnode-smb-photos
    on "$here" sh -c 'echo "0.0.9 2026-01-01T00:00:00Z" >/opt/ralnode/_internal/share/build'
    must "an upgrade by \`install\`" on "$here" /root/trial install
    must "... mends the unit" says smbd.service shown "$here" Before ralnode-smb-photos
    must "... and the share has the file" until_true 60 fetched
    must "\`ralnode uninstall\` names the share" says ralnode-smb-photos on "$here" ralnode uninstall
    must "... and leaves Samba as it was" no_shares
fi
kill -9 "$here"
