//! What a proxy's calls ask and get.

use ::core::time::Duration;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use palisade_types::{Refusal, Reply, SessionId, SessionToken, ShardId, Signature, Ticket, Time};

use crate::config::Layout;

/// How long a call waits without a live leader. Then its caller had better ask another proxy.
pub const PATIENCE: Duration = Duration::from_secs(3);
/// How long it waits at a leader that lives. If that has slow disks, no other proxy would be answered sooner.
pub const PATIENCE_MAX: Duration = Duration::from_secs(30);
/// Between the two, it is checked so often that the leader still lives.
const RECHECK: Duration = Duration::from_millis(500);

/// The shard of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Route {
    pub shard: ShardId,
    /// The number of shards by which it was chosen. If the cluster has another, the call is refused with `ClusterReset`.
    pub shards: Option<u32>,
}

/// Names a call. Its maker chooses the number, and never the same twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallId(pub u64);

/// Names the caller that a call is made for. When calls have to wait, their callers take turns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CallerId(pub u64);

/// What a node has answered, other than a refusal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub reply: Reply,
    /// Of a grant, if the cluster signs.
    pub signature: Option<Signature>,
}

/// The leader has renewed all sessions of a call but those that it refused.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Renewal {
    /// Each of these refusals is final.
    pub refused: Vec<(SessionId, Refusal)>,
    /// Claims that were released by force.
    pub lost: Vec<(SessionId, Ticket)>,
}

/// The claims of an [`palisade_wire::Request::Await`] that have stopped waiting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Awaited {
    pub granted: BTreeMap<Ticket, Answer>,
    /// To get the result of one of these, repeat its request.
    pub ask_again: BTreeSet<Ticket>,
}

/// Why a call has no answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    Refused(Refusal),
    /// No leader has answered within [`PATIENCE`], or a live one within [`PATIENCE_MAX`]. Or a write has lost its answer,
    /// and the retry could not find the outcome. The request may have taken effect.
    Unavailable,
    /// Too many calls wait to be sent.
    Overloaded,
}

/// The end of a call.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// The end of an [`super::Upstream::call`].
    Answered { call: CallId, result: Result<Answer, Failure> },
    /// The same if its request is an [`palisade_wire::Request::Await`].
    Awaited { call: CallId, result: Result<Awaited, Failure> },
    /// The end of an [`super::Upstream::renew`].
    Renewed { call: CallId, result: Result<Renewal, Failure> },
    /// The end of an [`super::Upstream::greet`].
    Greeted { call: CallId, result: Result<Layout, Failure> },
}

pub(super) type Channel = crate::channel::Channel<Subject, Action>;

/// What a request on its way is about.
#[derive(Debug)]
pub(crate) enum Subject {
    Call(CallId),
    Renewals(Frame),
}

/// The renewals in one request.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(super) chunks: Vec<Chunk>,
    pub(super) is_full: bool,
}

/// Sessions of one call that go into one frame.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) call: CallId,
    pub(super) sessions: Vec<(SessionToken, SessionId)>,
}

/// How long a call waits for an answer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeout {
    pub(super) until: Time,
    limit: Time,
}

impl Timeout {
    pub(super) fn new(now: Time) -> Timeout {
        Timeout { until: now + PATIENCE, limit: now + PATIENCE_MAX }
    }

    /// Whether the call waits on. `is_worked_on`: a live leader has it, or will when there is room.
    pub(super) fn lasts(&mut self, now: Time, is_worked_on: bool) -> bool {
        if now >= self.until && is_worked_on {
            self.until = (now + RECHECK).min(self.limit);
        }
        now < self.until
    }
}
