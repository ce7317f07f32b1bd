//! What arrives on connections, frame by frame: introductions, and messages of
//! peers. Whatever breaks the protocol gets an answer that says so and a closed connection.

use bytes::Bytes;
use palisade_shard::peer_codec;
use palisade_types::{ConnId, Holding, NodeId, Time};
use palisade_wire::{Frame, Frames, HelloRefused, Kind, PeerHello, RefusedReason};

use super::members::Met;
use crate::inbox::Owner;
use crate::node::Core;
use crate::sockets::Chunk;
use crate::sockets::conn::Role;
use crate::startup::rejected;

/// Why a peer is none that answers as a web server does.
const IN_HTTP: &str = "it answers in HTTP, as an administration port does: `peers` names the ports of `listen`, which are 100 below";

impl Core {
    /// Works through the whole frames of a chunk.
    pub(crate) fn take_frames(&mut self, id: ConnId, chunk: Chunk, now: Time) {
        if self.sockets.get(id).is_some_and(|conn| conn.role == Role::Client) {
            return self.take_requests(id, chunk, now);
        }
        let mut frames = Frames::new(chunk.bytes());
        let mut held_back = false;
        while let Some(conn) = self.sockets.get(id) {
            // One that waits is read on, so that its end is noticed, unless it sends more than its hello.
            if conn.role == Role::Waiting && frames.consumed() < chunk.bytes().len() {
                held_back = true;
                break;
            }
            match frames.next_frame() {
                Ok(Some(frame)) => self.take_frame(id, frame, now),
                Ok(None) => break,
                Err(error) => {
                    let is_web = chunk.bytes().starts_with(b"HTTP/");
                    self.not_our_protocol(
                        id,
                        if is_web { IN_HTTP.to_owned() } else { error.to_string() },
                        now,
                    );
                    break;
                }
            }
        }
        let consumed = frames.consumed();
        if self.sockets.get(id).is_some_and(|conn| conn.role == Role::New) {
            self.sockets.bound_unfinished(id, chunk.bytes().len() - consumed);
        }
        self.sockets.give_back(id, chunk, consumed, held_back);
    }

    fn take_frame(&mut self, id: ConnId, frame: Frame<'_>, now: Time) {
        let Some(role) = self.sockets.get(id).filter(|c| !c.is_closing()).map(|c| c.role) else { return };
        match (role, frame.kind) {
            (Role::New, Kind::ClientHello) => self.client_hello(id, &frame, now),
            (Role::New, Kind::PeerHello) => self.peer_hello(id, &frame, now),
            (Role::New, _) => {
                self.refuse(id, RefusedReason::Malformed, "the first frame is a hello".to_owned())
            }
            (Role::PeerIn(node) | Role::PeerOut(node), Kind::Peer) => {
                self.peer_message(id, node, &frame, now)
            }
            (Role::Dialled(node), Kind::PeerHello) => self.peer_answer(id, node, &frame, now),
            (Role::Dialled(node), Kind::HelloRefused) => self.refused(id, node, &frame, now),
            (role, kind) => {
                self.sockets.protocol_error(id, format!("a {kind:?} frame has no place here ({role:?})"))
            }
        }
    }

    fn peer_hello(&mut self, id: ConnId, frame: &Frame<'_>, now: Time) {
        match PeerHello::decode(frame) {
            Ok(hello) => match self.check_peer(id, hello.node, now) {
                Ok(()) => self.meet(id, hello, now),
                Err(why) => {
                    if let Some(conn) = self.sockets.get(id) {
                        self.sockets.guard().refused(&conn.remote, &why);
                    }
                    self.refuse(id, RefusedReason::Credentials, why);
                }
            },
            Err(error) => self.refuse(id, RefusedReason::Malformed, error.to_string()),
        }
    }

    /// A peer has dialled this node and introduced itself. Its answer may have to wait for the disk.
    fn meet(&mut self, id: ConnId, hello: PeerHello, now: Time) {
        self.end_if_outdated(&hello);
        let met = self.judge(id, &hello);
        self.write_boot();
        match met {
            Err((reason, text)) => {
                tracing::warn!(peer = %hello.node, text, "a peer is refused");
                self.refuse(id, reason, text);
            }
            Ok(Met::Wait) => {
                self.sockets.introduce(id, Role::Waiting);
                self.waiting.push((id, None, hello));
            }
            Ok(Met::In { out }) => {
                self.let_out(out);
                self.sockets.introduce(id, Role::PeerIn(hello.node));
                self.note_version(now, hello.node, Some(hello.supports));
                let answer = self.members.hello(hello.node);
                if let Some(out) = self.sockets.out(id) {
                    answer.encode(out);
                }
                if let Some(before) = self.peers.on_incoming(hello.node, id, now) {
                    self.sockets.close(before);
                }
            }
        }
    }

    fn peer_answer(&mut self, id: ConnId, node: NodeId, frame: &Frame<'_>, now: Time) {
        let refused = match PeerHello::decode(frame) {
            Err(error) => error.to_string(),
            Ok(hello) if hello.node != node => {
                format!(
                    "node {} answers at its address: check `peers`, and whose directory it was started with",
                    hello.node
                )
            }
            Ok(hello) => return self.meet_answer(id, node, hello, now),
        };
        self.peers.on_refused(node, &refused, now);
        self.sockets.close(id);
    }

    /// A peer that this node has dialled has answered.
    fn meet_answer(&mut self, id: ConnId, node: NodeId, hello: PeerHello, now: Time) {
        self.end_if_outdated(&hello);
        let met = self.judge(id, &hello);
        self.write_boot();
        match met {
            Ok(Met::Wait) => self.waiting.push((id, Some(node), hello)),
            Ok(Met::In { out }) => {
                self.let_out(out);
                self.sockets.introduce(id, Role::PeerOut(node));
                self.peers.on_linked(node, id);
                self.note_version(now, node, Some(hello.supports));
                self.form_if_ready(now);
            }
            Err((reason, text)) => {
                if reason == RefusedReason::Twice {
                    self.peers.on_busy(node, &text, now);
                } else {
                    self.peers.on_refused(node, &text, now);
                }
                self.sockets.close(id);
            }
        }
    }

    /// BOOT has been written: those who waited for it are met again.
    pub(crate) fn meet_again(&mut self, now: Time) {
        for (id, dialled, hello) in std::mem::take(&mut self.waiting) {
            if self.sockets.get(id).is_none_or(|c| c.is_closing()) {
                continue;
            }
            match dialled {
                None => self.meet(id, hello, now),
                Some(node) => self.meet_answer(id, node, hello, now),
            }
        }
    }

    /// Whether a peer has another connection from its side than this one.
    pub(crate) fn is_connected(&self, node: NodeId, but: ConnId) -> bool {
        self.peers.incoming(node).is_some_and(|id| id != but && self.sockets.get(id).is_some())
    }

    pub(crate) fn floor_of(&self, node: NodeId) -> Holding {
        self.shard.as_ref().map_or_else(Holding::default, |shard| shard.floor_of(node))
    }

    fn write_boot(&mut self) {
        if let Some(op) = self.members.write() {
            self.disk.start(Owner::Boot, op);
        }
    }

    /// Closes the connections of peers that have turned out to be old copies. They dial again, and are told.
    fn let_out(&mut self, nodes: Vec<NodeId>) {
        for node in nodes {
            tracing::warn!(peer = %node, "a peer is let out: another member has let in a later start of it");
            let conns = [self.peers.incoming(node), self.peers.conn(node)];
            conns.into_iter().flatten().for_each(|id| self.sockets.close(id));
        }
    }

    fn end_if_outdated(&self, hello: &PeerHello) {
        if let Some(why) = self.members.is_outdated(hello) {
            rejected(&why, self.members.is_formed());
        }
    }

    /// A peer that this node has dialled will not talk to it.
    fn refused(&mut self, id: ConnId, node: NodeId, frame: &Frame<'_>, now: Time) {
        match HelloRefused::decode(frame) {
            Ok(HelloRefused { reason: RefusedReason::Outdated, text }) => {
                rejected(&text, self.members.is_formed())
            }
            Ok(HelloRefused { reason: RefusedReason::Twice, text }) => self.peers.on_busy(node, &text, now),
            // A new certificate, or the next entry of the peer's log, may put that right at any moment.
            Ok(HelloRefused { reason: RefusedReason::Credentials, text }) => {
                self.peers.on_closed(node, id, now, &format!("it refused this node: {text}"));
            }
            Ok(refused) => {
                self.peers.on_refused(node, &format!("it refused this node: {}", refused.text), now);
            }
            Err(error) => self.peers.on_refused(node, &error.to_string(), now),
        }
        self.sockets.close(id);
    }

    fn peer_message(&mut self, id: ConnId, from: NodeId, frame: &Frame<'_>, now: Time) {
        // One copy of the frame: its blocks share these bytes from here to the disk and into apply.
        match peer_codec::decode_input(from, &Bytes::copy_from_slice(frame.body)) {
            Ok((shard, input)) => {
                self.metrics.peer_received.one();
                if shard.0 >= self.members.identity().shards || !self.peers.is_of(from, id) {
                    // Of no shard of ours, or on a connection that a newer one has replaced.
                    self.metrics.peer_astray.one();
                } else if let Some(own) = &mut self.shard {
                    own.handle(now, input, &mut self.actions);
                }
            }
            Err(error) => {
                tracing::error!(peer = %from, %error, "a peer sent bytes that are no message");
                self.sockets.protocol_error(id, error.to_string());
            }
        }
    }

    pub(crate) fn refuse(&mut self, id: ConnId, reason: RefusedReason, text: String) {
        self.refuse_until(id, HelloRefused { reason, text }, None);
    }

    /// The same with when to come again, in milliseconds.
    pub(crate) fn refuse_until(&mut self, id: ConnId, refused: HelloRefused, retry_after_ms: Option<u32>) {
        self.metrics.shed.one();
        if let Some(out) = self.sockets.out(id) {
            refused.encode_until(retry_after_ms, out);
        }
        self.sockets.close_when_sent(id);
    }

    /// What came is no frame. Of a peer that this node has dialled it is said why there is no link to it.
    fn not_our_protocol(&mut self, id: ConnId, text: String, now: Time) {
        if let Some(Role::Dialled(node)) = self.sockets.get(id).map(|c| c.role) {
            self.peers.on_refused(node, &text, now);
        }
        self.sockets.protocol_error(id, text);
    }
}
