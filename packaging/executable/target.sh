# Sourced by build, deb and release: chooses the architecture to build for, and the folders of its files.
# An emulated build has folders of its own, so that everything directly in dist/ runs on this machine.
# Usage: . packaging/executable/target.sh; select_target ARCH  (sets $arch, $dist and $work)
host_arch=$(dpkg --print-architecture 2>/dev/null || uname -m | sed 's/x86_64/amd64/; s/aarch64/arm64/')

refuse() { echo "$1" >&2; exit 64; }

select_target() { # ARCH, as Debian names it
    arch=$1
    case $arch in
    "$host_arch") dist=dist work=build ;;
    arm64) dist=dist/arm64 work=build/arm64 ;;
    *) refuse "--arch takes arm64 or this machine's architecture ($host_arch), not '$arch'" ;;
    esac
}

select_target "$host_arch"
