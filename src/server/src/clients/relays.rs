//! Decides whether a client's connection is relayed. `sockets/relay.rs` carries the bytes.

use std::net::SocketAddr;

use palisade_types::{ConnId, NodeId};
use palisade_wire::{RefusedReason, ServerHello};

use super::Clients;
use crate::sockets::Sockets;

/// The most relays of one shard of a node.
const RELAYS_MAX: usize = 1_024;
/// A relay takes two descriptors, and together they take at most half of those that are left for clients.
const PLACES_PER_RELAY: usize = 4;

/// The leader that this node follows, and the address at which it has answered this node.
pub(crate) type Followed = Option<(NodeId, SocketAddr)>;

impl Clients {
    /// An authenticated client asks for a relay to `wanted`. The client chooses no address.
    pub(super) fn relay(
        &mut self,
        id: ConnId,
        (wanted, followed): (NodeId, Followed),
        has_token: bool,
        sockets: &mut Sockets,
    ) {
        let Some((_, address)) = followed.filter(|(leader, _)| *leader == wanted) else {
            let text = format!(
                "cannot relay to node {wanted}: this node does not follow that leader, or has no connection \
                 to it"
            );
            return sockets.refuse(id, RefusedReason::Stopping, text);
        };
        // The client takes this connection for one that never leaves its host, and would send its token again.
        let is_plain = sockets.get(id).is_some_and(|conn| conn.tls.is_none());
        if has_token && is_plain && !address.ip().to_canonical().is_loopback() {
            let text = "cannot relay a token to another host without TLS".to_owned();
            return sockets.refuse(id, RefusedReason::Credentials, text);
        }
        if sockets.relays() >= RELAYS_MAX.min(self.queue.places_left() / PLACES_PER_RELAY) {
            return sockets.refuse(
                id,
                RefusedReason::Full,
                "this node is at its limit of relayed connections".to_owned(),
            );
        }
        if let Err(error) = sockets.begin_relay(id, address) {
            return sockets.refuse(
                id,
                RefusedReason::Full,
                format!("cannot connect to node {wanted}: {error}"),
            );
        }
        tracing::debug!(
            conn = %id,
            caller = ?sockets.caller(id),
            leader = %wanted,
            "relaying a client to the leader"
        );
        let version = palisade_wire::VERSION_OF_RELAY;
        if let Some(out) = sockets.out(id) {
            ServerHello { version, leader: Some(wanted), ..self.hello.clone() }.encode(out);
        }
        sockets.send(id);
    }
}
