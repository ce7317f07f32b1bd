//! The nodes' wall clocks. They decide how far revisions and epochs leap, and date the records.

use core::time::Duration;

use palisade_types::time::millis;
use palisade_types::{Rng, Time};

/// When a run begins, in milliseconds since 1970.
pub(crate) const DATE_MS: u64 = 1_800_000_000_000;
const DAY_MS: u64 = 86_400_000;
/// Sets this draw apart from what the seed gives to others.
const DATES: u64 = 0xda7e_5eed;

/// From this time on, a node's wall clock shows so many milliseconds more.
#[derive(Clone, Copy, Debug)]
struct Step {
    node: usize,
    at: Time,
    ms: i64,
}

/// How the wall clocks differ from the true date. By default, all are right.
#[derive(Clone, Debug, Default)]
pub struct Dates(Vec<Step>);

impl Dates {
    /// The clocks are up to `apart` from each other. In the storm, one clock may be far off, and all may step forward.
    pub(crate) fn draw(seed: u64, nodes: usize, apart: Duration, storm: Duration) -> Dates {
        let mut rng = Rng::new(seed ^ DATES);
        let ahead = |node| Step { node, at: Time::ZERO, ms: rng.below(millis(apart)) as i64 };
        let mut steps: Vec<Step> = (0..nodes).map(ahead).collect();
        let in_storm = |rng: &mut Rng| Time::from_millis(rng.below(millis(storm)));
        if rng.per_mille(400) {
            let (node, ms) = (rng.below(nodes as u64) as usize, far_off(&mut rng));
            let at = if rng.per_mille(500) { Time::ZERO } else { in_storm(&mut rng) };
            steps.push(Step { node, at, ms });
            if rng.per_mille(500) {
                steps.push(Step { node, at: in_storm(&mut rng).max(at), ms: -ms });
            }
        }
        for _ in 0..if rng.per_mille(400) { rng.between(1, 8) } else { 0 } {
            let (at, ms) = (in_storm(&mut rng), far_off(&mut rng).abs());
            let late = |node| Step { node, at: at + Duration::from_millis(rng.below(300)), ms };
            steps.extend((0..nodes).map(late));
        }
        Dates(steps)
    }

    /// What a node's wall clock shows at a true time.
    pub(crate) fn shown_ms(&self, node: usize, now: Time) -> u64 {
        let steps = self.0.iter().filter(|step| step.node == node && step.at <= now);
        (DATE_MS + millis(now.since(Time::ZERO))).saturating_add_signed(steps.map(|step| step.ms).sum())
    }
}

/// An error of a wall clock, in milliseconds: between a few seconds and a year, in either direction.
pub(crate) fn far_off(rng: &mut Rng) -> i64 {
    let most = [10_000, DAY_MS, 365 * DAY_MS][rng.below(3) as usize];
    rng.between(3_000, most) as i64 * if rng.per_mille(500) { 1 } else { -1 }
}
