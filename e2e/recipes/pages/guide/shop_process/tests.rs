//! The page's server as a process, in real time.

use std::io::{BufRead as _, BufReader, Read as _};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

use futures::future::join_all;

use crate::bank::{Bank, Reply};
use crate::guide::local_reqwest::BANK_URL;

#[test]
#[ignore = "the other test starts it as a process"]
fn process() {
    if std::env::var_os(BANK_URL).is_some() {
        super::main().unwrap();
    }
}

/// Kills the server if the test fails.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

/// Orders an item, with its name as the key. Returns the status, and whether it was a replay.
async fn order(url: String, method: &str, item: &str) -> (u16, bool) {
    let client = reqwest::Client::builder().no_proxy().build().unwrap();
    let request = client
        .request(method.parse().unwrap(), url)
        .bearer_auth("acme-token")
        .header("idempotency-key", item)
        .header("x-request-timeout-ms", "1")
        .body(item.to_owned());
    let response = request.send().await.unwrap();
    let is_replay = response.headers().contains_key("idempotency-replayed");
    (response.status().as_u16(), is_replay)
}

// The bank needs a thread of its own, because the test blocks while it reads the server's output.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn each_write_runs_once_and_sigterm_lets_a_payment_finish() {
    let bank = Bank::start(Reply::Sent).await;
    let (_, module) = module_path!().split_once("::").unwrap();
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args([
        "--ignored",
        "--nocapture",
        "--exact",
        &format!("{module}::process"),
    ]);
    let mut server = Server(
        command
            .env(BANK_URL, bank.url())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap(),
    );
    let output = BufReader::new(server.0.stdout.take().unwrap());
    let mut lines = output.lines().map(Result::unwrap);
    let address = lines.find_map(|line| Some(line.split_once("listening on ")?.1.to_owned()));
    let address = address.unwrap();
    let url = |prefix: &str| format!("http://{address}{prefix}/orders");

    let methods = ["DELETE", "PATCH", "POST", "PUT"];
    join_all(methods.map(async |method| {
        assert_eq!(order(url("/orgs/1"), method, method).await, (201, false));
        assert_eq!(order(url("/orgs/1"), method, method).await, (201, true));
        for other in ["/orgs/2", ""] {
            assert_eq!(order(url(other), method, method).await, (422, false));
        }
    }))
    .await;

    // One of these two runs. Its client leaves when the other one has found the key in use.
    bank.set(Reply::Held);
    let payment = || order(url(""), "POST", "payment");
    tokio::select! {
        _ = payment() => {}
        _ = payment() => {}
    }
    let mut idle = TcpStream::connect(&address).unwrap();
    let id = server.0.id().to_string();
    assert!(
        Command::new("kill")
            .args(["-TERM", &id])
            .status()
            .unwrap()
            .success()
    );
    // The server closes or resets an idle connection once its shutdown has begun.
    drop(idle.read_to_end(&mut Vec::new()));
    bank.set(Reply::Sent);

    let ordered = lines.filter_map(|line| Some(line.strip_prefix("ordered ")?.to_owned()));
    let mut ordered: Vec<_> = ordered.collect();
    ordered.sort();
    assert_eq!(ordered, ["DELETE", "PATCH", "POST", "PUT", "payment"]);
    assert_eq!(bank.charges().len(), ordered.len());
    assert!(server.0.wait().unwrap().success());
}
