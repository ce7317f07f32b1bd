//! Requests out of a client's bytes, and answers into them. Whichever core has the socket does this.

use palisade_shard::{CoreId, DrainId};
use palisade_types::{ConnId, Explain, Fence, Refusal, Reply, RequestId, Signature, Time};
use palisade_wire::{
    Frame, Frames, HEADER_BYTES, HelloRefused, Kind, MessageError, ProtocolError, Push,
    REQUEST_BODY_BYTES_MAX, RefusedReason, Request, encode_signed_reply,
};

use super::conn::Conn;
use super::{Chunk, Sockets};
use crate::signing::{fence_of_push, fence_of_reply};

/// The most bytes of an unfinished frame a client or a stranger may leave here.
const UNFINISHED_MAX: usize = HEADER_BYTES + REQUEST_BODY_BYTES_MAX;

/// What the sockets of clients tell the consensus core, in the order in which it happened.
#[derive(Debug)]
pub(crate) enum News {
    Request(ConnId, RequestId, Request),
    /// A connection is a standby from its next request on (true), or no longer.
    Standby(ConnId, bool),
    /// A connection takes no more events (true), or does again.
    Congestion(ConnId, bool),
    /// A socket core has closed a client.
    Closed(ConnId),
    Drained(CoreId, DrainId),
}

/// What the consensus core tells the sockets of clients. `is_signed`: it holds a grant that gets a signature.
#[derive(Debug)]
pub(crate) enum Order {
    /// Take over this client from the consensus core.
    Adopt(Box<Conn>),
    Reply {
        conn: ConnId,
        id: RequestId,
        reply: Reply,
        is_signed: bool,
    },
    Push {
        conn: ConnId,
        push: Push,
        is_signed: bool,
    },
    /// Report the end of a congestion once all that is encoded for this client is sent.
    ConfirmSent(ConnId),
    Shed(ConnId, &'static str),
    /// Close a standby, and tell it in how many milliseconds it may come again.
    Dismiss(ConnId, u32),
    Drain(DrainId),
}

/// Whether a connection with this load may have another request. Clients send renewals and pings regardless of the
/// limit, and need the answers most when the leader is full.
fn has_room(load: usize, limit: usize, kind: Kind) -> bool {
    load < limit
        || load < 2 * limit
            && matches!(kind, Kind::Renew | Kind::RenewWithTokens | Kind::Status | Kind::Unreached)
}

impl Sockets {
    /// Call it between two polls.
    #[inline]
    pub(crate) fn obey(&mut self, order: Order, now: Time) {
        match order {
            Order::Adopt(conn) => self.adopt(conn, now),
            Order::Reply { conn, id, reply, is_signed } => self.reply(conn, id, &reply, is_signed),
            Order::Push { conn, push, is_signed } => self.push(conn, &push, is_signed),
            Order::ConfirmSent(conn) => self.confirm_sent(conn),
            Order::Shed(conn, why) => self.shed(conn, why),
            Order::Dismiss(conn, retry_after_ms) => {
                self.push(conn, &Push::Dismissed { retry_after_ms }, false);
                // Its descriptor is needed now, whether the socket takes the words or not.
                self.send(conn);
                self.close(conn);
            }
            Order::Drain(drain) => self.begin_drain(drain, now),
        }
    }

    /// Adds the connections with watches that take no more, or do again, since the last call.
    pub(crate) fn report_congestion(&mut self, news: &mut Vec<News>) {
        news.extend(self.congestion.drain(..).map(|(conn, is)| News::Congestion(conn, is)));
    }

    /// Decodes the whole frames of a client's chunk, as far as there is room for what they ask.
    pub(super) fn take_requests(&mut self, id: ConnId, chunk: Chunk, news: &mut Vec<News>) {
        let (mut frames, mut count, limit) = (Frames::new(chunk.bytes()), 0, self.limits.in_flight);
        let (consumed, held_back) = loop {
            let consumed = frames.consumed();
            let Some(conn) = Self::find(&mut self.slots, id).filter(|conn| !conn.closing) else {
                break (consumed, true);
            };
            let frame = match frames.next_frame() {
                Ok(Some(frame)) if has_room(conn.load(), limit, frame.kind) => frame,
                Ok(frame) => break (consumed, frame.is_some()),
                Err(error) => {
                    self.protocol_error(id, error.to_string());
                    continue;
                }
            };
            count += 1;
            match Request::decode(&frame) {
                Ok(request) => {
                    conn.took(
                        frame.id,
                        matches!(&request, Request::Read { query, .. } if query.rows().is_some()),
                    );
                    let is_standby =
                        matches!(request, Request::StandBy) || (conn.is_standby && !request.uses_node());
                    if std::mem::replace(&mut conn.is_standby, is_standby) != is_standby {
                        news.push(News::Standby(id, is_standby));
                    }
                    news.push(News::Request(id, frame.id, request));
                }
                Err(error) => self.no_request(id, &frame, error),
            }
        };
        self.metrics.requests.add(count);
        if !held_back {
            self.bound_unfinished(id, chunk.bytes().len() - consumed);
        }
        self.give_back(id, chunk, consumed, held_back);
    }

    #[cold]
    fn no_request(&mut self, id: ConnId, frame: &Frame<'_>, error: MessageError) {
        // Its frame is sound, so what follows can be read: others on this connection have done nothing wrong.
        let (MessageError::Body { error, .. }, Some(conn)) = (error, self.get_mut(id)) else {
            return self.protocol_error(id, error.to_string());
        };
        conn.took(frame.id, false);
        self.metrics.replies.one();
        self.reply(id, frame.id, &Reply::Refused(Refusal::bad_request(error.to_string())), false);
    }

    /// Closes a client or a stranger that leaves more bytes of an unfinished frame than any request has.
    pub(crate) fn bound_unfinished(&mut self, id: ConnId, bytes: usize) {
        if bytes > UNFINISHED_MAX {
            self.protocol_error(id, format!("a client frame can be at most {UNFINISHED_MAX} bytes"));
        }
    }

    /// Tells a connection how it has broken the protocol, and closes it.
    pub(crate) fn protocol_error(&mut self, id: ConnId, text: String) {
        self.metrics.shed.one();
        tracing::debug!(conn = %id, text, "closing a connection after a protocol error");
        if let Some(out) = self.out(id) {
            ProtocolError { text }.encode(out);
        }
        self.close_when_sent(id);
    }

    /// Refuses a hello, and closes its connection.
    pub(crate) fn refuse(&mut self, id: ConnId, reason: RefusedReason, text: impl Explain) {
        self.metrics.shed.one();
        self.refuse_until(id, HelloRefused { reason, text: text.explain() }, None);
    }

    /// The same with when to come again. The caller counts it.
    pub(crate) fn refuse_until(&mut self, id: ConnId, refused: HelloRefused, retry_after_ms: Option<u32>) {
        if let Some(out) = self.out(id) {
            refused.encode_until(retry_after_ms, out);
        }
        self.close_when_sent(id);
    }

    /// The version to speak with the sender of a hello, who is refused if there is none. It comes before any other check,
    /// because only this refusal can be decoded in every version.
    pub(crate) fn negotiate(&mut self, id: ConnId, hello: &Frame<'_>) -> Option<u16> {
        let HelloRefused { reason, text } = match palisade_wire::negotiate(hello) {
            Ok(version) => return Some(version),
            Err(refused) => refused,
        };
        if let Some(conn) = self.get(id).filter(|_| reason == RefusedReason::Version) {
            self.guard().refused(&conn.remote, &text);
        }
        self.refuse(id, reason, text);
        None
    }

    /// Encodes an answer into its connection's buffer.
    fn reply(&mut self, id: ConnId, request: RequestId, reply: &Reply, is_signed: bool) {
        let Some(conn) = Self::find(&mut self.slots, id) else { return };
        // Half, so that a full connection is not opened and closed for every answer. But a listing can fill the
        // connection of a client that keeps to the limit, and its renewals must not wait for deferred requests.
        let limit = self.limits.in_flight;
        let resumes_at = if conn.answered(request) > 1 { limit - 1 } else { limit / 2 };
        if conn.paused && conn.load() <= resumes_at && !std::mem::replace(&mut conn.is_resuming, true) {
            self.resumable.push(id);
        }
        let signature = if is_signed { self.sign(fence_of_reply(reply)) } else { None };
        if let Some(out) = self.out(id) {
            encode_signed_reply(reply, signature.as_ref(), request, out);
        }
    }

    /// The same for a push.
    fn push(&mut self, id: ConnId, push: &Push, is_signed: bool) {
        let Some(conn) = self.get_mut(id) else { return };
        conn.watched |= matches!(push, Push::Events { .. } | Push::Progress { .. } | Push::WatchEnded { .. });
        let signature = if is_signed { self.sign(fence_of_push(push)) } else { None };
        if let Some(out) = self.out(id) {
            push.encode_signed(signature.as_ref(), out);
            self.metrics.pushes.one();
        }
    }

    fn sign(&self, fence: Option<&Fence>) -> Option<Signature> {
        let signature = self.signer.get()?.sign(fence?);
        self.metrics.fences_signed.one();
        if self.core == CoreId::CONSENSUS {
            self.metrics.consensus_signed.one();
        }
        Some(signature)
    }
}
