# Boots blank Debian 13 machines with a real systemd on a network of their own, and keeps them until it is terminated.
# Usage: sh tests/system/lab.sh FOLDER NAME=ADDRESS...   (as root; exits with 77 and the reason where that cannot be)
# Once it has printed "ready", `FOLDER/NAME COMMAND` runs a shell command there as the user `owner`, who may use sudo and has
# the executable and the package from dist/ in their home. Each /24 is a site, and only WireGuard's port passes between sites.
# Each machine has a second file system at /mnt/disk1. `FOLDER/reboot NAME` shuts a machine down and boots it again.
# `FOLDER/cut NAME` cuts its power, and `FOLDER/boot NAME` switches it on again. `FOLDER/switch COMMAND` runs a shell command
# in the network between the machines, which has a bridge for each site and the device to-NAME for each machine's cable.
# RALNODE_SUITE=bookworm boots Debian 12 instead. RALNODE_LAB_BARE=yes leaves out all programs beyond the base system.
set -eu
cd "$(dirname "$0")/../.."
. tests/system/machines/tree.sh
debian_tree "${RALNODE_SUITE:-trixie}"
if [ "$1" != inside ]; then
    [ -x dist/ralnode ] || cannot "no executable: sh packaging/build makes one"
    [ -z "${RALNODE_LAB_BARE:-}" ] || exec unshare --mount --net --propagation private sh tests/system/lab.sh inside "$@"
    [ -c /dev/fuse ] && [ -c /dev/net/tun ] || cannot "the machines need /dev/fuse and /dev/net/tun"
    # The machines reach no mirror, so what they may install waits in apt's cache.
    cached='samba ^samba-vfs-(modules|glusterfs)$ fuse3 avahi-daemon wsdd2 restic chromium libnss-mdns'
    if ! grep -qsxF "$cached" "$base-lab/.equipped"; then
        rm -rf "$base-lab"
        cp -a "$base" "$base-lab"
        echo 'APT::Install-Recommends "false"; DPkg::Options { "--force-unsafe-io"; };' >"$base-lab/etc/apt/apt.conf.d/lab"
        chroot "$base-lab" sh -ec 'export DEBIAN_FRONTEND=noninteractive; apt-get update
            apt-get install -y curl jq iputils-ping wireguard-go wireguard-tools smbclient rclone
            apt-get install -y --download-only $1
            : >/etc/machine-id; : >/etc/resolv.conf; rm -f /var/lib/dbus/machine-id
            echo "$1" >/.equipped' sh "$cached" </dev/null >/dev/null || cannot "the packages could not be fetched"
    fi
    exec unshare --mount --net --propagation private sh tests/system/lab.sh inside "$@"
fi
entrances=$2
shift 2
[ -n "${RALNODE_LAB_BARE:-}" ] || base=$base-lab
place=$(mktemp -d /var/tmp/ralnode-lab-XXXXXX)
. tests/system/machines/booted.sh
trap leave EXIT
trap 'exit 130' INT TERM

ip link set lo up
echo 1 >/proc/sys/net/ipv4/ip_forward # this script's own network namespace is the router between the sites
ip rule add priority 1 iif lo lookup main
ip rule add priority 2 ipproto udp dport 51820 lookup main
ip rule add priority 3 blackhole

connect() { # PID NAME ADDRESS
    site=${3%.*}
    if ! ip link show "$site" >/dev/null 2>&1; then
        ip link add name "$site" type bridge mcast_snooping 0
        ip addr add "$site.1/24" dev "$site"
        ip link set "$site" up
    fi
    ip link delete "to-$2" 2>/dev/null || true # the wire from before a reboot
    ip link add name "to-$2" type veth peer name wire netns "$1"
    ip link set "to-$2" master "$site" up
    plug "$1" wire "$3"
    on "$1" ip route add default via "$site.1"
    # A full Debian 13 lets users ping through linux-sysctl-defaults, which this minimal tree lacks.
    nsenter -t "$1" -n sh -c 'echo 0 65535 >/proc/sys/net/ipv4/ping_group_range'
}

switch_on() { # NAME
    name=$1
    boot "$name"
    echo "$booted" >"$place/$name.pid"
    connect "$booted" "$name" "$(sed -n "s/ $name$//p" "$place/hosts")"
    into "$booted" /etc/hosts <"$place/hosts"
    printf 'Defaults !use_pty\nowner ALL=(ALL) NOPASSWD: ALL\n' | into "$booted" /etc/sudoers.d/owner
    on "$booted" sh -ec "chmod 644 /etc/hosts; mkdir /dev/net; mknod /dev/net/tun c 10 200
        [ -d /home/owner ] || useradd --create-home --shell /bin/bash owner
        cd /home/owner; mv /root/trial ralnode; mv /root/ralnode.deb ${package##*/}; chown owner: ralnode ralnode*.deb"
    cat >"$entrances/$name" <<END
#!/bin/sh
exec nsenter -t $booted -m -u -i -n -p -C -r -w /usr/bin/setpriv --reuid owner --regid owner --init-groups \\
    /usr/bin/env -i -C /home/owner HOME=/home/owner USER=owner LANG=C.UTF-8 TERM="\${TERM:-dumb}" \\
    PATH=/usr/local/bin:/usr/bin:/bin bash -c "\$*"
END
    chmod +x "$entrances/$name"
}

mkdir -p "$entrances"
printf '%s\n' localhost=127.0.0.1 "$@" | sed 's/\(.*\)=\(.*\)/\2 \1/' >"$place/hosts"
for machine in "$@"; do
    add_disk "${machine%=*}"
    switch_on "${machine%=*}"
done
mkfifo "$place/reboots" "$place/rebooted"
for action in reboot cut boot; do
    printf '#!/bin/sh\necho %s "$1" >%s/reboots\nexec timeout %s cat %s/rebooted\n' $action "$place" "$patience" "$place" \
        >"$entrances/$action"
done
printf '#!/bin/sh\nexec nsenter -t %s -n sh -c "$*"\n' $$ >"$entrances/switch"
chmod +x "$entrances/reboot" "$entrances/cut" "$entrances/boot" "$entrances/switch"
echo ready
while read -r action machine <&3; do
    former=$(cat "$place/$machine.pid")
    case $action in
    reboot) on "$former" systemctl poweroff 2>/dev/null || true ;;
    cut) ip link set "to-$machine" down && kill -9 "$former" ;; # the cable first, so that no connection is closed in order
    esac
    until_true "$patience" gone "$former"
    machines=$(echo "$machines " | sed "s/ $former / /")
    [ "$action" = cut ] || switch_on "$machine" >/dev/null 3<&-
    : >"$place/rebooted"
done 3<>"$place/reboots"
