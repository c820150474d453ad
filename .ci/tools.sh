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
    # Without it, a test of 0.1.6 or older passes if its server is missing.
    export MAINSTAY_STORES=required
}

# part <name>: installs a component that rustup's minimal profile does not include.
part() {
    cargo "$1" --version >/dev/null 2>&1 || rustup component add "${2:-$1}"
}

# use_rust <version>: makes the shell use this compiler, from rustup or else from conda-forge. The default toolchain of
# rustup does not change.
use_rust() {
    local programs
    programs=$(rust_from_rustup "$1" || rust_from_conda "$1") || {
        echo "this step needs Rust $1, and got it neither from rustup nor from conda-forge with micromamba"
        return 1
    }
    export PATH=$programs:$PATH RUSTC=$programs/rustc
    "$RUSTC" --version | grep "^rustc $1[. ]" || {
        echo "$RUSTC is not Rust $1"
        return 1
    }
}

# These two print the folder of cargo and rustc. They download a compiler only once.
rust_from_rustup() {
    local rustc
    command -v rustup >/dev/null || return
    RUSTUP_AUTO_INSTALL=0 rustup which --toolchain "$1" rustc >/dev/null 2>&1 ||
        rustup toolchain install "$1" --profile minimal --no-self-update >&2 || return
    rustc=$(rustup which --toolchain "$1" rustc) && dirname "$rustc"
}

rust_from_conda() {
    local prefix
    prefix=$(realpath --canonicalize-missing "$target/msrv/rust-$1")
    if [ ! -e "$prefix/installed" ]; then
        command -v micromamba >/dev/null || return
        rm -rf "$prefix"
        micromamba create --quiet --yes --prefix "$prefix" --channel conda-forge "rust=$1" >&2 || return
        touch "$prefix/installed"
    fi
    echo "$prefix/bin"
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
