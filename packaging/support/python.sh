# Sourced by the scripts that need Python: finds Python >= 3.14 with venv and makes a virtual environment with this checkout in it.
# Every library comes from the lock file, which packaging/lock writes.
# Usage: . packaging/support/python.sh; prepare_environment DIR EXTRAS [PIP_OPTION...]
LOCK=packaging/requirements.lock

pinned_packages() { # PROCESSOR: prints micromamba's arguments for the Python that goes into an executable
    # SQLite is pinned to a build without ICU, whose large libraries would go into the executable.
    # OpenSSL is pinned to its long-term branch, which gets security fixes until April 2030.
    case $1 in
    x86_64) echo '--platform linux-64 python=3.14.8=hcd007b5_102_cp314 libsqlite=3.54.1=h0737f62_100 openssl=3.5' ;;
    aarch64) echo '--platform linux-aarch64 python=3.14.4=hfd9ac0a_100_cp314 libsqlite=3.53.4=hd26f1b6_102 openssl=3.5' ;;
    *) echo "no Python is pinned for $1" >&2; return 1 ;;
    esac
}
PINNED_DAYS_MAX=7 # The libraries are fetched anew after this time, so that the executable gets their security updates.

from_conda_forge() { # FOLDER ARGUMENT...: makes that environment anew, one at a time because all share a package cache
    micromamba=$(command -v micromamba) || { echo "micromamba is not installed" >&2; return 1; }
    rm -rf "$1" && flock "$micromamba" "$micromamba" create --quiet --yes --override-channels -c conda-forge -p "$@"
}

# conda-forge's SQLite commits with fsync, which flushes an ext4 disk twice as often as fdatasync does.
make_sqlite_call_fdatasync() ( # PREFIX
    patcher=$1/patchelf
    library=$(readlink -f "$1/lib/libsqlite3.so.0")
    from_conda_forge "$patcher" --log-level error 'patchelf>=0.19' || exit
    echo 'fsync fdatasync' >"$patcher/names"
    # The library is a hard link into the package cache, so it is replaced instead of changed.
    "$patcher/bin/patchelf" --rename-dynamic-symbols "$patcher/names" --output "$library.new" "$library" || exit
    mv "$library.new" "$library" && rm -r "$patcher"
)

install_pinned_python() ( # PROCESSOR FOLDER: the folder is relative to the checkout
    packages=$(pinned_packages "$1") || exit
    prefix=$(pwd -P)/$2
    wanted="$packages $prefix" # An environment does not work in another place.
    found=$(find "$prefix/.made-from" -mtime -$PINNED_DAYS_MAX -exec cat {} + 2>/dev/null) || found=''
    [ "$found" != "$wanted" ] || exit 0
    echo "installing the pinned Python from conda-forge into $2 ..."
    # shellcheck disable=SC2086 # several arguments
    from_conda_forge "$prefix" --no-pyc --log-level error $packages || exit
    make_sqlite_call_fdatasync "$prefix" || exit
    # executable/notices.py needs the licence texts. The package cache may be emptied, and an emulated build cannot see it.
    mkdir "$prefix/licences" || exit
    sed -n 's/^ *"extracted_package_dir": "\(.*\)",$/\1/p' "$prefix"/conda-meta/*.json | while read -r cached; do
        [ ! -d "$cached/info/licenses" ] || cp -R "$cached/info/licenses" "$prefix/licences/${cached##*/}" || exit
    done || exit
    printf %s "$wanted" >"$prefix/.made-from"
)

wants_pinned_python() { [ -z "${PYTHON:-}" ] && command -v micromamba >/dev/null; }

prepare_build_environment() ( # makes .venv-build with $PYTHON, or else the pinned Python, or else this machine's
    if [ -n "${PYTHON:-}" ]; then
        is_usable_python "$PYTHON" || { echo "PYTHON=$PYTHON is not Python 3.14 or newer with venv and pip" >&2; exit 69; }
    elif wants_pinned_python; then
        if install_pinned_python "$(uname -m)" build/python; then
            PYTHON=$(pwd -P)/build/python/bin/python
        else
            echo "warning: the pinned Python could not be installed, so this machine's Python is used" >&2
        fi
    fi
    prepare_environment .venv-build '[build]'
)

is_usable_python() { "$1" -c 'import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 14))' >/dev/null 2>&1; }

find_python() { # prints the first usable one of $PYTHON, the version in .python-version, and the default on the path
    for candidate in ${PYTHON:-} "python$(cat .python-version)" python3; do
        if is_usable_python "$candidate"; then
            # A link or a version manager's shim may lie in a home folder, which other users cannot enter.
            "$candidate" -c 'import os, sys; print(os.path.realpath(sys.executable))'
            return 0
        fi
    done
    return 1
}

require_python() { # as find_python, but it takes the pinned Python if this machine's is too old
    find_python && return 0
    if wants_pinned_python && install_pinned_python "$(uname -m)" build/python >&2; then
        echo "$(pwd -P)/build/python/bin/python"
        return 0
    fi
    echo "ralnode needs Python 3.14 or newer with venv and pip. Install one and set PYTHON=/path/to/python3, or install micromamba" >&2
    return 69
}

install_locked() ( # "SECTION..." PIP_INSTALL_COMMAND...: installs these sections of the lock file, and checks every hash
    selected=$(mktemp)
    trap 'rm -f "$selected"' EXIT
    for section in $1; do sed -n "/^# \[$section\]/,/^\$/p" $LOCK; done >"$selected"
    shift
    "$@" --quiet --disable-pip-version-check --require-hashes --no-deps --requirement "$selected"
)

install_checkout() { # EXTRAS PIP_INSTALL_COMMAND...: builds with the locked backend, and downloads nothing
    checkout_extras=$1
    shift
    "$@" --quiet --disable-pip-version-check --no-index --no-build-isolation --editable ".$checkout_extras" ||
        { echo "cannot install this checkout; if pyproject.toml has a new requirement, run: sh packaging/lock" >&2; return 65; }
}

prepare_environment() { # DIR EXTRAS [PIP_OPTION...]
    environment=$1 extras=$2
    shift 2
    python=$(require_python) || exit
    stamp="$environment/.made-from"
    wanted="$(cat pyproject.toml $LOCK | cksum) $extras $("$python" --version 2>&1)"
    # Two builds of one version make different executables.
    [ "$environment" != .venv-build ] || wanted="$wanted $("$python" -c 'import sys; print(sys.version, sys.base_prefix)')"
    if [ ! -x "$environment/bin/python" ] || [ "$(cat "$stamp" 2>/dev/null)" != "$wanted" ]; then
        echo "setting up $environment (once) ..."
        # What an earlier pyproject.toml wanted must not leak into an executable: that environment is rebuilt.
        if [ "$environment" = .venv-build ] || [ "$("$environment/bin/python" --version 2>&1)" != "$("$python" --version)" ]; then
            "$python" -m venv --clear "$environment"
        fi
        install_locked "base $(echo "$extras" | tr '[],' '   ')" "$environment/bin/python" -m pip install "$@" || return
        install_checkout "$extras" "$environment/bin/python" -m pip install "$@" || return
        printf '%s' "$wanted" >"$stamp"
    fi
}

is_frozen() { # [FOLDER]: whether ralnode-dir in that folder, by default dist, was built after the last change
    made=${1:-dist}/ralnode-dir/_internal/share/build
    [ -e "$made" ] && [ -z "$(find ralnode plugins systemd packaging pyproject.toml -type f -newer "$made" ! -name '*.pyc' | head -n 1)" ]
}
