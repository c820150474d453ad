//! A kube-apiserver on etcd, and its clients. No kubeconfig of the machine is read.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{self, Stdio};
use std::sync::{OnceLock, mpsc};
use std::thread;
use std::time::Duration;

use k8s_openapi::api::coordination::v1::Lease;
use k8s_openapi::api::core::v1::Namespace;
use kube::{Api, Client, Config};
use mainstay_store_tests::comeback::until;
use mainstay_store_tests::{Command, Engine, Server, etcd, free_port, program};
use serde_json::json;
use tempfile::TempDir;
use tokio::runtime;
use tokio::time::timeout;

/// The token of a user who may do everything.
pub(crate) const ADMIN: &str = "admin";
/// The namespaces with a service account `invoices`. Its token is the name of its namespace.
const NAMESPACES: [&str; 4] = ["billing", "no-get", "no-create", "no-update"];

pub(crate) struct Cluster {
    pub(crate) api: Server,
    pub(crate) etcd: Engine,
    folder: TempDir,
}

impl Cluster {
    /// Starts a cluster that a test may disturb.
    pub(crate) async fn start() -> Self {
        let openssl = program("openssl", &[]);
        let etcd = etcd(1).await.remove(0);
        let folder = tempfile::tempdir().unwrap();
        Command::new(openssl)
            .args(["genrsa", "-out"])
            .args([folder.path().join("accounts.key")])
            .run();
        let mut tokens = vec![format!("{ADMIN},admin,admin,system:masters")];
        for name in NAMESPACES {
            tokens.push(format!(
                "{name},system:serviceaccount:{name}:invoices,{name}"
            ));
        }
        fs::write(folder.path().join("tokens.csv"), tokens.join("\n")).unwrap();
        let api = start_api(folder.path(), etcd.server.address()).await;
        Self { api, etcd, folder }
    }

    /// Starts a second API server on the same etcd.
    pub(crate) async fn second_api(&self) -> Server {
        start_api(self.folder.path(), self.etcd.server.address()).await
    }
}

/// The cluster of the tests that do not disturb it. Each uses Leases of its own.
pub(crate) struct Shared {
    pub(crate) address: SocketAddr,
    folder: PathBuf,
}

impl Shared {
    pub(crate) fn get() -> &'static Self {
        static SHARED: OnceLock<Shared> = OnceLock::new();
        let start = || {
            let (sender, started) = mpsc::channel();
            thread::spawn(move || keep(&sender));
            started.recv().expect("the cluster starts")
        };
        SHARED.get_or_init(start)
    }

    pub(crate) fn client(&self) -> Client {
        client(self.address, ADMIN)
    }

    pub(crate) fn leases(&self) -> Api<Lease> {
        Api::default_namespaced(self.client())
    }

    pub(crate) fn kubeconfig(&self) -> PathBuf {
        self.folder.join("kubeconfig")
    }

    /// Runs kubectl with `input`, and returns its output.
    pub(crate) fn kubectl(&self, arguments: &str, input: &str) -> String {
        let file = tempfile::NamedTempFile::new().unwrap();
        fs::write(&file, input).unwrap();
        let output = process::Command::new(program("kubectl", &[]))
            .env_clear()
            .env("HOME", &self.folder)
            .env("KUBECONFIG", self.kubeconfig())
            .args(arguments.split(' '))
            .stdin(file.reopen().unwrap())
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

/// Keeps the shared cluster until the process ends. A server ends with the thread that started it.
fn keep(started: &mpsc::Sender<Shared>) {
    let runtime = runtime::Builder::new_current_thread().enable_all().build();
    let cluster = runtime.unwrap().block_on(Cluster::start());
    let shared = Shared {
        address: cluster.api.address(),
        folder: cluster.folder.path().to_owned(),
    };
    let server = format!("https://{}", shared.address);
    let kubeconfig = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "test",
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "clusters": [{"name": "test", "cluster": {"server": server, "insecure-skip-tls-verify": true}}],
        "users": [{"name": "test", "user": {"token": ADMIN}}],
    });
    fs::write(shared.kubeconfig(), kubeconfig.to_string()).unwrap();

    // No destructor runs at the end of the process. The shell sees the end of its input then.
    let mut cleaner = process::Command::new("sh")
        .args(["-c", r#"cat; sleep 1; rm -r "$@""#, "sh"])
        .args([cluster.folder.path(), cluster.etcd.folder.path()])
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let _input = cleaner.stdin.take();
    started.send(shared).unwrap();
    cleaner.wait().unwrap();
}

async fn start_api(folder: &Path, etcd: SocketAddr) -> Server {
    let port = free_port();
    let file = |name: &str| folder.join(name).display().to_string();
    let settings = [
        ("etcd-servers", format!("http://{etcd}")),
        ("bind-address", "127.0.0.1".to_owned()),
        ("advertise-address", "127.0.0.1".to_owned()),
        ("external-hostname", "127.0.0.1".to_owned()),
        ("endpoint-reconciler-type", "none".to_owned()),
        ("secure-port", port.to_string()),
        ("cert-dir", file("certificates")),
        ("token-auth-file", file("tokens.csv")),
        ("authorization-mode", "RBAC".to_owned()),
        ("service-account-key-file", file("accounts.key")),
        ("service-account-signing-key-file", file("accounts.key")),
        ("service-account-issuer", "https://127.0.0.1".to_owned()),
        ("service-cluster-ip-range", "10.0.0.0/24".to_owned()),
    ];
    let command = Command::new(program("kube-apiserver", &[]))
        .args(settings.map(|(name, value)| format!("--{name}={value}")));
    let server = Server::start(command, port, file(&format!("{port}.log"))).await;
    ready(server.address()).await;
    server
}

/// Waits until the API server has its permissions and its namespace `default`.
pub(crate) async fn ready(address: SocketAddr) {
    let client = client(address, ADMIN);
    let is_ready = async || {
        let request = http::Request::get("/readyz").body(Vec::new()).unwrap();
        let namespaces = Api::<Namespace>::all(client.clone());
        client.request_text(request).await.is_ok() && namespaces.get("default").await.is_ok()
    };
    until(async || timeout(Duration::from_secs(5), is_ready()).await == Ok(true)).await;
}

/// Returns a client with the settings of the crate's page.
pub(crate) fn client(address: SocketAddr, token: &str) -> Client {
    assert!(address.ip().is_loopback());
    let mut config = Config::new(format!("https://{address}").parse().unwrap());
    // The server has just signed its own certificate, and some tests have a wrong date.
    config.accept_invalid_certs = true;
    config.root_cert = Some(Vec::new());
    config.auth_info.token = Some(token.to_owned().into());
    config.default_retry = false;
    Client::try_from(config).unwrap()
}

/// Returns the client of a process that a test has started.
pub(crate) fn client_of_child() -> Client {
    client(std::env::var("ADDRESS").unwrap().parse().unwrap(), ADMIN)
}
