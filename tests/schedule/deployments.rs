//! Deployments of a cron job. Hour 0 is midnight before a Saturday, 15 May.

use std::time::Duration;

use mainstay::idempotency::MemoryStore;
use mainstay::schedule::Schedule;

use crate::DAY;
use crate::service::Service;

const TWO: &str = "0 2 * * *";
const THREE: &str = "0 3 * * *";
const MONTHLY: &str = "0 6 1 * *";

/// One process: its expression, and the hours of its start and its end.
type Life = (&'static str, f64, f64);

async fn deploy(service: &Service, (expression, start, end): Life) {
    let time = |hours| Duration::from_secs_f64(hours * 3600.0);
    let schedule = Schedule::cron(expression, "UTC");
    service.process(schedule, time(start)..time(end)).await;
}

/// Returns the hours of the completed runs, and the count of missed periods.
async fn outcome(lives: &[Life]) -> (Vec<u64>, u64) {
    let service = Service::new(7 * DAY);
    for life in lives {
        deploy(&service, *life).await;
    }
    service.outcome()
}

#[tokio::test(start_paused = true)]
async fn first_deployment_waits_and_counts_one_period() {
    assert_eq!(outcome(&[(MONTHLY, 15., 16.)]).await, (vec![], 1));
    assert_eq!(outcome(&[(TWO, 1.999, 3.)]).await, (vec![2], 1));
}

#[tokio::test(start_paused = true)]
async fn outage_at_the_very_first_time_loses_no_run() {
    let lives = [(TWO, 15., 25.), (TWO, 80., 81.)];
    assert_eq!(outcome(&lives).await, (vec![26, 50, 74], 1));
}

#[tokio::test(start_paused = true)]
async fn restart_with_a_memory_store_repeats_no_run() {
    let mut service = Service::new(7 * DAY);
    for life in [(TWO, 2., 15.), (TWO, 15.1, 39.), (TWO, 39.1, 52.)] {
        service.store = MemoryStore::default();
        deploy(&service, life).await;
    }
    assert_eq!(service.outcome(), (vec![2, 26, 50], 2));
}

#[tokio::test(start_paused = true)]
async fn changed_schedule_runs_each_day_once() {
    for (before, after, second_run) in [
        (TWO, THREE, 27),
        (TWO, "00 02 * * *", 26),
        ("0 2 * * SAT", TWO, 26),
    ] {
        let lives = [(before, 2., 15.1), (after, 15., 28.)];
        assert_eq!(outcome(&lives).await, (vec![2, second_run], 1), "{after}");
    }
}

#[tokio::test(start_paused = true)]
async fn other_white_space_is_the_same_job() {
    let lives = [(TWO, 2., 3.), (" 0\t2  * * *\r\n", 51., 52.)];
    assert_eq!(outcome(&lives).await, (vec![2, 26, 50], 0));
}

/// A stated limit.
#[tokio::test(start_paused = true)]
async fn new_job_runs_the_time_at_which_it_waited_for_the_lease() {
    let lives = [(TWO, 2., 39.), (THREE, 15., 40.)];
    assert_eq!(outcome(&lives).await, (vec![2, 26, 27], 1));
}

#[tokio::test(start_paused = true)]
async fn old_and_new_replicas_that_lead_in_turn_repeat_no_day() {
    let mixed = [(TWO, 2., 15.05), (THREE, 15., 15.1), (TWO, 15.08, 15.15)];
    for (last, second_run) in [(THREE, 27), (TWO, 26)] {
        let lives = [&mixed[..], &[(last, 15.12, 28.)]].concat();
        assert_eq!(outcome(&lives).await, (vec![2, second_run], 1));
    }
}

/// Both schedules have the period from Thursday to Friday.
#[tokio::test(start_paused = true)]
async fn new_expression_does_not_go_on_from_a_shared_period() {
    let lives = [("0 9 * * *", 129., 159.1), ("0 9 * * 1-5", 159., 160.)];
    assert_eq!(outcome(&lives).await, (vec![129, 153], 1));
}

#[tokio::test(start_paused = true)]
async fn new_zone_does_not_go_on_from_a_shared_period() {
    // London has the time of UTC from 31 October, so its period from 1 November is the same.
    let service = Service::starting("2027-11-01T00:00Z", 7 * DAY);
    deploy(&service, (TWO, 2., 3.)).await;
    let london = Schedule::cron(TWO, "Europe/London");
    service.process(london, 3 * DAY..3 * DAY + DAY / 24).await;
    assert_eq!(service.outcome(), (vec![2], 1));
}

/// A stated limit.
#[tokio::test(start_paused = true)]
async fn rollback_repeats_the_days_between() {
    let lives = [(TWO, 2., 15.1), (THREE, 15., 63.1), (TWO, 63., 64.)];
    assert_eq!(outcome(&lives).await, (vec![2, 27, 51, 26, 50], 1));
}

/// A stated limit.
#[tokio::test(start_paused = true)]
async fn rollback_with_latest_only_repeats_the_current_day() {
    let service = Service::new(Duration::ZERO);
    for life in [(TWO, 2., 3.), (THREE, 50., 52.), (TWO, 63., 64.)] {
        deploy(&service, life).await;
    }
    assert_eq!(service.outcome(), (vec![2, 51, 50], 2));
}

/// A stated limit.
#[tokio::test(start_paused = true)]
async fn edited_expression_abandons_the_open_periods() {
    let lives = [(TWO, 2., 3.), (THREE, 87., 88.)];
    assert_eq!(outcome(&lives).await, (vec![2], 1));
}

/// A stated limit.
#[tokio::test(start_paused = true)]
async fn edit_between_the_two_times_repeats_or_skips_the_day() {
    let later = [(TWO, 2., 2.51), (THREE, 2.5, 4.)];
    assert_eq!(outcome(&later).await, (vec![2, 3], 1));
    let earlier = [(THREE, 3., 26.51), (TWO, 26.5, 30.)];
    assert_eq!(outcome(&earlier).await, (vec![3], 1));
}
