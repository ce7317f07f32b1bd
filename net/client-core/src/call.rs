//! Calls, which are reads and operators' actions: asked until answered, refused for good or for lack of
//! room, or dropped by the caller.

use alloc::boxed::Box;
use palisade_types::reply::{Consistency, ReadMark};
use palisade_types::{Refusal, Reply, RequestId, ShardId, Time, shard_of};
use palisade_wire::{Query, Request};

use crate::api::{CallId, CallRequest, Event, ReadFrom};
use crate::core::{Core, What};
use crate::session::{cluster_is_full, is_hopeless, retry_after};
use crate::timers::Item;

/// A call that is not answered yet.
#[derive(Debug)]
pub(crate) struct Call {
    request_body: Request,
    needs_leader: bool,
    /// It is not sent: the node's hello answers it.
    pub(crate) is_greeting: bool,
    /// The shard that its caller has named.
    pub(crate) shard: Option<ShardId>,
    /// On its way on the present connection.
    pub(crate) request: Option<RequestId>,
    /// It keeps a connection to a node that does not lead until it is answered, whoever waits for the
    /// leader meanwhile.
    pub(crate) stays: bool,
    retry_at: Time,
    attempts: u32,
    timer: Time,
}

impl Call {
    pub(crate) fn new(request: CallRequest) -> Call {
        let needs_leader = !matches!(
            request,
            CallRequest::Read { from: ReadFrom::Any, .. }
                | CallRequest::ReadStale { .. }
                | CallRequest::Status
        );
        Call {
            request_body: request.into(),
            needs_leader,
            is_greeting: false,
            shard: None,
            request: None,
            stays: true,
            retry_at: Time::ZERO,
            attempts: 0,
            timer: Time::FAR,
        }
    }

    /// A call for the hello of any node, on the errand of this request.
    pub(crate) fn greeting(request: CallRequest) -> Call {
        Call { is_greeting: true, needs_leader: false, ..Call::new(request) }
    }

    /// The shard that is named, or else that of its key or session, or else the first.
    pub(crate) fn shard_among(&self, shards: u32) -> ShardId {
        let of_session = || match &self.request_body {
            Request::Read { query: Query::DescribeSession { session }, .. } => Some(session.shard),
            Request::Operate { act, .. } => act.ends().map(|session| session.shard),
            _ => None,
        };
        let of_key = || self.request_body.routed_by().map(|key| shard_of(key, shards));
        // Whichever shard is asked for a session that cannot exist says that it does not.
        let existing = || of_session().filter(|shard| shard.0 < shards);
        self.shard.or_else(of_key).or_else(existing).unwrap_or_default()
    }

    pub(crate) fn needs_leader(&self) -> bool {
        self.needs_leader
    }

    /// Whether an operator waits for it: who looks after a cluster gets in where it is full.
    pub(crate) fn is_operators(&self) -> bool {
        match &self.request_body {
            Request::SetAccess { .. }
            | Request::SetLimits { .. }
            | Request::ResizePool { .. }
            | Request::Operate { .. }
            | Request::Status => true,
            Request::Read { query, .. } => match query {
                // What programs read at work, perhaps many of them: they must not go ahead of those who renew.
                Query::Get { .. }
                | Query::GetNote { .. }
                | Query::ListNotes { .. }
                | Query::ListRuns { .. }
                | Query::ListJobs { .. }
                | Query::Pool { .. }
                | Query::Overview
                | Query::FindLocks { .. }
                | Query::ListJobResults { .. }
                | Query::DescribeSession { .. }
                | Query::ListPools { .. }
                | Query::ListValues { .. }
                | Query::Describe { .. }
                | Query::KeyActors { .. }
                | Query::ListLocks { .. }
                | Query::ListResources { .. } => false,
                Query::ListSessions { .. }
                | Query::ListOperatorActs { .. }
                | Query::Members
                | Query::Host
                | Query::Health
                | Query::Limits
                | Query::Access
                | Query::WhoAmI
                | Query::SessionActors { .. }
                | Query::PartById { .. }
                | Query::PartByToken { .. }
                | Query::Audit { .. }
                | Query::PlanBackup
                | Query::ReadSnapshot { .. }
                | Query::ReadBlocks { .. } => true,
            },
            _ => false,
        }
    }

    /// Whether the connection must wait for it.
    pub(crate) fn keeps_link(&self) -> bool {
        !self.needs_leader && self.stays
    }
}

impl Core {
    /// Asks. The call is repeated until it is answered, or refused for good or for lack of room; a caller that no longer
    /// waits says so with [`Core::drop_call`].
    pub fn call(&mut self, now: Time, request: CallRequest) -> CallId {
        self.run_timers(now);
        let id = CallId(self.new_handle());
        self.begin_call(now, id, Call::new(request));
        id
    }

    pub(crate) fn begin_call(&mut self, now: Time, id: CallId, call: Call) {
        // Calls that any node answers, one after the other without end, must not keep those waiting
        // who need the leader: one that is made on such a connection is answered there if it can be.
        let stays = !self.seeks_leader();
        self.calls.insert(id, Call { stays, request: None, retry_at: now, ..call });
        self.wanting.push_back(Item::Call(id));
        self.settle(now);
    }

    /// Forgets a call; its answer is not reported any more.
    pub fn drop_call(&mut self, call: CallId) {
        self.remove_call(call);
    }

    pub(crate) fn remove_call(&mut self, id: CallId) -> Option<Call> {
        let mut call = self.calls.remove(&id)?;
        self.timers.set(Item::Call(id), &mut call.timer, Time::FAR);
        Some(call)
    }

    pub(crate) fn call_send(&mut self, now: Time, id: CallId) {
        let leader = self.leader_link();
        let Some(call) = self.calls.get(&id) else { return };
        if call.request.is_some() || call.retry_at > now || (call.needs_leader() && !leader) {
            return;
        }
        if call.is_greeting {
            self.routing.has_greeted = true;
            self.drop_call(id);
            return self.event(Event::Greeted { call: id });
        }
        let body = call.request_body.clone();
        if let Some(refusal) = self.too_new(&body) {
            return self.call_refused(now, id, refusal);
        }
        let request = self.connection.send(now, What::Call(id), &body);
        if let Some(call) = self.calls.get_mut(&id) {
            call.request = Some(request);
        }
    }

    pub(crate) fn call_reply(&mut self, id: CallId, reply: Reply) -> bool {
        let Some(call) = self.calls.get(&id) else { return true };
        let fits = match (&call.request_body, &reply) {
            (Request::Read { consistency, query }, reply) => answers(*consistency, query, reply),
            (Request::Status, Reply::Status(_))
            | (
                Request::Operate { .. }
                | Request::SetAccess { .. }
                | Request::SetLimits { .. }
                | Request::ResizePool { .. },
                Reply::OperatorDone { .. },
            ) => true,
            _ => false,
        };
        if fits {
            self.drop_call(id);
            self.event(Event::CallDone { call: id, result: Ok(Box::new(reply)) });
        }
        fits
    }

    pub(crate) fn call_refused(&mut self, now: Time, id: CallId, refusal: Refusal) {
        // Room that is lacking comes by what others do, if at all: the caller decides whether to wait for it.
        if is_hopeless(&refusal) || cluster_is_full(&refusal) || members_are_not_ready(&refusal) {
            if self.calls.contains_key(&id) {
                self.drop_call(id);
                self.event(Event::CallDone { call: id, result: Err(refusal) });
            }
            return;
        }
        let Some(call) = self.calls.get_mut(&id) else { return };
        call.request = None;
        call.retry_at = now + retry_after(&refusal, call.attempts, &self.config, &mut self.rng);
        call.attempts += 1;
        self.timers.set(Item::Call(id), &mut call.timer, call.retry_at);
    }

    pub(crate) fn call_due(&mut self, _now: Time, id: CallId) {
        let Some(call) = self.calls.get_mut(&id) else { return };
        self.timers.set(Item::Call(id), &mut call.timer, Time::FAR);
        self.wanting.push_back(Item::Call(id));
    }
}

/// Whether members cannot be changed yet: that may take long, and whoever wants it wants to hear of it.
fn members_are_not_ready(refusal: &Refusal) -> bool {
    matches!(refusal, Refusal::Members(_) | Refusal::NotCaughtUp { .. })
}

/// Whether this is an answer to that read. One that is older than was asked for is none.
fn answers(asked: Consistency, query: &Query, reply: &Reply) -> bool {
    let read: ReadMark = match (query, reply) {
        (Query::Describe { .. }, Reply::Described { read, .. })
        | (Query::ListLocks { .. }, Reply::Locks { read, .. })
        | (Query::ListSessions { .. }, Reply::Sessions { read, .. })
        | (Query::ListOperatorActs { .. }, Reply::OperatorActs { read, .. })
        | (Query::Get { .. }, Reply::Value { read, .. })
        | (Query::ListValues { .. }, Reply::Values { read, .. })
        | (Query::ListResources { .. }, Reply::Resources { read, .. })
        | (Query::GetNote { .. }, Reply::Note { read, .. })
        | (Query::ListNotes { .. }, Reply::Notes { read, .. })
        | (Query::ListRuns { .. } | Query::ListJobs { .. }, Reply::Runs { read, .. })
        | (Query::Pool { .. } | Query::ListPools { .. }, Reply::Pools { read, .. })
        | (Query::FindLocks { .. }, Reply::FoundLocks { read, .. })
        | (Query::ListJobResults { .. }, Reply::JobResults { read, .. })
        | (Query::DescribeSession { .. }, Reply::SessionKeys { read, .. })
        | (Query::PartById { .. } | Query::PartByToken { .. }, Reply::Part { read, .. })
        | (Query::Access | Query::WhoAmI, Reply::Access { read, .. })
        | (Query::KeyActors { .. } | Query::SessionActors { .. }, Reply::Actors { read, .. })
        | (Query::Audit { .. }, Reply::Audit { read, .. })
        | (Query::Limits, Reply::Limits { read, .. })
        | (Query::Members, Reply::Members { read, .. })
        | (Query::PlanBackup, Reply::BackupPlanned { read, .. })
        | (Query::ReadSnapshot { .. }, Reply::SnapshotChunk { read, .. })
        | (Query::ReadBlocks { .. }, Reply::Blocks { read, .. }) => *read,
        (Query::Host, Reply::Host(_))
        | (Query::Health, Reply::Health(_))
        | (Query::Overview, Reply::Overview(_)) => return true,
        _ => return false,
    };
    match asked {
        Consistency::Linearizable => read.consistency == Consistency::Linearizable,
        Consistency::Lease => read.consistency != Consistency::Stale,
        Consistency::Stale => true,
    }
}
