//! Servers that tests start, pause, kill and start again.

use std::collections::HashMap;
use std::ffi::OsString;
use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::{self, Child, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

/// How long a server may take to start.
const START: Duration = Duration::from_secs(30);

/// Returns the path of a program, from `PATH` or from one of the `folders`. Panics if it is not
/// installed.
pub fn program(name: &str, folders: &[&str]) -> PathBuf {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = folders.iter().map(PathBuf::from);
    let mut places = std::env::split_paths(&path).chain(folders);
    let found = places.find_map(|folder| Some(folder.join(name)).filter(|path| path.is_file()));
    found.unwrap_or_else(|| panic!("this test needs {name}, which is not installed"))
}

/// Returns the number of rounds of a long test: `MAINSTAY_ROUNDS` if it is set, or ten times the
/// default with `MAINSTAY_THOROUGH=1`.
pub fn rounds(default: usize) -> usize {
    let default = if is_thorough() { default * 10 } else { default };
    let set = std::env::var("MAINSTAY_ROUNDS").ok();
    set.map_or(default, |set| {
        set.parse().expect("MAINSTAY_ROUNDS is a number")
    })
}

/// Returns true if `MAINSTAY_THOROUGH=1` asks for the long form of each test.
pub fn is_thorough() -> bool {
    std::env::var_os("MAINSTAY_THOROUGH").is_some_and(|set| set == "1")
}

/// Returns a free port on the loopback interface. No other call returns it while this process runs.
pub fn free_port() -> u16 {
    // Below the ports that the system gives to connections, which could take one before its server.
    // A node of Redis Cluster also listens 10,000 higher, so that range is left free too.
    const PORTS: Range<u16> = 10_000..20_000;
    // A UDP socket with the same number reserves the port among all test processes.
    static RESERVED: Mutex<Vec<UdpSocket>> = Mutex::new(Vec::new());
    let first = rand::random_range(PORTS);
    let reserve = |port| {
        let reservation = UdpSocket::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
        TcpListener::bind((Ipv4Addr::LOCALHOST, port)).ok()?;
        RESERVED.lock().expect("no panic").push(reservation);
        Some(port)
    };
    let mut ports = (first..PORTS.end).chain(PORTS.start..first);
    ports.find_map(reserve).expect("a free port")
}

/// The command line of a server.
#[derive(Clone, Debug)]
pub struct Command {
    program: PathBuf,
    arguments: Vec<OsString>,
    user: Option<&'static str>,
}

impl Command {
    /// Creates the command line of `program`.
    pub fn new(program: impl Into<PathBuf>) -> Self {
        Self {
            program: program.into(),
            arguments: Vec::new(),
            user: None,
        }
    }

    /// Adds arguments.
    #[must_use]
    pub fn args(mut self, arguments: impl IntoIterator<Item = impl Into<OsString>>) -> Self {
        self.arguments.extend(arguments.into_iter().map(Into::into));
        self
    }

    /// Runs the program as `user` if the test runs as root. PostgreSQL does not start as root.
    #[must_use]
    pub fn not_as_root(mut self, user: &'static str) -> Self {
        self.user = rustix::process::geteuid().is_root().then_some(user);
        self
    }

    /// Runs the program to its end.
    pub fn run(&self) {
        let output = self.prepare().output().expect("the program starts");
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{self:?}: {message}");
    }

    /// The kernel ends the program when the test process ends, for whatever reason.
    fn prepare(&self) -> process::Command {
        let mut command = process::Command::new("setpriv");
        command.args(["--pdeathsig", "KILL"]);
        if let Some(user) = self.user {
            command.args(["--reuid", user, "--regid", user, "--init-groups"]);
        }
        command.arg(&self.program).args(&self.arguments);
        command
    }
}

/// A running server with its child processes. Dropping this kills them.
#[derive(Debug)]
pub struct Server {
    command: Command,
    log: PathBuf,
    address: SocketAddr,
    child: Child,
}

impl Server {
    /// Starts a server that will listen on `port` of the loopback interface, and waits until it
    /// does. Its output goes to the file `log`.
    pub async fn start(command: Command, port: u16, log: impl AsRef<Path>) -> Self {
        let log = log.as_ref().to_owned();
        let child = spawn(&command, &log);
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let mut server = Self {
            command,
            log,
            address,
            child,
        };
        if !server.is_listening().await {
            server.fail_to_start();
        }
        server
    }

    /// Returns the address of the server.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Stops the server's processes, so that they hang. Connections stay open.
    pub fn pause(&self) {
        // A process can fork until it has stopped, so the list is read until it stays the same.
        let mut stopped = Vec::new();
        loop {
            let found = family(self.child.id());
            if found == stopped {
                return;
            }
            stop(&found);
            stopped = found;
        }
    }

    /// Continues after [`pause`](Self::pause).
    pub fn resume(&self) {
        send(Signal::CONT, &family(self.child.id()));
    }

    /// Kills the server's processes, as a crash does.
    pub fn kill(&mut self) {
        // The number of a process that has ended may belong to another process by now.
        if matches!(self.child.try_wait(), Ok(Some(_))) {
            return;
        }
        // Otherwise a new child would survive, and could keep the server from starting again.
        self.pause();
        send(Signal::KILL, &family(self.child.id()));
        self.child.wait().expect("the server was started");
    }

    /// Sends SIGTERM to the server, as a deployment does.
    pub fn terminate(&self) {
        send(Signal::TERM, &[Pid::from_child(&self.child)]);
    }

    /// Waits until the server has exited.
    pub async fn exited(&mut self) -> process::ExitStatus {
        loop {
            if let Some(status) = self.child.try_wait().expect("the server was started") {
                return status;
            }
            sleep(Duration::from_millis(10)).await;
        }
    }

    /// Starts the server again after it has exited or was killed.
    pub async fn restart(&mut self) {
        // Tries again, because a server may refuse to start until all processes of the killed one
        // have ended.
        for _ in 0..100 {
            self.child = spawn(&self.command, &self.log);
            if self.is_listening().await {
                return;
            }
            sleep(Duration::from_millis(50)).await;
        }
        self.fail_to_start();
    }

    /// Waits until the server listens. Returns false if it has ended instead.
    async fn is_listening(&mut self) -> bool {
        let latest = Instant::now() + START;
        while TcpStream::connect(self.address).await.is_err() {
            let ended = self.child.try_wait().expect("the server was started");
            if ended.is_some() || Instant::now() > latest {
                return false;
            }
            sleep(Duration::from_millis(10)).await;
        }
        true
    }

    fn fail_to_start(&self) -> ! {
        let log = fs::read_to_string(&self.log).unwrap_or_default();
        let last: Vec<&str> = log.lines().rev().take(10).collect();
        panic!(
            "{:?} did not start. Its log, the last line first: {last:#?}",
            self.command
        );
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
    }
}

fn send(signal: Signal, processes: &[Pid]) {
    for &pid in processes {
        // A process may have ended meanwhile.
        kill_process(pid, signal).ok();
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "it waits for the system, also while the clock of a test is paused"
)]
fn stop(processes: &[Pid]) {
    send(Signal::STOP, processes);
    // On a busy machine, a thread can respond to one more request before it stops.
    for _ in 0..1000 {
        if !processes.iter().copied().any(has_active_thread) {
            return;
        }
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Returns true if a thread of the process has neither stopped nor ended.
fn has_active_thread(pid: Pid) -> bool {
    let threads = fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero()));
    threads.into_iter().flatten().flatten().any(|thread| {
        let status = fs::read_to_string(thread.path().join("status")).unwrap_or_default();
        let state = status.split_once("State:\t");
        state.is_some_and(|(_, state)| state.starts_with(['R', 'S', 'D']))
    })
}

fn spawn(command: &Command, log: &Path) -> Child {
    let log = fs::File::options().create(true).append(true).open(log);
    let log = log.expect("the log can be written");
    let errors = log.try_clone().expect("a second handle of the log");
    let mut command = command.prepare();
    let command = command.stdin(Stdio::null()).stdout(log).stderr(errors);
    command.spawn().expect("the server can be started")
}

/// Returns a process and all its descendants, the process first.
fn family(root: u32) -> Vec<Pid> {
    let mut children: HashMap<u32, Vec<u32>> = HashMap::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        let stat = fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
        // The name of the program stands in parentheses and may contain spaces.
        let Some((pid, rest)) = stat
            .split_once(' ')
            .zip(stat.rsplit_once(") "))
            .map(|(a, b)| (a.0, b.1))
        else {
            continue;
        };
        let parent = rest
            .split(' ')
            .nth(1)
            .and_then(|parent| parent.parse().ok());
        if let (Ok(pid), Some(parent)) = (pid.parse(), parent) {
            children.entry(parent).or_default().push(pid);
        }
    }
    let mut family = vec![root];
    let mut next = 0;
    while let Some(parent) = family.get(next) {
        family.extend(children.remove(parent).unwrap_or_default());
        next += 1;
    }
    let pid = |pid: u32| Pid::from_raw(pid.try_into().ok()?);
    family.into_iter().filter_map(pid).collect()
}
