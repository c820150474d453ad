//! A crash reaches all processes of a server.

use std::fs;
use std::net::TcpListener;
use std::time::Duration;

use mainstay_store_tests::{Command, Server};
use tokio::time::sleep;

/// PostgreSQL forks for each connection. A surviving child can wait indefinitely for a lock of a
/// killed process, and the server then does not start again.
#[tokio::test]
async fn no_child_of_a_forking_server_survives_a_kill() {
    // The script does not listen itself.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let folder = tempfile::tempdir().unwrap();
    let log = folder.path().join("log");
    let script = "for child in $(seq 200); do
        (sleep 1; kill -0 $$ 2>/dev/null || echo survived) &
        echo forked
    done
    sleep 60";
    let mut server = Server::start(Command::new("sh").args(["-c", script]), port, &log).await;
    while !fs::read_to_string(&log).unwrap().contains("forked") {
        sleep(Duration::from_millis(1)).await;
    }
    server.kill();
    sleep(Duration::from_millis(1_500)).await;
    let log = fs::read_to_string(&log).unwrap();
    assert_eq!(log.matches("survived").count(), 0);
}
