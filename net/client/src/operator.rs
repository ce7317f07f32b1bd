//! What an operator, or an orchestrator, does to sessions and locks of others.

mod owners;
mod parts;
mod service;

use palisade_client_core::CallRequest;
use palisade_types::{
    Epoch, Incarnation, LogIndex, Name, NodeId, OperatorAct, Refusal, SessionId, ShardId, Term, shard_of,
};

pub(crate) use self::owners::Cutoffs;
pub use self::owners::OwnerReport;
use crate::client::Client;
use crate::error::{CallError, name};
use crate::scatter::all_of;

/// How many terms an order to hand over goes after.
const TERMS_TRIED: u32 = 3;

/// Administrative actions on sessions, locks and members, for orchestrators and operator tools. Made by
/// [`Client::operator`].
///
/// Every action is recorded with its author and reason ([`Client::operator_acts`]). Actions name a session by
/// id or a grant by epoch, so a retry never hits a successor.
///
/// With several shards, an action on a session or a key reaches all shards that it concerns, unless [`Client::shard`] has
/// named one. After a failure it may be done in some of them: repeat it. Actions on members and leaders need a named shard.
///
/// ```no_run
/// # async fn example(client: palisade_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let operator = client.operator("node-controller")?;
/// let cutoff = operator.cutoff().await?;
/// // Keep `cutoff` where a crash does not reach it, and the report can be repeated until it succeeds.
/// let report = operator.report_owner_dead_at("worker-3", Some("pod-7f"), &cutoff, "the pod is gone").await?;
/// println!("{} sessions ended", report.ended.len());
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Operator {
    client: Client,
    by: Name,
}

/// The result of [`Operator::transfer`]. Check it before you stop the old leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HandedOver {
    /// The current leader; `None` if leadership has changed again and none is known. Compare it with the node that
    /// you asked for.
    pub leader: Option<NodeId>,
    /// The current Raft term. Compare it with a later status to notice another election.
    pub term: Term,
    /// The revision of the recorded action; `None` if no transfer was needed. Use it to find the transfer in
    /// `palisade acts`.
    pub action: Option<LogIndex>,
}

impl Client {
    /// Returns an [`Operator`] for administrative actions. `by` is recorded as their author, unless the client
    /// has proved a name.
    ///
    /// # Errors
    /// [`CallError::Name`] when `by` is no name.
    pub fn operator(&self, by: &str) -> Result<Operator, CallError> {
        Ok(Operator { client: self.clone(), by: name("by", by)? })
    }
}

impl Operator {
    /// Ends a session at once instead of after its TTL. Use it when you are certain that its process is dead.
    /// If the process is alive, only fences stop its writes. Returns the revision of the recorded action.
    ///
    /// With several shards, the id of any part ends all parts. The revision is of that part's shard, unless it had ended
    /// otherwise. A caller that may only report the runner of its own job ends only that part.
    ///
    /// # Errors
    /// [`CallError::Refused`] with `SessionEnded` when it ended otherwise, with `QuotaExceeded` when the
    /// log is full and no such session lives; as [`Client::describe`].
    pub async fn report_dead(&self, session: SessionId, evidence: &str) -> Result<LogIndex, CallError> {
        self.end(session, |session| OperatorAct::ReportDead { session }, evidence).await
    }

    /// Ends a session whose owner may be alive, for example a stuck one. The owner is told, and loses all it
    /// holds. Returns the revision of the recorded action.
    ///
    /// With several shards, the id of any part ends all parts. One that the owner opens just as it is told is left to expire.
    ///
    /// # Errors
    /// As [`Operator::report_dead`].
    pub async fn evict(&self, session: SessionId, reason: &str) -> Result<LogIndex, CallError> {
        self.end(session, |session| OperatorAct::Evict { session }, reason).await
    }

    /// Revokes the grant with this epoch. Use it to free one stuck lock without ending its session.
    ///
    /// This is safe only with fencing: the resource refuses the old holder once the next has written. An
    /// advisory lock's work may run twice. Returns the revision of the recorded action.
    ///
    /// # Errors
    /// [`CallError::Refused`] with `NotHeld` when that grant does not hold the key; as [`Client::describe`].
    pub async fn force_release(&self, key: &str, epoch: Epoch, reason: &str) -> Result<LogIndex, CallError> {
        self.act(OperatorAct::ForceRelease { key: name("key", key)?, epoch }, reason).await
    }

    /// Deletes the record of a key with no holders or waiters, for example to reuse the key with another
    /// class. Its claims to resources go too, in all shards.
    ///
    /// `epoch` must be that of its last grant, which [`Client::describe`] shows. The next grant still gets a
    /// higher epoch. Returns the revision of the recorded action.
    ///
    /// # Errors
    /// [`CallError::Refused`] with `InUse`, or with `NotAtEpoch` when there is no record or a later one,
    /// and it was not this action that forgot it; as [`Client::describe`].
    pub async fn retire(&self, key: &str, epoch: Epoch, reason: &str) -> Result<LogIndex, CallError> {
        let key = name("key", key)?;
        name("reason", reason)?;
        let retire = |epoch| OperatorAct::Retire { key: key.clone(), epoch };
        let shards = self.client.reach().await?.len() as u32;
        if shards == 1 {
            return self.act(retire(epoch), reason).await;
        }
        let home = shard_of(&key, shards);
        let at_home = self.in_shard(home).act(retire(epoch), reason).await;
        match &at_home {
            Ok(_) => {}
            // It has no record, and may still have claims elsewhere.
            Err(CallError::Refused(Refusal::NotAtEpoch { last, .. })) if *last == epoch => {}
            Err(_) => return at_home,
        }
        // A late repetition spares the claims of a key that is in use again.
        match self.client.describe(&key).await {
            Ok(answer) if answer.value.class.is_some() => return at_home,
            Err(error) if !error.is_not_allowed() => return Err(error),
            _ => {}
        }
        let withdraw = |(shard, act)| async move {
            match self.in_shard(shard).act(act, reason).await {
                Err(CallError::Refused(Refusal::NotAtEpoch { .. })) => Ok(None),
                done => done.map(Some),
            }
        };
        // A claim is kept by the shard of its resource, where the key has no epoch.
        let others = self.client.besides(home).await?.into_iter().map(|shard| (shard, retire(Epoch::MAX)));
        let elsewhere = all_of(others.map(withdraw).collect()).await?;
        at_home.or_else(|error| elsewhere.into_iter().flatten().next().ok_or(error))
    }

    /// Moves the cluster's leadership to `to`, or to any able node. Use it before maintenance on the leader.
    ///
    /// It returns once another node leads, or at once if `to` already does. Nothing acknowledged is lost, and
    /// clients follow the new leader. The request names a term, so a resent request does not move leadership
    /// twice.
    ///
    /// # Errors
    /// [`CallError::Refused`] with `NotAVoter`, with `NotHandedOver` when nobody took it within one
    /// election timeout, with `OtherTerm` when leadership went elsewhere; as [`Client::describe`].
    pub async fn transfer(&self, to: Option<NodeId>, reason: &str) -> Result<HandedOver, CallError> {
        self.client.must_mean_one_log().await?;
        let mut seen = self.client.status().await?;
        let mut tries = 1;
        loop {
            let act = OperatorAct::Transfer { term: seen.term, to };
            match self.act(act, reason).await {
                Ok(action) => {
                    let now = self.client.status().await?;
                    return Ok(HandedOver { leader: now.leader, term: now.term, action: Some(action) });
                }
                Err(CallError::Refused(Refusal::OtherTerm { leader, term, .. })) => {
                    // It is where it was to go, or gone from where it was.
                    let arrived = to.map_or(seen.leader.is_some_and(|old| old != leader), |to| to == leader);
                    if arrived {
                        return Ok(HandedOver { leader: Some(leader), term, action: None });
                    }
                    if tries == TERMS_TRIED {
                        return Err(CallError::Refused(Refusal::OtherTerm {
                            asked: seen.term,
                            term,
                            leader,
                        }));
                    }
                    // The node that was asked for its term is behind.
                    (seen.term, seen.leader) = (term, Some(leader));
                    tries += 1;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Adds a learner, which receives the log but does not vote. This is the first step in adding or
    /// replacing a node.
    ///
    /// `node` must be higher than any id used before. `incarnation` is that of its data directory, which
    /// `palisade member add` also creates. `address` is the `host:port` at which the other nodes reach it. An
    /// existing member with this incarnation keeps its vote and moves to `address`. Returns the revision of
    /// the recorded action.
    ///
    /// # Errors
    /// [`CallError::Refused`] with `Members`; as [`Client::describe`].
    pub async fn add_member(
        &self,
        node: NodeId,
        incarnation: Incarnation,
        address: &str,
        reason: &str,
    ) -> Result<LogIndex, CallError> {
        let address = name("address", address)?;
        self.client.must_mean_one_log().await?;
        self.act(OperatorAct::AddMember { node, incarnation, address }, reason).await
    }

    /// Promotes the learner `come`, permanently removes the member `go`, or does both in one step to replace
    /// a node. Returns the revision of the recorded action once the change is complete. A retry is harmless.
    ///
    /// # Errors
    /// [`CallError::Refused`] with `NotCaughtUp` while the learner lacks much of the log, with `Members` when there is
    /// no such member, another change is under way, or nobody would be left; as [`Client::describe`].
    pub async fn change_voters(
        &self,
        come: Option<NodeId>,
        go: Option<NodeId>,
        reason: &str,
    ) -> Result<LogIndex, CallError> {
        self.client.must_mean_one_log().await?;
        self.act(OperatorAct::ChangeVoters { come, go }, reason).await
    }

    fn in_shard(&self, shard: ShardId) -> Operator {
        Operator { client: self.client.shard(shard), by: self.by.clone() }
    }

    async fn act(&self, act: OperatorAct, reason: &str) -> Result<LogIndex, CallError> {
        let request = CallRequest::Operate { by: self.by.clone(), reason: name("reason", reason)?, act };
        self.client.operate(request).await
    }
}
