# Sourced by systemd-test: boots machines, runs commands on them, and says what holds.
# Usage: . tests/system/machines/tree.sh; debian_tree SUITE; . tests/system/machines/booted.sh
machines=
patience=300 # seconds for something that normally takes a few, on a computer that may be very busy
groups="memory pids cpu systemd unified"
[ ! -e /sys/fs/cgroup/cgroup.controllers ] || groups=.

own_group() { # HIERARCHY: this script's control group. Machines go below it, so that its limits hold for them
    case $1 in . | unified) controller= ;; systemd) controller=name=systemd ;; *) controller="$1\(,[a-z]*\)*" ;; esac
    echo "/sys/fs/cgroup/$1$(sed -n "s/^[0-9]*:$controller://p" "/proc/$$/cgroup")"
}
switch_off() { # all machines
    for pid in $machines; do kill -9 "$pid" 2>/dev/null || true; done
    for pid in $machines; do gone "$pid" || true; done
    machines=
}
leave() {
    switch_off
    for group in $groups; do
        find "$(own_group "$group")"/ralnode-test-$$-* -depth -type d -exec rmdir {} + 2>/dev/null || true
    done
    for folder in "$place"/*/; do umount -l "$folder" 2>/dev/null || true; done
    rm -rf "$place"
}
gone() { # PID: whether it has ended within 10 s
    for _ in $(seq 50); do
        kill -0 "$1" 2>/dev/null || return 0
        sleep 0.2
    done
    return 1
}

# Control groups have the number of this run in their names: one that an earlier run left behind still has its address filters.
boot() { # NAME; the pid of its systemd in $booted. A name that was booted before boots with what it had written
    if [ ! -d "$place/$1/up" ]; then # kept here, outside the machine's own namespace, to outlive it
        mkdir -p "$place/$1"
        mount -t tmpfs tmpfs "$place/$1"
        mkdir "$place/$1/up" "$place/$1/work" "$place/$1/root"
    fi
    folders=$(for group in $groups; do [ ! -d "/sys/fs/cgroup/$group" ] || echo "$(own_group "$group")/ralnode-test-$$-$1"; done)
    for folder in $folders; do mkdir -p "$folder"; done
    ( # starts no program before unshare: its first child is taken for the machine
        for folder in $folders; do echo 0 >"$folder/cgroup.procs"; done
        exec unshare --mount --pid --ipc --uts --cgroup --net --fork --kill-child \
            sh tests/system/machines/machine.sh "$1" "$place/$1" "$base" "$package"
    ) </dev/null >>"$place/$1.log" 2>&1 &
    above=$!
    booted=
    for _ in $(seq $((patience * 10))); do
        booted=$(cat "/proc/$above/task/$above/children" 2>/dev/null | tr -d ' ')
        [ -z "$booted" ] && [ -e "/proc/$above" ] || break
        sleep 0.1
    done
    [ -n "$booted" ] || { cat "$place/$1.log" >&2; cannot "no machine could be started"; }
    machines="$machines $booted"
    must "machine $1 boots" until_true "$patience" up "$booted"
    on "$booted" ip link set lo up
}
add_disk() ( # NAME: before its first boot, gives a machine a second file system of 2 TB, which fstab mounts at /mnt/disk1
    overlay_of "$place/$1"
    mount -o remount,size=2T "$place/$1" # only what is written takes memory
    umask 022
    mkdir -p "$place/$1/disk/low" "$place/$1/disk/up" "$place/$1/disk/work" "$root/mnt/disk1"
    echo '/.disk1 /mnt/disk1 none bind 0 0' >>"$root/etc/fstab"
    umount "$root"
)
fetch_packages() ( # NAME PACKAGES: a machine has no network, so they are fetched into its tree before it boots
    overlay_of "$place/$1"
    trap 'umount "$root"' EXIT
    mount --bind /dev "$root/dev"
    trap 'umount "$root/dev" "$root"' EXIT
    chroot "$root" sh -c "apt-get update -qq && apt-get install -qq -y --download-only --no-install-recommends $2"
) </dev/null >/dev/null
cable() { # PID ADDRESS PID ADDRESS: a wire between two machines
    ip link add ral-one netns "$1" type veth peer name ral-two netns "$3"
    plug "$1" ral-one "$2"
    plug "$3" ral-two "$4"
}
plug() { # PID DEVICE ADDRESS
    on "$1" ip link set "$2" name eth0
    on "$1" ip addr add "$3/24" brd + dev eth0
    on "$1" ip link set eth0 up
}
on() { # PID COMMAND...
    pid=$1
    shift
    nsenter -t "$pid" -m -u -i -n -p -C -r -w /usr/bin/env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/root \
        "$@" </dev/null
}
into() { # PID FILE: standard input becomes a file that only root reads
    nsenter -t "$1" -m -u -i -n -p -C -r -w /bin/sh -c "umask 077; mkdir -p \"\$(dirname $2)\"; cat >$2"
}
until_true() { # SECONDS COMMAND...
    end=$(($(date +%s) + $1))
    shift
    until "$@" >/dev/null 2>&1; do
        [ "$(date +%s)" -lt "$end" ] || return 1
        sleep 0.2
    done
}
must() { # WORDS COMMAND...
    said=$1
    shift
    if "$@" >/dev/null; then echo "ok    $said"; else
        echo "WRONG $said" >&2
        for pid in $machines; do on "$pid" journalctl -u 'ralnode*' -n 30 --no-pager >&2 2>/dev/null || true; done
        exit 1
    fi
}
says() { # TEXT COMMAND...: whether it prints that, whatever its exit code
    text=$1
    shift
    "$@" >"$place/said" 2>&1 || true
    grep -qF -- "$text" "$place/said" || { cat "$place/said" >&2; return 1; }
}
not() { ! "$@"; }
up() { # PID: until machine.sh has become systemd, its root and its /run are still the host's
    [ "$(cat "/proc/$1/comm")" = systemd ] && on "$1" systemctl is-system-running 2>/dev/null | grep -qE 'running|degraded'
}
shown() { on "$1" systemctl show -p "$2" --value "${3:-ralnode}"; } # PID PROPERTY [UNIT]
