//! TLS between members: each side proves that it is the node that it claims to be, before its hello counts.

use palisade_datadir::config::TlsMode;
use palisade_tls::NotMember;
use palisade_types::{ConnId, NodeId, Time};

use crate::node::Core;
use crate::sockets::DialEnded;
use crate::tls::{Channel, Finished, Proof};

impl Core {
    /// A dialled peer has accepted the connection.
    pub(crate) fn open_link(&mut self, id: ConnId, node: NodeId) {
        self.sockets.connected(id);
        if self.sockets.guard().mode() == TlsMode::Off || self.peers.is_fallback(node, id) {
            self.say_hello(id, node);
        } else {
            self.sockets.dial_tls(id, self.peers.addresses(node).first().unwrap_or(&""));
        }
    }

    fn say_hello(&mut self, id: ConnId, node: NodeId) {
        let hello = self.members.hello(node);
        if let Some(out) = self.sockets.out(id) {
            hello.encode(out);
        }
    }

    /// A handshake has ended, with a client or a peer.
    pub(crate) fn after_handshake(&mut self, finished: Finished, now: Time) {
        let Some(DialEnded { id, node, address, result }) = self.sockets.take_back(finished, now) else {
            return;
        };
        if !self.peers.is_dialling(node, id) {
            return self.sockets.close(id);
        }
        match result.and_then(|()| Ok(self.check_peer(id, node, now)?)) {
            Ok(()) => self.say_hello(id, node),
            Err(failure) if failure.is_plain && self.sockets.guard().mode() == TlsMode::Accept => {
                self.peers.fall_back(node, address, now, &mut self.sockets);
            }
            Err(failure) => {
                self.peers.on_closed(node, id, now, &failure.why);
                self.sockets.close(id);
            }
        }
    }

    /// Checks that the other side of a connection may speak as this member.
    pub(crate) fn check_peer(&self, id: ConnId, node: NodeId, now: Time) -> Result<(), String> {
        match self.sockets.get(id).ok_or("the connection is closed")?.channel() {
            Channel::Plain if self.sockets.guard().mode() != TlsMode::Require => Ok(()),
            Channel::Plain => Err(format!("TLS is required here: set `tls` and its files on node {node}")),
            Channel::Tls(None) => {
                Err(format!("a member needs a certificate: set `tls_certificate` on node {node}"))
            }
            Channel::Tls(Some(proof)) => match proof.lapse(now) {
                Some(why) => Err(why.to_owned()),
                None => self.check_certificate(proof, node).map_err(|why| why.to_string()),
            },
        }
    }

    fn check_certificate(&self, proof: &Proof, node: NodeId) -> Result<(), NotMember> {
        match proof.check_member(node, &self.peers.addresses(node)) {
            // A replacement has a new number at an old address. It may be the leader from which this node has yet
            // to learn of it.
            Err(unknown @ NotMember::NoAddress(_)) => {
                let known: Vec<&str> =
                    self.settings.members.iter().map(|member| member.address.as_str()).collect();
                proof.check_member(node, &known).map_err(|_| unknown)
            }
            checked => checked,
        }
    }
}
