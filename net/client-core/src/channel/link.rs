//! One socket to one node, from the dial on: its bytes, its unanswered requests, and when it has taken too long.

use ::core::time::Duration;
use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use palisade_types::{ClusterId, ClusterIdentity, NodeId, Reply, RequestId, Signature, Term, Time};
use palisade_wire::{
    ClientHello, Errand, Frame, Frames, Group, HelloRefused, Kind, MessageError, ProtocolError, Push,
    RefusedReason, Request, ServerHello, VERSION_MAX, VERSION_MIN, decode_reply, signature_of,
};

use crate::config::CoreConfig;
use crate::io::{LinkError, LinkId, Relay};

/// A deadline that was noticed so much too late was missed by this process …
const HELD_UP: Duration = Duration::from_millis(50);
/// … and the node has as much time again, up to this, …
const GRACE_MAX: Duration = Duration::from_secs(1);
/// … so often in a row.
const GRACES_MAX: u32 = 3;
/// A single request is waited for so many silence timeouts, however much else is answered …
const SILENCES_MAX: u32 = 5;
/// … and so many at a leader that is pinged.
const SILENCES_MAX_PATIENT: u32 = 30;
/// A link on which something has arrived within this time is not doubted.
const FRESH: Duration = Duration::from_secs(1);
/// A full node that asks for a longer pause is dialed again after this.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);
/// A link with so many unanswered requests will soon send more.
const BUSY: usize = 8;

/// What a node sends, other than a refusal to talk. Grants may come with a signature.
pub(crate) enum Arrival<T> {
    Hello(ServerHello),
    Reply(Pending<T>, Reply, Option<Signature>),
    Push(Push, Option<Signature>),
    /// Who leads, as a push or an answer says.
    Leader {
        term: Term,
        leader: Option<NodeId>,
    },
    /// An answer that nobody waits for, or news that concerns only the link.
    Unwanted,
}

/// A request that is not answered yet, with its subject.
#[derive(Debug)]
pub(crate) struct Pending<T> {
    pub(crate) id: RequestId,
    pub(crate) what: T,
    pub(crate) sent: Time,
}

/// The node at the other end, once it has greeted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Peer {
    pub(crate) node: NodeId,
    /// Whom it named as the leader last.
    pub(crate) leader: Option<NodeId>,
    /// Its term then.
    pub(crate) term: Term,
    inflight_max: usize,
}

impl Peer {
    pub(crate) fn leads(self) -> bool {
        self.leader == Some(self.node)
    }

    /// Whether it would relay a link to this node.
    pub(crate) fn relays_to(self, node: NodeId) -> bool {
        self.leader == Some(node) && !self.leads()
    }
}

/// A node must show the identity that is meant.
fn check_identity(hello: &ServerHello, config: &CoreConfig) -> Result<(), LinkError> {
    match (config.identity, hello.identity) {
        (None, _) => Ok(()),
        (meant, Some(shown)) => (meant == Some(shown)).then_some(()).ok_or(LinkError::OtherCluster),
        // It may be about to form another one, and the link would outlast that.
        _ => Err(LinkError::Refused {
            reason: RefusedReason::Stopping,
            text: "the node's cluster is not formed yet".into(),
        }),
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Stage {
    Dialing,
    Greeting,
    Up(Peer),
}

#[derive(Debug)]
pub(crate) struct Link<T> {
    pub(crate) id: LinkId,
    pub(crate) stage: Stage,
    /// The cluster ID in the hello.
    pub(crate) identity: Option<ClusterIdentity>,
    /// Present if it leads through a follower.
    pub(crate) relay: Option<Relay>,
    /// By when the stage must be over, or what the owner of the connection expects must have come.
    pub(crate) due: Time,
    /// When something last arrived, or when the stage began.
    pub(crate) heard: Time,
    /// It is not given up before, and how often in a row that was put off.
    grace: (Time, u32),
    /// When to come again, as a full node has said.
    pub(crate) retry_after: Option<Duration>,
    /// It is given up at this time, unless anything arrives. `FAR` if it is not in doubt.
    doubted_until: Time,
    /// When the node may next be told of an unreached leader.
    pub(crate) report_at: Time,
    /// The node takes it for a standby.
    pub(crate) stands_by: bool,
    /// The node has shown that it is at work on the handshake.
    pub(crate) is_in_line: bool,
    /// From when the wait in that line has taken too much of a lease. `FAR` without either.
    pub(crate) costly_at: Time,
    /// When it was pinged, unless anything has arrived since.
    pub(crate) pinged_at: Option<Time>,
    /// The node has answered a request or a ping.
    pub(crate) has_answered: bool,
    /// It has been pinged at all.
    is_patient: bool,
    /// The last request that did more than keep a session or the link.
    awaited: RequestId,
    /// In the order of their ids, which rise. `None` for a request of the connection itself, or one whose answer is no
    /// longer wanted.
    pending: VecDeque<Pending<Option<T>>>,
    /// What has arrived, and how much of it is decoded.
    input: (Vec<u8>, usize),
    /// Frames to be sent.
    pub(crate) output: Vec<u8>,
}

impl<T> Link<T> {
    pub(crate) fn new(id: LinkId, now: Time, due: Time) -> Link<T> {
        Link {
            id,
            stage: Stage::Dialing,
            identity: None,
            relay: None,
            due,
            heard: now,
            grace: (Time::ZERO, 0),
            retry_after: None,
            doubted_until: Time::FAR,
            report_at: Time::ZERO,
            stands_by: false,
            is_in_line: false,
            costly_at: Time::FAR,
            pinged_at: None,
            has_answered: false,
            is_patient: false,
            awaited: RequestId(0),
            pending: VecDeque::new(),
            input: (Vec::new(), 0),
            output: Vec::new(),
        }
    }

    pub(crate) fn peer(&self) -> Option<Peer> {
        match self.stage {
            Stage::Up(peer) => Some(peer),
            Stage::Dialing | Stage::Greeting => None,
        }
    }

    pub(crate) fn say_hello(
        &mut self,
        now: Time,
        cluster: Option<ClusterId>,
        credentials: Vec<u8>,
        errand: Errand,
    ) {
        let hello = ClientHello { version_min: VERSION_MIN, version_max: VERSION_MAX, cluster, credentials };
        hello.encode_for(Some(errand), &mut self.output);
        self.stage = Stage::Greeting;
        self.receive(now, &[]);
    }

    /// Takes the node's hello, if it is of this cluster.
    pub(crate) fn greeted(
        &mut self,
        hello: &ServerHello,
        (cluster, config): (Option<ClusterId>, &CoreConfig),
    ) -> Result<Peer, LinkError> {
        let &ServerHello { node, version, leader, term, .. } = hello;
        if !matches!(self.stage, Stage::Greeting) || !(VERSION_MIN..=VERSION_MAX).contains(&version) {
            return Err(LinkError::Protocol(
                "an unexpected handshake, or an unsupported protocol version".to_string(),
            ));
        }
        if cluster.is_some_and(|cluster| cluster != hello.cluster) {
            return Err(LinkError::OtherCluster);
        }
        if hello.shard != config.shard {
            return Err(LinkError::OtherShard { meant: config.shard, found: hello.shard });
        }
        check_identity(hello, config)?;
        let inflight_max = (hello.inflight_max as usize).max(1);
        let peer = Peer { node, leader, term, inflight_max };
        (self.stage, self.due, self.identity) = (Stage::Up(peer), Time::FAR, hello.identity);
        Ok(peer)
    }

    /// Takes the word of who leads. Returns the node as it stands now, unless that word is old or was heard before.
    pub(crate) fn hear(&mut self, leader: Option<NodeId>, term: Option<Term>) -> Option<Peer> {
        let Stage::Up(peer) = &mut self.stage else { return None };
        if term.is_some_and(|term| term < peer.term || (term, leader) == (peer.term, peer.leader)) {
            return None;
        }
        (peer.leader, peer.term) = (leader, term.unwrap_or(peer.term));
        Some(*peer)
    }

    pub(crate) fn has_room(&self) -> bool {
        self.peer().is_some_and(|peer| self.pending.len() < peer.inflight_max)
    }

    pub(crate) fn send(&mut self, now: Time, id: RequestId, what: Option<T>, request: &Request) {
        self.stands_by = *request == Request::StandBy || self.stands_by && !request.uses_node();
        if what.is_some() && !matches!(request, Request::Attach { .. } | Request::Renew { .. }) {
            self.awaited = id;
        }
        request.encode(id, &mut self.output);
        self.pending.push_back(Pending { id, what, sent: now });
    }

    /// Takes the frames that are to be sent. A busy link keeps its buffer, which it would else grow again in each turn.
    pub(crate) fn take_output(&mut self) -> Vec<u8> {
        if self.pending.len() < BUSY {
            return ::core::mem::take(&mut self.output);
        }
        let frames = self.output.clone();
        self.output.clear();
        frames
    }

    /// Takes the request that an answer is for. Mostly that is the oldest.
    fn take_pending(&mut self, id: RequestId) -> Option<Pending<Option<T>>> {
        if self.pending.front()?.id == id {
            return self.pending.pop_front();
        }
        let place = self.pending.binary_search_by_key(&id, |request| request.id).ok()?;
        self.pending.remove(place)
    }

    /// Replaces the subject of an unanswered request.
    pub(crate) fn reassign(&mut self, id: RequestId, what: T) {
        if let Ok(place) = self.pending.binary_search_by_key(&id, |request| request.id) {
            self.pending[place].what = Some(what);
        }
    }

    /// Takes back the subjects of requests whose answers are no longer wanted, the oldest first.
    pub(crate) fn disown(&mut self, is_unwanted: impl Fn(&T) -> bool) -> Vec<T> {
        self.pending.iter_mut().filter_map(|sent| sent.what.take_if(|what| is_unwanted(what))).collect()
    }

    pub(crate) fn is_asked(&self) -> bool {
        !self.pending.is_empty()
    }

    /// Whether it may owe more than the upkeep of sessions.
    pub(crate) fn is_awaited(&self) -> bool {
        self.pending.front().is_some_and(|oldest| oldest.id <= self.awaited)
    }

    /// Asks for a sign of life.
    pub(crate) fn ping(&mut self, now: Time, id: RequestId) {
        self.send(now, id, None, &Request::Status);
        (self.pinged_at, self.is_patient) = (Some(now), true);
    }

    /// Unless something has just arrived, something must within this time. Returns whether that doubt is new.
    pub(crate) fn doubt(&mut self, now: Time, time: Duration) -> bool {
        let is_new = !self.is_doubted();
        if now >= self.heard + FRESH {
            self.doubted_until = self.doubted_until.min(now + time);
        }
        is_new && self.is_doubted()
    }

    pub(crate) fn is_doubted(&self) -> bool {
        self.doubted_until != Time::FAR
    }

    pub(crate) fn set_retry_after(&mut self, ms: Option<u32>) {
        self.retry_after = ms.map(|ms| Duration::from_millis(ms.into()).min(RETRY_AFTER_MAX));
    }

    pub(crate) fn receive(&mut self, now: Time, bytes: &[u8]) {
        (self.heard, self.grace, self.doubted_until) = (now, (Time::ZERO, 0), Time::FAR);
        self.pinged_at = None;
        self.input.0.extend_from_slice(bytes);
    }

    /// The next whole frame that has arrived. A node that will not talk, or talks something else, is an error.
    pub(crate) fn next_arrival(&mut self) -> Result<Option<Arrival<T>>, LinkError> {
        let (mut bytes, decoded) = ::core::mem::take(&mut self.input);
        let mut frames = Frames::new(&bytes[decoded..]);
        if let Some(frame) = frames.next_frame().map_err(|error| LinkError::Protocol(error.to_string()))? {
            let (arrival, decoded) = (self.decode(&frame)?, decoded + frames.consumed());
            self.input = (bytes, decoded);
            return Ok(Some(arrival));
        }
        // Most links are idle, and keep no buffer.
        if decoded < bytes.len() {
            bytes.drain(..decoded);
            self.input = (bytes, 0);
        }
        Ok(None)
    }

    fn decode(&mut self, frame: &Frame<'_>) -> Result<Arrival<T>, LinkError> {
        let bad = |error: MessageError| LinkError::Protocol(error.to_string());
        match (frame.kind, frame.kind.group()) {
            (Kind::ServerHello, _) => Ok(Arrival::Hello(ServerHello::decode(frame).map_err(bad)?)),
            (Kind::HelloRefused, _) => {
                let (refused, ms) = HelloRefused::decode_until(frame).map_err(bad)?;
                let HelloRefused { reason, text } = refused.with_upgrade_step();
                self.set_retry_after(ms);
                Err(LinkError::Refused { reason, text })
            }
            (Kind::ProtocolError, _) => {
                Err(LinkError::Protocol(ProtocolError::decode(frame).map_err(bad)?.text))
            }
            (_, Group::Reply) => {
                let reply = decode_reply(frame).map_err(bad)?;
                let unasked = || LinkError::Protocol(String::from("a reply to an unknown request"));
                let Pending { id, what, sent } = self.take_pending(frame.id).ok_or_else(unasked)?;
                self.has_answered = true;
                Ok(match (what, reply) {
                    (Some(what), reply) => {
                        Arrival::Reply(Pending { id, what, sent }, reply, signature_of(frame).map_err(bad)?)
                    }
                    (None, Reply::Leader { term, leader }) => Arrival::Leader { term, leader },
                    (None, _) => Arrival::Unwanted,
                })
            }
            (_, Group::Push) => Ok(match Push::decode(frame).map_err(bad)? {
                Push::LeaderChanged { leader, term } => Arrival::Leader { term, leader },
                Push::Registering => Arrival::Unwanted,
                push => Arrival::Push(push, signature_of(frame).map_err(bad)?),
            }),
            _ => Err(bad(MessageError::Unexpected { found: frame.kind })),
        }
    }

    /// When the oldest unanswered request was sent.
    pub(crate) fn oldest(&self) -> Option<Time> {
        self.pending.front().map(|request| request.sent)
    }

    /// Since when the node has owed a sign of life.
    pub(crate) fn silent_since(&self) -> Time {
        self.oldest().map_or(self.heard, |sent| sent.max(self.heard))
    }

    /// When to stop waiting for the node.
    pub(crate) fn deadline(&self, config: &CoreConfig) -> Time {
        let silence = config.silence_timeout;
        let longest =
            silence.saturating_mul(if self.is_patient { SILENCES_MAX_PATIENT } else { SILENCES_MAX });
        let answer = |oldest: Time| (self.silent_since() + silence).min(oldest + longest);
        self.oldest().map_or(Time::FAR, answer).min(self.due).min(self.doubted_until).max(self.grace.0)
    }

    /// Why to give the link up now, if at all. A process that notices the deadline late was held up itself, and the answer
    /// may lie here unread. To leave would make it busier still, so the node gets more time.
    pub(crate) fn overdue(&mut self, now: Time, config: &CoreConfig, left: Duration) -> Option<LinkError> {
        let deadline = self.deadline(config);
        if now < deadline {
            return None;
        }
        let (late, (_, graces)) = (now.since(deadline), self.grace);
        if late >= HELD_UP && graces < GRACES_MAX {
            self.grace = (now + late.min(GRACE_MAX).min(left / 4), graces + 1);
            return None;
        }
        Some(if self.peer().is_some() { LinkError::Silent } else { LinkError::Timeout })
    }
}
