//! How a link to a peer begins and ends. With TLS each side proves that it is the node that it claims to be, before its
//! hello counts.

use std::io;

use palisade_datadir::config::TlsMode;
use palisade_shard::Input;
use palisade_tls::NotMember;
use palisade_types::{ConnId, Diagnostic, Explain, NodeId, Time};

use super::Cluster;
use super::peers::Mismatch;
use crate::group::Group;
use crate::sockets::conn::Role;
use crate::sockets::{DialEnded, Sockets};
use crate::tls::{Channel, Failure, Proof};

/// The hosts that a member's certificate may name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Host {
    /// That of the member's address.
    Listed,
    /// The same, or any host if the member's address is unknown.
    AnyIfUnlisted,
    /// Any host, because the node ID belongs to another cluster.
    Any,
}

impl Cluster {
    /// An attempt to connect to a peer has ended.
    pub(crate) fn on_dialled(
        &mut self,
        id: ConnId,
        node: NodeId,
        result: io::Result<()>,
        now: Time,
        sockets: &mut Sockets,
        group: &Group,
    ) {
        if let Err(error) = result {
            self.peers.on_closed(node, id, now, error.to_string());
            return sockets.close(id);
        }
        sockets.connected(id);
        if sockets.guard().mode() == TlsMode::Off || self.peers.is_fallback(node, id) {
            self.say_hello(id, node, self.probe.is_some(), now, sockets, group);
        } else {
            sockets.dial_tls(id, self.peers.addresses(node).first().unwrap_or(&""));
        }
    }

    /// A connection with a peer has ended.
    pub(crate) fn on_closed(
        &mut self,
        id: ConnId,
        role: Role,
        now: Time,
        sockets: &mut Sockets,
        group: &mut Group,
    ) {
        // The one that the peer has dialled, because its end comes behind the last Append.
        if let Role::PeerIn(node) = role
            && self.peers.incoming(node) == Some(id)
        {
            group.handle(now, Input::Unlinked { node });
        }
        let (Role::Dialled(node) | Role::PeerOut(node)) = role else { return };
        let has_timed_out = sockets.take_timeout(id);
        let why = if has_timed_out { "the connection timed out" } else { "the peer closed the connection" };
        match sockets.take_alert(id) {
            Some(failure) => self.on_tls_failure(id, node, &failure, now),
            None => self.peers.on_closed(node, id, now, why),
        }
        if self.peers.conn(node).is_none() {
            group.set_supported(now, node, None);
            if role == Role::PeerOut(node) {
                self.members.on_link_lost(node);
                self.peers.count_loss(node, now, has_timed_out);
            }
        }
    }

    /// The handshake with a dialled peer has ended.
    pub(crate) fn on_handshake(
        &mut self,
        DialEnded { id, node, address, result }: DialEnded,
        now: Time,
        sockets: &mut Sockets,
        group: &Group,
    ) {
        if !self.peers.is_dialling(node, id) {
            return sockets.close(id);
        }
        match result.and_then(|()| Ok(self.check_peer(id, node, Host::Listed, now, sockets)?)) {
            Ok(()) => self.say_hello(id, node, self.probe.is_some(), now, sockets, group),
            Err(failure) if failure.is_plain && sockets.guard().mode() == TlsMode::Accept => {
                self.peers.fall_back(node, address, now, sockets);
            }
            Err(failure) => {
                self.on_tls_failure(id, node, &failure, now);
                sockets.close(id);
            }
        }
    }

    /// Nodes without a link cannot compare their settings, so the failure has to show which one differs.
    fn on_tls_failure(&mut self, id: ConnId, node: NodeId, failure: &Failure, now: Time) {
        let cause = if failure.has_other_ca { "the nodes have different CAs: " } else { "" };
        self.peers.on_closed(node, id, now, cause.append(&failure.why));
        if failure.has_other_ca {
            self.peers.blame(node, Mismatch::Authorities);
        } else if failure.is_plain {
            self.peers.blame(node, Mismatch::Mode);
        }
    }

    /// Checks that the other side of a connection may speak as this member.
    pub(super) fn check_peer(
        &self,
        id: ConnId,
        node: NodeId,
        host: Host,
        now: Time,
        sockets: &Sockets,
    ) -> Result<(), Diagnostic> {
        match sockets.get(id).ok_or("the connection is closed")?.channel() {
            Channel::Plain if sockets.guard().mode() != TlsMode::Require => Ok(()),
            Channel::Plain => Err("TLS is required between members"
                .hint(format!("set `tls` and the certificate files on node {node}"))),
            Channel::Tls(None) => {
                Err("a member needs a certificate".hint(format!("set `tls_certificate` on node {node}")))
            }
            Channel::Tls(Some(proof)) => match proof.lapse(now) {
                Some(why) => Err(why),
                None => self.check_certificate(proof, node, host).map_err(|why| why.explain()),
            },
        }
    }

    fn check_certificate(&self, proof: &Proof, node: NodeId, host: Host) -> Result<(), NotMember> {
        let addresses = if host == Host::Any { Vec::new() } else { self.peers.addresses(node) };
        match proof.check_member(node, &addresses) {
            Err(NotMember::NoAddress(_)) if host != Host::Listed => Ok(()),
            // A replacement has a new number at an old address. It may be the leader from which this node has yet
            // to learn of it.
            Err(unknown @ NotMember::NoAddress(_)) => {
                let known: Vec<&str> = self.in_force.iter().map(|member| member.address.as_str()).collect();
                proof.check_member(node, &known).map_err(|_| unknown)
            }
            checked => checked,
        }
    }
}
