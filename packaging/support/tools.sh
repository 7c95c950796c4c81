# Sourced by check, interop and bench: installs the outside programs that tests drive. Downloads are kept in $tools, outside
# the checkout; tests/support/interop/tools.py looks there too. What cannot be had is named, and its tests are skipped.
# Usage: . packaging/support/python.sh; . packaging/support/tools.sh; install_tools
KUBO=0.40.1
CONFORMANCE=0.13.2
HELIA='node@22 helia@7.1.15 @helia/http@4.0.7 @helia/unixfs multiformats'
# The build and the quick tests need these.
BASIC_PACKAGES='acl binutils ca-certificates gcc git iproute2 libc6-dev libheif1'
CI_PACKAGES='
    btrfs-progs chromium chromium-headless-shell curl debootstrap default-jdk-headless e2fsprogs exfat-fuse exfatprogs
    fuse3 jq libfaketime libnss3-tools litmus mergerfs ntfs-3g rclone restic rsync samba samba-vfs-modules smbclient
    systemd unzip xfsprogs
'
RELEASE_PACKAGES='borgbackup lintian minidlna postgresql rsnapshot syncthing'
export HOME="${HOME:-$(getent passwd "$(id -u)" | cut -d: -f6)}"
tools=${RALNODE_INTEROP:-${XDG_CACHE_HOME:-$HOME/.cache}/ralnode-check}
mkdir -p "$tools/bin"
export PATH="$tools/bin:$PATH:/usr/sbin:/sbin"

install_tools() {
    install_basic_tools
    install_release_tools
}

install_basic_tools() { # before the build and the tests begin; .venv must not change while they run
    install_packages "$BASIC_PACKAGES"
    .venv/bin/python -c 'import atheris' 2>/dev/null || attempt atheris "a wheel for this Python" \
        install_locked fuzz .venv/bin/python -m pip install --only-binary :all:
}

install_ci_tools() { # what `check --all` needs beside the basic tools
    install_packages "$CI_PACKAGES"
    has nginx || attempt nginx micromamba install_nginx
    has restic-0.18 || attempt "restic 0.18" micromamba install_new_restic
    has promtool || attempt promtool "root and apt-get" install_promtool
    curl --version 2>/dev/null | grep -q ipfs || attempt "a curl that knows ipfs://" micromamba from_conda curl 'curl>=8.4'
    ipfs version 2>/dev/null | grep -qF "$KUBO" || attempt "Kubo $KUBO" "micromamba or Go" install_kubo
}

install_release_tools() { # what any test needs beside the basic tools
    install_ci_tools
    install_packages "$RELEASE_PACKAGES"
    mc --version 2>/dev/null | grep -q MinIO || attempt "MinIO's mc" micromamba from_conda mc minio-client
    has gateway-conformance || attempt "gateway-conformance $CONFORMANCE" Go \
        from_go gateway-conformance "github.com/ipfs/gateway-conformance@v$CONFORMANCE"
    [ "$(cat "$tools/helia/.made-from" 2>/dev/null)" = "$HELIA" ] || attempt Helia npm install_helia
    for suite in bookworm trixie; do
        [ -e "$tools/samba-$suite/.has-samba" ] || attempt "the Samba of Debian $suite" "root and debootstrap" \
            sh tests/system/samba-tree $suite "$tools/samba-$suite"
    done
}

install_qemu() { # the virtual machines for Linux's own SMB client and for the LUKS recipe, and the emulator of kvm64
    install_packages 'busybox-static cpio qemu-system-x86 qemu-user'
    [ -d "$tools/linux" ] || attempt "Debian's kernel" "apt-get and its package lists" unpack_kernel
}

install_s3_peer() { # the program beside which the benchmark of S3 runs
    has garage || attempt Garage micromamba from_conda garage garage=2.2.0
}

install_mount_peers() { # the programs beside which the benchmark of the mount runs
    has weed || attempt SeaweedFS micromamba from_conda weed seaweedfs=4.18
    [ -d "$tools/moosefs" ] || attempt MooseFS "apt-get and its package lists" unpack_moosefs
}

python_of() { # VERSION: prints the path of that Python, from the PATH, pyenv or conda-forge
    fetched=$tools/conda/python$1/bin/python
    for candidate in "python$1" "${PYENV_ROOT:-$HOME/.pyenv}/versions/$1".*/bin/python "$fetched"; do
        "$candidate" -c 'import ensurepip, sqlite3, ssl, sys; print(sys.executable)' 2>/dev/null && return 0
    done
    attempt "Python $1" micromamba conda_environment "python$1" "python=$1"
    [ -x "$fetched" ] && echo "$fetched"
}

has() { command -v "$1" >/dev/null 2>&1; }

attempt() { # WHAT NEEDS COMMAND...
    what=$1 needs=$2
    shift 2
    echo "installing $what ..." >&2
    install_log=$(mktemp) # one for each attempt, since several may run at once
    if ! "$@" </dev/null >"$install_log" 2>&1; then
        echo "cannot install $what (needs $needs); the tests that use it are skipped:" >&2
        tail -n 4 "$install_log" | sed 's/^/    /' >&2
    fi
    rm "$install_log"
}

install_packages() { # "PACKAGE...": those of Debian that are absent
    absent=''
    for package in $1; do
        [ "$(dpkg-query -W -f '${db:Status-Status}' "$package" 2>/dev/null)" = installed ] || absent="$absent $package"
    done
    # shellcheck disable=SC2086 # several packages
    [ -z "$absent" ] || attempt "Debian's$absent" "root and apt-get" from_debian $absent
}

from_debian() { # PACKAGE...: steps of a check may call this at once, and `apt-get update` does not wait for another
    flock "$tools" apt-get update -qq &&
        DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends --no-remove -o DPkg::Lock::Timeout=300 "$@"
}

conda_environment() { # NAME PACKAGE
    from_conda_forge "$tools/conda/$1" "$2"
}

from_conda() { # PROGRAM PACKAGE
    conda_environment "$1" "$2" && ln -sf "$tools/conda/$1/bin/$1" "$tools/bin/$1"
}

from_go() ( # PROGRAM MODULE@VERSION: keeps the source in $tools/PROGRAM, because the conformance suite runs from there
    go mod download "$2" && rm -rf "${tools:?}/$1" "$tools/bin/$1" && cp -r "$(go env GOMODCACHE)/$2" "$tools/$1" &&
        chmod -R u+w "$tools/$1" && cd "$tools/$1" && go mod download && go build -buildvcs=false -o "$tools/bin/$1" "./cmd/$1"
)

install_kubo() { from_conda ipfs "kubo=$KUBO" || from_go ipfs "github.com/ipfs/kubo@v$KUBO"; }

# Debian's package would start a server; conda-forge's bin/nginx is a script that does not work through a link.
install_nginx() { conda_environment nginx nginx && ln -sf "$tools/conda/nginx/sbin/nginx" "$tools/bin/nginx"; }

install_new_restic() { conda_environment restic restic=0.18 && ln -sf "$tools/conda/restic/bin/restic" "$tools/bin/restic-0.18"; }

install_promtool() (
    # Debian 12 has it only in the server's package, whose installation would start a server.
    from_debian promtool && exit 0
    cd "$tools" && apt-get download prometheus &&
        dpkg-deb --fsys-tarfile prometheus_*.deb | tar -x --strip-components=2 ./usr/bin/promtool && rm prometheus_*.deb
)

unpack_moosefs() ( # Installing Debian's packages would add an account and services.
    scratch=$(mktemp -d "$tools/moosefs.XXXXXX") && cd "$scratch" || exit
    trap 'rm -rf "$scratch"' EXIT
    apt-get download moosefs-master moosefs-chunkserver moosefs-client || exit
    for package in *.deb; do dpkg-deb --extract "$package" tree || exit; done
    mv tree "$tools/moosefs"
)

unpack_kernel() ( # Installing Debian's package would change how this machine boots.
    scratch=$(mktemp -d "$tools/linux.XXXXXX") && cd "$scratch" || exit
    trap 'rm -rf "$scratch"' EXIT
    apt-get download "$(apt-cache depends linux-image-amd64 | sed -n 's/.*Depends: \(linux-image-[0-9].*\)/\1/p')" &&
        dpkg-deb --extract linux-image-*.deb tree && mv tree "$tools/linux"
)

install_helia() (
    # shellcheck disable=SC2086 # several packages
    mkdir -p "$tools/helia" && cd "$tools/helia" && echo '{"private": true}' >package.json &&
        npm install --no-audit --no-fund $HELIA && echo "$HELIA" >.made-from
)
