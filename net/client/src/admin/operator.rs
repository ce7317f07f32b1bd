//! Operator actions on other clients' sessions and locks, and on the cluster's members.

#[allow(clippy::missing_errors_doc, reason = "`Operator` documents the errors")]
pub mod ending;
mod owners;
mod reservations;
mod service;

use palisade_client_core::CallRequest;
use palisade_types::{
    Epoch, Incarnation, Name, NodeId, OperatorAct, Refusal, Revision, SessionId, ShardId, Term, shard_of,
};

pub use self::owners::OwnerReport;
use crate::cluster::client::Client;
use crate::errors::error::{CallError, name};
use crate::locks::pool::size;
use crate::queries::scatter::all_of;

/// A death report or an eviction.
type End = fn(SessionId) -> OperatorAct;

/// How many terms an order to hand over goes after.
const TERMS_TRIED: u32 = 3;

/// A handle for administrative actions on sessions, locks and members. Created by [`Client::operator`].
///
/// Every action is recorded with its author and reason (see [`Client::operator_acts`]). Actions identify a session by
/// its ID and a grant by its epoch, so a retry never affects a successor.
///
/// With several shards, an action on a session or a key applies to every shard that is involved, unless
/// [`Client::shard`] has selected one. After a failure, the action may have been applied in only some shards, so retry
/// it. Actions on members and leaders require a selected shard.
///
/// ```no_run
/// # async fn example(client: palisade_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let operator = client.operator("node-controller")?;
/// let cutoff = operator.cutoff().await?;
/// // Store `cutoff` durably, so that you can retry the report after a crash.
/// let report = operator.report_owner_dead_at("worker-3", Some("pod-7f"), &cutoff, "the pod is gone").await?;
/// println!("{} sessions ended", report.ended.len());
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct Operator {
    pub(super) client: Client,
    by: Name,
    is_forced: bool,
}

/// The result of [`Operator::transfer`]. Check it before you stop the old leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HandedOver {
    /// The current leader, or `None` if leadership has changed again and no leader is known. Compare it with the node
    /// that you requested.
    pub leader: Option<NodeId>,
    /// The current Raft term. Compare it with a later status to notice another election.
    pub term: Term,
    /// The revision of the recorded action, or `None` if no transfer was needed. Use it to find the transfer in
    /// `palisade acts`.
    pub action: Option<Revision>,
}

impl Client {
    /// Returns an [`Operator`] for administrative actions. `by` is recorded as the author of each action, unless the
    /// client has an authenticated name.
    ///
    /// # Errors
    /// Returns [`CallError::Name`] if `by` is not a valid name.
    pub fn operator(&self, by: &str) -> Result<Operator, CallError> {
        Ok(Operator { client: self.clone(), by: name("by", by)?, is_forced: false })
    }

    /// Changes the size of a pool, and returns the revision of the change.
    ///
    /// The client needs the `operate` permission. If the pool shrinks, holders of the removed places keep them until
    /// their grants end.
    ///
    /// `from` must be the current size. This check prevents a delayed retry from undoing a newer change. If the pool
    /// already has the size `to`, the call succeeds.
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `BadRequest` if the key is not a pool or its size is not `from`. Also fails
    /// for the same reasons as [`Client::note`].
    pub async fn resize_pool(&self, key: &str, from: u16, to: u16) -> Result<Revision, CallError> {
        let request = CallRequest::ResizePool { key: name("key", key)?, from: size(from)?, to: size(to)? };
        self.operate(request).await
    }
}

impl Operator {
    /// Sets whether [`Operator::change_voters`] and [`Operator::transfer`] ignore the links and problems that the members
    /// report. By default, both calls are refused with the kind `Disruptive` if they could interrupt the service.
    ///
    /// Even a forced call needs a majority of voters that answer the leader and write the log.
    #[must_use]
    pub fn force(self, is_forced: bool) -> Operator {
        Operator { is_forced, ..self }
    }

    /// Ends a session immediately, without waiting for its TTL, and returns the revision of the recorded action.
    ///
    /// Use it only if you are certain that the session's process is dead. If the process is alive, only fences stop its
    /// writes.
    ///
    /// With several shards, the ID of any part ends all parts of the session. The returned revision belongs to the
    /// shard of the given part, unless that part had already ended for another reason. A caller that is only permitted
    /// to report the runner of its own job ends only the given part.
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `SessionEnded` if the session has already ended for another reason, or with
    /// `QuotaExceeded` if the log is full and the session is not alive. Also fails for the same reasons as
    /// [`Client::describe`].
    pub async fn report_dead(&self, session: SessionId, evidence: &str) -> Result<Revision, CallError> {
        self.end(session, |session| OperatorAct::ReportDead { session }, evidence).await
    }

    /// Ends a session whose owner may still be alive, such as a stuck process, and returns the revision of the recorded
    /// action. The owner is notified, and loses everything that the session holds.
    ///
    /// With several shards, the ID of any part ends all parts of the session. A part that the owner opens at the moment
    /// of the eviction is left to expire.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Operator::report_dead`].
    pub async fn evict(&self, session: SessionId, reason: &str) -> Result<Revision, CallError> {
        self.end(session, |session| OperatorAct::Evict { session }, reason).await
    }

    /// Revokes the grant with this epoch, and returns the revision of the recorded action. Use it to free one stuck
    /// lock without ending its session.
    ///
    /// This is safe only with fencing, where the resource rejects the old holder once the next holder has written. With
    /// an advisory lock, the work may run twice.
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `NotHeld` if that grant does not hold the key. Also fails for the same
    /// reasons as [`Client::describe`].
    pub async fn force_release(&self, key: &str, epoch: Epoch, reason: &str) -> Result<Revision, CallError> {
        self.act(OperatorAct::ForceRelease { key: name("key", key)?, epoch }, reason).await
    }

    /// Deletes the record of a key that has no holders or waiters, and returns the revision of the recorded action. Use
    /// it, for example, to reuse the key with another class.
    ///
    /// `epoch` must be the epoch of the key's last grant, which [`Client::describe`] shows. The next grant of the key
    /// still gets a higher epoch. The key's claims on resources are also deleted, in all shards.
    ///
    /// A pool's places are deleted with their notes. To delete notes whose pool is already gone, pass [`Epoch::MAX`].
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `InUse` if the key has holders or waiters. Returns it with `NotAtEpoch` if
    /// the key has a newer record or no record, unless this same action deleted the record. Also fails for the same
    /// reasons as [`Client::describe`].
    pub async fn retire(&self, key: &str, epoch: Epoch, reason: &str) -> Result<Revision, CallError> {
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
                // A full disk or log refuses only what frees nothing, so this shard has no claim of the key.
                Err(CallError::Refused(Refusal::DiskFull { .. })) => Ok(None),
                Err(CallError::Refused(refusal))
                    if refusal.limit_kind() == Some(palisade_types::LimitKind::Log) =>
                {
                    Ok(None)
                }
                done => done.map(Some),
            }
        };
        // A claim is kept by the shard of its resource, where the key has no epoch.
        let others = self.client.besides(home).await?.into_iter().map(|shard| (shard, retire(Epoch::MAX)));
        let elsewhere = all_of(others.map(withdraw).collect()).await?;
        at_home.or_else(|error| elsewhere.into_iter().flatten().next().ok_or(error))
    }

    /// Transfers the cluster's leadership to the node `to`, or to any eligible node if `to` is `None`. Use it before
    /// maintenance on the leader.
    ///
    /// The call returns once another node leads, or immediately if `to` already leads. No acknowledged change is lost,
    /// and clients follow the new leader. The request includes the current term, so a retried request does not transfer
    /// leadership twice.
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `NotAVoter` if `to` is not a voter, with `NotHandedOver` if no node took
    /// over within one election timeout, or with `OtherTerm` if leadership went to a different node. Also fails for the
    /// same reasons as [`Client::describe`].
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

    /// Adds a node as a learner, which receives the log but does not vote, and returns the revision of the recorded
    /// action. This is the first step in adding or replacing a node.
    ///
    /// - `node` must be higher than every node ID used before.
    /// - `incarnation` identifies the node's data directory. `palisade member add` also creates that directory.
    /// - `address` is the `HOST:PORT` at which the other nodes reach the node.
    ///
    /// If a member with this incarnation already exists, it keeps its vote and its address changes to `address`.
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `Members` if the membership change is not possible. Also fails for the same
    /// reasons as [`Client::describe`].
    pub async fn add_member(
        &self,
        node: NodeId,
        incarnation: Incarnation,
        address: &str,
        reason: &str,
    ) -> Result<Revision, CallError> {
        let address = name("address", address)?;
        self.client.must_mean_one_log().await?;
        self.act(OperatorAct::AddMember { node, incarnation, address }, reason).await
    }

    /// Promotes the learner `come` to a voter, permanently removes the member `go`, or does both in one step to replace
    /// a node.
    ///
    /// Returns the revision of the recorded action once the change is complete. The call is safe to retry.
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `NotCaughtUp` while the learner is far behind. Returns it with `Members` if
    /// there is no such member, another change is in progress, or no member would be left. Also fails for the same
    /// reasons as [`Client::describe`].
    pub async fn change_voters(
        &self,
        come: Option<NodeId>,
        go: Option<NodeId>,
        reason: &str,
    ) -> Result<Revision, CallError> {
        self.client.must_mean_one_log().await?;
        self.act(OperatorAct::ChangeVoters { come, go }, reason).await
    }

    async fn end(&self, session: SessionId, act: End, reason: &str) -> Result<Revision, CallError> {
        name("reason", reason)?;
        Ok(ending::end_session(&self.client, session, &|part| self.act(act(part), reason)).await?[0].1)
    }

    fn in_shard(&self, shard: ShardId) -> Operator {
        Operator { client: self.client.shard(shard), ..self.clone() }
    }

    async fn act(&self, act: OperatorAct, reason: &str) -> Result<Revision, CallError> {
        let (by, reason) = (self.by.clone(), name("reason", reason)?);
        let request = match self.is_forced {
            true => CallRequest::OperateForced { by, reason, act },
            false => CallRequest::Operate { by, reason, act },
        };
        self.client.operate(request).await
    }
}
