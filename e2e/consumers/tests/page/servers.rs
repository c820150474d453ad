//! A RabbitMQ and a Redis for one test, on the loopback interface.

use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::{env, fs};

use tempfile::TempDir;

use crate::process::{Process, command};

/// Debian's wrappers in `/usr/sbin` need root, and use the system's folders.
const DEBIAN_PROGRAMS: &str = "/usr/lib/rabbitmq/bin";

/// Erlang starts no port mapper, listens only on loopback, and does not spin while it is idle.
const ERLANG_FLAGS: &str = "-start_epmd false -kernel inet_dist_use_interface {127,0,0,1} \
                            +sbwt none +sbwtdcpu none +sbwtdio none";

pub struct Servers {
    pub rabbitmq: Server,
    pub redis: Server,
    epmd: Server,
    folder: TempDir,
}

impl Servers {
    pub async fn start() -> Self {
        let folder = TempDir::new().unwrap();
        let epmd = epmd().await;
        Self {
            rabbitmq: rabbitmq(folder.path(), epmd.port).await,
            redis: redis(folder.path()).await,
            epmd,
            folder,
        }
    }

    /// Runs a shell command in which `rabbitmqctl` manages this RabbitMQ.
    pub fn shell(&self, line: &str) {
        let mut shell = node_command("sh", self.folder.path(), self.epmd.port);
        let output = shell.args(["-c", line]).output().unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
    }
}

pub struct Server {
    pub process: Process,
    port: u16,
}

impl Server {
    async fn start(command: &mut Command, port: u16) -> Self {
        let mut process = Process::start(command);
        let is_listening = async |_: &Process| TcpStream::connect(("127.0.0.1", port)).is_ok();
        process.run_until(is_listening).await;
        Self { process, port }
    }

    pub fn url(&self, scheme: &str) -> String {
        format!("{scheme}://127.0.0.1:{}", self.port)
    }
}

/// Starts Erlang's port mapper. RabbitMQ would start it as a daemon, which outlives the test.
async fn epmd() -> Server {
    let port = free_port();
    let mut epmd = command("epmd");
    epmd.args(["-address", "127.0.0.1", "-port", &port.to_string()]);
    Server::start(&mut epmd, port).await
}

/// Returns a command that finds RabbitMQ's programs, and the node in `folder`.
fn node_command(program: &str, folder: &Path, epmd_port: u16) -> Command {
    let programs = env::var("MAINSTAY_RABBITMQ").unwrap_or_else(|_| DEBIAN_PROGRAMS.into());
    let mut command = command(program);
    command
        .current_dir(folder)
        .env("PATH", format!("{programs}:{}", env::var("PATH").unwrap()))
        .env("HOME", folder)
        .env("ERL_FLAGS", ERLANG_FLAGS)
        .env("ERL_EPMD_PORT", epmd_port.to_string())
        .env("RABBITMQ_NODENAME", "test@localhost")
        .env("RABBITMQ_CONF_ENV_FILE", folder.join("env.conf"));
    command
}

async fn rabbitmq(folder: &Path, epmd_port: u16) -> Server {
    let port = free_port();
    let config = folder.join("rabbitmq.conf");
    let settings = format!("listeners.tcp.1 = 127.0.0.1:{port}\nlog.console.level = warning\n");
    fs::write(&config, settings).unwrap();
    let mut server = node_command("rabbitmq-server", folder, epmd_port);
    server
        .env("RABBITMQ_DIST_PORT", free_port().to_string())
        .env("RABBITMQ_CONFIG_FILE", config)
        .env("RABBITMQ_CONFIG_FILES", folder.join("conf.d"))
        .env(
            "RABBITMQ_ADVANCED_CONFIG_FILE",
            folder.join("advanced.config"),
        )
        .env("RABBITMQ_ENABLED_PLUGINS_FILE", folder.join("plugins"))
        .env("RABBITMQ_MNESIA_BASE", folder.join("data"))
        .env("RABBITMQ_LOG_BASE", folder)
        .env("RABBITMQ_LOGS", "-")
        // The script then replaces itself with the server, so that SIGKILL reaches the server.
        .env("RUNNING_UNDER_SYSTEMD", "true");
    Server::start(&mut server, port).await
}

async fn redis(folder: &Path) -> Server {
    let port = free_port();
    let mut server = command("redis-server");
    server
        .current_dir(folder)
        .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
        .args(["--appendonly", "yes", "--appendfsync", "always"]);
    Server::start(&mut server, port).await
}

/// Returns a port in the state `TIME_WAIT`. A server can bind it, but for a minute the kernel does
/// not choose it for another test.
fn free_port() -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let _client = TcpStream::connect(address).unwrap();
    drop(listener.accept().unwrap());
    address.port()
}
