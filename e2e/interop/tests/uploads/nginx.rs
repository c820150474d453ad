//! nginx in front of some replicas.

use std::fmt::Write as _;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use mainstay_store_tests::{Command, Server, free_port, program};
use tempfile::TempDir;

const LOG: &str = "nginx.log";

/// The directives that differ from nginx's defaults, by their place.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SetUp {
    pub(crate) server: &'static str,
    pub(crate) upstream: &'static str,
    pub(crate) location: &'static str,
    pub(crate) request_buffering: &'static str,
}

impl SetUp {
    pub(crate) const DEFAULT: Self = Self {
        server: "",
        upstream: "",
        location: "",
        request_buffering: "on",
    };

    pub(crate) const KEEP_ALIVE: Self = Self {
        upstream: "keepalive 16;",
        location: "proxy_http_version 1.1; proxy_set_header Connection '';",
        ..Self::DEFAULT
    };

    pub(crate) const fn without_buffering(self) -> Self {
        Self {
            request_buffering: "off",
            ..self
        }
    }
}

pub(crate) struct Nginx {
    server: Server,
    folder: TempDir,
}

impl Nginx {
    pub(crate) async fn start(set_up: SetUp, replicas: &[SocketAddr]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let port = free_port();
        let path = folder.path();
        fs::write(path.join("nginx.conf"), config(set_up, port, replicas)).unwrap();
        let command = Command::new(program("nginx", &["/usr/sbin"]))
            .args([Path::new("-p"), path])
            .args(["-c", "nginx.conf", "-e", "stderr"]);
        let server = Server::start(command, port, path.join(LOG)).await;
        Self { server, folder }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.server.address()
    }

    pub(crate) fn has_ejected_a_replica(&self) -> bool {
        let log = fs::read_to_string(self.folder.path().join(LOG)).unwrap();
        log.contains("temporarily disabled")
    }
}

fn config(set_up: SetUp, port: u16, replicas: &[SocketAddr]) -> String {
    let SetUp {
        server,
        upstream,
        location,
        request_buffering,
    } = set_up;
    let mut servers = String::new();
    for replica in replicas {
        write!(servers, "server {replica} {server};").unwrap();
    }
    format!(
        "daemon off;
        master_process off;
        pid nginx.pid;
        error_log stderr warn;
        events {{}}
        http {{
            access_log off;
            client_max_body_size 0;
            client_body_temp_path client_body;
            proxy_temp_path proxy;
            fastcgi_temp_path fastcgi;
            uwsgi_temp_path uwsgi;
            scgi_temp_path scgi;
            upstream shop {{ {servers} {upstream} }}
            server {{
                listen 127.0.0.1:{port};
                location / {{
                    proxy_pass http://shop;
                    proxy_request_buffering {request_buffering};
                    {location}
                }}
            }}
        }}"
    )
}
