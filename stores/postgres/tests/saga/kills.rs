//! Runners are killed, and so is the server.

use std::future::pending;
use std::process::Stdio;
use std::time::{Duration, SystemTime};

use deadpool_postgres::{Manager, Pool};
use mainstay_postgres::Database;
use mainstay_postgres::saga::PostgresLog;
use mainstay_saga::log::SagaLog as _;
use mainstay_saga::{Runner, SagaConfig};
use mainstay_store_tests::rounds;
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, Command};
use tokio_postgres::NoTls;

use super::support::{self, Postgres};
use super::{Participant, audit, config, count, empty, eventually, server};

/// Records each claim, with the runner and the time at which the saga was due.
const CLAIMS: &str = "
CREATE TABLE claims (id text, runner text, claims bigint, due timestamptz, at timestamptz);
CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
    INSERT INTO claims
    VALUES (NEW.id, current_setting('application_name'), NEW.claims, OLD.due, clock_timestamp());
    RETURN NULL;
END $$;
CREATE TRIGGER record AFTER UPDATE ON mainstay.sagas FOR EACH ROW
    WHEN (NEW.claims > 0 AND NEW.revision = OLD.revision + 2) EXECUTE FUNCTION record()";

/// The longest time from the end of a lease to its takeover, without the server's downtime.
const SLOWEST: &str = "
SELECT max(extract(epoch FROM at - greatest(due, CASE WHEN at > pg_postmaster_start_time()
    THEN $1::timestamptz END)))::float8 FROM claims WHERE claims > 1";

#[tokio::test]
#[ignore = "the process that the next test starts and kills"]
async fn runner() {
    let Ok(address) = std::env::var("MAINSTAY_SAGA_SERVER") else {
        return;
    };
    let mut login = support::config(address.parse().unwrap());
    login.application_name(std::process::id().to_string());
    let pool = || Pool::builder(Manager::new(login.clone(), NoTls)).max_size(3);
    let participant = Participant::new(pool().build().unwrap(), Duration::from_millis(400));
    let log = PostgresLog::new(&Database::new(pool().build().unwrap()));
    let config = SagaConfig::default().lease(Duration::from_secs(3));
    let sagas = Runner::new(participant.saga(), log, config).unwrap();
    tokio::spawn(sagas.run(pending()));
    // Ends with the test.
    tokio::io::stdin().read_u8().await.ok();
}

fn start_runner(postgres: &Postgres) -> Child {
    let mut command = Command::new(std::env::current_exe().unwrap());
    command.args(["--exact", "kills::runner", "--ignored"]);
    command.env(
        "MAINSTAY_SAGA_SERVER",
        postgres.server.address().to_string(),
    );
    command.stdin(Stdio::piped()).stdout(Stdio::null());
    command.kill_on_drop(true).spawn().unwrap()
}

#[tokio::test]
async fn sagas_survive_kills_of_runners_and_of_the_server() {
    let (mut postgres, database) = server(&[]).await;
    let mut admin = postgres.pool().get().await.unwrap();
    admin.batch_execute(CLAIMS).await.unwrap();
    let mut log = PostgresLog::new(&database);
    let sagas = Runner::new(empty(), log.clone(), config()).unwrap();
    let mut runners = [(); 3].map(|()| start_runner(&postgres));
    let (kills, mut back) = (i32::try_from(rounds(2)).unwrap(), SystemTime::UNIX_EPOCH);
    for kill in 0..kills {
        for order in kill * 50..(kill + 1) * 50 {
            let saga = sagas.prepare(order.to_string(), order).unwrap();
            log.create(&saga, Duration::ZERO).await.unwrap();
        }
        // Kills the runner of the last saga, in its first or second step.
        let last = (kill + 1) * 50 - 1;
        let effects = format!("effects WHERE saga = {last}");
        eventually(async || count(&admin, &effects).await > i64::from(kill % 2)).await;
        let holder = format!("SELECT runner FROM claims WHERE id = '{last}' ORDER BY at DESC");
        let holder: String = admin.query(&holder, &[]).await.unwrap()[0].get(0);
        let mut alive = runners.iter_mut();
        let runner = alive.find(|runner| runner.id() == holder.parse().ok());
        let runner = runner.unwrap();
        runner.kill().await.unwrap();
        *runner = start_runner(&postgres);
        if kill + 1 == kills / 2 {
            postgres.server.kill();
            postgres.server.restart().await;
            postgres.accepts_connections().await;
            admin = postgres.pool().get().await.unwrap();
            log = PostgresLog::new(&Database::new(postgres.pool()));
            back = admin.query_one("SELECT now()", &[]).await.unwrap().get(0);
        }
    }
    audit(&admin, i64::from(kills) * 50).await;
    let takeovers = count(&admin, "claims WHERE claims > 1").await;
    assert!(takeovers > 0);
    let slowest: f64 = admin.query_one(SLOWEST, &[&back]).await.unwrap().get(0);
    println!("{kills} kills, {takeovers} takeovers, the slowest {slowest:.2} s after its lease");
    // The small run shares its machine with other tests.
    assert!(slowest < 2.0 || kills < 20);
}
