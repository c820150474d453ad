//! Three worker processes run. The leader writes to a file. The program pauses, isolates and kills
//! the leader in turn.
//!
//! ```text
//! cargo run -p mainstay-rigs --bin failover                  # about 40 s
//! cargo run -p mainstay-rigs --bin failover -- --json        # the last line is one JSON object
//! cargo run -p mainstay-rigs --bin failover -- --rounds 9    # default: three rounds
//! ```
//!
//! Each worker has an acceptor, which the others reach over HTTP on loopback. The election needs a
//! majority of the three. The first process owns the file, behind a fencing gate. Each write
//! contains the leader's term. In each round:
//!
//! 1. The leader is paused (SIGSTOP) for longer than its lease, and then continues without
//!    noticing.
//! 2. The leader is cut off from the other workers, but not from the file.
//! 3. The leader is killed (SIGKILL) and restarted.
//!
//! Each time, another worker leads after about the duration of a lease. A write that the paused
//! leader had started arrives when it continues, and is rejected.
//!
//! The program fails in these cases:
//!
//! - A line of an earlier term follows a line of a later term.
//! - No stale write was attempted.
//! - No worker leads in time.

mod leader;
mod resource;
mod wire;
mod worker;
mod workers;

use std::net::TcpListener;

use tower::BoxError;

use resource::Resource;
use worker::Start;
use workers::{Folder, Workers};

const WORKERS: u32 = 3;

#[tokio::main]
async fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    if let [role, id, resource, folder, ports @ ..] = &arguments[..]
        && role == "worker"
    {
        let ports: Result<_, _> = ports.iter().map(|port| port.parse()).collect();
        return worker::run(Start {
            id: id.parse()?,
            ports: ports?,
            resource: resource.parse()?,
            folder: folder.into(),
        })
        .await;
    }
    let rounds = arguments.iter().position(|argument| argument == "--rounds");
    let rounds = match rounds.and_then(|at| arguments.get(at + 1)) {
        Some(rounds) => rounds.parse()?,
        None => 3,
    };
    let is_json = arguments.iter().any(|argument| argument == "--json");
    lead(rounds, is_json).await
}

#[derive(Clone, Copy, Debug)]
enum Fault {
    Stopped,
    CutOff,
    Killed,
}

/// Returns a port for each worker. They are below the range from which the system assigns ports,
/// so no other socket gets one by chance while its worker is down.
fn free_ports() -> Vec<u16> {
    let offset = (std::process::id() % 20_000) as u16;
    (10_000 + offset..32_000)
        .filter(|port| TcpListener::bind(("127.0.0.1", *port)).is_ok())
        .take(WORKERS as usize)
        .collect()
}

async fn lead(rounds: u32, is_json: bool) -> Result<(), BoxError> {
    let folder = Folder::new()?;
    let (resource, port) = Resource::serve(&folder.0).await?;
    let ports = free_ports();
    let arguments = (0..WORKERS).map(|id| {
        let folder = folder.0.display().to_string();
        let first = [
            "worker".to_owned(),
            id.to_string(),
            port.to_string(),
            folder,
        ];
        let ports = ports.iter().map(u16::to_string);
        first.into_iter().chain(ports).collect()
    });
    let mut workers = Workers::start(arguments.collect())?;
    let http = wire::http();

    let faults = (0..rounds).flat_map(|_| [Fault::Stopped, Fault::CutOff, Fault::Killed]);
    let failovers = workers::survive(&resource, faults, async |fault, leader, begins| {
        match (fault, begins) {
            (Fault::Stopped, true) => workers.signal(leader, "STOP"),
            (Fault::Stopped, false) => workers.signal(leader, "CONT"),
            (Fault::CutOff, _) => worker::cut(&http, ports[leader as usize], begins).await,
            (Fault::Killed, true) => workers.signal(leader, "KILL"),
            (Fault::Killed, false) => workers.restart(leader),
        }
    });
    let failovers = failovers.await?;
    drop(workers);
    workers::report(&resource, &folder.0, &failovers, is_json)
}
