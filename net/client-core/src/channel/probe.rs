//! The *probe* is a connection that only asks for a hello, in another shard than those that have work and do not answer.
//!
//! Before the first hello, it lets a client start although its home shard is down. Later it finds a cluster with fewer
//! shards that has taken the place of the old one, because nothing answers at the ports of the shards that are gone.

use ::core::time::Duration;
use alloc::collections::BTreeSet;
use palisade_types::{SHARDS_MAX, ShardId, Time};
use palisade_wire::RefusedReason;

use super::cluster::{Cluster, Scope};
use crate::io::LinkError;

/// For how long no node must have answered before the first probe.
const DELAY: Duration = Duration::from_secs(2);
/// The pause after a shard has failed is this times its number. Most clusters have few shards, and one that is down should
/// not have its hosts' ports scanned quickly by all its clients.
const PACE: Duration = Duration::from_millis(100);
/// The pause after a hello, and after the last shard.
const REST: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Probe {
    /// Since when there has been work and no node. `FAR` otherwise.
    stranded_since: Time,
    /// The shard that is being asked, or else the first that may be asked next.
    shard: u32,
    not_before: Time,
    is_open: bool,
    failures: u32,
    /// The port is only a guess, and what listens there has not asked for credentials yet. So it gets no token.
    pub(super) is_guess: bool,
    /// When to call [`Probe::begin`] again.
    pub(super) deadline: Time,
}

impl Default for Probe {
    fn default() -> Probe {
        let (stranded_since, not_before, deadline) = (Time::FAR, Time::ZERO, Time::FAR);
        Probe { stranded_since, shard: 0, not_before, is_open: false, failures: 0, is_guess: false, deadline }
    }
}

impl Probe {
    /// The shards in use have work and no node. Returns the shard to which a probe is to be opened now.
    pub(super) fn begin(
        &mut self,
        now: Time,
        cluster: &Cluster,
        in_use: &BTreeSet<ShardId>,
        has_side_links: bool,
    ) -> Option<ShardId> {
        (self.stranded_since, self.deadline) = (self.stranded_since.min(now), Time::FAR);
        if self.is_open || cluster.scope == Scope::Shard {
            return None;
        }
        let may_guess = has_side_links && cluster.config.takes_hints;
        let shards = cluster.shards().unwrap_or(if may_guess { SHARDS_MAX } else { 1 });
        let mut others = (0..shards).filter(|shard| !in_use.contains(&ShardId(*shard)));
        let (first, next) = (others.clone().next()?, others.find(|shard| *shard >= self.shard));
        if next.is_none() {
            (self.shard, self.not_before) = (0, now + REST);
        }
        // A shard that the caller has named may not exist, and only another shard can say so.
        let is_named = !cluster.is_known() && !in_use.contains(&cluster.home());
        let due = self.not_before.max(if is_named { now } else { self.stranded_since + DELAY });
        if now < due {
            self.deadline = due;
            return None;
        }
        (self.shard, self.is_open, self.failures) = (next.unwrap_or(first), true, 0);
        self.is_guess = !cluster.is_known() && self.shard > cluster.home().0;
        Some(ShardId(self.shard))
    }

    /// No probe is needed at present. Returns the shard of the one that is to be closed. A pause in the work does not end
    /// the search, because the calls of a proxy are shorter than that.
    pub(super) fn stand_down(&mut self, has_contact: bool) -> Option<ShardId> {
        let open = ::core::mem::take(&mut self.is_open).then_some(ShardId(self.shard));
        self.deadline = Time::FAR;
        if has_contact {
            (self.stranded_since, self.shard) = (Time::FAR, 0);
        }
        open
    }

    /// A node has answered its hello.
    pub(super) fn succeeded(&mut self, now: Time) {
        (self.is_open, self.shard, self.not_before) = (false, 0, now + REST);
    }

    /// A link has failed. Returns whether that ends the probe, because each of so many addresses has had its turn.
    pub(super) fn failed(&mut self, now: Time, error: &LinkError, addresses: u32) -> bool {
        let wants_token = matches!(error, LinkError::Refused { reason: RefusedReason::Credentials, .. });
        if !(wants_token && ::core::mem::take(&mut self.is_guess)) {
            self.failures += 1;
        }
        if self.failures >= addresses {
            (self.is_open, self.not_before) = (false, now + PACE * self.shard);
            self.shard += 1;
        }
        !self.is_open
    }
}
