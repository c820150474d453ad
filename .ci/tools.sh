# Provides the tools that a step needs. Part of .ci/run.
# shellcheck shell=bash disable=SC2154 # .ci/run sets $scratch and $target

# need <command> <package>...: asks for the packages if the command is missing.
need() {
    command -v "$1" >/dev/null || install "${@:2}"
}

# install <package>...: installs Debian's packages as root, or with sudo if CI is set. On a contributor's machine it
# changes nothing, and fails with the names of the packages.
install() (
    if ! may_install; then
        printf 'This step needs software that is missing. On Debian or Ubuntu, run:\n\n' >&2
        printf '    sudo apt-get install %s\n' "$*" >&2
        exit 1
    fi
    # Steps run side by side, and apt-get allows one installation at a time.
    flock 9
    if [ ! -e "$scratch/apt.updated" ]; then
        as_root apt-get update -qq
        touch "$scratch/apt.updated"
    fi
    as_root env DEBIAN_FRONTEND=noninteractive \
        apt-get install -y -qq --no-install-recommends "$@"
) 9>"$scratch/apt.lock"

may_install() {
    command -v apt-get >/dev/null && { [ "$(id -u)" -eq 0 ] || [ -n "${CI:-}" ]; }
}

as_root() {
    if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo "$@"; fi
}

# need_programs <name>...: asks for all missing ones at once. Debian's packages also start their servers as services.
# These are stopped, because the tests start their own.
need_programs() {
    local name packages=() missing=()
    for name in "$@"; do
        is_installed "$name" && continue
        missing+=("$name")
        case $name in
        etcd) packages+=(etcd-server) ;;
        etcdctl) packages+=(etcd-client) ;;
        *) packages+=("$name") ;;
        esac
    done
    [ "${#missing[@]}" -gt 0 ] || return 0
    install "${packages[@]}"
    for name in "${missing[@]}"; do
        case $name in
        etcdctl | faketime) ;;
        *) as_root service "$name" stop || true ;;
        esac
    done
}

is_installed() {
    case $1 in
    postgresql) ls /usr/lib/postgresql/*/bin/postgres >/dev/null 2>&1 ;;
    *) command -v "$1" >/dev/null ;;
    esac
}

need_servers() {
    need_programs postgresql pgbouncer redis-server etcd etcdctl nginx nats-server faketime
}

# part <name>: installs a component that rustup's minimal profile does not include.
part() {
    cargo "$1" --version >/dev/null 2>&1 || rustup component add "${2:-$1}"
}

# Debian's Node.js is too old, so this installs nothing.
need_node() {
    node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' || {
        echo 'this step needs Node.js 26 or newer, with npm'
        return 1
    }
}

# The build script of etcd-client needs protoc and its standard imports.
need_protoc() {
    [ -e /usr/include/google/protobuf/descriptor.proto ] || install protobuf-compiler libprotobuf-dev
}

# Sets $python to an interpreter that has the linters and the packages of `e2e/interop`.
need_python_packages() {
    python=$target/python/bin/python
    python3 -c 'import ensurepip' 2>/dev/null || install python3-venv
    [ -x "$python" ] || python3 -m venv "$target/python"
    "$python" -m pip install --quiet --disable-pip-version-check -r .ci/requirements.txt -r e2e/interop/requirements.txt
}
