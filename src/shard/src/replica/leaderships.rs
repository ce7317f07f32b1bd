//! How long ago leaderships began, by this node's clock. A session that was not heard since one began has
//! been silent for so long: see `palisade_machine::Leadership`.
//!
//! Each node counts from when it applied the first entry of a leadership, whoever leads. A leader writes how long ago they
//! began, at first and while a session is unheard; who knows less, because it was started since, goes on from there. Both are the least
//! that it can have been: a leadership has begun before anybody applies anything of it, and whatever a leader of before
//! has acknowledged had arrived by then.

use alloc::vec::Vec;
use core::time::Duration;

use palisade_machine::Leadership;
use palisade_types::limits::TTL_MAX;
use palisade_types::time::millis;
use palisade_types::{Mutant, Mutants, Revision, Time};

/// No session stays silent for so long. Of all leaderships that began before, the last says all there is to say.
const LONGEST: Duration = TTL_MAX.saturating_mul(2);

/// One that is remembered.
#[derive(Clone, Copy, Debug)]
struct Known {
    /// The index of its first entry.
    began: Revision,
    /// At this time …
    at: Time,
    /// … it had begun so long ago, at least.
    ago: Duration,
}

impl Known {
    fn ago(&self, now: Time) -> Duration {
        self.ago + now.since(self.at)
    }
}

/// Those that are remembered, in order.
#[derive(Debug, Default)]
pub(crate) struct Leaderships(Vec<Known>);

impl Leaderships {
    /// Takes what the applied state says of them. What it says may be old: it counts only if this node knows less.
    pub(crate) fn learn(&mut self, now: Time, told: &[Leadership], mutants: Mutants) {
        let mut known = core::mem::take(&mut self.0).into_iter().peekable();
        self.0.extend(told.iter().map(|told| {
            while known.next_if(|known| known.began < told.began).is_some() {}
            let ago = Duration::from_millis(told.ago_ms);
            match known.next_if(|known| known.began == told.began) {
                Some(known) if known.ago(now) >= ago => known,
                Some(known) if mutants.has(Mutant::LeadershipAgeCountedTwice) => Known { ago, ..known },
                _ => Known { began: told.began, at: now, ago },
            }
        }));
    }

    /// What a leader writes of them.
    pub(crate) fn to_tell(&self, now: Time) -> Vec<Leadership> {
        let old = self.0.iter().take_while(|known| known.ago(now) > LONGEST).count();
        let told = self.0.iter().skip(old.saturating_sub(1));
        told.map(|known| Leadership { began: known.began, ago_ms: millis(known.ago(now)) }).collect()
    }

    /// How long each has begun ago.
    pub(crate) fn ages(&self, now: Time) -> Vec<(Revision, Duration)> {
        self.0.iter().map(|known| (known.began, known.ago(now))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(of: &[(u64, u64)]) -> Vec<Leadership> {
        of.iter().map(|&(began, ago_ms)| Leadership { began: Revision(began), ago_ms }).collect()
    }

    fn known(of: &[(&[(u64, u64)], u64)]) -> Leaderships {
        let mut known = Leaderships::default();
        for &(of, ms) in of {
            known.learn(Time::from_millis(ms), &told(of), Mutants::NONE);
        }
        known
    }

    #[test]
    fn a_leadership_began_when_its_first_entry_was_applied_or_earlier_if_a_leader_knows_more() {
        let known = known(&[(&[(5, 0)], 1_000), (&[(5, 0), (9, 0)], 1_400), (&[(5, 900), (9, 0)], 1_500)]);
        let tell = |ms| known.to_tell(Time::from_millis(ms));
        assert_eq!(tell(1_500), told(&[(5, 900), (9, 100)]));
        assert_eq!(tell(2_500), told(&[(5, 1_900), (9, 1_100)]), "and the time since is added to that");
    }

    #[test]
    fn what_was_written_once_is_no_news_and_who_was_started_since_goes_on_from_it() {
        let before = known(&[(&[(5, 900)], 1_000), (&[(5, 900), (9, 0)], 4_000)]);
        assert_eq!(before.to_tell(Time::from_millis(4_000)), told(&[(5, 3_900), (9, 0)]));
        let started = known(&[(&[(5, 900), (9, 0)], 77)]);
        assert_eq!(started.to_tell(Time::from_millis(78)), told(&[(5, 901), (9, 1)]));
    }

    #[test]
    fn those_that_nobody_can_have_been_silent_for_are_told_no_more_but_for_the_last() {
        let hours = |n: u64| n * 3_600_000;
        let known = known(&[(&[(1, hours(5)), (2, hours(4)), (3, hours(3)), (4, hours(1)), (5, 0)], 0)]);
        let began: Vec<u64> = known.to_tell(Time::ZERO).iter().map(|told| told.began.0).collect();
        assert_eq!(began, [3, 4, 5]);
    }
}
