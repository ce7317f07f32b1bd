//! The *probe* is a connection that only asks for a hello, in another shard than those that have work and do not answer.
//!
//! Before the first hello, it lets a client start although its home shard is down. Later it finds a cluster with fewer
//! shards that has taken the place of the old one, because nothing answers at the ports of the shards that are gone.

use ::core::time::Duration;
use alloc::collections::BTreeSet;
use alloc::string::String;
use palisade_types::shards::all_shards;
use palisade_types::{SHARDS_MAX, ShardId, Time};
use palisade_wire::RefusedReason;

use super::cluster::{Cluster, Scope};
use crate::io::LinkError;

/// For how long no node must have answered before the first probe.
const DELAY: Duration = Duration::from_secs(2);
/// The pause after a shard has failed is this times its number. Most clusters have few shards, and one that is down should
/// not have its hosts' ports scanned quickly by all its clients.
const PACE: Duration = Duration::from_millis(100);
/// The pause after a hello. The first of the other shards is also asked again after so long, because it is the likeliest.
const REST: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Probe {
    /// Since when there has been work and no node.
    stranded_since: Option<Time>,
    /// The shard that is being asked.
    open: Option<ShardId>,
    /// The search goes on from this shard.
    next: u32,
    not_before: Time,
    /// When the first of the other shards is asked again.
    first_at: Time,
    failures: u32,
    /// Present while the port is only a guess. Then only these addresses get the token, because they have asked for one.
    want_token: Option<BTreeSet<String>>,
    /// When to call [`Probe::begin`] again.
    pub(super) deadline: Option<Time>,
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
        let since = *self.stranded_since.get_or_insert(now);
        self.deadline = None;
        if self.open.is_some() || cluster.scope == Scope::Shard {
            return None;
        }
        let may_guess = has_side_links && cluster.config.takes_hints;
        let shards = cluster.shards().unwrap_or(if may_guess { SHARDS_MAX } else { 1 });
        let mut others = all_shards(shards).filter(|shard| !in_use.contains(shard));
        let (first, next) = (others.next()?, others.find(|shard| shard.0 >= self.next));
        // A shard that the caller has named may not exist, and only another shard can say so.
        let is_named = !cluster.is_known() && !in_use.contains(&cluster.home());
        let due = self.not_before.max(if is_named { now } else { since + DELAY });
        // The search has passed the first shard, so the time to return there runs.
        if next.is_none() || now >= due {
            self.first_at = self.first_at.min(now + REST);
        }
        let due = if next.is_none() { due.max(self.first_at) } else { due };
        if now < due {
            self.deadline = Some(due);
            return None;
        }
        let shard = next.filter(|_| now < self.first_at).unwrap_or(first);
        if shard == first {
            (self.first_at, self.next) = (Time::FAR, if next.is_some() { self.next } else { 0 });
        }
        self.want_token = (!cluster.is_known() && shard > cluster.home()).then(BTreeSet::new);
        (self.open, self.failures) = (Some(shard), 0);
        self.open
    }

    pub(super) fn may_send_token(&self, address: Option<&str>) -> bool {
        self.want_token.as_ref().is_none_or(|asking| address.is_some_and(|address| asking.contains(address)))
    }

    /// A node has answered where there is work. Returns the shard of the probe that is to be closed.
    pub(super) fn stand_down(&mut self) -> Option<ShardId> {
        (self.stranded_since, self.deadline, self.next, self.first_at) = (None, None, 0, Time::ZERO);
        self.open.take()
    }

    /// A node has answered the probe's hello.
    pub(super) fn succeeded(&mut self, now: Time) {
        (self.open, self.next, self.first_at, self.not_before) = (None, 0, Time::ZERO, now + REST);
    }

    /// A link has failed. Returns whether that ends the probe, because each of so many addresses has had its turn.
    pub(super) fn failed(&mut self, now: Time, address: String, error: &LinkError, addresses: u32) -> bool {
        let wants_token = matches!(error, LinkError::Refused { reason, .. } if reason.general() == RefusedReason::Credentials);
        if !(wants_token && self.want_token.as_mut().is_some_and(|asking| asking.insert(address))) {
            self.failures += 1;
        }
        if let Some(shard) = self.open.take_if(|_| self.failures >= addresses) {
            (self.next, self.not_before) = (self.next.max(shard.0 + 1), now + PACE * shard.0);
        }
        self.open.is_none()
    }
}
