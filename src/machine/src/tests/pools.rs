//! Pools: any free one of so many places, each with a fence of its own.

use super::*;
use crate::Deed;
use palisade_types::{Caller, PoolSize};

/// In 2027.
pub(super) const DATE: u64 = 1_800_000_000_000;

pub(super) fn claim(session: SessionId, ticket: u64, pool: &str, size: u16) -> Command {
    claim_until(session, ticket, pool, size, OnDeath::Release)
}

fn claim_until(session: SessionId, ticket: u64, pool: &str, size: u16, on_death: OnDeath) -> Command {
    let (ticket, key, class, size) =
        (Ticket(ticket), name(pool), Class::Advisory, PoolSize::new(size).unwrap());
    Command::AcquirePlace { session, ticket, key, class, resource: None, size, wait: true, on_death }
}

pub(super) fn resize(caller: &Caller, pool: &str, from: u16, to: u16) -> Command {
    let [from, to] = [from, to].map(|size| PoolSize::new(size).unwrap());
    names::deed(caller, Deed::ResizePool { key: name(pool), from, to })
}

/// Beside changed limits and lost claims: a date, a pool with a gap and a waiter, a stopped run, and an offer. The golden
/// snapshot of format 4 holds it.
pub(super) fn some_of_everything() -> World {
    let mut w = set_limits::some_of_everything();
    w.allow_all();
    let [a, b] = [1, 2].map(|token| w.machine.session_by_token(SessionToken(token)).unwrap().session);
    w.apply(&Command::Date { ms: DATE });
    (20..23).for_each(|ticket| w.does(&claim(a, ticket, "gpus", 3)));
    w.does(&resize(&rights::admin(), "gpus", 3, 2));
    w.release(a, 21);
    w.does(&claim(b, 20, "gpus", 3));
    w.apply(&Command::Date { ms: DATE + 60_000 });
    w.does(&once::on_offer(b, 21, "mon", 1));
    w.does(&once::on_offer(b, 22, "mon", 1));
    w.does(&once::stop(b, 23, 21, 143));
    w
}

impl World {
    fn allow_all(&mut self) {
        use palisade_types::access::{Rule, Verb};
        self.enact(alloc::vec![Rule::new(&["*", "anonymous"], Verb::ALL, &[""])], Vec::new());
    }
}
