//! The waits and holds that commands report for metrics.

use super::*;
use crate::timings::Phase::{GrantedWait, Hold, UngrantedWait};
use crate::timings::{ClaimKind, Histogram, Phase};

const KINDS: [ClaimKind; 4] = [ClaimKind::Lock, ClaimKind::Place, ClaimKind::Job, ClaimKind::Election];

fn histogram(w: &World, kind: ClaimKind, phase: Phase) -> &Histogram {
    w.timings.as_ref().unwrap().of(kind, phase)
}

/// An entry for each phase that the last command has ended, with the total time of such phases.
fn reported(w: &World) -> Vec<(ClaimKind, Phase, u64)> {
    let all =
        KINDS.into_iter().flat_map(|kind| [Hold, GrantedWait, UngrantedWait].map(|phase| (kind, phase)));
    let entries = |(kind, phase)| {
        let Histogram { buckets, sum_ms } = *histogram(w, kind, phase);
        (0..buckets.iter().sum::<u64>()).map(move |_| (kind, phase, sum_ms))
    };
    all.flat_map(entries).collect()
}

#[test]
fn a_bucket_includes_its_upper_bound() {
    let mut w = World::new();
    let session = w.open(1);
    for (ticket, (ms, bucket)) in (1..).zip([(0, 0), (1, 0), (2, 1), (3_600_000, 12), (3_600_001, 13)]) {
        w.take(session, ticket, "k");
        w.clock_ms += ms;
        w.release(session, ticket);
        assert_eq!(histogram(&w, ClaimKind::Lock, Hold).buckets[bucket], 1, "{ms}");
    }
}

#[test]
fn each_kind_of_claim_reports_its_wait_and_its_hold_once() {
    for kind in KINDS {
        let claim = |session| match kind {
            ClaimKind::Lock => acquire(session, 1, "k", true),
            ClaimKind::Place => pools::claim(session, 1, "k", 1),
            ClaimKind::Job => once::once(session, 1, "k", "monday", 3),
            ClaimKind::Election => elections::campaign(session, 1, "v"),
        };
        let mut w = World::new();
        w.apply(&Command::RaiseVersion { version: ClusterVersion::NEWEST });
        let [holder, next, impatient, dying] = [1, 2, 3, 4].map(|n| w.open(n));
        w.apply(&claim(holder));
        assert_eq!(reported(&w), [(kind, GrantedWait, 0)]);
        w.clock_ms += 1;
        // The holder's request is a retry.
        for session in [holder, next, impatient, dying] {
            w.apply(&claim(session));
            assert_eq!(reported(&w), []);
        }
        w.apply(&Command::Date { ms: pools::DATE });
        w.clock_ms += 20;
        w.apply(&Command::Cancel { session: impatient, ticket: Ticket(1), timeout: true });
        assert_eq!(reported(&w), [(kind, UngrantedWait, 20)]);
        w.clock_ms += 300;
        w.end(dying, notes::EXPIRED, 50);
        assert_eq!(reported(&w), [(kind, UngrantedWait, 320)]);
        w.end(holder, notes::EXPIRED, 50);
        assert_eq!(reported(&w), [(kind, Hold, 321), (kind, GrantedWait, 320)]);
        w.clock_ms += 4_000;
        w.release(next, 1);
        assert_eq!(reported(&w), [(kind, Hold, 4_000)]);
    }
}

#[test]
fn a_downgrade_ends_a_hold_and_is_granted_without_a_wait() {
    let mut w = World::new();
    let session = w.open(1);
    w.take(session, 1, "k");
    w.clock_ms += 7;
    w.apply(&Command::Downgrade { session, ticket: Ticket(2), holds: Ticket(1) });
    assert_eq!(reported(&w), [(ClaimKind::Lock, Hold, 7), (ClaimKind::Lock, GrantedWait, 0)]);
}

impl World {
    /// Every grant and every release that watchers see is also timed, except those of a pool's members.
    pub(super) fn compare_timings(&self) {
        let is_of_member =
            |key: &Option<Key>| key.as_ref().is_some_and(|key| self.machine.pool(key).is_some());
        let news = || self.model.news().iter().filter(|it| !is_of_member(&it.key));
        let events = |is_it: fn(&Happened) -> bool| news().filter(|it| is_it(&it.what)).count();
        let timed = |phase| reported(self).iter().filter(|it| it.1 == phase).count();
        assert_eq!(
            timed(GrantedWait),
            events(|it| matches!(it, Happened::Granted { .. } | Happened::Elected { .. }))
        );
        assert_eq!(timed(Hold), events(|it| matches!(it, Happened::Released { .. })));
    }
}
