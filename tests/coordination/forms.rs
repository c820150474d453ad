//! The simple constructors of elections, each with two candidates: in a process and in a folder.

use std::future::pending;
use std::sync::Mutex;

use mainstay::coordination::{CampaignError, LeaderElection, Resigned, Term};
use test_support::{SECOND, passes_in_own_process};
use tokio::time::{Instant, advance, sleep};

#[cfg(unix)]
use super::folder::Folder;

/// Two candidates for one lock. The folder is removed with the test.
struct Pair {
    one: LeaderElection,
    other: LeaderElection,
    #[cfg(unix)]
    folder: Option<Folder>,
}

fn pairs() -> Vec<Pair> {
    let one = LeaderElection::in_process("invoices").unwrap();
    let within = Pair {
        other: one.clone(),
        one,
        #[cfg(unix)]
        folder: None,
    };
    #[cfg(unix)]
    let folder = Folder::new();
    vec![
        within,
        #[cfg(unix)]
        Pair {
            one: LeaderElection::in_folder("invoices", &folder.0).unwrap(),
            other: LeaderElection::in_folder("invoices", &folder.0).unwrap(),
            folder: Some(folder),
        },
    ]
}

#[tokio::test(start_paused = true)]
async fn contenders_take_turns() {
    if passes_in_own_process("forms::contenders_take_turns") {
        return;
    }
    for pair in pairs() {
        let seen = Mutex::new(Vec::new());
        let job = |term: Term| {
            let seen = &seen;
            async move {
                seen.lock().unwrap().push(term.token().number());
                sleep(SECOND).await;
                seen.lock().unwrap().push(term.token().number());
            }
        };
        let (one, other) = tokio::join!(pair.one.lead(job), pair.other.lead(job));
        assert_eq!((one, other), (Ok(()), Ok(())));
        assert_eq!(*seen.lock().unwrap(), [1, 1, 2, 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn short_job_runs_on_one_candidate() {
    if passes_in_own_process("forms::short_job_runs_on_one_candidate") {
        return;
    }
    for pair in pairs() {
        let job = |_| sleep(SECOND / 100);
        let hold = 30 * SECOND;
        let (one, other) = tokio::join!(
            pair.one.lead_once(hold, job),
            pair.other.lead_once(hold, job)
        );
        let ran = [one.unwrap(), other.unwrap()];
        assert_eq!(ran.iter().flatten().count(), 1);
        sleep(hold).await;
        assert_eq!(pair.other.lead_once(hold, job).await, Ok(Some(())));
    }
}

#[tokio::test(start_paused = true)]
async fn panic_in_job_releases_lock() {
    if passes_in_own_process("forms::panic_in_job_releases_lock") {
        return;
    }
    for pair in pairs() {
        let one = pair.one.clone();
        let job = async move { one.lead::<(), _>(|_| async { panic!("on purpose") }).await };
        assert!(tokio::spawn(job).await.unwrap_err().is_panic());
        let start = Instant::now();
        let token = pair.other.lead(|term| async move { term.token() }).await;
        assert_eq!(token.unwrap().number(), 2);
        assert!(start.elapsed() < SECOND);
    }
}

#[tokio::test(start_paused = true)]
async fn lost_lease_restarts_job() {
    if passes_in_own_process("forms::lost_lease_restarts_job") {
        return;
    }
    for pair in pairs() {
        let mut terms = Vec::new();
        let job = |term: Term| {
            terms.push(term.token().number());
            let is_first = terms.len() == 1;
            async move {
                if is_first {
                    pending::<()>().await;
                }
            }
        };
        let lose = async {
            sleep(SECOND).await;
            #[cfg(unix)]
            if let Some(folder) = &pair.folder {
                std::fs::remove_dir_all(folder.0.join("invoices")).unwrap();
                return;
            }
            // As if the process were suspended.
            advance(60 * SECOND).await;
        };
        let (led, ()) = tokio::join!(pair.one.lead(job), lose);
        assert_eq!(led, Ok(()));
        assert_eq!(terms, [1, 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_frees_the_lock() {
    if passes_in_own_process("forms::shutdown_frees_the_lock") {
        return;
    }
    for pair in pairs() {
        let one = pair.one.clone();
        let leading = tokio::spawn(async move { one.lead(|_| pending::<()>()).await });
        sleep(SECOND).await;
        assert_eq!(pair.one.shutdown(SECOND).await, Resigned::Free);
        assert_eq!(leading.await.unwrap(), Err(CampaignError::Stopped));
        let start = Instant::now();
        let next = pair.other.campaign().await;
        // A shutdown ends all clones of an election.
        #[cfg(unix)]
        assert_eq!(next.is_ok(), pair.folder.is_some());
        drop(next);
        assert!(start.elapsed() < SECOND);
    }
}

#[cfg(not(unix))]
#[tokio::test]
async fn folder_reports_that_the_system_is_not_supported() {
    let folder = std::env::temp_dir().join(format!("mainstay-folder-{}", std::process::id()));
    let error = LeaderElection::in_folder("invoices", &folder).unwrap_err();
    assert_eq!(error.field(), "folder");
    let cause = "(file locks are not supported on this system)";
    assert!(error.to_string().contains(cause), "{error}");
    assert!(!folder.exists());
}
