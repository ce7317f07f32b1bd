//! How two nodes introduce themselves. The one that dials says hello, and the other answers with its own or refuses.
//! Each lets the other in only when its BOOT record has the other's start.

use palisade_shard::Stranger;
use palisade_shard::roster::{Met, Refusal};
use palisade_types::{ConnId, Explain, NodeId, Time};
use palisade_wire::{Frame, HelloRefused, PeerExtras, PeerHello, RefusedReason};

use super::links::Host;
use super::rejoin::is_encrypted;
use super::{Cluster, Verdict};
use crate::exit::held_back;
use crate::group::Group;
use crate::sockets::Sockets;
use crate::sockets::conn::Role;

/// A peer's hello, and where it came.
pub(super) struct Hello {
    conn: ConnId,
    /// This node has dialled, and the hello is the answer.
    is_answer: bool,
    said: PeerHello,
    /// See [`PeerExtras::is_probe`].
    is_probe: bool,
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
        if sockets.negotiate(conn, frame).is_none() {
            return;
        }
        let (said, extras) = match PeerHello::decode_with_extras(frame) {
            Ok(read) => read,
            Err(error) => return sockets.refuse(conn, RefusedReason::Malformed, error.to_string()),
        };
        if self.is_kin((&said, &extras), group)
            && self.check_peer(conn, said.node, Host::Any, now, sockets).is_ok()
        {
            let from = sockets.get(conn).map(|conn| conn.remote.ip().to_string()).unwrap_or_default();
            self.on_dialed_by_kin((&said, &extras), &from, now, group);
            self.say_hello(conn, said.node, true, now, sockets, group);
            return sockets.close_when_sent(conn);
        }
        // The host of a removed node is forgotten. The node is told of its removal, and nothing that it says is used.
        if self.is_of_removed_node(&said, group)
            && self.check_peer(conn, said.node, Host::AnyIfUnlisted, now, sockets).is_ok()
        {
            tracing::info!(peer = %said.node, "told a node of its removal");
            let (reason, text) = Stranger::Left(said.node).refusal();
            return sockets.refuse(conn, reason, text);
        }
        let has_token = extras.token.is_some_and(|token| self.rejoin.tokens.admits(said.node, token));
        let host = if has_token { Host::AnyIfUnlisted } else { Host::Listed };
        if let Err(why) = self.check_peer(conn, said.node, host, now, sockets) {
            if let Some(conn) = sockets.get(conn) {
                sockets.guard().refused(&conn.remote, &why);
            }
            return sockets.refuse(conn, RefusedReason::Credentials, why);
        }
        self.meet(Hello { conn, is_answer: false, said, is_probe: extras.is_probe }, now, sockets, group);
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
        let version = palisade_wire::negotiate(frame).map_err(|refused| refused.text);
        let refused = match version
            .and_then(|_| PeerHello::decode_with_extras(frame).map_err(|e| e.to_string().into()))
        {
            Err(why) => why,
            Ok((said, extras)) if self.is_kin((&said, &extras), group) => {
                self.on_answered_by_kin(node, (&said, &extras), now, group);
                return sockets.close(conn);
            }
            Ok((said, _)) if said.node != node => format!("the peer's address belongs to node {}", said.node)
                .hint("check `peers`, and which data directory that node was started with"),
            Ok((said, PeerExtras { is_probe, .. })) => {
                return self.meet(Hello { conn, is_answer: true, said, is_probe }, now, sockets, group);
            }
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
        match HelloRefused::decode(frame).map(HelloRefused::with_upgrade_step) {
            Ok(HelloRefused { reason, text }) if reason.general() == RefusedReason::Outdated => {
                self.rejection = Some((Verdict::of(reason), text));
            }
            Ok(HelloRefused { reason: RefusedReason::Twice, text }) => self.peers.on_rival(node, &text, now),
            // A new certificate, or the next entry of the peer's log, may put that right at any moment.
            Ok(HelloRefused { reason, text }) if reason.general() == RefusedReason::Credentials => {
                self.peers.on_closed(node, conn, now, text.context("the peer refused this node"));
            }
            Ok(refused) => {
                self.peers.on_refused(node, refused.text.context("the peer refused this node"), now);
            }
            Err(error) => self.peers.on_refused(node, error.to_string(), now),
        }
        sockets.close(conn);
    }

    /// BOOT has been written, or the probe has ended: those who waited for it are met again.
    pub(super) fn meet_again(&mut self, now: Time, sockets: &mut Sockets, group: &mut Group) {
        for hello in std::mem::take(&mut self.waiting) {
            if sockets.get(hello.conn).is_some_and(|conn| !conn.is_closing()) {
                self.meet(hello, now, sockets, group);
            }
        }
    }

    fn meet(&mut self, hello: Hello, now: Time, sockets: &mut Sockets, group: &mut Group) {
        let (conn, node) = (hello.conn, hello.said.node);
        // Refusing the peer is not enough. This node would raise the version without it, which ends every rollback,
        // and a member that still has a link to the peer would pass the raise on and so stop the peer.
        if let Some(why) = self.members.too_old(&hello.said).filter(|_| group.has_only_old_data()) {
            held_back(&why);
        }
        if self.probe.is_some() && !hello.is_answer && !hello.is_probe {
            return self.keep_waiting(hello, sockets);
        }
        let outdated =
            || self.members.is_outdated(&hello.said).map(|(reason, why)| (Verdict::of(reason), why));
        self.rejection = self.rejection.take().or_else(outdated);
        if self.rejection.is_some() {
            return;
        }
        if hello.is_answer && (hello.is_probe || self.probe.is_some()) {
            self.peers.on_probed(node, now);
            return sockets.close(conn);
        }
        let met = self.judge(&hello, sockets, group);
        self.write_boot(group);
        if let Err((reason @ (RefusedReason::OldCopy | RefusedReason::Outdated), _)) = met {
            self.refused.insert(node, reason);
        }
        if let (Err((RefusedReason::Twice, _)), Some(conn)) = (&met, sockets.get(conn)) {
            self.duplicates.on_refused(now, node, conn.remote.ip());
        }
        match met {
            Ok(Met::Wait) => self.keep_waiting(hello, sockets),
            Ok(Met::Ask) if hello.is_answer => {
                self.peers.on_busy(node, "the peer has not yet shown its recorded start", now);
                sockets.close(conn);
            }
            Ok(Met::Ask) => {
                self.say_hello(conn, node, hello.is_probe, now, sockets, group);
                sockets.close_when_sent(conn);
            }
            Ok(Met::In { out }) => {
                self.let_out(out, sockets);
                self.let_in(&hello, now, sockets, group);
                group.on_admitted(&hello.said);
                group.set_supported(now, node, Some(hello.said.supports));
            }
            Err((reason, text)) if hello.is_answer => {
                match reason {
                    RefusedReason::Twice => self.peers.on_busy(node, &text, now),
                    _ => self.peers.on_refused(node, &text, now),
                }
                // The copy must learn the verdict even if its own connections do not reach this node.
                match reason {
                    RefusedReason::OldCopy => sockets.refuse(conn, reason, text),
                    _ => sockets.close(conn),
                }
            }
            Err((reason, text)) => {
                tracing::warn!(peer = %node, text = text.to_string(), "refused a peer");
                sockets.refuse(conn, reason, text);
            }
        }
    }

    fn keep_waiting(&mut self, hello: Hello, sockets: &mut Sockets) {
        if !hello.is_answer {
            sockets.introduce(hello.conn, Role::Waiting);
        }
        self.waiting.retain(|earlier| sockets.get(earlier.conn).is_some());
        self.waiting.push(hello);
    }

    fn judge(
        &mut self,
        Hello { conn, said, is_probe, .. }: &Hello,
        sockets: &Sockets,
        group: &Group,
    ) -> Result<Met, Refusal> {
        let has_another =
            self.peers.incoming(said.node).is_some_and(|id| id != *conn && sockets.get(id).is_some());
        match is_probe {
            true => self.members.probe(said, has_another, group.shard()).map(|()| Met::Ask),
            false => self.members.judge(said, has_another, group.shard()),
        }
    }

    fn let_in(&mut self, hello: &Hello, now: Time, sockets: &mut Sockets, group: &Group) {
        let (conn, node) = (hello.conn, hello.said.node);
        self.rejoin.due = now;
        if hello.is_answer {
            sockets.introduce(conn, Role::PeerOut(node));
            return self.peers.on_linked(node, conn);
        }
        sockets.introduce(conn, Role::PeerIn(node));
        self.say_hello(conn, node, false, now, sockets, group);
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

    pub(super) fn say_hello(
        &self,
        conn: ConnId,
        node: NodeId,
        is_probe: bool,
        now: Time,
        sockets: &mut Sockets,
        group: &Group,
    ) {
        let may_show = self.peers.is_dialling(node, conn) && is_encrypted(conn, sockets);
        let own = self.logged.iter().find(|member| member.node == group.node());
        let mut extras = PeerExtras::default();
        extras.token = self.rejoin.tokens.of(node).filter(|_| may_show);
        (extras.is_probe, extras.serving) = (is_probe, self.kin.serving(now, group));
        extras.identity = self.members.is_formed().then(|| self.members.cluster_identity());
        extras.is_unborn = group.is_unborn();
        extras.address = own.map(|own| own.address.clone()).unwrap_or_default();
        if let Some(out) = sockets.out(conn) {
            self.members.hello(node).encode_with(&extras, out);
        }
    }
}
