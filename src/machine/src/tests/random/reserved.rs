//! Random reservations, their steps and their ends.

use palisade_types::reservation::ReservationChange;

use super::*;
use crate::tests::reservations::{change, end, in_reservation, reserve_for};

impl Run {
    /// Replaces a command by one about a reservation, mostly one that fits the state.
    pub(super) fn reserved(&mut self, shape: &Shape, command: Command) -> Command {
        if self.sessions.is_empty() {
            return command;
        }
        let at = self.session();
        let ((session, next), rng, machine) = (self.sessions[at], &mut self.rng, &self.world.machine);
        let other_id = ["one", "two"][rng.below(2) as usize];
        let mut id_of = |key: &Key| {
            machine.reservation(key, 0).filter(|_| rng.per_mille(900)).map_or(name(other_id), |it| it.id)
        };
        if let Command::Acquire { key, .. } = &command {
            let id = id_of(key);
            let is_step = rng.per_mille(if machine.reservation(key, 0).is_some() { 600 } else { 30 });
            return if is_step { in_reservation(command, &id) } else { command };
        }
        let key = &self.keys[next as usize % self.keys.len()];
        let id = id_of(key);
        if !rng.per_mille(shape.reservations) {
            return command;
        }
        let for_ms = [None, None, Some(0), Some(200), Some(3_000), Some(3_000)][rng.below(6) as usize];
        let held = (1..next).rev().find_map(|ticket| match machine.claim(session, Ticket(ticket))? {
            crate::ClaimView::Held(fence) if rng.per_mille(800) => Some((ticket, fence.key().clone())),
            _ => None,
        });
        let caller = if shape.named { named::caller(rng) } else { palisade_types::Caller::anonymous() };
        match (rng.below(10), held) {
            (0..=5, Some((holds, held))) if rng.per_mille(900) => {
                reserve_for(session, holds, &held, &id, for_ms)
            }
            (0..=5, held) => reserve_for(session, held.map_or(next - 1, |it| it.0), key, &id, for_ms),
            (6, _) => change(&caller, key, &id, ReservationChange::Confirm),
            (7, _) => change(&caller, key, &id, ReservationChange::Extend { for_ms: for_ms.unwrap_or(900) }),
            _ => end(&caller, key, &id),
        }
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "needs optimization")]
fn random_reservations_have_the_same_effects_as_in_the_model() {
    let base =
        || Shape { reservations: 250, leaps: true, commands: 1_200, ..shapes().into_iter().nth(2).unwrap() };
    let shapes = [
        Shape { keys: 4, shared: 250, writes: 20, ..base() },
        Shape { limits: small(), keys: 6, ends: 50, shared: 150, writes: 20, budgets: true, ..base() },
        Shape { keys: 8, shared: 100, kept: 100, pooled: 100, writes: 50, ..base() },
        Shape { keys: 6, shared: 100, kept: 50, named: true, accounts: true, writes: 20, ..base() },
    ];
    let runs: Vec<_> = (0..24).map(|seed| run(seed, &shapes[seed as usize % shapes.len()])).collect();
    for case in ["reserved", "reservation-extended", "unreserved", "reservation-expired", "Dismissed"] {
        let count: u64 = runs.iter().filter_map(|reached| reached.get(case)).sum();
        assert!(count >= 20, "{case} was reached {count} times only");
    }
}
