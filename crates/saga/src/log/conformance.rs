//! The conformance suite of a log.

use std::time::Duration;

use crate::error::BoxError;

use super::{HANDED_OVER, Lane, Record, SagaLog, Status};

const NOW: Duration = Duration::ZERO;
const HOUR: Duration = Duration::from_hours(1);

/// Checks that a log meets the contract of [`SagaLog`]. It must have no sagas with a name that
/// begins with `conformance`.
///
/// # Errors
/// Returns the first rule that the log breaks, or its first error.
pub async fn check<L: SagaLog<Error = E>, E: Into<BoxError>>(log: &L) -> Result<(), BoxError> {
    let mut rules = Vec::new();
    revisions(log, &mut rules).await.map_err(Into::into)?;
    claims(log, &mut rules).await.map_err(Into::into)?;
    final_statuses(log, &mut rules).await.map_err(Into::into)?;
    lanes(log, &mut rules).await.map_err(Into::into)?;
    ids(log, &mut rules).await.map_err(Into::into)?;
    operators(log, &mut rules).await.map_err(Into::into)?;
    match rules.into_iter().find(|(_, holds)| !holds) {
        Some((rule, _)) => Err(format!("the log breaks the rule: {rule}").into()),
        None => Ok(()),
    }
}

/// Each rule, and whether it holds.
type Rules = Vec<(&'static str, bool)>;

fn record(name: &str, id: &str) -> Record {
    Record {
        name: name.to_owned(),
        id: id.to_owned(),
        version: u32::MAX,
        fingerprint: "0f".repeat(16),
        revision: 1 << 61,
        status: Status::Running,
        claims: 0,
        step: "first".to_owned(),
        reason: "any \0 'text' ä".to_owned(),
        data: (0..=255).collect(),
        overdue: NOW,
    }
}

async fn revisions<L: SagaLog>(log: &L, rules: &mut Rules) -> Result<(), L::Error> {
    let first = record("conformance.revisions", "it's \"1\" \\ {%}");
    let (name, id) = (&first.name, &first.id);
    let at = |step: i64| Record {
        revision: first.revision.saturating_add(step),
        step: "second".to_owned(),
        ..first.clone()
    };
    rules.push(("save creates nothing", !log.save(&first, NOW).await?));
    let created = log.create(&first, HOUR).await?;
    rules.push(("create stores each field", created == first));
    let known = log.create(&at(7), NOW).await?;
    rules.push(("create returns a known record", known == first));
    rules.push(("save accepts the revision", log.save(&at(0), HOUR).await?));
    rules.push(("save can be retried", log.save(&at(0), HOUR).await?));
    let saved = log.get(name, id).await?;
    rules.push(("save raises the revision once", saved == Some(at(1))));
    log.save(&at(1), HOUR).await?;
    rules.push(("a late save is rejected", !log.save(&at(0), NOW).await?));
    rules.push(("a late renewal is rejected", !log.renew(&at(1), NOW).await?));
    let early = log.claim(name, u32::MAX, HOUR, 1).await?;
    rules.push(("a lease is kept", early.is_empty()));
    rules.push(("renew accepts the revision", log.renew(&at(2), NOW).await?));
    let claimed = log.claim(name, u32::MAX, HOUR, 1).await?;
    let claimed: Vec<_> = claimed.iter().map(|r| (r.revision, r.claims)).collect();
    rules.push(("a claim adds 2 and 1", claimed == [(at(4).revision, 1)]));
    rules.push((
        "a claim ends the former runner",
        !log.save(&at(2), NOW).await?,
    ));
    Ok(())
}

async fn claims<L: SagaLog>(log: &L, rules: &mut Rules) -> Result<(), L::Error> {
    let name = "conformance.claims";
    log.create(&record("conformance.other", "a"), NOW).await?;
    for id in ["a", "b", "c"] {
        log.create(&record(name, id), NOW).await?;
    }
    let other = log.claim(name, 1, HOUR, 9).await?;
    rules.push(("a claim takes only its version", other.is_empty()));
    let first = log.claim(name, u32::MAX, HOUR, 1).await?;
    let is_oldest = first.iter().map(|record| &record.id).eq(["a"]);
    rules.push(("a claim takes the oldest, up to its limit", is_oldest));
    let claim = || log.claim(name, u32::MAX, HOUR, 9);
    let (one, other) = tokio::join!(claim(), claim());
    let claimed = one?.into_iter().chain(other?).count();
    rules.push(("claims take each record of their name once", claimed == 2));
    let overdue = log.backlog(name).await?.overdue;
    rules.push(("a claimed record is not overdue", overdue == NOW));
    Ok(())
}

async fn final_statuses<L: SagaLog>(log: &L, rules: &mut Rules) -> Result<(), L::Error> {
    let name = "conformance.endings";
    let all = [Status::Stuck, Status::Done, Status::Undone, Status::Running];
    for (id, status) in ["a", "b", "c", "d"].into_iter().zip(all) {
        let mut record = log.create(&record(name, id), NOW).await?;
        record.status = status;
        log.save(&record, NOW).await?;
    }
    let claimed = log.claim(name, u32::MAX, NOW, 9).await?;
    rules.push(("only running records are claimed", claimed.len() == 1));
    let stuck = log.stuck(name, 9).await?;
    let is_listed = stuck.iter().map(|r| (&*r.id, r.data.len())).eq([("a", 0)]);
    rules.push(("stuck records are listed without data", is_listed));
    rules.push((
        "stuck records are counted",
        log.backlog(name).await?.stuck == 1,
    ));
    let removed = [
        log.clean_up(name, Duration::MAX, 9).await?,
        log.clean_up("conformance.other", NOW, 9).await?,
        log.clean_up(name, NOW, 1).await?,
        log.clean_up(name, NOW, 9).await?,
    ];
    let rule = "clean_up removes only old, ended records of its name, up to its limit";
    rules.push((rule, removed == [0, 0, 1, 1]));
    Ok(())
}

fn joined(records: &[Record]) -> String {
    records.iter().map(|record| &*record.id).collect()
}

async fn lanes<L: SagaLog>(log: &L, rules: &mut Rules) -> Result<(), L::Error> {
    let name = "conformance.lanes";
    let reasons = [
        "down",
        "",
        HANDED_OVER,
        "the undo fails: down",
        "the undoing",
    ];
    let cases = reasons
        .into_iter()
        .flat_map(|reason| [(reason, 0), (reason, 1)]);
    let mut all = Vec::new();
    for ((reason, claims), id) in cases.zip('a'..) {
        let mut record = record(name, &id.to_string());
        (record.reason, record.claims) = (reason.to_owned(), claims);
        all.push(log.create(&record, NOW).await?);
    }
    for lane in [Lane::New, Lane::Undo, Lane::FailingTakeover, Lane::Takeover] {
        let other = log.claim_lane(name, 1, HOUR, 9, lane).await?;
        rules.push(("claim_lane takes only its version", other.is_empty()));
        let mut claimed = log.claim_lane(name, u32::MAX, HOUR, 1, lane).await?;
        rules.push(("claim_lane keeps its limit", claimed.len() == 1));
        let mut rest = log.claim_lane(name, u32::MAX, HOUR, 9, lane).await?;
        rest.sort_by(|one, other| one.id.cmp(&other.id));
        claimed.append(&mut rest);
        let expected = all.iter().filter(|record| record.lane() == Some(lane));
        let is_lane = expected.map(|r| &r.id).eq(claimed.iter().map(|r| &r.id));
        rules.push(("claim_lane takes its lane, the oldest first", is_lane));
    }
    Ok(())
}

async fn ids<L: SagaLog>(log: &L, rules: &mut Rules) -> Result<(), L::Error> {
    let name = "conformance.ids";
    for (id, due_in) in [("a", NOW), ("b", NOW), ("c", NOW), ("d", HOUR)] {
        log.create(&record(name, id), due_in).await?;
    }
    let mut done = record(name, "e");
    done.status = Status::Done;
    log.create(&done, NOW).await?;
    let ids = ["e", "d", "missing", "c", "b"].map(str::to_owned);
    let other = log.claim_ids(name, 1, HOUR, 9, &ids).await?;
    rules.push(("claim_ids takes only its version", other.is_empty()));
    for expected in ["c", "b", ""] {
        let claimed = log.claim_ids(name, u32::MAX, HOUR, 1, &ids).await?;
        let rule = "claim_ids takes due records in the given order, up to its limit";
        rules.push((rule, joined(&claimed) == expected));
    }
    let mut found = log.get_many(name, &ids).await?;
    found.sort_by(|one, other| one.id.cmp(&other.id));
    let is_whole = joined(&found) == "bcde" && found.last() == Some(&done);
    rules.push(("get_many returns the known records", is_whole));
    Ok(())
}

async fn operators<L: SagaLog>(log: &L, rules: &mut Rules) -> Result<(), L::Error> {
    let name = "conformance.operators";
    for id in ["c", "a", "B", "d"] {
        log.create(&record(name, id), HOUR).await?;
    }
    let mut stuck = record(name, "c");
    stuck.status = Status::Stuck;
    rules.push(("replace accepts the revision", log.replace(&stuck).await?));
    rules.push(("replace is accepted once", !log.replace(&stuck).await?));
    rules.push(("replace ends a late save", !log.save(&stuck, NOW).await?));
    stuck.revision = stuck.revision.saturating_add(2);
    let listed = log.list(name, Status::Stuck, "", 9).await?;
    rules.push(("list returns whole records", listed == [stuck]));
    for (after, expected) in [("", "Ba"), ("a", "d"), ("d", "")] {
        let page = log.list(name, Status::Running, after, 2).await?;
        let is_next = joined(&page) == expected;
        rules.push(("list returns the next ids with the status", is_next));
    }
    Ok(())
}
