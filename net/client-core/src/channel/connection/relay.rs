//! The way to a leader that is not reached, through a follower that still names it.
//!
//! A relayed link is a link to the leader like any other: the follower only carries its bytes. It lasts until it breaks or
//! the leader changes. The next link is then dialed directly, so nothing is remembered of a fault that may be over.

use ::core::time::Duration;
use alloc::vec::Vec;
use palisade_types::Time;
use palisade_wire::Request;

use super::search::Reason;
use super::{Connection, Left, Need, next_request};
use crate::channel::endpoints::{Endpoints, Health};
use crate::io::{LinkError, LinkId, Relay};

/// How long a leader has for the answer to a ping, if the owner cannot wait for the silence timeout.
const PING_OF_HURRIED: Duration = Duration::from_millis(300);

impl<T> Connection<T> {
    pub(crate) fn relay(&self, id: LinkId) -> Option<&Relay> {
        self.link.as_ref().filter(|link| link.id == id)?.relay.as_ref()
    }

    /// When a hurried owner takes a relay. A relayed link has the usual timeouts, so a leader that is only far away or
    /// slow is left once at most.
    pub(crate) fn relay_due(&self, need: Need) -> Time {
        let may_relay = need.is_hurried && self.config.uses_relays;
        let direct = self.link.as_ref().filter(|link| may_relay && link.relay.is_none());
        match direct.and_then(|link| link.peer().zip(link.pinged_at)) {
            Some((leader, pinged_at)) if self.sides.peers().any(|peer| peer.relays_to(leader.node)) => {
                pinged_at + PING_OF_HURRIED
            }
            _ => Time::FAR,
        }
    }

    /// Gives the main link up, and dials the same leader through a follower at once.
    pub(crate) fn take_relay(&mut self, now: Time, endpoints: &mut Endpoints) -> Option<Left<T>> {
        let leader = self.peer()?.node;
        let left = self.leave(now, LinkError::Silent, false);
        if let Some(route) = endpoints.route(leader) {
            self.address.clone_from(&route.address);
        }
        endpoints.record_end(&self.address, Health::Stalled, now, Some(now));
        self.search.go_at_once(now, Reason::Named);
        left
    }

    /// The relay for the next main link, unless it is dialed directly. Each follower has its turn, and then the direct way.
    pub(super) fn next_relay(&mut self, now: Time, endpoints: &Endpoints) -> Option<Relay> {
        let client = self.sides.allowed.filter(|_| self.config.uses_relays)?.client;
        let leader = endpoints.node_at(&self.address)?;
        if now < endpoints.route(leader)?.relay_at() || self.sides.address_of(leader).is_some() {
            return None;
        }
        let mut followers: Vec<_> =
            self.sides.peers().filter(|peer| peer.relays_to(leader)).map(|peer| peer.node).collect();
        // Each client has its own order, so that all followers share the load.
        followers.sort_unstable();
        let first = client.checked_rem(followers.len() as u64)?;
        followers.rotate_left(first as usize);
        let follower = *followers.get(self.search.next_way() % (followers.len() + 1))?;
        Some(Relay { follower: self.sides.address_of(follower)?.into(), leader })
    }

    /// A leader that has greeted through a relay must not count this client among those that reach it.
    pub(super) fn say_if_relayed(&mut self) {
        if let Some((link, allowed)) = self.link.as_mut().zip(self.sides.allowed)
            && let Some(Relay { leader, .. }) = link.relay
            && link.peer().is_some()
        {
            let request = Request::Unreached { leader, client: allowed.client };
            link.send(link.heard, next_request(&mut self.requests), None, &request);
        }
    }
}
