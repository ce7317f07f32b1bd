//! How two nodes introduce themselves. The one that dials says hello, and the other answers with its own or refuses.
//! Each lets the other in only when its BOOT record has the other's start.

use palisade_shard::Stranger;
use palisade_shard::roster::{Met, Refusal};
use palisade_types::{ConnId, NodeId, Time};
use palisade_wire::{Frame, HelloRefused, PeerHello, RefusedReason};

use super::Cluster;
use super::rejoin::is_encrypted;
use crate::group::Group;
use crate::sockets::Sockets;
use crate::sockets::conn::Role;

/// A peer's hello, and where it came.
pub(super) struct Hello {
    conn: ConnId,
    /// This node has dialled, and the hello is the answer.
    is_answer: bool,
    said: PeerHello,
}

impl Cluster {
    /// A peer has dialled this node and introduced itself.
    pub(crate) fn on_hello(
        &mut self,
        conn: ConnId,
        frame: &Frame<'_>,
        now: Time,
        sockets: &mut Sockets,
        group: &mut Group,
    ) {
        let (said, token) = match PeerHello::decode_with_token(frame) {
            Ok(read) => read,
            Err(error) => return sockets.refuse(conn, RefusedReason::Malformed, error.to_string()),
        };
        // The host of a removed node is forgotten. The node is told of its removal, and nothing that it says is used.
        if self.is_of_removed_node(&said, group)
            && self.check_peer(conn, said.node, true, now, sockets).is_ok()
        {
            tracing::info!(peer = %said.node, "told a node of its removal");
            return refuse(conn, &said, Stranger::Left(said.node).refusal(), sockets);
        }
        let has_token = token.is_some_and(|token| self.rejoin.tokens.admits(said.node, token));
        if let Err(why) = self.check_peer(conn, said.node, has_token, now, sockets) {
            if let Some(conn) = sockets.get(conn) {
                sockets.guard().refused(&conn.remote, &why);
            }
            return sockets.refuse(conn, RefusedReason::Credentials, why);
        }
        self.meet(Hello { conn, is_answer: false, said }, now, sockets, group);
    }

    fn is_of_removed_node(&self, said: &PeerHello, group: &Group) -> bool {
        let own = self.members.identity();
        let is_for_us = (said.cluster, said.shards, said.shard) == (own.cluster, own.shards, group.id)
            && said.expects.is_none_or(|expected| expected == own.incarnation);
        is_for_us && self.members.has_left(said.node)
    }

    /// A peer that this node has dialled has answered.
    pub(crate) fn on_answer(
        &mut self,
        conn: ConnId,
        node: NodeId,
        frame: &Frame<'_>,
        now: Time,
        sockets: &mut Sockets,
        group: &mut Group,
    ) {
        let refused = match PeerHello::decode(frame) {
            Err(error) => error.to_string(),
            Ok(said) if said.node != node => {
                format!(
                    "the peer's address belongs to node {}; hint: check `peers`, and which data directory \
                     that node was started with",
                    said.node
                )
            }
            Ok(said) => return self.meet(Hello { conn, is_answer: true, said }, now, sockets, group),
        };
        self.peers.on_refused(node, &refused, now);
        sockets.close(conn);
    }

    /// A peer has refused this node's hello.
    pub(crate) fn on_refused(
        &mut self,
        conn: ConnId,
        node: NodeId,
        frame: &Frame<'_>,
        now: Time,
        sockets: &mut Sockets,
    ) {
        match HelloRefused::decode(frame) {
            Ok(HelloRefused { reason, text }) if reason.general() == RefusedReason::Outdated => {
                self.rejection = Some((reason, text));
            }
            Ok(HelloRefused { reason: RefusedReason::Twice, text }) => self.peers.on_busy(node, &text, now),
            // A new certificate, or the next entry of the peer's log, may put that right at any moment.
            Ok(HelloRefused { reason, text }) if reason.general() == RefusedReason::Credentials => {
                self.peers.on_closed(node, conn, now, &format!("the peer refused this node: {text}"));
            }
            Ok(refused) => {
                self.peers.on_refused(node, &format!("the peer refused this node: {}", refused.text), now);
            }
            Err(error) => self.peers.on_refused(node, &error.to_string(), now),
        }
        sockets.close(conn);
    }

    /// BOOT has been written: those who waited for it are met again.
    pub(super) fn meet_again(&mut self, now: Time, sockets: &mut Sockets, group: &mut Group) {
        for hello in std::mem::take(&mut self.waiting) {
            if sockets.get(hello.conn).is_some_and(|conn| !conn.is_closing()) {
                self.meet(hello, now, sockets, group);
            }
        }
    }

    fn meet(&mut self, hello: Hello, now: Time, sockets: &mut Sockets, group: &mut Group) {
        let (conn, node) = (hello.conn, hello.said.node);
        self.rejection = self.rejection.take().or_else(|| self.members.is_outdated(&hello.said));
        if self.rejection.is_some() {
            return;
        }
        let met = self.judge(&hello, sockets, group);
        self.write_boot(group);
        match met {
            Ok(Met::Wait) => {
                if !hello.is_answer {
                    sockets.introduce(conn, Role::Waiting);
                }
                self.waiting.push(hello);
            }
            Ok(Met::Ask) if hello.is_answer => {
                self.peers.on_busy(node, "the peer has not yet shown its recorded start", now);
                sockets.close(conn);
            }
            Ok(Met::Ask) => {
                self.say_hello(conn, node, sockets);
                sockets.close_when_sent(conn);
            }
            Ok(Met::In { out }) => {
                self.let_out(out, sockets);
                self.let_in(&hello, now, sockets);
                group.set_supported(now, node, Some(hello.said.supports));
            }
            Err((reason, text)) if hello.is_answer => {
                match reason {
                    RefusedReason::Twice => self.peers.on_busy(node, &text, now),
                    _ => self.peers.on_refused(node, &text, now),
                }
                // The copy must learn the verdict even if its own connections do not reach this node.
                match reason {
                    RefusedReason::OldCopy => refuse(conn, &hello.said, (reason, text), sockets),
                    _ => sockets.close(conn),
                }
            }
            Err((reason, text)) => {
                tracing::warn!(peer = %node, text, "refused a peer");
                refuse(conn, &hello.said, (reason, text), sockets);
            }
        }
    }

    fn judge(
        &mut self,
        Hello { conn, said, .. }: &Hello,
        sockets: &Sockets,
        group: &Group,
    ) -> Result<Met, Refusal> {
        let has_another =
            self.peers.incoming(said.node).is_some_and(|id| id != *conn && sockets.get(id).is_some());
        self.members.judge(said, has_another, group.shard())
    }

    fn let_in(&mut self, hello: &Hello, now: Time, sockets: &mut Sockets) {
        let (conn, node) = (hello.conn, hello.said.node);
        self.rejoin.due = now;
        if let Some(conn) = sockets.get_mut(conn) {
            conn.version = hello.said.version_max;
        }
        if hello.is_answer {
            sockets.introduce(conn, Role::PeerOut(node));
            return self.peers.on_linked(node, conn);
        }
        sockets.introduce(conn, Role::PeerIn(node));
        self.say_hello(conn, node, sockets);
        let from = sockets.get(conn).map(|conn| conn.remote.ip());
        if let Some(before) = self.peers.on_incoming(node, conn, from, now) {
            sockets.close(before);
        }
    }

    /// Closes the connections of peers that may be old copies. They dial again, and are checked.
    fn let_out(&self, nodes: Vec<NodeId>, sockets: &mut Sockets) {
        for node in nodes {
            tracing::warn!(
                peer = %node,
                "disconnecting a peer until it proves the start that another member has recorded for it"
            );
            let conns = [self.peers.incoming(node), self.peers.conn(node)];
            conns.into_iter().flatten().for_each(|id| sockets.close(id));
        }
    }

    pub(super) fn say_hello(&self, conn: ConnId, node: NodeId, sockets: &mut Sockets) {
        let may_show = self.peers.is_dialling(node, conn) && is_encrypted(conn, sockets);
        let token = self.rejoin.tokens.of(node).filter(|_| may_show);
        if let Some(out) = sockets.out(conn) {
            self.members.hello(node).encode_with_token(token, out);
        }
    }
}

/// Refuses a hello in terms that its sender knows. An older peer would not exit for a reason that it cannot decode.
fn refuse(conn: ConnId, hello: &PeerHello, (reason, text): Refusal, sockets: &mut Sockets) {
    sockets.refuse(conn, reason.in_version(hello.version_max), text);
}
