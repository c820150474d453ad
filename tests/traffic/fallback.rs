//! A fallback responds to every GET of the generated traffic, and changes no request to the
//! service.

use crate::generated::clients::{FALLBACK, RECOMMENDED};
use crate::generated::{generate, run};
use crate::generated_scenarios::seeds;
use crate::lab::in_parallel;

#[test]
fn fallback_responds_to_each_get_and_changes_no_request() {
    let runs = in_parallel(&seeds(2), |&seed| {
        let traffic = generate(seed);
        let [without, with] = [RECOMMENDED, FALLBACK].map(|client| run(&traffic, seed, client));
        assert_eq!(with.failed_gets, 0, "MAINSTAY_SEED={seed}");
        assert_eq!(with.requests, without.requests, "MAINSTAY_SEED={seed}");
        (without.calls, without.failed_gets)
    });
    let calls: u32 = runs.iter().map(|(calls, _)| calls).sum();
    let saved: u32 = runs.iter().map(|(_, failed)| failed).sum();
    println!(
        "{} situations, {calls} calls, {saved} GETs saved",
        runs.len()
    );
    let is_one_seed = runs.len() == 1;
    assert!(
        saved > 0 || is_one_seed,
        "no GET failed without the fallback"
    );
}
