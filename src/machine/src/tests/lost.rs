//! A session keeps what was taken from it by force, however busy it is.

use palisade_types::limits::{KEYS_PER_SESSION_FORMATTED, OUTCOMES_KEPT};

use super::operators::force;
use super::*;

const RAISE: Command = Command::RaiseVersion { version: ClusterVersion::LIMITS };

impl World {
    fn lose(&mut self, session: SessionId, ticket: u64) {
        let epoch = self.take(session, ticket, "taken").epoch();
        self.apply(&force("taken", epoch.0));
    }

    /// Finishes as many tickets as outcomes are kept.
    fn keep_busy(&mut self, session: SessionId, from: u64) {
        for ticket in (from..).take(OUTCOMES_KEPT).map(Ticket) {
            self.apply(&Command::Cancel { session, ticket, timeout: false });
        }
    }

    fn lost(&self, session: SessionId) -> Vec<u64> {
        self.compare(&[]);
        self.machine.lost(session).map(|ticket| ticket.0).collect()
    }
}

#[test]
fn a_lost_claim_is_kept_until_its_owner_releases_it_or_ends() {
    let mut w = World::new();
    w.apply(&RAISE);
    let (session, other) = (w.open(1), w.open(2));
    w.lose(session, 1);
    w.lose(session, 2);
    w.keep_busy(session, 3);
    let ticket = Ticket(1);
    w.apply(&Command::Cancel { session, ticket, timeout: true });
    w.apply(&Command::Release { session: other, ticket });
    let elsewhere = SessionId { shard: ShardId(0), ..session };
    w.apply(&Command::Release { session: elsewhere, ticket });
    assert_eq!([session, other, elsewhere].map(|s| w.lost(s)), [&[1, 2][..], &[], &[]]);
    let answer = w.reply(&Command::Release { session, ticket });
    assert_eq!(answer, Reply::Finished { session, ticket, outcome: Outcome::Forced });
    assert_eq!(w.lost(session), [2]);
    w.end(session, Cause::Closed, 50);
    assert!(w.lost(session).is_empty() && w.machine.lost.is_empty());
}

#[test]
fn the_raise_keeps_the_losses_whose_outcomes_are_still_known() {
    let mut w = World::new();
    w.apply(&Command::RaiseVersion { version: ClusterVersion::ACCESS });
    let session = w.open(1);
    w.lose(session, 1);
    w.keep_busy(session, 3);
    w.lose(session, 2);
    assert_eq!(w.lost(session), [2]);
    w.apply(&RAISE);
    w.keep_busy(session, 1_000);
    assert_eq!(w.lost(session), [2]);
    w.lose(session, 500);
    w.apply(&Command::Release { session, ticket: Ticket(500) });
    w.apply(&RAISE);
    assert_eq!(w.lost(session), [2], "only the first raise looks back");
}

#[test]
fn an_owner_that_never_releases_keeps_its_last_losses() {
    let mut w = World::new();
    w.apply(&RAISE);
    let (session, last) = (w.open(1), u64::from(KEYS_PER_SESSION_FORMATTED) + 2);
    (1..=last).for_each(|ticket| w.lose(session, ticket));
    assert_eq!(w.lost(session), Vec::from_iter(3..=last));
    let chunks = snapshot::chunks(&mut w.machine);
    let mut restored = snapshot::restore(ClusterLimits::default(), &chunks, 5, Mutants::NONE).unwrap();
    assert!(restored.lost(session).eq(w.machine.lost(session)) && restored.digest() == w.machine.digest());
    restored.release_lost(session.opened, Ticket(3));
    assert_ne!(restored.digest(), w.machine.digest());
}
