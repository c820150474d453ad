//! The ledger for several processes: one line for each request, and one for its response.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::sync::mpsc::{Receiver, channel};

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::Payment;
use super::ledger::{Charge, Command, Ledger};

/// A ledger that serves other processes. Dropping it ends the service.
pub(crate) struct Served {
    address: SocketAddr,
    task: JoinHandle<()>,
}

impl Served {
    pub(crate) const fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Serves `ledger` on the loopback interface.
pub(crate) async fn serve(ledger: Ledger) -> io::Result<Served> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
    let address = listener.local_addr()?;
    let task = tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(respond(stream, ledger.clone()));
        }
    });
    Ok(Served { address, task })
}

/// Executes the requests of one process in their order, also after that process was killed.
async fn respond(stream: tokio::net::TcpStream, ledger: Ledger) -> io::Result<()> {
    let (requests, mut responses) = stream.into_split();
    let mut requests = tokio::io::BufReader::new(requests).lines();
    while let Some(request) = requests.next_line().await? {
        let found = match numbers(&request)[..] {
            [id, cents] => ledger.charge(Payment { id, cents }).await,
            [id] => ledger.find(id).await.flatten(),
            _ => None,
        };
        let response = found.map_or(String::new(), |Charge { receipt, payment }| {
            format!("{receipt} {} {}", payment.id, payment.cents)
        });
        responses
            .write_all(format!("{response}\n").as_bytes())
            .await?;
    }
    Ok(())
}

/// Returns the ledger of another process.
pub(crate) fn connect(address: SocketAddr) -> io::Result<Ledger> {
    let stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    let (commands, received) = channel();
    // It ends with the connection; then the handlers get no response.
    std::thread::spawn(move || forward(&stream, &received));
    Ok(Ledger::new(commands))
}

fn forward(stream: &TcpStream, commands: &Receiver<Command>) -> io::Result<()> {
    let mut responses = BufReader::new(stream);
    let mut ask = |request: String| {
        (&*stream).write_all(format!("{request}\n").as_bytes())?;
        let mut line = String::new();
        responses.read_line(&mut line)?;
        Ok::<_, io::Error>(match numbers(&line)[..] {
            [receipt, id, cents] => Some(Charge {
                receipt,
                payment: Payment { id, cents },
            }),
            _ => None,
        })
    };
    while let Ok(command) = commands.recv() {
        // A response that cannot be sent has no receiver any more.
        match command {
            Command::Charge(Payment { id, cents }, reply) => {
                if let Some(charge) = ask(format!("{id} {cents}"))? {
                    let _ = reply.send(charge);
                }
            }
            Command::Find(id, reply) => {
                let _ = reply.send(ask(id.to_string())?);
            }
        }
    }
    Ok(())
}

fn numbers(line: &str) -> Vec<u64> {
    let words = line.split_whitespace();
    words.filter_map(|word| word.parse().ok()).collect()
}
