//! nginx in front of the replicas, with its own retries and passive checks.

use std::fs;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::sleep;
use tower::BoxError;

use crate::TIMEOUT;
use crate::replica::{Replica, free_port};

/// The names of the lanes, and their lines in `upstream`. The first is the default of nginx.
pub(crate) const METHODS: [(&str, &str); 2] = [("nginx", ""), ("nginx least_conn", "least_conn;")];

/// A process of nginx. It is killed when this is dropped.
pub(crate) struct Nginx {
    process: Child,
    folder: PathBuf,
    port: u16,
}

impl Nginx {
    pub(crate) async fn start(replicas: &[Replica], method: &str) -> Result<Self, BoxError> {
        let port = free_port()?;
        let folder = std::env::temp_dir().join(format!("replicas-{}-{port}", std::process::id()));
        fs::create_dir(&folder)?;
        fs::write(folder.join("nginx.conf"), config(port, replicas, method))?;
        let process = Command::new("nginx")
            .arg("-p")
            .arg(&folder)
            .args(["-c", "nginx.conf", "-e", "error.log"])
            .spawn()
            .map_err(|error| format!("cannot run nginx: {error}"))?;
        let nginx = Self {
            process,
            folder,
            port,
        };
        for _ in 0..200 {
            sleep(Duration::from_millis(50)).await;
            if TcpStream::connect(("127.0.0.1", port)).await.is_ok() {
                return Ok(nginx);
            }
        }
        Err("nginx did not start".into())
    }

    pub(crate) fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }
}

/// One failure takes a replica out for 1 s. With the default of 10 s, a rolling restart would take
/// out all of them.
fn config(port: u16, replicas: &[Replica], method: &str) -> String {
    let servers = replicas
        .iter()
        .map(|replica| {
            format!(
                "server 127.0.0.1:{} max_fails=1 fail_timeout=1s;",
                replica.port
            )
        })
        .collect::<Vec<_>>()
        .join(" ");
    // Only root may write to the default folders.
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|kind| format!("{kind}_temp_path {kind};"))
        .concat();
    let limit = TIMEOUT.as_millis();
    format!(
        "daemon off; master_process off; pid nginx.pid; error_log error.log;
        events {{}}
        http {{
            access_log off; {temporary}
            upstream stock {{ {method} {servers} keepalive 64; }}
            server {{
                listen 127.0.0.1:{port};
                location / {{
                    proxy_pass http://stock;
                    proxy_http_version 1.1;
                    proxy_set_header Connection '';
                    proxy_connect_timeout {limit}ms;
                    proxy_read_timeout {limit}ms;
                    proxy_next_upstream error timeout;
                    proxy_next_upstream_tries 3;
                }}
            }}
        }}"
    )
}

impl Drop for Nginx {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
        let _ = fs::remove_dir_all(&self.folder);
    }
}
