# Sourced by build: prepares the emulated build for arm64. Downloading, unpacking and compiling to bytecode happen natively,
# with the host's settings for apt and pip, so nothing that is emulated needs the network.
# Usage: . packaging/executable/arm64.sh; prepare_arm64; in_build_root COMMAND...
. packaging/support/tools.sh
SUITE=bookworm
KEYRING=/usr/share/keyrings/debian-archive-keyring.gpg
# A root is an unpacked Debian system. PyInstaller runs in the build root, and its result is tried in the runtime root.
# The runtime root has only the libraries that debian/control depends on, which exposes any that was not bundled.
RUNTIME_PACKAGES='libc6 libexpat1 libgcc-s1 libstdc++6 zlib1g'
BUILD_PACKAGES="$RUNTIME_PACKAGES base-files bash binutils coreutils dash dpkg libc-bin"
ROOT_DAYS_MAX=7 # An executable may take libraries from the root, and must get their security updates.
roots=$tools/arm64

cannot_emulate() { echo "cannot build for arm64 here: $1. An arm64 machine builds without emulation." >&2; exit 77; }

prepare_arm64() {
    has apt-get || cannot_emulate "it needs apt-get"
    unshare --map-root-user --mount mount -t binfmt_misc binfmt_misc /tmp ||
        cannot_emulate "it needs Linux 6.7 or newer, and permission to make user namespaces"
    install_packages debian-archive-keyring
    [ -e $KEYRING ] || cannot_emulate "it needs the package debian-archive-keyring"
    mkdir -p build/arm64
    select_arm64_python
    (flock 9; prepare_roots) 9>"$roots.lock"
    "$native_python" -m compileall -q -x 'sitecustomize|site-packages' "$arm64_library"
    ln -sfn "$roots/runtime" build/arm64/runtime-root
    prepare_arm64_environment
}

select_arm64_python() { # sets $arm64_python, its $python_version and $arm64_library, and a $native_python of that version
    { wants_pinned_python && [ -e build/python/.made-from ] && install_pinned_python aarch64 build/arm64/python; } ||
        cannot_emulate "it needs the pinned Python, which takes micromamba, an unset PYTHON, and a conda-forge mirror with all packages that support/python.sh pins"
    install_packages gcc-aarch64-linux-gnu # for arguments.c
    has aarch64-linux-gnu-gcc || cannot_emulate "it needs the package gcc-aarch64-linux-gnu"
    native_python=build/python/bin/python arm64_python=$(pwd -P)/build/arm64/python/bin/python
    python_version=$($native_python -c 'import sysconfig; print(sysconfig.get_python_version())')
    arm64_library=build/arm64/python/lib/python$python_version
}

in_build_root() { # [NAME=VALUE...] COMMAND...
    env -i PATH=/usr/bin:/bin LANG=C.UTF-8 HOME="$(pwd -P)/build/arm64" sh packaging/executable/emulate "$roots/build" env "$@"
}

prepare_roots() {
    wanted="$SUITE $BUILD_PACKAGES"
    [ "$(find "$roots/.made-from" -mtime -$ROOT_DAYS_MAX -exec cat {} + 2>/dev/null)" != "$wanted" ] || return 0
    echo "unpacking Debian for arm64 into $roots ..."
    rm -rf "$roots"
    mkdir -p "$roots/apt/lists/partial"
    cat >"$roots/apt/sources.list" <<EOF
deb [signed-by=$KEYRING] ${RALNODE_DEBIAN_MIRROR:-http://deb.debian.org/debian} $SUITE main
deb [signed-by=$KEYRING] ${RALNODE_DEBIAN_SECURITY_MIRROR:-http://deb.debian.org/debian-security} $SUITE-security main
EOF
    private_apt update --error-on=any
    # qemu is only unpacked, because installing it would register it in the host's binfmt_misc.
    (cd "$roots/apt" && private_apt download "qemu-user-static:$host_arch")
    dpkg-deb --fsys-tarfile "$roots"/apt/qemu-user-static_*.deb |
        tar -x -C "$roots/apt" --strip-components=3 ./usr/bin/qemu-aarch64-static
    unpack_root "$roots/runtime" "$RUNTIME_PACKAGES"
    unpack_root "$roots/build" "$BUILD_PACKAGES"
    in_build_root /sbin/ldconfig
    rm -r "$roots/apt"
    printf %s "$wanted" >"$roots/.made-from"
}

private_apt() { # ARGUMENT...: apt-get for an empty arm64 system, with package lists apart from the host's
    apt-get -qq -o APT::Architecture=arm64 -o "APT::Architectures=arm64,$host_arch" -o Acquire::Languages=none \
        -o "Dir::State=$roots/apt" -o Dir::State::status=/dev/null -o "Dir::Cache=$roots/apt" \
        -o "Dir::Etc::SourceList=$roots/apt/sources.list" -o Dir::Etc::SourceParts=/dev/null \
        -o Debug::NoLocking=true -o "APT::Sandbox::User=$(id -un)" "$@"
}

unpack_root() { # FOLDER "PACKAGE...": no maintainer script runs, but dpkg-query can tell the package of each file
    database=$1/var/lib/dpkg
    mkdir -p "$database/info" "$1/binfmt" "$1/etc" "$roots/apt/archives/partial"
    # shellcheck disable=SC2086 # several packages
    private_apt install --download-only --no-install-recommends $2
    for archive in "$roots"/apt/archives/*.deb; do
        dpkg-deb --vextract "$archive" "$1" >"$roots/apt/files"
        sed 's|^\./$|./.|; s|^\.||; s|/$||' "$roots/apt/files" >"$database/info/$(dpkg-deb --field "$archive" Package).list"
        printf '%s\nStatus: install ok unpacked\n\n' "$(dpkg-deb --field "$archive")" >>"$database/status"
        rm "$archive"
    done
    echo 'root:x:0:0::/root:/bin/sh' >"$1/etc/passwd"
    cp "$roots/apt/qemu-aarch64-static" "$1"
}

prepare_arm64_environment() {
    wanted="$(cat pyproject.toml "$LOCK" | cksum) $arm64_python $python_version"
    [ "$(cat .venv-arm64/.made-from 2>/dev/null)" != "$wanted" ] || return 0
    echo "setting up .venv-arm64 (once) ..."
    in_build_root "$arm64_python" -m venv --clear --without-pip .venv-arm64
    libraries=.venv-arm64/lib/python$python_version/site-packages
    # pip evaluates environment markers for the Python that runs it, so use the same version as in the build root.
    # shellcheck disable=SC2046 # one option for each glibc up to 2.35, the oldest that we support
    install_locked 'base build' .venv-build/bin/python -m pip --python "$native_python" install \
        --root-user-action ignore --no-warn-conflicts --target "$libraries" \
        --only-binary :all: $(seq -f '--platform=manylinux_2_%g_aarch64' 35 -1 17) --platform manylinux2014_aarch64
    install_checkout '' .venv-build/bin/python -m pip install --no-deps --upgrade --target "$libraries"
    printf %s "$wanted" >.venv-arm64/.made-from
}
