# Installs the tools that a step needs. Part of .ci/run.

# need <command> <package>...: installs the packages if the command is missing.
need() {
    command -v "$1" >/dev/null || install "${@:2}"
}

# Steps run side by side, and apt-get allows one installation at a time.
install() (
    flock 9
    as_root apt-get update -qq
    as_root env DEBIAN_FRONTEND=noninteractive \
        apt-get install -y -qq --no-install-recommends "$@"
) 9>"$scratch/apt.lock"

# install_stopped <service> <package>: Debian's package also starts its server as a service.
install_stopped() {
    install "$2"
    as_root service "$1" stop || true
}

as_root() {
    if [ "$(id -u)" -eq 0 ]; then "$@"; else sudo "$@"; fi
}

# part <name>: installs a component that rustup's minimal profile does not include.
part() {
    cargo "$1" --version >/dev/null 2>&1 || rustup component add "${2:-$1}"
}

# The client of etcd compiles its protocol from these files.
need_protoc() {
    [ -e /usr/include/google/protobuf/descriptor.proto ] || install protobuf-compiler libprotobuf-dev
}

need_postgres() {
    ls /usr/lib/postgresql/*/bin/postgres >/dev/null 2>&1 || install_stopped postgresql postgresql
}

need_servers() {
    command -v redis-server >/dev/null || install_stopped redis-server redis-server
    command -v etcd >/dev/null || install_stopped etcd etcd-server
    need etcdctl etcd-client
    command -v pgbouncer >/dev/null || install_stopped pgbouncer pgbouncer
    need_postgres
    command -v nginx >/dev/null || install_stopped nginx nginx
    command -v nats-server >/dev/null || install_stopped nats-server nats-server
    need faketime faketime
    export MAINSTAY_STORES=required
}

# Sets $python to an interpreter that has the linters and the packages of `interop`.
need_python_packages() {
    python=$target/python/bin/python
    python3 -c 'import ensurepip' 2>/dev/null || install python3-venv
    [ -x "$python" ] || python3 -m venv "$target/python"
    "$python" -m pip install --quiet --disable-pip-version-check -r .ci/requirements.txt -r interop/requirements.txt
}
