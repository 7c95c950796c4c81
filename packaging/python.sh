# Sourced by the scripts beside it: finds Python >= 3.11 with venv and makes a virtual environment with this checkout in it.
# Every library comes from the lock file, which packaging/lock writes.
# Usage: . packaging/python.sh; prepare_environment DIR EXTRAS [PIP_OPTION...]
LOCK=packaging/requirements.lock

find_python() {
    for candidate in ${PYTHON:-} python3 python3.13 python3.12 python3.11 python3.14; do
        if command -v "$candidate" >/dev/null 2>&1 &&
            "$candidate" -c 'import sys, venv, ensurepip; sys.exit(sys.version_info < (3, 11))' >/dev/null 2>&1; then
            command -v "$candidate"
            return 0
        fi
    done
    return 1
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
    if ! python=$(find_python); then
        if [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null 2>&1; then
            echo "installing python3, python3-venv and python3-pip from Debian's packages ..."
            apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -qq -y python3 python3-venv python3-pip >/dev/null
            python=$(find_python) || { echo "this Debian has no Python 3.11 or newer: install one and set PYTHON=/path/to/python3" >&2; exit 69; }
        else
            echo "ralnode needs Python 3.11 or newer with venv and pip: apt-get install python3 python3-venv python3-pip" >&2
            exit 69
        fi
    fi
    stamp="$environment/.made-from"
    wanted="$(cat pyproject.toml $LOCK | cksum) $extras $("$python" --version 2>&1)"
    if [ ! -x "$environment/bin/python" ] || [ "$(cat "$stamp" 2>/dev/null)" != "$wanted" ]; then
        echo "setting up $environment (once) ..."
        # What an earlier pyproject.toml wanted must not leak into an executable: that environment is rebuilt.
        if [ "$environment" = .venv-build ] || [ ! -x "$environment/bin/python" ]; then "$python" -m venv --clear "$environment"; fi
        install_locked "base $(echo "$extras" | tr '[],' '   ')" "$environment/bin/python" -m pip install "$@" || return
        install_checkout "$extras" "$environment/bin/python" -m pip install "$@" || return
        printf '%s' "$wanted" >"$stamp"
    fi
}

is_frozen() { # [FOLDER]: whether ralnode-dir in that folder, by default dist, was built after the last change
    made=${1:-dist}/ralnode-dir/_internal/share/build
    [ -e "$made" ] && [ -z "$(find ralnode plugins systemd packaging pyproject.toml -type f -newer "$made" ! -name '*.pyc' | head -n 1)" ]
}
