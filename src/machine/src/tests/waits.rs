//! Explained waits, and the list of waits.

use palisade_types::waits::{ClaimState, GrantId, HeldGrants, WAIT_ROWS_MAX, WaitRow};
use palisade_types::{Caller, Rng};

use super::snapshot::{chunks, restore};
use super::*;
use crate::Deed;

fn explain(session: SessionId, ticket: u64, grants: &[u64]) -> Command {
    let holding = HeldGrants::new(grants.iter().copied().map(GrantId));
    names::deed(&Caller::anonymous(), Deed::ExplainWait { session, ticket: Ticket(ticket), holding })
}

/// Explains one of the last tickets of a session, which may wait or not.
pub(super) fn explain_at_random(world: &mut World, sessions: &[(SessionId, u64)], rng: &mut Rng) {
    let waits =
        |(session, _): &&(SessionId, u64)| world.machine.session(*session).is_none_or(|it| it.waiting > 0);
    if let Some(&(session, next)) = sessions.iter().rev().filter(waits).nth(rng.below(3) as usize) {
        let grants: Vec<u64> = (0..rng.below(3)).map(|_| rng.next_u64()).collect();
        world.apply(&explain(session, next.saturating_sub(rng.below(4)), &grants));
    }
}

fn all_rows(machine: &Machine, also: Option<&str>) -> Vec<WaitRow> {
    let (mut all, mut next) = (Vec::new(), Some(0));
    while let Some(from) = next {
        let rows;
        (rows, next) = machine.list_waits(also, |key| key != "hidden", from, 0);
        assert!(rows.len() <= WAIT_ROWS_MAX);
        all.extend(rows);
    }
    all
}

impl World {
    pub(super) fn compare_waits(&self) {
        let (mut waiters, mut grants) = (self.model.waiters(), self.model.awaited_grants());
        waiters.retain(|(key, ..)| key.as_str() != "hidden");
        grants.retain(|(key, ..)| key.as_str() != "hidden");
        for row in all_rows(&self.machine, None) {
            let is_known = match row.state {
                ClaimState::Holds(held) => take(&mut grants, &(row.key, row.session, held.epoch)),
                state => take(&mut waiters, &(row.key, row.session, state)),
            };
            assert!(is_known, "a row of {} that the model lacks", row.session);
        }
        assert_eq!((waiters, grants), Default::default(), "rows that the machine lacks");
    }
}

fn take<T: PartialEq>(all: &mut Vec<T>, one: &T) -> bool {
    all.iter().position(|it| it == one).map(|at| all.swap_remove(at)).is_some()
}

#[test]
fn an_explanation_outlasts_a_snapshot_and_ends_with_its_wait() {
    let mut w = World::new();
    w.apply(&Command::RaiseVersion { version: ClusterVersion::EXPLAINED_WAITS });
    let [holder, waiter] = [1, 2].map(|token| w.open(token));
    w.take(holder, 1, "a");
    w.queue(waiter, 1, "a");
    for (session, grants) in [(holder, &[7][..]), (waiter, &[1]), (waiter, &[2, 3])] {
        assert_eq!(w.reply(&explain(session, 1, grants)), Reply::WaitExplained);
    }
    let restored = restore(ClusterLimits::default(), &chunks(&mut w.machine), 2, Mutants::NONE).unwrap();
    assert_eq!(restored.digest(), w.machine.digest());
    let holding = Some(HeldGrants::new([GrantId(2), GrantId(3)]));
    assert_eq!(all_rows(&restored, None)[1].state, ClaimState::Waits { holding });
    w.release(holder, 1);
    assert!(w.machine.claims.explained.is_empty());
    assert_eq!((all_rows(&w.machine, None).len(), all_rows(&w.machine, Some("a")).len()), (0, 1));
}

#[test]
fn a_long_queue_comes_in_pages_and_a_key_that_may_not_be_read_is_left_out() {
    let mut w = World::new();
    let [holder, waiter] = [1, 2].map(|token| w.open(token));
    w.take(holder, 1, "a");
    w.take(holder, 2, "hidden");
    w.queue(waiter, 1, "hidden");
    (2..=WAIT_ROWS_MAX as u64 + 1).for_each(|ticket| _ = w.queue(waiter, ticket, "a"));
    assert_eq!(all_rows(&w.machine, Some("hidden")).len(), WAIT_ROWS_MAX + 1);
    w.compare_waits();
}
