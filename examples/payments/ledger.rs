//! The ledger: a file. Each charge is written and flushed before it is confirmed.
//!
//! The ledger runs in its own thread, as a card network is a separate system. It executes every
//! charge that it received, even if the requesting handler has ended. It processes requests in the
//! order in which they arrive. It does not reject a second charge of the same payment.
//!
//! It is a file instead of a database because it only stores lines, and because a database would
//! need a C compiler.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;

use tokio::sync::oneshot;

use super::Payment;

/// One line of the ledger. Its number is the receipt.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Charge {
    pub(crate) receipt: u64,
    pub(crate) payment: Payment,
}

/// A request to the ledger, with the sender of its response.
pub(crate) enum Command {
    Charge(Payment, oneshot::Sender<Charge>),
    Find(u64, oneshot::Sender<Option<Charge>>),
}

/// Sends requests to the ledger. The thread ends when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Ledger {
    commands: Sender<Command>,
}

/// The ledger's file and thread.
#[derive(Debug)]
pub(crate) struct LedgerFile {
    path: PathBuf,
    thread: JoinHandle<io::Result<()>>,
}

impl Ledger {
    /// Creates a ledger whose thread receives these `commands`.
    pub(crate) const fn new(commands: Sender<Command>) -> Self {
        Self { commands }
    }

    /// Creates an empty ledger in a new file.
    pub(crate) fn open() -> io::Result<(Self, LedgerFile)> {
        static OPENED: AtomicU32 = AtomicU32::new(0);
        let number = OPENED.fetch_add(1, Ordering::Relaxed);
        let name = format!("mainstay-payments-{}-{number}.ledger", std::process::id());
        let path = std::env::temp_dir().join(name);
        let file = File::create(&path)?;
        let (commands, received) = channel();
        let thread = std::thread::spawn(move || process(file, &received));
        Ok((Self::new(commands), LedgerFile { path, thread }))
    }

    /// Charges a card. The request is sent immediately and cannot be cancelled. Returns when the
    /// charge is on disk.
    pub(crate) async fn charge(&self, payment: Payment) -> Option<Charge> {
        let (reply, response) = oneshot::channel();
        self.commands.send(Command::Charge(payment, reply)).ok()?;
        response.await.ok()
    }

    /// Returns the first charge of a payment, among all earlier requests. The outer `None` means
    /// that the ledger does not respond.
    pub(crate) async fn find(&self, payment: u64) -> Option<Option<Charge>> {
        let (reply, response) = oneshot::channel();
        self.commands.send(Command::Find(payment, reply)).ok()?;
        response.await.ok()
    }
}

/// Processes all waiting requests: writes their charges, flushes once, and responds.
fn process(mut file: File, commands: &Receiver<Command>) -> io::Result<()> {
    let mut first: HashMap<u64, Charge> = HashMap::new();
    let mut receipt = 0;
    while let Ok(command) = commands.recv() {
        let mut lines = Vec::new();
        // The responses wait until the lines are on disk.
        let mut responses: Vec<Box<dyn FnOnce()>> = Vec::new();
        for command in std::iter::once(command).chain(commands.try_iter()) {
            // A response that cannot be sent has no receiver any more.
            match command {
                Command::Charge(payment, reply) => {
                    receipt += 1;
                    let charge = Charge { receipt, payment };
                    writeln!(lines, "{receipt} {} {}", payment.id, payment.cents)?;
                    first.entry(payment.id).or_insert(charge);
                    responses.push(Box::new(move || _ = reply.send(charge)));
                }
                Command::Find(payment, reply) => {
                    let found = first.get(&payment).copied();
                    responses.push(Box::new(move || _ = reply.send(found)));
                }
            }
        }
        if !lines.is_empty() {
            file.write_all(&lines)?;
            file.sync_data()?;
        }
        for response in responses {
            response();
        }
    }
    Ok(())
}

impl LedgerFile {
    /// Waits for the ledger's thread, then reads and deletes the file.
    pub(crate) fn close(self) -> io::Result<Vec<Charge>> {
        match self.thread.join() {
            Ok(written) => written?,
            Err(_) => return Err(io::Error::other("the ledger panicked")),
        }
        let text = fs::read_to_string(&self.path)?;
        fs::remove_file(&self.path)?;
        text.lines()
            .map(charge)
            .collect::<Option<_>>()
            .ok_or_else(|| io::Error::other("the ledger has an invalid line"))
    }
}

/// Reads a line of the form `receipt id cents`.
fn charge(line: &str) -> Option<Charge> {
    let mut words = line.split(' ');
    let receipt = words.next()?.parse().ok()?;
    let id = words.next()?.parse().ok()?;
    let cents = words.next()?.parse().ok()?;
    let payment = Payment { id, cents };
    Some(Charge { receipt, payment })
}
