//! When the next block is sealed (`docs/internals/writes.md`).
//!
//! A block costs every node a write, a sync and several wakeups, however few commands it has. So while several callers are
//! active, the leader leaves a gap between blocks. A lone caller has nobody to share a block with, and never waits.
//!
//! Callers that send their next command only after a reply send nothing while a block waits. So the pace remembers how
//! many commands a whole gap has brought, which is the *crowd*, and ends the next gaps when most of that many are there.

use core::time::Duration;

use palisade_types::Time;
use palisade_types::time::nanos;

/// The distance of blocks under load, in times of how long one is under way …
const PER_ROUND: u32 = 3;
/// … but no more than so many times the configured gap.
const GAP_MAX: u32 = 2;
/// A block does not wait for the last part in so many of the crowd: some of it were passers-by.
const STRAGGLERS: usize = 8;
/// After so many gaps a block waits its whole time again, to see whether the crowd has grown.
const CROWD_GAPS: u32 = 64;
/// A lone caller can have so many unanswered commands: a release that it does not await, and its next acquire.
const LONE_COMMANDS: usize = 2;
/// Several callers count as active for so many gaps after there were more unanswered commands.
const SHARED_GAPS: u32 = 8;
/// A small crowd is believed from this [`Pace::steadiness`] on. The number of independent arrivals varies from gap to
/// gap, and one low count would otherwise cut many gaps short.
const STEADY: u8 = 2;

/// The pace of a leader's blocks.
#[derive(Debug)]
pub(crate) struct Pace {
    bounds: Bounds,
    sealed_at: Time,
    /// What a gap gathers at the rate commands arrive, smoothed, in thousandths of a command.
    gathers: u64,
    /// The commands in hand at the end of the last whole wait, or at any seal since if those were more.
    crowd: usize,
    /// Until when that is believed.
    crowd_until: Time,
    /// Rises with each whole gap that brought the crowd again, and falls faster with each that did not.
    steadiness: u8,
    /// Until when several callers count as active.
    shared_until: Time,
    /// The last block is neither durable here nor committed.
    under_way: bool,
    /// How long a block is under way, smoothed.
    round: Duration,
}

/// What the pace is bounded by.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Bounds {
    /// While a gap would gather fewer commands than this, the load is light.
    pub(crate) light: u32,
    /// With so many commands a block is full.
    pub(crate) full: u32,
    /// The least distance of blocks under load.
    pub(crate) gap: Duration,
}

impl Pace {
    /// Nothing sealed yet.
    pub(crate) fn new(bounds: Bounds, now: Time) -> Pace {
        Pace {
            bounds,
            sealed_at: now,
            gathers: 0,
            crowd: 0,
            crowd_until: Time::ZERO,
            steadiness: 0,
            shared_until: Time::ZERO,
            under_way: false,
            round: Duration::ZERO,
        }
    }

    /// A new leadership: the first block does not wait.
    pub(crate) fn restart(&mut self) {
        *self = Pace { round: self.round, ..Pace::new(self.bounds, self.sealed_at) };
    }

    /// A block with so many commands was sealed, while so many others were not answered yet.
    pub(crate) fn sealed(&mut self, now: Time, commands: u32, pending: usize) {
        let in_hand = commands as usize + pending;
        if in_hand > LONE_COMMANDS {
            self.shared_until = now + self.gap() * SHARED_GAPS;
        }
        if now >= self.next() || commands >= self.bounds.full {
            self.steadiness = match in_hand.abs_diff(self.crowd) <= in_hand / STRAGGLERS {
                true => (self.steadiness + 1).min(2 * STEADY),
                false => self.steadiness.saturating_sub(STEADY),
            };
            (self.crowd, self.crowd_until) = (in_hand, now + self.gap() * CROWD_GAPS);
        }
        self.crowd = self.crowd.max(in_hand);
        let since = nanos(now.since(self.sealed_at)).max(1);
        let gathers = u64::from(commands).saturating_mul(1_000).saturating_mul(nanos(self.gap())) / since;
        // An eighth of the news, as below; and no more than a full block's worth, so that a burst is
        // forgotten within a few blocks.
        self.gathers = (self.gathers * 7 + gathers.min(u64::from(self.bounds.full) * 1_000)) / 8;
        (self.sealed_at, self.under_way) = (now, true);
    }

    /// The last block is durable here, or committed.
    pub(crate) fn durable(&mut self, now: Time) {
        if core::mem::take(&mut self.under_way) {
            // An eighth of the news: one hiccup of the disk does not slow everybody down.
            self.round = (self.round * 7 + now.since(self.sealed_at)) / 8;
        }
    }

    /// Whether a block with so many commands may be sealed, the disk being free.
    pub(crate) fn may_seal(&self, now: Time, commands: u32, pending: usize) -> bool {
        let is_alone = self.is_light() && now >= self.shared_until;
        is_alone || commands as usize >= self.enough(now, pending) || now >= self.next()
    }

    /// Whether the nodes can afford a block for each command.
    #[inline]
    pub(crate) fn is_light(&self) -> bool {
        self.gathers < u64::from(self.bounds.light) * 1_000
    }

    /// With how many commands a block waits no longer, while so many others are not answered yet.
    pub(crate) fn enough(&self, now: Time, pending: usize) -> usize {
        let full = self.bounds.full as usize;
        if now >= self.crowd_until || self.is_light() && self.steadiness < STEADY {
            return full;
        }
        // A large crowd keeps the nodes busy by moving in several blocks. A small crowd is cheapest in one.
        let pending = if self.is_light() { 0 } else { pending };
        (self.crowd - self.crowd / STRAGGLERS).saturating_sub(pending).min(full)
    }

    /// When a block may be sealed at the latest.
    pub(crate) fn next(&self) -> Time {
        self.sealed_at + self.gap()
    }

    fn gap(&self) -> Duration {
        let gap = self.bounds.gap;
        (self.round * PER_ROUND).clamp(gap, gap * GAP_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUNDS: Bounds = Bounds { light: 64, full: 256, gap: Duration::from_millis(1) };

    fn at(us: u64) -> Time {
        Time(us * 1_000)
    }

    /// A pace under so many commands a millisecond, in blocks half a millisecond apart; the last was
    /// sealed at the time returned.
    fn under(commands_per_ms: u32) -> (Pace, u64) {
        let mut pace = Pace::new(BOUNDS, at(0));
        let mut now = 0;
        for _ in 0..100 {
            now += 500;
            pace.sealed(at(now), commands_per_ms / 2, 0);
        }
        (pace, now)
    }

    #[test]
    fn a_lone_caller_never_waits_even_if_it_does_not_await_its_releases() {
        let (mut pace, mut now) = under(40);
        now += 10_000;
        for n in 0..10_000 {
            now += [100, 300, 2_000, 50][n % 4];
            assert!(pace.may_seal(at(now), 1, n % 2), "command {n}");
            pace.sealed(at(now), 1, n % 2);
        }
    }

    #[test]
    fn independent_callers_share_blocks_at_an_ordinary_rate() {
        for per_s in [1_500, 3_400, 10_000] {
            let mut pace = Pace::new(Bounds { gap: Duration::from_micros(2_500), ..BOUNDS }, at(0));
            let (mut rng, mut open, mut last, mut blocks) = (palisade_types::Rng::new(1), 0, 0, 0);
            for us in (0..4_000_000).step_by(10) {
                open += u32::from(rng.below(100_000) < per_s);
                if open > 0 && us >= last + 300 && pace.may_seal(at(us), open, 0) {
                    pace.sealed(at(us), core::mem::take(&mut open), 0);
                    (last, blocks) = (us, blocks + 1);
                }
            }
            assert!(blocks / 4 < 520, "{per_s}/s: {} blocks a second", blocks / 4);
        }
    }

    #[test]
    fn full_blocks_and_a_gap_past_seal_at_once() {
        let (mut pace, now) = under(200);
        assert!(!pace.may_seal(at(now + 1), 255, 0));
        assert!(pace.may_seal(at(now + 1), 256, 0));
        assert!(!pace.may_seal(at(now + 999), 1, 0));
        assert!(pace.may_seal(at(now + 1_000), 1, 0));
        pace.restart();
        assert!(pace.may_seal(at(now + 1), 1, 0));
    }

    /// The blocks of a second, of clients that send again 0.3 ms after a seal, and of others that send so many commands a
    /// second whatever happens. These are few in the first tenth.
    fn blocks(waiting: u32, others_per_s: u64) -> u32 {
        let mut pace = Pace::new(Bounds { full: 512, gap: Duration::from_micros(2_500), ..BOUNDS }, at(0));
        let (mut open, mut last, mut others, mut blocks) = (0, (0, waiting), 0, 0);
        for us in (0..1_500_000).step_by(10) {
            others += if us < 100_000 { others_per_s / 4 } else { others_per_s } * 10;
            open += (others / 1_000_000) as u32;
            others %= 1_000_000;
            if us >= last.0 + 300 {
                open += core::mem::take(&mut last.1);
                pace.durable(at(us));
                if open > 0 && pace.may_seal(at(us), open, 0) {
                    pace.sealed(at(us), core::mem::take(&mut open), 0);
                    (last, blocks) = ((us, waiting), blocks + u32::from(us >= 500_000));
                }
            }
        }
        blocks
    }

    #[test]
    fn clients_that_wait_for_answers_are_not_kept_waiting_whoever_else_comes_by() {
        for (waiting, others_per_s) in [
            (1, 0),
            (2, 0),
            (3, 0),
            (5, 0),
            (8, 0),
            (20, 0),
            (64, 0),
            (100, 0),
            (100, 50),
            (100, 4_000),
            (400, 10_000),
        ] {
            let blocks = blocks(waiting, others_per_s);
            assert!(blocks > 3_200, "{waiting} beside {others_per_s}/s: {blocks} of 3,333");
        }
    }

    #[test]
    fn commands_that_come_whatever_happens_are_gathered_for_nearly_the_gap_also_when_they_grow_more() {
        for others_per_s in [30_000, 100_000, 200_000] {
            let blocks = blocks(0, others_per_s);
            assert!((390..=470).contains(&blocks), "{others_per_s}/s: {blocks}");
        }
    }

    #[test]
    fn a_crowd_that_has_shrunk_is_waited_for_once() {
        let (mut pace, now) = under(200);
        pace.sealed(at(now + 1_000), 200, 0);
        assert!(!pace.may_seal(at(now + 1_999), 100, 0) && pace.may_seal(at(now + 1_001), 100, 100));
        pace.sealed(at(now + 2_000), 100, 0);
        assert!(pace.may_seal(at(now + 2_001), 100, 0));
    }

    #[test]
    fn a_burst_is_forgotten_within_a_few_blocks() {
        let (mut pace, now) = under(1_000_000);
        for i in 1..=16 {
            pace.sealed(at(now + i * 5_000), 10, 0);
        }
        assert!(pace.is_light());
    }

    #[test]
    fn the_distance_follows_the_disk_within_bounds() {
        let mut pace = Pace::new(BOUNDS, at(0));
        let mut now = 0;
        let mut distance_with = |round: u64| {
            for _ in 0..100 {
                pace.sealed(at(now), 100, 0);
                pace.durable(at(now + round));
                now += 100_000;
            }
            pace.sealed(at(now), 100, 0);
            (pace.next().0 - at(now).0) / 1_000
        };
        assert_eq!(distance_with(100), 1_000, "never below the configured gap");
        assert!((1_490..=1_500).contains(&distance_with(500)));
        assert_eq!(distance_with(50_000), 2_000, "never above twice as much");
        assert_eq!(distance_with(100), 1_000, "and back");
    }

    #[test]
    fn what_is_durable_without_a_block_says_nothing() {
        let mut pace = Pace::new(BOUNDS, at(0));
        pace.durable(at(1_000_000));
        assert_eq!(pace.next(), at(1_000));
    }
}
