# Sourced by check: runs the parts of the release check. parts.toml lists them, and parts.py keeps their record.
# Usage: . packaging/support/parts.sh; parts COMMAND ARGUMENT...; run_and_record NAME:NEED,NEED... PYTEST_ARGUMENT...

# One Python runs all tests. The other versions run only this sample, which is closest to asyncio, TLS and SQLite.
SAMPLE='tests/api tests/disk tests/serving tests/util tests/namespace/test_table.py tests/namespace/test_verification.py tests/node/lifecycle tests/plugins/transport_http tests/sim/test_seeds.py
    tests/core/process/test_logs.py tests/plugins/command_mount/test_interrupted_read.py'
BUILD_SOURCES='ralnode plugins systemd packaging pyproject.toml README.md LICENSE'

# Listing the parts must work without a .venv, so parts.py runs on the Python from which a new .venv would be made.
parts_python=$(require_python)
parts() { "$parts_python" -I -S packaging/support/parts.py "$@"; }

# A mistyped option would fail every part that runs pytest, and the record would then show those parts as due again.
verify_pytest_options() { # PYTEST_ARGUMENT...
    case $1 in -*) ;; *) refuse "'$1' is not an option; to run a part, give --part NAME" ;; esac
    prepare_environment .venv '[dev]'
    .venv/bin/python -m pytest --markers "$@" >/dev/null ||
        refuse "pytest does not start with '$*', so no part was run; \`sh packaging/check --help\` lists the check's own options"
}

run_and_record() { # NAME:NEED,NEED... PYTEST_ARGUMENT...
    part=${1%:*}
    needs=$(echo "${1#*:}" | tr , ' ')
    shift
    run=$(parts begin "$part" "$mode" "$@")
    step "$part" run_part "$@"
    parts end "$run" "$code" "$reports/$part.xml"
}

run_part() { # PYTEST_ARGUMENT...
    for need in $needs; do set_up_once "$need"; done
    case $part in
    style)
        check_style
        check_types
        ;;
    build) set_up_once build ;;
    quick) run_some_tests .venv quick --part=quick "$@" ;;
    firefox) run_some_tests .venv firefox --firefox tests/browser "$@" ;;
    python-*) test_python "${part#python-}" "$@" ;;
    deb-*) sh tests/system/deb-test "${part#deb-}" ;;
    systemd-readme) for suite in trixie bookworm; do RALNODE_SUITE=$suite test_systemd readme; done ;;
    systemd-*) test_systemd "${part#systemd-}" ;;
    *)
        [ "$mode" = release ] || set -- --tier release "$@"
        case " $needs " in *" build "*) use_executables ;; esac
        [ "$part" != arm64 ] || export RALNODE_FROZEN_ARM64="$PWD/dist/arm64"
        run_some_tests .venv "$part" --part="$part" "$@" # Without `=`, pytest reads `plugins` as a path.
        ;;
    esac
}

test_python() { # VERSION PYTEST_ARGUMENT...
    version=$1
    shift
    PYTHON=$(python_of "$version") || return 77
    prepare_environment ".venv-$version" '[dev]' --no-compile
    # shellcheck disable=SC2086 # several paths
    run_some_tests ".venv-$version" "python-$version" --tier quick --tier slow $SAMPLE "$@"
}

set_up_once() { # NEED: a set-up that has failed in this run is not tried again, and ends each part that needs it
    outcome=$reports/$1.set-up
    if [ ! -e "$outcome" ]; then
        set +e
        (set -e && set_up "$1")
        echo $? >"$outcome"
        set -e
    fi
    status=$(cat "$outcome")
    [ "$status" = 0 ] || echo "the set-up '$1' has ended with code $status" >&2
    return "$status"
}

set_up() { # NEED
    case $1 in
    venv) prepare_environment .venv '[dev]' ;;
    basic-tools) install_basic_tools ;;
    ci-tools) install_ci_tools ;;
    release-tools) install_release_tools ;;
    bench-peers) install_s3_peer && install_mount_peers ;;
    debootstrap) install_packages debootstrap ;;
    firefox) install_packages firefox-esr ;;
    qemu) install_qemu ;;
    build) build_unless_current dist build_all ;;
    arm64-build) build_unless_current dist/arm64 build_arm64 ;;
    *) refuse "parts.toml names an unknown set-up: $1" ;;
    esac
}

build_arm64() {
    [ "$(uname -m)" != aarch64 ] || { echo "skipped: this machine builds for arm64 without emulation" >&2 && return 77; }
    rm -rf dist/arm64
    RALNODE_DEB_COMPRESSION=gzip sh packaging/build --arch arm64
}

# Runs the build command, unless the folder holds a build of the present sources. The part `build` always runs it.
# The stamp holds checksums, because dates would miss a deleted source, an interrupted build, and a build with other settings.
build_unless_current() { # FOLDER COMMAND
    stamp=$1/.made-from
    # shellcheck disable=SC2086 # several paths
    sources=$(find $BUILD_SOURCES -type f ! -name '*.pyc' -exec cksum {} + | sort | cksum)
    sources="$sources ${PYTHON:-} ${RALNODE_DEB_VERSION:-}"
    if [ "$part" != build ] && [ "$(cat "$stamp" 2>/dev/null)" = "$sources $(built_files "$1")" ]; then
        echo "the build in $1 is up to date"
        return 0
    fi
    rm -f "$stamp"
    "$2"
    echo "$sources $(built_files "$1")" >"$stamp"
}

built_files() { find "$1"/ralnode* -type f ! -name '*.pyc' -printf '%p %s %T@\n' 2>/dev/null | sort | cksum; } # FOLDER
