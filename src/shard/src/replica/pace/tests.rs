//! The pace under whole loads, in a model of a leader whose blocks take a fixed time to commit.

use alloc::collections::BinaryHeap;
use alloc::vec::Vec;
use core::cmp::Reverse;

use palisade_types::{Revision, Rng};

use super::*;

const GAP_US: u64 = 625;
const BUDGET: u64 = 1_000_000 / GAP_US;
const BOUNDS: Bounds = Bounds { light: 128, full: 512, gap: Duration::from_micros(GAP_US) };
const WARM_UP_US: u64 = 300_000;

fn at(us: u64) -> Time {
    Time::from_millis(60_000) + Duration::from_micros(us)
}

/// Callers that acquire a key, and release it as soon as they have it.
#[derive(Clone, Copy, Debug)]
struct Load {
    /// The time from a block's seal to its replies.
    round_us: u64,
    /// So many callers begin their next cycle when the release is answered. They take so many sessions in turn.
    looping: (u64, u64),
    /// So many cycles begin each second, whatever the replies do. Each takes one of so many other sessions.
    independent: (u64, u64),
    /// Whether those cycles are evenly spaced.
    is_even: bool,
    /// How much longer the first block takes.
    stall_us: u64,
}

const IDLE: Load = Load { round_us: 300, looping: (0, 1), independent: (0, 1), is_even: false, stall_us: 0 };

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Command {
    sent_us: u64,
    session: u64,
    is_looping: bool,
    urgency: Urgency,
}

/// What one second showed.
#[derive(Debug, Default)]
struct Seen {
    blocks: u64,
    looping_cycles: u64,
    /// How long commands waited for the seal of their block, in order.
    acquires_us: Vec<u64>,
    releases_us: Vec<u64>,
}

impl Load {
    fn arrivals(self, rng: &mut Rng) -> BinaryHeap<Reverse<Command>> {
        let ((callers, sessions), (per_s, others)) = (self.looping, self.independent);
        let acquire = |sent_us, session, is_looping| {
            Reverse(Command { sent_us, session, is_looping, urgency: Urgency::Usual })
        };
        let mut all = BinaryHeap::new();
        // They start apart, so that the pace has to bring them together.
        all.extend((0..callers).map(|n| acquire(rng.below(5_000), n % sessions, true)));
        let cycles = per_s * (WARM_UP_US + 1_000_000) / 1_000_000;
        all.extend((0..cycles).map(|n| {
            let random = rng.below(WARM_UP_US + 1_000_000);
            acquire(if self.is_even { n * 1_000_000 / per_s } else { random }, sessions + n % others, false)
        }));
        all
    }

    fn run(self) -> Seen {
        let (mut pace, mut rng, mut seen) = (Pace::new(BOUNDS, at(0)), Rng::new(1), Seen::default());
        let (mut arrivals, mut stall_us) = (self.arrivals(&mut rng), self.stall_us);
        let (mut open, mut pending, mut sealed_us) = (Vec::<Command>::new(), Vec::<Command>::new(), 0);
        for us in (0..WARM_UP_US + 1_000_000).step_by(5) {
            if !pending.is_empty() && us >= sealed_us + self.round_us + stall_us {
                stall_us = 0;
                pace.durable(at(us));
                for done in pending.drain(..).filter(|it| it.is_looping || it.urgency == Urgency::Usual) {
                    let is_release = done.urgency == Urgency::Release;
                    seen.looping_cycles += u64::from(is_release && us >= WARM_UP_US);
                    let urgency = if is_release { Urgency::Usual } else { Urgency::Release };
                    arrivals.push(Reverse(Command { sent_us: us + 20 + rng.below(30), urgency, ..done }));
                }
            }
            while arrivals.peek().is_some_and(|next| next.0.sent_us <= us) {
                let Reverse(command) = arrivals.pop().unwrap();
                let session = SessionId { opened: Revision(command.session), ..SessionId::default() };
                pace.arrived(Some(session), open.len() as u32, pending.len());
                open.push(command);
            }
            let Some(urgency) = open.iter().map(|it| it.urgency).max() else { continue };
            let urgency = if pace.is_light() { urgency } else { Urgency::Usual };
            if pending.is_empty() && pace.may_seal(at(us), urgency, open.len() as u32, 0) {
                pace.sealed(at(us), urgency, open.len() as u32, 0);
                (pending, sealed_us) = (core::mem::take(&mut open), us);
                seen.note(us, &pending);
            }
        }
        seen.acquires_us.sort_unstable();
        seen.releases_us.sort_unstable();
        seen
    }

    /// The cycles that the looping callers would get if no block waited, and each had all of them.
    fn best_cycles(self) -> u64 {
        self.looping.0 * 1_000_000 / (2 * (self.round_us + 50))
    }
}

impl Seen {
    fn note(&mut self, us: u64, block: &[Command]) {
        if us >= WARM_UP_US {
            self.blocks += 1;
            for it in block {
                let is_acquire = it.urgency == Urgency::Usual;
                if is_acquire { &mut self.acquires_us } else { &mut self.releases_us }.push(us - it.sent_us);
            }
        }
    }
}

fn median(sorted: &[u64]) -> u64 {
    sorted[sorted.len() / 2]
}

fn independent(rates: &[u64]) -> impl Iterator<Item = Load> {
    rates.iter().flat_map(|&per_s| {
        [(1, false), (10, false), (1_000, false), (1_000, true)].map(|(sessions, is_even)| Load {
            independent: (per_s, sessions),
            is_even,
            ..IDLE
        })
    })
}

#[test]
fn at_a_low_rate_nothing_waits_for_the_budget() {
    for load in independent(&[10, 100, 200]) {
        let Seen { acquires_us, releases_us, .. } = load.run();
        assert!(median(&acquires_us).max(median(&releases_us)) <= 5, "{load:?}");
        assert!(acquires_us.last() <= Some(&(load.round_us * 3 / 2)), "{load:?}: {:?}", acquires_us.last());
    }
}

#[test]
fn while_the_budget_covers_the_acquires_most_do_not_wait_and_releases_ride_with_them() {
    for load in independent(&[700, 1_000]) {
        let seen = load.run();
        assert!(median(&seen.acquires_us) <= 5, "{load:?}: {}", median(&seen.acquires_us));
        assert!(seen.blocks <= load.independent.0 * 7 / 5, "{load:?}: {}", seen.blocks);
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn independent_callers_keep_to_the_budget_and_an_acquire_waits_for_half_a_gap() {
    for round_us in [150, 400] {
        for load in independent(&[3_000, 10_000, 50_000]).map(|load| Load { round_us, ..load }) {
            let seen = load.run();
            // A few sessions that are in most blocks sometimes pass for busy.
            let percent = if load.independent.1 == 10 { 140 } else { 105 };
            assert!(seen.blocks <= BUDGET * percent / 100, "{load:?}: {}", seen.blocks);
            assert!(median(&seen.acquires_us) <= GAP_US * 3 / 5, "{load:?}: {}", median(&seen.acquires_us));
        }
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn after_the_rest_for_a_stall_callers_wait_no_longer_than_without_it() {
    for round_us in [150, 300, 500] {
        for load in independent(&[1_000, 3_000, 10_000]).map(|load| Load { round_us, ..load }) {
            let [calm, stalled] =
                [0, 8_000].map(|it| median(&Load { stall_us: it, ..load }.run().acquires_us));
            assert!(stalled <= calm + 100, "{load:?}: {stalled} against {calm}");
        }
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn no_command_waits_longer_than_four_gaps() {
    for load in independent(&[300, 400, 700, 3_000]) {
        for looping in [(0, 1), (5, 5)] {
            let seen = Load { looping, ..load }.run();
            let longest = seen.acquires_us.last().max(seen.releases_us.last());
            assert!(longest <= Some(&(4 * GAP_US + 5)), "{load:?} {looping:?}: {longest:?}");
        }
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn callers_that_wait_for_replies_share_each_block_and_never_wait_for_the_budget() {
    for round_us in [100, 300, 700, 2_000] {
        for looping in [(1, 1), (3, 1), (3, 3), (7, 7), (7, 1), (30, 30), (100, 1), (100, 100), (300, 300)] {
            let load = Load { round_us, looping, ..IDLE };
            let (cycles, best) = (load.run().looping_cycles, load.best_cycles());
            assert!(cycles >= best * 17 / 20, "{load:?}: {cycles} of {best}");
        }
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn callers_that_wait_for_replies_are_not_kept_waiting_whoever_else_comes_by() {
    for looping in [(1, 1), (3, 1), (5, 5), (64, 1)] {
        for (round_us, per_s) in [(300, 25), (300, 300), (300, 1_700), (600, 1_700)] {
            let load = Load { round_us, looping, independent: (per_s, 1_000), ..IDLE };
            let (cycles, best) = (load.run().looping_cycles, load.best_cycles());
            assert!(cycles >= best * 17 / 20, "{load:?}: {cycles} of {best}");
        }
    }
}

#[test]
fn a_slow_disk_gets_a_rest_between_blocks() {
    for (round_us, most) in [(1_000, 600), (2_000, 220), (4_000, 210)] {
        let blocks = Load { round_us, independent: (3_000, 1_000), ..IDLE }.run().blocks;
        assert!((most * 9 / 10..=most).contains(&blocks), "{round_us}: {blocks}");
    }
}

/// Seals a block whenever the budget allows, for a minute. In each period, the disk takes so many blocks and then
/// stalls. Returns the blocks, and for how long they stalled.
fn under_quota(
    pace: &mut Pace,
    from_us: u64,
    (quota, period_us): (u64, u64),
    urgency: Urgency,
) -> (u64, u64) {
    let (mut us, mut used, mut seen) = (from_us, (0, 0), (0, 0));
    while us < from_us + 60_000_000 {
        us = us.max(pace.due(Urgency::Usual).since(at(0)).as_micros() as u64);
        pace.sealed(at(us), if seen.0 % 2 == 0 { urgency } else { Urgency::Usual }, 1, 0);
        let stall_us = if used == (us / period_us, quota) { period_us - us % period_us } else { 0 };
        let period = (us + stall_us) / period_us;
        used = (period, if period == used.0 { used.1 + 1 } else { 1 });
        us += stall_us + 300;
        pace.durable(at(us));
        seen = (seen.0 + 1, seen.1 + stall_us);
    }
    seen
}

#[test]
fn a_disk_with_a_quota_stalls_too_rarely_for_the_99th_percentile_and_gets_the_budget_back_without_it() {
    for (quota, urgency) in [42, 50, 80, 120].into_iter().zip([Urgency::Release, Urgency::Usual].repeat(2)) {
        let mut pace = Pace::new(BOUNDS, at(0));
        let (blocks, stalled_us) = under_quota(&mut pace, 0, (quota, 100_000), urgency);
        assert!(blocks >= 390 * 60 && stalled_us < 400_000, "{quota}: {blocks}, {stalled_us}");
        let (blocks, _) = under_quota(&mut pace, 150_000_000, (u64::MAX, 100_000), Urgency::Usual);
        assert!(blocks >= BUDGET * 59, "{quota}: {blocks}");
    }
}

#[test]
fn a_quota_for_each_second_is_learned_in_the_first_minute() {
    for quota in [500, 800, 1_200, 1_500] {
        let mut pace = Pace::new(BOUNDS, at(0));
        let [_, (blocks, stalled_us)] =
            [0, 60_000_000].map(|from| under_quota(&mut pace, from, (quota, 1_000_000), Urgency::Usual));
        assert!(blocks >= 390 * 60 && stalled_us == 0, "{quota}: {blocks}, {stalled_us}");
    }
}

/// Seals blocks of changing sizes at one instant, until one of this urgency has to wait. Returns how many did not.
fn spend(pace: &mut Pace, now: Time, urgency: Urgency) -> u32 {
    let goes = |n: &u32| {
        let may = pace.may_seal(now, urgency, 1 + n % 2, 0);
        may.then(|| pace.sealed(now, urgency, 1 + n % 2, 0)).is_some()
    };
    (0..1_000).take_while(goes).count() as u32
}

#[test]
fn a_rest_saves_up_sixteen_blocks_of_which_releases_leave_four() {
    let mut pace = Pace::new(BOUNDS, at(0));
    assert_eq!(spend(&mut pace, at(0), Urgency::Usual), 16);
    assert_eq!(spend(&mut pace, at(3 * GAP_US), Urgency::Usual), 3);
    assert_eq!([Urgency::Release, Urgency::Usual].map(|it| spend(&mut pace, at(1_000_000), it)), [3, 4]);
}

#[test]
fn a_long_gap_is_the_longest_wait_of_any_block_and_a_slow_disk_at_most_doubles_it() {
    for gap_us in [2_500, 10_000] {
        let mut pace = Pace::new(Bounds { gap: Duration::from_micros(gap_us), ..BOUNDS }, at(0));
        assert_eq!(spend(&mut pace, at(0), Urgency::Release), 16);
        assert_eq!(
            [Urgency::Waiter, Urgency::Release, Urgency::Usual].map(|it| pace.due(it)),
            [at(gap_us); 3]
        );
        pace.durable(at(1_000_000));
        assert_eq!(pace.due(Urgency::Usual), at(2 * gap_us));
    }
}

#[test]
fn hand_overs_ignore_the_budget_and_leave_no_debt() {
    let mut pace = Pace::new(BOUNDS, at(0));
    assert_eq!(spend(&mut pace, at(0), Urgency::HandOver), 1_000);
    assert_eq!(pace.due(Urgency::Usual), at(GAP_US));
}

#[test]
fn a_full_block_never_waits_and_neither_does_any_block_without_a_gap() {
    let mut pace = Pace::new(BOUNDS, at(0));
    spend(&mut pace, at(0), Urgency::Usual);
    assert_eq!([511, 512].map(|commands| pace.may_seal(at(1), Urgency::Usual, commands, 0)), [false, true]);
    for urgency in [Urgency::Waiter, Urgency::Release, Urgency::Usual] {
        assert_eq!(
            spend(&mut Pace::new(Bounds { gap: Duration::ZERO, ..BOUNDS }, at(0)), at(0), urgency),
            1_000
        );
    }
}

#[test]
fn only_a_crowd_that_exceeds_a_block_counts_its_unanswered_commands() {
    for (crowd, enough) in [(400, [350, 350, 350]), (1_000, [512, 475, 0])] {
        let mut pace = Pace::new(BOUNDS, at(0));
        (0..10).for_each(|_| pace.sealed(at(0), Urgency::Usual, crowd, 0));
        assert_eq!([0, 400, 900].map(|pending| pace.enough(pending)), enough);
    }
}

#[test]
fn a_new_leadership_has_a_whole_budget_but_remembers_the_speed_of_the_disk() {
    let mut pace = Pace::new(BOUNDS, at(0));
    pace.durable(at(1_000_000));
    assert_eq!(pace.gap(), BOUNDS.gap, "what is durable without a block says nothing");
    spend(&mut pace, at(1_000_000), Urgency::Usual);
    pace.durable(at(2_000_000));
    pace.restart();
    assert_eq!(spend(&mut pace, at(2_000_000), Urgency::Usual), 16);
    assert_eq!(pace.due(Urgency::Usual), at(2_000_000 + 8 * GAP_US));
}

#[test]
fn a_release_that_goes_without_its_price_leaves_three_blocks_for_acquires() {
    let mut pace = Pace::new(BOUNDS, at(0));
    spend(&mut pace, at(0), Urgency::Usual);
    pace.sealed(at(4 * GAP_US), Urgency::Release, 1, 0);
    assert_eq!(spend(&mut pace, at(4 * GAP_US), Urgency::Usual), 3);
}

#[test]
fn a_busy_session_neither_splits_a_crowd_nor_counts_under_heavy_load() {
    for (crowd, is_followed) in [(5, true), (200, false)] {
        let mut pace = Pace::new(BOUNDS, at(0));
        for _ in 0..12 {
            pace.arrived(Some(SessionId::default()), 0, 0);
            pace.sealed(at(0), Urgency::Usual, crowd, 0);
        }
        pace.arrived(Some(SessionId::default()), 0, 0);
        assert_eq!(pace.sessions.exist(), is_followed);
        assert!(!pace.may_seal(at(1), Urgency::Usual, 1, 0));
    }
}

#[test]
fn a_stall_counts_once_and_outlasts_a_leadership() {
    let mut pace = Pace::new(BOUNDS, at(0));
    pace.sealed(at(0), Urgency::Usual, 1, 0);
    pace.durable(at(5_200));
    pace.durable(at(300_000));
    pace.restart();
    assert_eq!(pace.gap(), 4 * BOUNDS.gap);
    pace.sealed(at(400_000), Urgency::Usual, 1, 0);
    assert!(pace.gap() < 2 * BOUNDS.gap);
}

/// A pace whose rest lasts from 5,200 to 255,200 microseconds.
fn resting(bounds: Bounds) -> Pace {
    let mut pace = Pace::new(bounds, at(0));
    pace.sealed(at(0), Urgency::Usual, 1, 0);
    pace.durable(at(5_200));
    pace
}

#[test]
fn a_rest_counts_from_the_end_of_the_stall_and_its_gap_follows_the_bounds() {
    for (gap_us, resting_us) in [(400, 1_600), (GAP_US, 2_500), (1_000, 2_500)] {
        let mut pace = resting(Bounds { gap: Duration::from_micros(gap_us), ..BOUNDS });
        pace.sealed(at(255_199), Urgency::Usual, 1, 0);
        assert_eq!(pace.gap().as_micros(), resting_us);
        pace.sealed(at(255_200), Urgency::Usual, 1, 0);
        assert!(pace.gap().as_micros() < resting_us, "{gap_us}");
    }
}

#[test]
fn a_crowd_is_awaited_during_a_rest_and_its_end_forgets_neither_the_load_nor_busy_sessions() {
    let mut pace = resting(BOUNDS);
    for _ in 0..12 {
        pace.arrived(Some(SessionId::default()), 0, 0);
        pace.sealed(at(255_000), Urgency::Usual, 5, 0);
    }
    assert!(pace.gathers());
    pace.sealed(at(255_200), Urgency::Usual, 200, 0);
    assert!(!pace.is_light());
    assert!(pace.sessions.exist());
}

#[test]
fn commands_that_await_their_commit_count_as_load() {
    let [mut one, mut other] = [(); 2].map(|()| Pace::new(BOUNDS, at(0)));
    one.arrived(None, 0, 126);
    assert!(one.is_light());
    one.arrived(None, 0, 127);
    other.sealed(at(0), Urgency::Usual, 1, 127);
    assert!(!one.is_light() && !other.is_light());
}

#[test]
fn the_gap_is_at_least_the_time_of_a_commit_up_to_four_gaps() {
    for (commit_us, gap_us) in [(400, GAP_US), (1_500, 1_500), (30_000, 4 * GAP_US)] {
        let mut pace = Pace::new(BOUNDS, at(0));
        // Several blocks are in flight at a time.
        for n in 1..20_000_u64 {
            pace.sealed(at(n * 100), Urgency::Usual, 1, 0);
            pace.committed(at(n * 100), LogIndex(n.saturating_sub(commit_us / 100)), LogIndex(n));
        }
        assert!(
            pace.gap().abs_diff(Duration::from_micros(gap_us)).as_micros() < 5,
            "{commit_us}: {:?}",
            pace.gap()
        );
    }
}
