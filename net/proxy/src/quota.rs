//! How much each caller may ask. What keeps or ends a session is counted apart, so that no other load crowds it out.
//!
//! The limits are exact across threads. The counts are atomic, so only a new caller and the sweep make a thread wait.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use palisade_listener::Peer;
use palisade_tls::TokenHash;
use tokio::time::Instant;

use crate::config::Limits;
use crate::overflow::{Overflow, PortLimit};
use crate::problem::Problem;
use crate::sync::{AtomicInstant, read, write};

/// The most lists of renewals that a caller has in progress.
const LISTS_MAX: usize = 256;
/// So many seconds' worth of requests may come at once.
const BURST: Duration = Duration::from_secs(1);

/// The kinds of requests that are counted apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Lane {
    Ordinary,
    Renewals,
    /// Lists of renewals, each of which is the work of a thousand.
    Lists,
    /// Releases, deletions and closes.
    Endings,
    /// Batches. Each of their calls counts in its own lane too.
    Batches,
    /// Health and metrics.
    Probes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Caller {
    Token(TokenHash),
    Peer(Peer),
}

pub(crate) struct Quotas {
    /// In progress for one caller in one lane.
    requests_max: usize,
    /// In progress in the ordinary lane for all callers. The other connections are always to be had for renewals.
    ordinary_max: usize,
    rate: u32,
    ordinary: AtomicUsize,
    overflow: Overflow,
    callers: RwLock<BTreeMap<(Caller, Lane), Arc<Usage>>>,
}

struct Usage {
    requests: AtomicUsize,
    /// When the requests so far would have been over, had they come at the allowed rate.
    paid_until: AtomicInstant,
}

/// Adds one to a count that is below `max`. Returns whether it did.
fn take_one(count: &AtomicUsize, max: usize) -> bool {
    count.try_update(Relaxed, Relaxed, |count| (count < max).then_some(count + 1)).is_ok()
}

impl Quotas {
    pub(crate) fn new(limits: Limits, overflow: Overflow) -> Arc<Quotas> {
        Arc::new(Quotas {
            requests_max: limits.requests.min(limits.connections - limits.connections / 3),
            ordinary_max: limits.connections - limits.connections.div_ceil(8),
            rate: limits.rate.max(1),
            ordinary: AtomicUsize::new(0),
            overflow,
            callers: RwLock::default(),
        })
    }

    /// Counts a request until the permit is dropped.
    pub(crate) fn admit(
        self: &Arc<Self>,
        caller: Caller,
        lane: Lane,
        now: Instant,
    ) -> Result<Permit, Problem> {
        let usage = self.usage(caller, lane, now);
        let max = if lane == Lane::Lists { LISTS_MAX.min(self.requests_max) } else { self.requests_max };
        if !take_one(&usage.requests, max) {
            return Err(Problem::busy(format!(
                "a client can have at most {max} requests of this kind in progress"
            ))
            .because("client_requests"));
        }
        if lane == Lane::Ordinary && !take_one(&self.ordinary, self.ordinary_max) {
            usage.requests.fetch_sub(1, Relaxed);
            self.overflow.note(PortLimit::Connections);
            return Err(Problem::busy(format!(
                "this proxy has reached its limit of {} requests in progress",
                self.ordinary_max
            ))
            .because("proxy_requests"));
        }
        let permit = Permit { quotas: Arc::clone(self), usage, caller, lane };
        if let Err(excess) = permit.usage.paid_until.advance(now, Duration::from_secs(1) / self.rate, BURST) {
            let detail = format!("a client can send at most {} requests of this kind per second", self.rate);
            return Err(Problem::busy_for(excess, detail).because("client_rate"));
        }
        Ok(permit)
    }

    fn usage(&self, caller: Caller, lane: Lane, now: Instant) -> Arc<Usage> {
        if let Some(usage) = read(&self.callers).get(&(caller, lane)) {
            return Arc::clone(usage);
        }
        let new = || Arc::new(Usage { requests: AtomicUsize::new(0), paid_until: AtomicInstant::new(now) });
        Arc::clone(write(&self.callers).entry((caller, lane)).or_insert_with(new))
    }

    /// Forgets the callers that have their whole quota again, unless another thread is about to count a request.
    pub(crate) fn sweep(&self, now: Instant) {
        write(&self.callers)
            .retain(|_, usage| Arc::get_mut(usage).is_none_or(|usage| usage.paid_until.get() > now));
    }
}

pub(crate) struct Permit {
    quotas: Arc<Quotas>,
    usage: Arc<Usage>,
    caller: Caller,
    lane: Lane,
}

impl Permit {
    /// Counts one more request of the same caller.
    pub(crate) fn another(&self) -> Result<Permit, Problem> {
        self.another_in(self.lane, Instant::now())
    }

    pub(crate) fn another_in(&self, lane: Lane, now: Instant) -> Result<Permit, Problem> {
        self.quotas.admit(self.caller, lane, now)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.usage.requests.fetch_sub(1, Relaxed);
        if self.lane == Lane::Ordinary {
            self.quotas.ordinary.fetch_sub(1, Relaxed);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn quotas(limits: Limits) -> Arc<Quotas> {
        Quotas::new(limits, Overflow::default())
    }

    fn user(id: u32) -> Caller {
        Caller::Peer(Peer::User(id))
    }

    #[test]
    fn a_rate_binds_one_caller_in_one_lane_and_recovers() {
        let (quotas, now) = (quotas(Limits { rate: 10, ..Limits::DEFAULT }), Instant::now());
        let passed = |id, lane, at| (0..100).filter(|_| quotas.admit(user(id), lane, at).is_ok()).count();
        assert_eq!(passed(1, Lane::Ordinary, now), 10);
        assert_eq!([passed(1, Lane::Renewals, now), passed(2, Lane::Ordinary, now)], [10, 10]);
        quotas.sweep(now);
        assert_eq!(passed(1, Lane::Ordinary, now + Duration::from_millis(300)), 3);
        quotas.sweep(now + Duration::from_secs(2));
        assert!(read(&quotas.callers).is_empty());
    }

    #[test]
    fn threads_that_race_with_each_other_and_the_sweep_get_exactly_the_limit() {
        for (limits, callers, expected) in [
            (Limits { rate: 5_000, ..Limits::DEFAULT }, 1, 5_000),
            (Limits { requests: 6_000, ..Limits::DEFAULT }, 1, 6_000),
            (Limits { connections: 8_000, ..Limits::DEFAULT }, 4, 7_000),
        ] {
            let (quotas, now) = (quotas(limits), Instant::now());
            let ask = |n: u32| {
                quotas.sweep(now);
                quotas.admit(user(n % callers), Lane::Ordinary, now).ok()
            };
            let held = std::thread::scope(|scope| {
                let threads = [(); 4].map(|()| scope.spawn(|| Vec::from_iter((0..4_000).filter_map(ask))));
                threads.map(|thread| thread.join().unwrap())
            });
            assert_eq!(held.into_iter().flatten().count(), expected);
            assert_eq!(quotas.ordinary.load(Relaxed), 0);
            assert!(read(&quotas.callers).values().all(|usage| usage.requests.load(Relaxed) == 0));
        }
    }

    #[test]
    fn no_load_of_others_takes_the_room_of_renewals_and_endings() {
        let (quotas, now) = (quotas(Limits { connections: 24, ..Limits::DEFAULT }), Instant::now());
        let fill =
            |id, lane| (0..100).filter_map(|_| quotas.admit(user(id), lane, now).ok()).collect::<Vec<_>>();
        let held = [fill(1, Lane::Ordinary), fill(2, Lane::Ordinary), fill(1, Lane::Renewals)];
        assert_eq!(held.each_ref().map(Vec::len), [16, 5, 16]);
        assert_eq!(
            [Lane::Ordinary, Lane::Renewals, Lane::Endings].map(|lane| fill(3, lane).len()),
            [0, 16, 16]
        );
        drop(held);
        assert_eq!(fill(3, Lane::Ordinary).len(), 16);
    }
}
