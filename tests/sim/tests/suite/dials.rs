//! Dials whose first packet is lost in a cut.

use std::time::Duration;

use palisade_sim::options::Options;
use palisade_sim::world::World;
use palisade_types::Time;

use crate::{SECOND, serving_with};

/// In up to half of all seeds, the network ends a lost dial early with an error.
const SEEDS: u64 = 16;

/// One node and one client.
fn pair(seed: u64, endless_dials: bool) -> World {
    let mut w = serving_with(Options { endless_dials, ..Options::by_hand(seed, 1, 1) });
    w.pass(SECOND).unwrap();
    w
}

fn cut_until(w: &mut World, end: Time) {
    let cut = w.network_mut().cut_client(0);
    w.make_cut(cut, Some(end));
}

#[test]
fn a_lost_first_packet_is_repeated_each_second_and_then_after_doubling_pauses() {
    for (healed_ms, repeat) in [(200, 1), (1_200, 2), (4_200, 5), (5_200, 7), (7_200, 11)] {
        let opens_at_repeat = |seed: &u64| {
            let mut w = pair(*seed, true);
            let dialed = w.now();
            cut_until(&mut w, dialed + Duration::from_millis(healed_ms));
            let session = w.client_opens(0, 60 * SECOND).unwrap();
            assert!(w.pass_until(20 * SECOND, |w| w.session(0, session).is_some()).unwrap(), "seed {seed}");
            (repeat * SECOND..repeat * SECOND + SECOND / 10).contains(&w.now().since(dialed))
        };
        let seeds = (0..SEEDS).filter(opens_at_repeat).count() as u64;
        assert!(seeds >= SEEDS / 4, "{seeds} sessions open after {repeat} s, with a cut of {healed_ms} ms");
    }
}

/// Whether a client keeps its session through a long cut, or else the rule that it breaks.
///
/// The renewal is due after 11 s, and the client dials again after 13 s. TCP repeats that packet after 24 s and 32 s.
/// The cut ends after 25 s, and the lease after 29.7 s.
fn keeps_session(seed: u64, endless_dials: bool) -> Result<bool, &'static str> {
    let mut w = pair(seed, endless_dials);
    let opened = w.now();
    let session = w.client_opens(0, 33 * SECOND).unwrap();
    w.pass(10 * SECOND).unwrap();
    assert!(w.believes(0, session), "seed {seed}");
    cut_until(&mut w, opened + 25 * SECOND);
    w.pass(25 * SECOND).map_err(|violation| violation.rule)?;
    Ok(w.believes(0, session))
}

#[test]
fn a_client_that_dials_again_keeps_its_session() {
    for seed in 0..SEEDS {
        assert_eq!(keeps_session(seed, false), Ok(true), "seed {seed}");
    }
}

#[test]
fn a_client_that_waits_for_one_dial_until_its_lease_ends_breaks_s12() {
    let losses: Vec<_> =
        (0..SEEDS).map(|seed| keeps_session(seed, true)).filter(|it| *it != Ok(true)).collect();
    assert!(losses.len() as u64 >= SEEDS / 4 && losses.iter().all(|it| *it == Err("S12")), "{losses:?}");
}
