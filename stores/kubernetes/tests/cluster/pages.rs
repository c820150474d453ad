//! The programs of the pages, on three replicas.

use std::fs;
use std::process::Stdio;
use std::thread;

use mainstay_store_tests::comeback::until;
use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tokio::process::{Child, Command};
use tokio::runtime::Builder;
use tokio::time::sleep;

use crate::SECOND;
use crate::server::{ADMIN, Shared};

mod first {
    include_page::include_page!("stores/kubernetes/README.md", "# mainstay-kubernetes");

    #[test]
    #[ignore = "a process of the tests below"]
    fn pod() {
        main().unwrap();
    }
}

mod once {
    include_page::include_page!("docs/scheduled-jobs.md", "## In a process that exits");

    pub(super) async fn pod(client: kube::Client) -> bool {
        let election = mainstay_kubernetes::election("once", client).unwrap();
        let job = async {
            tokio::time::sleep(Duration::from_millis(1500)).await;
            Ok(())
        };
        let output = run_once(election, Duration::from_secs(25), job).await;
        output.unwrap().is_some()
    }
}

/// A process that runs the first program.
struct Pod {
    process: Child,
    output: NamedTempFile,
    _kubeconfig: NamedTempFile,
}

impl Pod {
    fn start(cluster: &Shared, token: &str) -> Self {
        let shared = fs::read(cluster.kubeconfig()).unwrap();
        let mut config: Value = serde_json::from_slice(&shared).unwrap();
        config["contexts"][0]["context"]["namespace"] = json!("kube-public");
        config["users"][0]["user"]["token"] = json!(token);
        let [kubeconfig, output] = [(); 2].map(|()| NamedTempFile::new().unwrap());
        fs::write(&kubeconfig, config.to_string()).unwrap();
        let process = Command::new(mainstay_store_tests::program("setpriv", &[]))
            .args(["--pdeathsig", "KILL"])
            .arg(std::env::current_exe().unwrap())
            .args(["pages::first::pod", "--exact", "--ignored", "--nocapture"])
            .env_clear()
            .env("KUBECONFIG", kubeconfig.path())
            .stdin(Stdio::null())
            .stdout(output.reopen().unwrap())
            .kill_on_drop(true)
            .spawn();
        Self {
            process: process.unwrap(),
            output,
            _kubeconfig: kubeconfig,
        }
    }

    fn has_printed(&self, text: &str) -> bool {
        fs::read_to_string(&self.output).unwrap().contains(text)
    }
}

#[tokio::test]
async fn first_program_runs_its_job_on_one_pod_of_three() {
    let cluster = Shared::get();
    let mut pods: Vec<_> = (0..3).map(|_| Pod::start(cluster, ADMIN)).collect();
    let leads = |pod: &Pod| pod.has_printed("sending invoices");
    for _ in 0..2 {
        until(async || pods.iter().any(leads)).await;
        sleep(4 * SECOND).await;
        assert_eq!(pods.iter().filter(|pod| leads(pod)).count(), 1);

        let mut leader = pods.remove(pods.iter().position(leads).unwrap());
        let terminate = format!("kill -TERM {}", leader.process.id().unwrap());
        let sent = Command::new("sh").args(["-c", &terminate]).status().await;
        assert!(sent.unwrap().success());
        assert!(leader.process.wait().await.unwrap().success());
    }
}

#[tokio::test]
async fn first_program_reports_a_missing_role() {
    let cluster = Shared::get();
    let pod = Pod::start(cluster, "billing");
    until(async || pod.has_printed("check the role and its binding")).await;
}

#[test]
fn pods_that_exit_run_a_scheduled_job_once() {
    let cluster = Shared::get();
    // The runtime ends with the program, as in a process.
    let start = |late| {
        thread::spawn(move || {
            let runtime = Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                sleep(late * SECOND).await;
                once::pod(cluster.client()).await
            })
        })
    };
    let runs = [0, 1, 16].map(start).map(|pod| pod.join().unwrap());
    assert_eq!(runs.iter().filter(|ran| **ran).count(), 1, "{runs:?}");
}
