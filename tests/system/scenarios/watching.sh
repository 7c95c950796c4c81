# Sourced by systemd-test: the service reads watched folders through ralnode-reader.service, on a machine of its own.
boot five; here=$booted
for who in anna otto; do on "$here" useradd --create-home --key HOME_MODE=0700 "$who"; done
installed "$here"
must "the service starts" on "$here" systemctl enable --now ralnode
stored() { until_true 40 on "$here" ralnode cat "$1"; }
left_out() { until_true 90 says "$1" on "$here" ralnode watch left-out; }
status_says() { until_true 120 says "$1" on "$here" ralnode status; }
up_to_date() { until_true 60 says 'up to date' on "$here" ralnode watch list; }
has_acls() { [ -n "$(on "$here" getfacl -Rsp "$1")" ]; }
sandbox() { unit=$1; shift; on "$here" nsenter -m -n -t "$(shown "$here" MainPID "$unit")" "$@"; }

on "$here" usermod --append --groups ralnode anna
as_user anna sh -c 'umask 077; mkdir ~/Letters; cd ~/Letters; mkdir disk .ssh; echo first >first; echo key >.ssh/id
    head -c 5000000 /dev/urandom >large; ln -s /etc/passwd link'
on "$here" install -o otto -m 0600 /etc/hostname /home/anna/Letters/ottos
before=$(shown "$here" MainPID)
must "a member of the group is told to watch a folder with sudo" says 'sudo ralnode watch add' as_user anna ralnode watch add /home/anna/Letters
must "... which is one command" says 'as anna' by_sudo ralnode watch add /home/anna/Letters
must "... that does not restart the node" test "$(shown "$here" MainPID)" = "$before"
for name in first large; do must "... and stores the private file $name" stored "Letters/$name"; done
as_user anna sh -c 'cd ~/Letters; t=$(mktemp -p .); echo second >$t; mv $t first'
must "a private file that is saved by renaming gets a new version" until_true 40 says second on "$here" ralnode cat Letters/first
must "no ACL is set" not has_acls /home/anna
must "... and no mode has changed" test "$(on "$here" stat -c %a /home/anna/Letters/first)" = 600
must "the node does not see the folder" not sandbox ralnode test -e /home/anna/Letters
must "the reader cannot write there" not sandbox ralnode-reader touch /home/anna/Letters/written
must "... and has no network" test "$(on "$here" readlink "/proc/$(shown "$here" MainPID ralnode-reader)/ns/net")" != "$(on "$here" readlink /proc/1/ns/net)"
must "its socket is for the node alone" test "$(on "$here" stat -c %a:%U /run/ralnode.reader)" = 600:ralnode
must "keys are listed" left_out '.ssh: it holds private keys'
must "... and so are other users' files" left_out 'ottos: its owner'
for name in .ssh/id ottos; do must "... and $name is not stored" not on "$here" ralnode cat "Letters/$name" 2>/dev/null; done
on "$here" sh -c 'cd /home/anna/Letters; mount -t tmpfs tmpfs disk; echo mounted >disk/file'
must "a disk that is mounted later is listed" left_out 'it was mounted after'
must "all of these can be asked for" by_sudo ralnode watch add /home/anna/Letters --private-keys --other-users
for name in .ssh/id ottos disk/file; do must "... and $name is stored" stored "Letters/$name"; done
must "the disk can be unmounted" until_true 20 on "$here" umount /home/anna/Letters/disk
on "$here" rmdir /home/anna/Letters/disk
on "$here" ralnode rm --now --yes Letters/first >/dev/null
must "a file that is removed from the pool is listed" left_out 'first: it was removed from the pool'
must "... and stays out when the excludes change" says 'still left out: 1 file' by_sudo ralnode watch add /home/anna/Letters --exclude '*.tmp'
must "... and repeating the command stores it again" says 'storing 1 file again' by_sudo ralnode watch add /home/anna/Letters
must "... so that it can be read" stored Letters/first

on "$here" systemctl stop ralnode-reader.socket
must "a reader that is down shows in the status" status_says 'cannot be watched'
must "... with its remedy" left_out 'systemctl restart ralnode-reader.socket'
on "$here" systemctl restart ralnode-reader.socket
must "... which helps" up_to_date
on "$here" mv /home/anna/Letters /home/anna/Post
as_user anna ln -s /home/otto /home/anna/Letters
must "a link in the folder's place is not followed" left_out 'a link or a file is in its place'
as_user anna rm /home/anna/Letters
must "a moved folder" by_sudo ralnode watch move /home/anna/Letters /home/anna/Post
as_user anna sh -c 'umask 077; echo later >~/Post/.ssh/later'
must "... is read as before" stored Letters/.ssh/later
must "the folder is removed" until_true 60 by_sudo ralnode watch remove /home/anna/Post
must "... with its grant" not on "$here" test -e /etc/ralnode/ralnode.grants

# What `watch add` of release 0.2.0 left behind.
as_user anna sh -c 'umask 077; mkdir ~/Old; echo old >~/Old/old'
by_sudo ralnode watch add /home/anna/Old >/dev/null 2>&1
must "another folder is watched" stored Old/old
on "$here" sh -c 'systemctl stop ralnode; rm /etc/ralnode/ralnode.grants; setfacl -R -m u:ralnode:rX,d:u:ralnode:rX /home/anna/Old'
echo '{"/home/anna/Old": []}' | into "$here" /etc/ralnode/ralnode.folders
printf '[Service]\nProtectHome=tmpfs\nBindReadOnlyPaths="-/home/anna/Old"\n' |
    into "$here" /etc/systemd/system/ralnode.service.d/51-watched-folders.conf
on "$here" sh -c 'systemctl daemon-reload; systemctl start ralnode'
must "a folder with the ACLs of 0.2.0 loses them by itself" until_true 120 not has_acls /home/anna/Old
must "... and its bind mount" until_true 20 not on "$here" test -e /etc/systemd/system/ralnode.service.d/51-watched-folders.conf
as_user anna sh -c 'umask 077; echo new >~/Old/new'
must "... and is read as its owner" stored Old/new

on "$here" sh -c 'printf "[node]\ncapacity = \"200 MiB\"\ndisk_floor = \"64 MiB\"\ntransport_port = 10091\ngossip_port = 9091\npage_port = 9081\n[gateway.ipfs]\nport = 0\ntls_port = 0\n" >/etc/ralnode/attic.toml'
must "an instance of the template starts" on "$here" systemctl start ralnode@attic
as_user otto sh -c 'umask 077; mkdir ~/Notes; echo note >~/Notes/note'
attic() { on "$here" ralnode --socket /run/ralnode-attic/ralnode.sock "$@"; }
must "... watches another user's folder" attic watch add /home/otto/Notes
must "... and stores it" until_true 40 attic cat Notes/note
must "the package is purged" on "$here" dpkg --force-unsafe-io --purge ralnode
must "... and the reader has ended" not on "$here" systemctl is-active --quiet ralnode-reader.service ralnode-reader.socket
must "... and its grants are gone" not on "$here" sh -c 'ls /etc/ralnode/*.grants /run/ralnode.reader 2>/dev/null | grep .'
kill -9 "$here"
