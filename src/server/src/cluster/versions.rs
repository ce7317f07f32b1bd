//! Which versions of the cluster the peers support, as they say in their hellos: the shard raises the version
//! by it, and a peer whose build is behind the cluster is not let in.

use palisade_shard::Input;
use palisade_types::{ClusterVersion, ConnId, NodeId, Time};
use palisade_wire::{PeerHello, RefusedReason};

use super::members::{Met, Refusal};
use crate::node::Core;

impl Core {
    /// Judges an introduction: see [`super::members::Members::meet`].
    pub(crate) fn judge(&mut self, id: ConnId, hello: &PeerHello) -> Result<Met, Refusal> {
        let present = self.shard.as_ref().map_or(ClusterVersion::FIRST, |shard| shard.machine().version());
        if hello.supports < present {
            let text = format!(
                "the cluster is at version {present}, and node {} supports up to {}: start it with a build that supports it, \
                 and without a `hold_version` below it",
                hello.node, hello.supports
            );
            return Err((RefusedReason::Version, text));
        }
        let (connected, floor) = (self.is_connected(hello.node, id), self.floor_of(hello.node));
        self.members.meet(hello, connected, floor)
    }

    /// A peer was let in, or the link to it is lost.
    pub(crate) fn note_version(&mut self, now: Time, node: NodeId, version: Option<ClusterVersion>) {
        match version {
            Some(version) => self.versions.insert(node, version),
            None => self.versions.remove(&node),
        };
        if let Some(shard) = &mut self.shard {
            shard.handle(now, Input::Supports { node, version }, &mut self.actions);
        }
    }

    /// The shard has come to life: it is told what was heard before.
    pub(crate) fn tell_versions(&mut self, now: Time) {
        let Some(shard) = &mut self.shard else { return };
        for (&node, &version) in &self.versions {
            shard.handle(now, Input::Supports { node, version: Some(version) }, &mut self.actions);
        }
    }
}
