//! Calls, which are reads and operators' actions. A call is retried until it is answered, refused permanently or for lack of
//! room, or dropped by its caller.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use palisade_types::reply::{Consistency, ReadMark};
use palisade_types::{Refusal, Reply, ShardId, Time};
use palisade_wire::{Query, Request};

use super::outbox::{Item, Outbox, Subject};
use crate::api::{CallId, CallRequest, Event, ReadFrom};
use crate::channel::{Cluster, Peer};
use crate::io::LinkError;
use crate::retry::{Attempts, cluster_is_full, is_hopeless};

/// A call that is not answered yet.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) request: Request,
    pub(super) needs_leader: bool,
    /// It is not sent, and only waits for the layout.
    is_greeting: bool,
    /// The shard that its caller has named.
    shard: Option<ShardId>,
    /// It keeps the connection at a follower until it is answered, whoever waits for the leader meanwhile.
    pub(super) keeps_follower: bool,
    pub(super) attempts: Attempts,
    timer: Time,
}

impl Call {
    pub(super) fn new(shard: Option<ShardId>, request: CallRequest, is_greeting: bool) -> Call {
        let is_for_any_node = is_greeting
            || matches!(
                request,
                CallRequest::Read { from: ReadFrom::Any, .. }
                    | CallRequest::ReadStale { .. }
                    | CallRequest::Status
            );
        let (needs_leader, keeps_follower) = (!is_for_any_node, is_for_any_node);
        Call { needs_leader, is_greeting, shard, keeps_follower, ..Call::to_leader(request.into()) }
    }

    pub(super) fn to_leader(request: Request) -> Call {
        Call {
            request,
            needs_leader: true,
            is_greeting: false,
            shard: None,
            keeps_follower: false,
            attempts: Attempts::default(),
            timer: Time::FAR,
        }
    }

    /// The shard that is named, or else that of its key or session, or else the first.
    pub(super) fn route(&self, cluster: &Cluster) -> Result<ShardId, Refusal> {
        let of_session = self.request.find_session(|_| true).map(|session| session.shard);
        let Some(shards) = cluster.shards() else {
            return cluster.check(self.shard.unwrap_or(cluster.home()));
        };
        let of_key = self.request.routed_by().map(|key| cluster.shard_of(key));
        // Whichever shard is asked for a session that cannot exist says that it does not.
        cluster
            .check(self.shard.or(of_key).or(of_session.filter(|shard| shard.0 < shards)).unwrap_or_default())
    }
}

#[derive(Debug, Default)]
pub(super) struct Calls(BTreeMap<(ShardId, CallId), Call>);

impl Calls {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn in_shard(&self, shard: ShardId) -> impl Iterator<Item = (CallId, &Call)> {
        self.0.range((shard, CallId(0))..=(shard, CallId(u64::MAX))).map(|((_, id), call)| (*id, call))
    }

    pub(super) fn add(&mut self, out: &mut Outbox, id: CallId, call: Call) {
        match call.route(&out.channel.cluster) {
            Err(refusal) => out.emit(Event::CallDone { call: id, result: Err(refusal) }),
            Ok(_) if call.is_greeting && out.channel.cluster.is_known() => {
                out.emit(Event::Greeted { call: id })
            }
            Ok(shard) => {
                self.0.insert((shard, id), call);
                self.schedule(out, shard, id);
            }
        }
    }

    pub(super) fn remove(&mut self, out: &mut Outbox, shard: ShardId, id: CallId) -> Option<Call> {
        let mut call = self.0.remove(&(shard, id))?;
        out.timers.set(Item::Call(shard, id), &mut call.timer, Time::FAR);
        out.touch(shard);
        Some(call)
    }

    fn end(&mut self, out: &mut Outbox, shard: ShardId, id: CallId, result: Result<Box<Reply>, Refusal>) {
        if self.remove(out, shard, id).is_some() {
            out.emit(Event::CallDone { call: id, result });
        }
    }

    /// Sets the timer of a call, and queues it.
    pub(super) fn schedule(&mut self, out: &mut Outbox, shard: ShardId, id: CallId) {
        let Some(call) = self.0.get_mut(&(shard, id)) else { return };
        out.timers.set(Item::Call(shard, id), &mut call.timer, call.attempts.pause_end(out.now()));
        out.queue(shard, Item::Call(shard, id));
    }

    /// The layout has become known, so each call goes to its shard.
    pub(super) fn route(&mut self, out: &mut Outbox) {
        for (shard, id) in self.0.keys().copied().collect::<Vec<_>>() {
            if let Some(call) = self.remove(out, shard, id) {
                self.add(out, id, call);
            }
        }
    }

    /// The cluster is gone, and any call may name what only that cluster knew.
    pub(super) fn cluster_replaced(&mut self, out: &mut Outbox) {
        let may_go_on = |call: &Call| call.is_greeting && !out.channel.cluster.config.names_cluster();
        let over: Vec<_> =
            self.0.iter().filter(|(_, call)| !may_go_on(call)).map(|(name, _)| *name).collect();
        over.into_iter().for_each(|(shard, id)| self.end(out, shard, id, Err(Refusal::ClusterReset)));
    }

    pub(super) fn unanswered(&mut self, shard: ShardId, id: CallId) {
        self.0.entry((shard, id)).and_modify(|call| call.attempts.in_flight = None);
    }

    pub(super) fn send(&mut self, out: &mut Outbox, shard: ShardId, id: CallId, peer: Peer) {
        let can_go =
            |call: &&mut Call| call.attempts.is_due(out.now()) && (peer.leads() || !call.needs_leader);
        let Some(call) = self.0.get_mut(&(shard, id)).filter(can_go) else { return };
        let subject = Subject::Call { call: id, needs_leader: call.needs_leader };
        call.attempts.in_flight = Some(out.send(shard, subject, &call.request));
    }

    pub(super) fn reply(
        &mut self,
        out: &mut Outbox,
        shard: ShardId,
        id: CallId,
        reply: Reply,
    ) -> Result<(), LinkError> {
        let Some(call) = self.0.get_mut(&(shard, id)) else { return Ok(()) };
        call.attempts.in_flight = None;
        let result = match (&call.request, reply) {
            // Room comes by what others do, if at all, and a change of members may take long. The caller decides whether
            // to wait for those.
            (_, Reply::Refused(refusal @ (Refusal::Members(_) | Refusal::NotCaughtUp { .. }))) => {
                Err(refusal)
            }
            (_, Reply::Refused(refusal)) if is_hopeless(&refusal) || cluster_is_full(&refusal) => {
                Err(refusal)
            }
            (_, Reply::Refused(refusal)) => {
                out.postpone(&mut call.attempts, Some(&refusal));
                self.schedule(out, shard, id);
                return Ok(());
            }
            (Request::Read { consistency, query }, reply) if answers(*consistency, query, &reply) => {
                Ok(reply)
            }
            (Request::Status, reply @ Reply::Status(_)) => Ok(reply),
            (Request::ExplainWait { .. }, reply @ Reply::WaitExplained) => Ok(reply),
            (Request::Share { .. }, reply @ Reply::Share { .. }) => Ok(reply),
            (Request::WithToken { .. }, reply) => Ok(reply),
            (Request::Read { .. } | Request::Status, _) => return Err(LinkError::wrong_answer()),
            (_, reply @ Reply::OperatorDone { .. }) => Ok(reply),
            _ => return Err(LinkError::wrong_answer()),
        };
        self.end(out, shard, id, result.map(Box::new));
        Ok(())
    }
}

/// Whether this is an answer to that read. One that is older than was asked for is none.
fn answers(asked: Consistency, query: &Query, reply: &Reply) -> bool {
    let read: ReadMark = match (query, reply) {
        (Query::Describe { .. }, Reply::Described { read, .. })
        | (Query::ListLocks { .. }, Reply::Locks { read, .. })
        | (Query::Search(_), Reply::Matches { read, .. })
        | (Query::ListSessions { .. }, Reply::Sessions { read, .. })
        | (Query::ListOperatorActs { .. }, Reply::OperatorActs { read, .. })
        | (Query::ListAllActions { .. }, Reply::Actions { read, .. })
        | (Query::Get { .. }, Reply::Value { read, .. })
        | (Query::ListValues { .. }, Reply::Values { read, .. })
        | (Query::ListResources { .. }, Reply::Resources { read, .. })
        | (Query::GetNote { .. }, Reply::Note { read, .. })
        | (Query::ListNotes { .. }, Reply::Notes { read, .. })
        | (Query::ListRuns { .. } | Query::ListJobs { .. }, Reply::Runs { read, .. })
        | (Query::Pool { .. } | Query::ListPools { .. }, Reply::Pools { read, .. })
        | (Query::PoolMembers { .. }, Reply::PoolMembers { read, .. })
        | (Query::ListReservations { .. }, Reply::Reservations { read, .. })
        | (Query::FindLocks { .. }, Reply::FoundLocks { read, .. })
        | (Query::ListJobResults { .. }, Reply::JobResults { read, .. })
        | (Query::ListJobRecords { .. } | Query::JobRecord { .. }, Reply::JobRecords { read, .. })
        | (Query::DescribeSession { .. }, Reply::SessionKeys { read, .. })
        | (Query::ListWaits { .. }, Reply::Waits { read, .. })
        | (Query::PartById { .. } | Query::PartByToken { .. }, Reply::Part { read, .. })
        | (Query::Access | Query::WhoAmI, Reply::Access { read, .. })
        | (Query::KeyActors { .. } | Query::SessionActors { .. }, Reply::Actors { read, .. })
        | (Query::Audit { .. }, Reply::Audit { read, .. })
        | (Query::History(_) | Query::RecentHolders { .. }, Reply::History { read, .. })
        | (Query::TakenBy { .. }, Reply::OperatorActs { read, .. })
        | (Query::Limits, Reply::Limits { read, .. })
        | (Query::Usage { .. }, Reply::Usage { read, .. })
        | (Query::Members, Reply::Members { read, .. })
        | (Query::PlanBackup | Query::PlanHeldBackup { .. }, Reply::BackupPlanned { read, .. })
        | (Query::ReadSnapshot { .. }, Reply::SnapshotChunk { read, .. })
        | (Query::ReadBlocks { .. } | Query::HoldWrites { .. }, Reply::Blocks { read, .. }) => *read,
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
