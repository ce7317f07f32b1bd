//! The probe with which a node begins: it asks every peer, in every shard, whether it would be admitted.
//!
//! Only then does the node introduce itself. So a copy that one peer recognizes in one shard takes part nowhere, and no
//! peer records its start, which would shut the original out.

use std::sync::{Arc, Weak};

use palisade_types::Time;

use super::Cluster;
use crate::group::Group;
use crate::sockets::Sockets;

pub(super) const UNFINISHED: &str = "forming: asking the peers whether this data directory may take part, which waits \
    until all of this node's shards have read their logs";

/// Each shard of a node keeps a clone until its peers have answered, or the shard has ended.
pub(crate) type Unanswered = Arc<()>;

/// The probe of one shard, while it lasts.
pub(super) struct Probe {
    own: Option<Unanswered>,
    all: Weak<()>,
}

impl Probe {
    pub(super) fn new(own: Unanswered) -> Probe {
        Probe { all: Arc::downgrade(&own), own: Some(own) }
    }
}

impl Cluster {
    /// Ends the probe once each peer of each shard has answered, has failed, or has had its time. A peer that still has
    /// another process of this node connected has not judged the directory yet.
    pub(super) fn advance_probe(&mut self, now: Time, sockets: &mut Sockets, group: &mut Group) {
        // After a refusal, the other shards must keep waiting until the process has ended.
        let Some(probe) = self.probe.as_mut().filter(|_| self.rejection.is_none()) else { return };
        if !self.peers.has_rival() && (self.peers.all_tried() || now >= self.introduced) {
            probe.own = None;
        }
        if probe.all.strong_count() == 0 {
            self.probe = None;
            self.peers.dial_now(now);
            self.meet_again(now, sockets, group);
        }
    }
}
