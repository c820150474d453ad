//! Checks histories of the register with our checker and with `porcupine-rs`.
//!
//! - `simulated COUNT` simulates this many histories for each quorum, and the control.
//! - `recorded FILE` reads the histories of real processes, from `MAINSTAY_HISTORY`.
//! - `jepsen FOLDER` compares both checkers on the logs of etcd that come with `porcupine-rs`.

#[path = "../../../../tests/coordination/linearizable/checker.rs"]
mod checker;
#[path = "../../tests/replication/history.rs"]
mod history;
mod jepsen;
#[path = "../../tests/replication/simulation.rs"]
mod simulation;

use std::{env, fs};

use porcupine_rs::{Model, Operation, check_operations};
use tower::BoxError;

use history::{Event, Record};
use simulation::{QUORUMS, WriteBack};

fn main() -> Result<(), BoxError> {
    let arguments: Vec<_> = env::args().skip(1).collect();
    match &arguments[..] {
        [mode, count] if mode == "simulated" => simulated(count.parse()?),
        [mode, file] if mode == "recorded" => recorded(serde_json::from_slice(&fs::read(file)?)?),
        [mode, folder] if mode == "jepsen" => jepsen::compare(folder)?,
        _ => return Err("expected `simulated COUNT`, `recorded FILE` or `jepsen FOLDER`".into()),
    }
    Ok(())
}

fn simulated(count: u64) {
    for quorums in QUORUMS {
        let (mut returned, mut unknown) = (0, 0);
        for seed in 0..count {
            let history = simulation::history(seed, quorums, WriteBack::Sent);
            assert!(holds(&history), "seed {seed}, {quorums:?}: {history:?}");
            returned += history.iter().filter(|record| record.1.is_some()).count();
            unknown += history.iter().filter(|record| record.1.is_none()).count();
        }
        println!("{quorums:?}: {count} linearizable; {returned} results, {unknown} unknown writes");
        let fails = |seed: &u64| !holds(&simulation::history(*seed, quorums, WriteBack::Dropped));
        let failed = (0..2000).filter(fails).count();
        println!("{quorums:?}: without the write-back, {failed} of 2000 are not linearizable");
        assert!(failed > 0);
    }
}

fn recorded(mut histories: Vec<Vec<Record>>) {
    for history in &histories {
        assert!(holds(history), "{history:?}");
    }
    let operations: usize = histories.iter().map(Vec::len).sum();
    println!(
        "{} keys with {operations} operations are linearizable",
        histories.len()
    );

    // The control: the last read of a key has lost its value.
    let last = histories[0].last_mut().expect("a last read");
    assert!(matches!(last.2, Event::Read(Some(_))));
    last.2 = Event::Read(None);
    assert!(!holds(&histories[0]));
}

#[derive(Clone)]
struct Key;

impl Model for Key {
    type State = Option<u64>;
    type Op = Event;
    type Metadata = ();

    fn init() -> Option<u64> {
        None
    }

    fn step(state: &Option<u64>, event: &Event) -> (bool, Option<u64>) {
        event.step(*state)
    }
}

/// Returns true if both checkers find the history linearizable. They must agree.
fn holds(history: &[Record]) -> bool {
    let operations = history
        .iter()
        .map(|&(at, end, event)| operation::<Key>(at, end, event));
    let theirs = check_operations(&operations.collect::<Vec<_>>());
    assert_eq!(history::holds(history), theirs, "{history:?}");
    theirs
}

fn operation<M: Model>(called: u64, returned: Option<u64>, op: M::Op) -> Operation<M> {
    Operation {
        client_id: None,
        call_time: called.cast_signed(),
        return_time: returned.map_or(i64::MAX, u64::cast_signed),
        op,
        metadata: None,
    }
}
