//! Database servers with an empty database, each in a temporary folder.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::sync::OnceLock;

use tempfile::TempDir;

use crate::{Command, Server, free_port, program};

/// A server and its folder. Dropping this kills the server and removes its files.
#[derive(Debug)]
pub struct Engine {
    /// The server.
    pub server: Server,
    /// The folder with its data, and its output in the file `log`.
    pub folder: TempDir,
}

/// Where Debian installs the programs of PostgreSQL, the newest version first.
pub(crate) const POSTGRES: &[&str] = &[
    "/usr/lib/postgresql/18/bin",
    "/usr/lib/postgresql/17/bin",
    "/usr/lib/postgresql/16/bin",
    "/usr/lib/postgresql/15/bin",
];

/// Starts PostgreSQL with the user `postgres`, and with settings such as `deadlock_timeout=1s`.
/// It accepts connections shortly after its port is open.
///
/// All these servers of one process have the same system identifier, because they start from a copy
/// of one cluster. A copy takes a tenth of the time of `initdb`.
pub async fn postgres(settings: &[&str]) -> Engine {
    // It is kept in memory, because nothing would remove a file at the end of the process.
    static ARCHIVE: OnceLock<Vec<u8>> = OnceLock::new();

    let initdb = initdb();
    let archive = ARCHIVE.get_or_init(|| {
        let template = create_cluster(initdb);
        tar("--create", template.path());
        fs::read(template.path().join("data.tar")).expect("the archive")
    });
    let folder = postgres_folder();
    fs::write(folder.path().join("data.tar"), archive).expect("a writable folder");
    tar("--extract", folder.path());
    postgres_in(folder, settings).await
}

/// Like [`postgres`], but the server has a system identifier of its own.
pub async fn distinct_postgres(settings: &[&str]) -> Engine {
    postgres_in(create_cluster(initdb()), settings).await
}

fn initdb() -> Command {
    let options = "--no-sync --auth=trust --username=postgres --encoding=UTF8 --locale=C";
    Command::new(program("initdb", POSTGRES)).args(options.split(' '))
}

/// Copies between `data` and `data.tar` in `folder`, and keeps the owners of the files.
fn tar(action: &str, folder: &Path) {
    Command::new("tar")
        .args([action, "--file"])
        .args([folder.join("data.tar")])
        .args([Path::new("--directory"), folder, Path::new("data")])
        .run();
}

fn postgres_folder() -> TempDir {
    let folder = tempfile::tempdir().expect("a temporary folder");
    // The server may run as another user.
    fs::set_permissions(folder.path(), Permissions::from_mode(0o777)).expect("its owner");
    folder
}

/// Returns a folder whose subfolder `data` was written by `create`.
pub(crate) fn create_cluster(create: Command) -> TempDir {
    let folder = postgres_folder();
    let create = create.args(["-D".into(), folder.path().join("data")]);
    create.not_as_root("postgres").run();
    folder
}

/// Starts PostgreSQL with the subfolder `data` of `folder`.
pub(crate) async fn postgres_in(folder: TempDir, settings: &[&str]) -> Engine {
    let postgres = program("postgres", POSTGRES);
    let data = folder.path().join("data").into_os_string();
    let port = free_port();
    let always = [
        &format!("port={port}"),
        "listen_addresses=127.0.0.1",
        "unix_socket_directories=",
        "max_connections=200",
        // The tests kill the server, and not the machine. A busy disk would slow them down.
        "fsync=off",
        // Otherwise each killed server leaves a megabyte in /dev/shm.
        "dynamic_shared_memory_type=mmap",
    ];
    let settings = always.into_iter().chain(settings.iter().copied());
    let command = Command::new(postgres)
        .args(["-D".into(), data])
        .args(settings.flat_map(|setting| ["-c", setting]))
        .not_as_root("postgres");
    Engine::start(command, port, folder).await
}

/// Starts Redis so that it loses no confirmed write when it crashes.
pub async fn redis(settings: &[&str]) -> Engine {
    let program = program("redis-server", &[]);
    let folder = tempfile::tempdir().expect("a temporary folder");
    let port = free_port();
    let command = Command::new(program)
        .args(["--port", &port.to_string(), "--bind", "127.0.0.1"])
        .args("--appendonly yes --appendfsync always --repl-diskless-sync-delay 0".split(' '))
        .args(["--save", "", "--dir"])
        .args([folder.path()])
        .args(settings);
    Engine::start(command, port, folder).await
}

/// Starts a Sentinel that watches the Redis server at `port` under the name `keys`.
pub async fn sentinel(port: u16) -> Engine {
    let program = program("redis-server", &[]);
    let folder = tempfile::tempdir().expect("a temporary folder");
    let (file, own_port) = (folder.path().join("sentinel.conf"), free_port());
    let settings = format!(
        "port {own_port}\nbind 127.0.0.1\nsentinel monitor keys 127.0.0.1 {port} 1\n\
         sentinel down-after-milliseconds keys 1000\nsentinel failover-timeout keys 3000\n"
    );
    fs::write(&file, settings).expect("the folder can be written");
    let command = Command::new(program).args([file]).args(["--sentinel"]);
    Engine::start(command, own_port, folder).await
}

/// Starts a cluster of etcd. It has a leader shortly after its ports are open.
pub async fn etcd(members: usize) -> Vec<Engine> {
    etcd_with(members, &[]).await
}

/// Starts a cluster of etcd with more arguments, such as `--quota-backend-bytes=1000000`.
pub async fn etcd_with(members: usize, more: &[&str]) -> Vec<Engine> {
    let program = program("etcd", &["/usr/local/bin"]);
    let url = |port| format!("http://127.0.0.1:{port}");
    let ports: Vec<_> = (0..members).map(|_| (free_port(), free_port())).collect();
    let peers = ports.iter().enumerate();
    let peers = peers.map(|(member, (_, peer))| format!("m{member}={}", url(peer)));
    let peers = peers.collect::<Vec<_>>().join(",");
    let mut cluster = Vec::new();
    for (member, (client, peer)) in ports.iter().enumerate() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let settings = [
            ("name", format!("m{member}")),
            ("data-dir", folder.path().join("data").display().to_string()),
            ("listen-client-urls", url(client)),
            ("advertise-client-urls", url(client)),
            ("listen-peer-urls", url(peer)),
            ("initial-advertise-peer-urls", url(peer)),
            ("initial-cluster", peers.clone()),
        ];
        let arguments = settings.map(|(name, value)| format!("--{name}={value}"));
        // A busy disk would make the tests flaky. A killed process loses nothing by this.
        let command = Command::new(&program).args(arguments);
        let command = command.args(["--unsafe-no-fsync"]).args(more);
        cluster.push(Engine::start(command, *client, folder).await);
    }
    cluster
}

impl Engine {
    async fn start(command: Command, port: u16, folder: TempDir) -> Self {
        let log = folder.path().join("log");
        Self {
            server: Server::start(command, port, log).await,
            folder,
        }
    }
}
