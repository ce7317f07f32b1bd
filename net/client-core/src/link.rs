//! One socket to one node, from the dial on: its bytes, its unanswered requests, and when it has taken too long.

use ::core::time::Duration;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use palisade_types::{ClusterVersion, NodeId, Refusal, Reply, RequestId, Signature, Time};
use palisade_wire::{
    Frame, Frames, Group, HelloRefused, Kind, MessageError, ProtocolError, Push, Request, ServerHello,
    VERSION_ACCESS, VERSION_ERRANDS, VERSION_NOTES, decode_reply, signature_of,
};

use crate::api::{LinkError, LinkId};
use crate::config::CoreConfig;

/// A deadline that was noticed so much too late was missed by this process …
const HELD_UP: Duration = Duration::from_millis(50);
/// … and the node has as much time again, up to this, …
const GRACE_MAX: Duration = Duration::from_secs(1);
/// … so often in a row.
const GRACES_MAX: u32 = 3;
/// A single request is waited for so many silence timeouts, however much else is answered.
const SILENCES_MAX: u32 = 5;
/// A full node that asks for a longer pause is dialed again after this.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(60);

/// What a node sends, other than a refusal to talk. Grants may come with a signature.
pub(crate) enum Incoming<T> {
    Hello(ServerHello),
    Reply(Pending<T>, Reply, Option<Signature>),
    Push(Push, Option<Signature>),
}

/// A request that is not answered yet, with its sender's note of what it is about.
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
    /// The version of the protocol that both speak.
    pub(crate) version: u16,
    /// Whom it named as the leader last.
    pub(crate) leader: Option<NodeId>,
    pub(crate) inflight_max: usize,
}

impl Peer {
    pub(crate) fn leads(self) -> bool {
        self.leader == Some(self.node)
    }

    /// Whether it tells all its clients when there is a new leader.
    pub(crate) fn announces_leaders(self) -> bool {
        self.version >= VERSION_ERRANDS
    }

    /// The refusal of a request that it would not understand.
    pub(crate) fn too_new(self, request: &Request) -> Option<Refusal> {
        let since = request.kind().min_version();
        // A hello does not say the cluster's version. It is at most the newest that this node's build knows.
        let (needed, present) = (cluster_version_of(since), cluster_version_of(self.version));
        (since > self.version).then(|| Refusal::NotYet { needed, present, held_by: alloc::vec![self.node] })
    }
}

/// The newest version of the cluster that a build with this version of the protocol knows.
fn cluster_version_of(protocol: u16) -> ClusterVersion {
    match protocol {
        ..VERSION_ERRANDS => ClusterVersion::MEMBERS,
        VERSION_ERRANDS => ClusterVersion::ROLL_CALL,
        VERSION_NOTES => ClusterVersion::NOTES,
        VERSION_ACCESS => ClusterVersion::ACCESS,
        _ => ClusterVersion::LIMITS,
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
    /// By when the stage must be over, or what the owner of the connection expects must have come.
    pub(crate) due: Time,
    /// When something last arrived, or when the stage began.
    pub(crate) heard: Time,
    /// It is not given up before, and how often in a row that was put off.
    grace: (Time, u32),
    /// When to come again, as a full node has said.
    pub(crate) retry_after: Option<Duration>,
    pub(crate) pending: BTreeMap<RequestId, Pending<T>>,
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
            due,
            heard: now,
            grace: (Time::ZERO, 0),
            retry_after: None,
            pending: BTreeMap::new(),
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

    pub(crate) fn receive(&mut self, now: Time, bytes: &[u8]) {
        (self.heard, self.grace) = (now, (Time::ZERO, 0));
        self.input.0.extend_from_slice(bytes);
    }

    /// The next whole frame that has arrived. A node that will not talk, or talks something else, is an error.
    pub(crate) fn next_incoming(&mut self) -> Result<Option<Incoming<T>>, LinkError> {
        let (mut bytes, decoded) = ::core::mem::take(&mut self.input);
        let mut frames = Frames::new(&bytes[decoded..]);
        if let Some(frame) = frames.next_frame().map_err(|error| LinkError::Protocol(error.to_string()))? {
            let (incoming, decoded) = (self.decode(&frame)?, decoded + frames.consumed());
            self.input = (bytes, decoded);
            return Ok(Some(incoming));
        }
        // Most links are idle, and keep no buffer.
        if decoded < bytes.len() {
            bytes.drain(..decoded);
            self.input = (bytes, 0);
        }
        Ok(None)
    }

    fn decode(&mut self, frame: &Frame<'_>) -> Result<Incoming<T>, LinkError> {
        let bad = |error: MessageError| LinkError::Protocol(error.to_string());
        match (frame.kind, frame.kind.group()) {
            (Kind::ServerHello, _) => Ok(Incoming::Hello(ServerHello::decode(frame).map_err(bad)?)),
            (Kind::HelloRefused, _) => {
                let (HelloRefused { reason, text }, ms) = HelloRefused::decode_until(frame).map_err(bad)?;
                self.retry_after = ms.map(|ms| Duration::from_millis(ms.into()).min(RETRY_AFTER_MAX));
                Err(LinkError::Refused { reason, text })
            }
            (Kind::ProtocolError, _) => {
                Err(LinkError::Protocol(ProtocolError::decode(frame).map_err(bad)?.text))
            }
            (_, Group::Reply) => {
                let reply = decode_reply(frame).map_err(bad)?;
                let unasked = || LinkError::Protocol(String::from("an answer to nothing that was asked"));
                let request = self.pending.remove(&frame.id).ok_or_else(unasked)?;
                Ok(Incoming::Reply(request, reply, signature_of(frame).map_err(bad)?))
            }
            (_, Group::Push) => {
                Ok(Incoming::Push(Push::decode(frame).map_err(bad)?, signature_of(frame).map_err(bad)?))
            }
            _ => Err(bad(MessageError::Unexpected { found: frame.kind })),
        }
    }

    /// When the oldest unanswered request was sent: ids rise.
    fn oldest(&self) -> Option<Time> {
        self.pending.first_key_value().map(|(_, request)| request.sent)
    }

    /// Since when the node has owed a sign of life.
    pub(crate) fn silent_since(&self) -> Time {
        self.oldest().map_or(self.heard, |sent| sent.max(self.heard))
    }

    /// When to stop waiting for the node.
    pub(crate) fn deadline(&self, config: &CoreConfig) -> Time {
        let silence = config.silence_timeout;
        let answer = |oldest: Time| (self.silent_since() + silence).min(oldest + silence * SILENCES_MAX);
        self.oldest().map_or(Time::FAR, answer).min(self.due).max(self.grace.0)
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
