//! How much each caller may ask. What keeps or ends a session is counted apart, so that no other load crowds it out.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use palisade_listener::Peer;
use palisade_tls::TokenHash;
use tokio::time::Instant;

use crate::config::Limits;
use crate::lock;
use crate::problem::Problem;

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
    /// Releases and closes.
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
    counts: Mutex<Counts>,
}

#[derive(Default)]
struct Counts {
    callers: BTreeMap<(Caller, Lane), Usage>,
    ordinary: usize,
}

struct Usage {
    requests: usize,
    /// When the requests so far would have been over, had they come at the allowed rate.
    paid_until: Instant,
}

impl Quotas {
    pub(crate) fn new(limits: Limits) -> Arc<Quotas> {
        Arc::new(Quotas {
            requests_max: limits.requests.min(limits.connections - limits.connections / 3),
            ordinary_max: limits.connections - limits.connections.div_ceil(8),
            rate: limits.rate.max(1),
            counts: Mutex::default(),
        })
    }

    /// Counts a request until the permit is dropped.
    pub(crate) fn admit(
        self: &Arc<Self>,
        caller: Caller,
        lane: Lane,
        now: Instant,
    ) -> Result<Permit, Problem> {
        let Counts { callers, ordinary } = &mut *lock(&self.counts);
        let usage = callers.entry((caller, lane)).or_insert(Usage { requests: 0, paid_until: now });
        let max = if lane == Lane::Lists { LISTS_MAX.min(self.requests_max) } else { self.requests_max };
        if usage.requests >= max {
            return Err(Problem::busy(format!(
                "a client can have at most {max} requests of this kind in progress"
            )));
        }
        if lane == Lane::Ordinary && *ordinary >= self.ordinary_max {
            return Err(Problem::busy(format!(
                "this proxy has reached its limit of {ordinary} requests in progress"
            )));
        }
        let paid_until = usage.paid_until.max(now) + Duration::from_secs(1) / self.rate;
        if paid_until > now + BURST {
            let detail = format!("a client can send at most {} requests of this kind per second", self.rate);
            return Err(Problem::busy_for(paid_until - (now + BURST), detail));
        }
        *usage = Usage { requests: usage.requests + 1, paid_until };
        *ordinary += usize::from(lane == Lane::Ordinary);
        Ok(Permit { quotas: Arc::clone(self), caller, lane })
    }

    /// Forgets the callers that have their whole quota again.
    pub(crate) fn sweep(&self, now: Instant) {
        lock(&self.counts).callers.retain(|_, usage| usage.requests > 0 || usage.paid_until > now);
    }
}

pub(crate) struct Permit {
    quotas: Arc<Quotas>,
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
        let mut counts = lock(&self.quotas.counts);
        counts.ordinary -= usize::from(self.lane == Lane::Ordinary);
        if let Some(usage) = counts.callers.get_mut(&(self.caller, self.lane)) {
            usage.requests -= 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn user(id: u32) -> Caller {
        Caller::Peer(Peer::User(id))
    }

    #[test]
    fn a_rate_binds_one_caller_in_one_lane_and_recovers() {
        let (quotas, now) = (Quotas::new(Limits { rate: 10, ..Limits::DEFAULT }), Instant::now());
        let passed = |id, lane, at| (0..100).filter(|_| quotas.admit(user(id), lane, at).is_ok()).count();
        assert_eq!(passed(1, Lane::Ordinary, now), 10);
        assert_eq!([passed(1, Lane::Renewals, now), passed(2, Lane::Ordinary, now)], [10, 10]);
        quotas.sweep(now);
        assert_eq!(passed(1, Lane::Ordinary, now + Duration::from_millis(300)), 3);
        quotas.sweep(now + Duration::from_secs(2));
        assert!(lock(&quotas.counts).callers.is_empty());
    }

    #[test]
    fn no_load_of_others_takes_the_room_of_renewals_and_endings() {
        let (quotas, now) = (Quotas::new(Limits { connections: 24, ..Limits::DEFAULT }), Instant::now());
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
