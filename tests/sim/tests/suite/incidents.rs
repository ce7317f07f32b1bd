//! The nodes' reports on health, in random incidents. `INCIDENTS=5000` plays more of them.

use palisade_sim::incidents::{Tested, play};

#[test]
fn the_health_status_and_the_advice_on_restarts_are_true() {
    let seeds = std::env::var("INCIDENTS").map_or(200, |it| it.parse().unwrap());
    let mut tested = Tested::default();
    let failure = |seed| play(seed, &mut tested).err().map(|why| format!("seed {seed}: {why}"));
    let failures: Vec<String> = (0..seeds).filter_map(failure).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
    assert!(tested.healthy >= 20 && tested.down >= 5 && tested.risky_stops >= 150, "{tested:?}");
}
