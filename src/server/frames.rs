//! What arrives on connections, frame by frame: introductions, requests of clients, messages of
//! peers. Whatever breaks the protocol gets an answer that says so and a closed connection.

use bytes::Bytes;
use palisade_shard::{Input, peer_codec};
use palisade_types::{ConnId, Holding, NodeId, Refusal, Reply, RequestId, Time};
use palisade_wire::{
    Frame, Frames, HEADER_BYTES, HelloRefused, Kind, MessageError, PeerHello, ProtocolError, Query,
    REQUEST_BODY_BYTES_MAX, RefusedReason, Request, VERSION_MAX, VERSION_MIN, encode_reply_in,
};

use super::conn::Role;
use super::core::Core;
use super::inbox::Owner;
use super::members::Met;
use super::sockets::Chunk;
use super::startup::rejected;

/// The most bytes of an unfinished frame a client or a stranger may leave here.
const UNFINISHED_MAX: usize = HEADER_BYTES + REQUEST_BODY_BYTES_MAX;

/// Why a peer is none that answers as a web server does.
const IN_HTTP: &str = "it answers in HTTP, as an administration port does: `peers` names the ports of `listen`, which are 100 below";

impl Core {
    /// Works through the whole frames of a chunk, as far as there is room for what they ask.
    pub(super) fn take_frames(&mut self, id: ConnId, chunk: Chunk, now: Time) {
        let mut frames = Frames::new(chunk.bytes());
        let mut held_back = false;
        while let Some(conn) = self.sockets.get(id) {
            let waits = match conn.role {
                Role::Client => !self.sockets.has_room(id),
                // It is read on, so that its end is noticed, unless it sends more than its hello.
                Role::Waiting => frames.consumed() < chunk.bytes().len(),
                _ => false,
            };
            if waits {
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
        let left = chunk.bytes().len() - consumed;
        let known = self.sockets.get(id).map(|c| c.role);
        if !held_back && left > UNFINISHED_MAX && matches!(known, Some(Role::New | Role::Client)) {
            self.protocol_error(id, format!("a client's frame has at most {UNFINISHED_MAX} bytes"));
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
            (Role::Client, _) => self.request(id, &frame, now),
            (Role::PeerIn(node) | Role::PeerOut(node), Kind::Peer) => {
                self.peer_message(id, node, &frame, now)
            }
            (Role::Dialled(node), Kind::PeerHello) => self.peer_answer(id, node, &frame, now),
            (Role::Dialled(node), Kind::HelloRefused) => self.refused(id, node, &frame, now),
            (role, kind) => self.protocol_error(id, format!("a {kind:?} frame has no place here ({role:?})")),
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
    pub(super) fn meet_again(&mut self, now: Time) {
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
    pub(super) fn is_connected(&self, node: NodeId, but: ConnId) -> bool {
        self.peers.incoming(node).is_some_and(|id| id != but && self.sockets.get(id).is_some())
    }

    pub(super) fn floor_of(&self, node: NodeId) -> Holding {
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
                self.protocol_error(id, error.to_string());
            }
        }
    }

    fn request(&mut self, id: ConnId, frame: &Frame<'_>, now: Time) {
        let request = match Request::decode(frame) {
            Ok(request) => request,
            // Its frame is sound, so what follows can be read: others on this connection have done nothing wrong.
            Err(MessageError::Body { error, .. }) => {
                return self.bad_request(id, frame.id, error.to_string());
            }
            Err(error) => return self.protocol_error(id, error.to_string()),
        };
        self.metrics.requests.one();
        let heavy = matches!(&request, Request::Read { query, .. } if query.rows().is_some());
        if let Request::Renew { .. } = request {
            self.metrics.renewals.one();
        }
        if let Some(conn) = self.sockets.get_mut(id) {
            conn.took(frame.id, heavy);
        }
        if let Request::Read { query: Query::Host, .. } = request {
            return self.answer(id, frame.id, &self.host_reply(id));
        }
        match &mut self.shard {
            Some(shard) => {
                let input = Input::Request { conn: id, id: frame.id, request };
                shard.handle(now, input, &mut self.actions);
            }
            None => {
                let reply = match request {
                    Request::Status => Reply::Status(Box::new(self.status())),
                    _ => Reply::Refused(Refusal::NotLeader { leader: None }),
                };
                self.answer(id, frame.id, &reply);
            }
        }
    }

    /// Answers a request that breaks a rule for what stands in it.
    fn bad_request(&mut self, conn: ConnId, id: RequestId, reason: String) {
        self.metrics.requests.one();
        if let Some(conn) = self.sockets.get_mut(conn) {
            conn.took(id, false);
        }
        self.answer(conn, id, &Reply::Refused(Refusal::BadRequest { reason }));
    }

    /// Encodes an answer into its connection's buffer.
    pub(super) fn answer(&mut self, conn: ConnId, id: RequestId, reply: &Reply) {
        self.metrics.replies.one();
        self.sockets.answered(conn, id);
        match reply {
            Reply::Opened { .. } | Reply::Attached { .. } => self.reception.keeps(conn),
            Reply::SessionClosed { .. } => self.session_is_over(conn),
            Reply::Refused(refusal) => self.note_refusal(conn, refusal),
            _ => {}
        }
        let signature = self.signature_with(conn, reply);
        let version = match reply {
            Reply::Status(_) | Reply::Host(_) | Reply::GrantedWithNote(_) => {
                self.sockets.get(conn).map_or(VERSION_MIN, |conn| conn.version)
            }
            // What is signed is signed for a version that knows of it, and all else is the same in all.
            _ => VERSION_MAX,
        };
        if let Some(out) = self.sockets.out(conn) {
            encode_reply_in(version, reply, signature.as_ref(), id, out);
        }
    }

    /// A client has heard of the end of a session. Once it has none left, it can be asked to make room.
    pub(super) fn session_is_over(&mut self, conn: ConnId) {
        if self.shard.as_ref().is_some_and(|shard| !shard.has_sessions(conn)) {
            self.reception.keeps_nothing(conn);
        }
    }

    pub(super) fn refuse(&mut self, id: ConnId, reason: RefusedReason, text: String) {
        self.refuse_until(id, HelloRefused { reason, text }, None);
    }

    /// The same with when to come again, in milliseconds.
    pub(super) fn refuse_until(&mut self, id: ConnId, refused: HelloRefused, retry_after_ms: Option<u32>) {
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
        self.protocol_error(id, text);
    }

    fn protocol_error(&mut self, id: ConnId, text: String) {
        self.metrics.shed.one();
        tracing::debug!(conn = %id, text, "a connection broke the protocol");
        if let Some(out) = self.sockets.out(id) {
            ProtocolError { text }.encode(out);
        }
        self.sockets.close_when_sent(id);
    }
}
