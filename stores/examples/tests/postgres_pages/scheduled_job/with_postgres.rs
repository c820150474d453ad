//! The program whose record is in PostgreSQL.

#![expect(
    dead_code,
    reason = "each node needs its own signal, so the page's `run` is not called"
)]

use std::net::SocketAddr;

use deadpool_postgres::Manager;
use futures::future::join_all;
use mainstay_store_tests::{Proxy, postgres};

use super::trial::{Fault, NODE, Node, Process, SECOND, Trial};

include!(concat!(env!("OUT_DIR"), "/job-postgres-start.rs"));

const POLL: Duration = SECOND;

fn current_hour() -> i64 {
    NODE.with(Node::current_hour).into()
}

async fn send_report(hour: i64) -> Result<(), BoxError> {
    NODE.get().send_report(hour.try_into()?).await
}

/// Starts the nodes of one trial. `name` is that of their lock, and of their table's schema.
async fn boot(nodes: [Node; 3], server: SocketAddr, name: &str) -> Vec<Process> {
    let mut processes = Vec::new();
    for node in nodes {
        let proxy = Proxy::new(server).await;
        let url = format!("postgres://postgres@{}/postgres", proxy.address());
        let mut config: tokio_postgres::Config = url.parse().unwrap();
        config.options(format!("-c search_path={name}"));
        let manager = Manager::new(config, tokio_postgres::NoTls);
        let pool = Pool::builder(manager).max_size(2).build().unwrap();
        let lease = PostgresLease::new(&Database::new(pool.clone()), name).unwrap();
        let election = LeaderElection::new("report", lease, ElectionConfig::default()).unwrap();
        let link = move |is_up| if is_up { proxy.heal() } else { proxy.freeze() };
        processes.push(Process::start(
            node,
            &election,
            move || hourly(pool.clone()),
            link,
        ));
    }
    processes
}

#[tokio::test(flavor = "multi_thread")]
async fn report_completes_once_unless_its_record_is_lost() {
    let engine = postgres(&["max_connections=300", "fsync=off"]).await;
    let (server, admin) = (engine.server.address(), crate::pool(&engine).await);
    Database::new(admin.clone()).migrate().await.unwrap();
    let check = async |(fault, expected): (Fault, &[u32])| {
        let name = format!("fault_{fault:?}").to_lowercase();
        let table = format!(
            "CREATE SCHEMA {name}; CREATE TABLE {name}.reports (hour bigint PRIMARY KEY);
            INSERT INTO {name}.reports VALUES (0)"
        );
        admin
            .get()
            .await
            .unwrap()
            .batch_execute(&table)
            .await
            .unwrap();
        let boot = async |nodes| boot(nodes, server, &name).await;
        let mut trial = Trial::start(fault, 6 * SECOND, boot).await;
        trial.cause_fault().await;
        let reports = trial.finish(expected.len(), 5 * SECOND).await;
        assert_eq!(reports.completed, expected, "{fault:?}");
        assert!(!reports.have_overlapped, "{fault:?}");
    };
    let once = Fault::HARMLESS.map(|fault| (fault, [1].as_slice()));
    let twice = (Fault::CutOffBeforeRecord, [1, 1].as_slice());
    join_all(once.into_iter().chain([twice]).map(check)).await;
}
