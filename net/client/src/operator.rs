//! What an operator, or an orchestrator, does to sessions and locks of others.

use palisade_client_core::CallRequest;
use palisade_types::{
    Epoch, Incarnation, LogIndex, Name, NodeId, OperatorAct, Refusal, Reply, SessionId, SessionRow, Term,
};
use tokio::task::JoinSet;

use crate::client::{Client, unexpected};
use crate::error::{CallError, ReportError, name};

/// Rows of a page of the sessions that a report looks through.
const PAGE_ROWS: u32 = 1_000;
/// How many terms an order to hand over goes after.
const TERMS_TRIED: u32 = 3;
/// Reports under way at once.
const REPORTS_AT_ONCE: usize = 64;

/// Administrative actions on sessions, locks and members, for orchestrators and operator tools. Made by
/// [`Client::operator`].
///
/// Every action is recorded with its author and reason ([`Client::operator_acts`]). Actions name a session by
/// id or a grant by epoch, so a retry never hits a successor.
///
/// ```no_run
/// # async fn example(client: palisade_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// let operator = client.operator("node-controller")?;
/// let as_of = operator.as_of().await?;
/// // Keep `as_of` where a crash does not reach it, and the report can be repeated until it succeeds.
/// let report = operator.report_owner_dead("worker-3", Some("pod-7f"), as_of, "the pod is gone").await?;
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

/// The result of [`Operator::report_owner_dead`]. Log it as the record of what the report did.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerReport {
    /// Only sessions opened up to this revision were meant. Pass it to a repeated report, so that a restarted owner
    /// is spared.
    pub as_of: LogIndex,
    /// The sessions that the report ended. Those that ended otherwise meanwhile are not among them.
    pub ended: Vec<SessionId>,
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
    /// # Errors
    /// [`CallError::Refused`] with `SessionEnded` when it ended otherwise, with `QuotaExceeded` when the
    /// log is full and no such session lives; as [`Client::describe`].
    pub async fn report_dead(&self, session: SessionId, evidence: &str) -> Result<LogIndex, CallError> {
        self.act(OperatorAct::ReportDead { session }, evidence).await
    }

    /// Reads the current revision, the cutoff for [`Operator::report_owner_dead`]. Call it once when you
    /// learn of the death. Reuse the value in every retry, so that sessions opened later are spared.
    ///
    /// # Errors
    /// As [`Client::describe`].
    pub async fn as_of(&self) -> Result<LogIndex, CallError> {
        Ok(self.client.sessions(None, 1).await?.read.revision)
    }

    /// Ends every session of `owner` opened up to `as_of` (see [`Operator::as_of`]). Use it when a host or
    /// pod has died. If `incarnation` is given, only sessions with that tag end.
    ///
    /// # Errors
    /// [`ReportError`]: what went wrong, and which sessions were ended before; with
    /// [`CallError::Beyond`] when `as_of` is beyond the end of the log, and none were. Repeating the
    /// report with its `as_of` is harmless.
    pub async fn report_owner_dead(
        &self,
        owner: &str,
        incarnation: Option<&str>,
        as_of: LogIndex,
        evidence: &str,
    ) -> Result<OwnerReport, ReportError> {
        let meant = async {
            name("evidence", evidence)?;
            self.sessions_of(owner, incarnation, as_of).await
        };
        let (mut ended, meant) = (Vec::new(), meant.await);
        let done = match meant {
            Ok(meant) => {
                let meant = meant.into_iter().map(|row| row.session).collect();
                self.report_all(meant, evidence, &mut ended).await
            }
            Err(error) => Err(error),
        };
        ended.sort_unstable();
        match done {
            Ok(()) => Ok(OwnerReport { as_of, ended }),
            Err(error) => Err(ReportError { as_of, ended, error }),
        }
    }

    /// Previews the sessions that [`Operator::report_owner_dead`] would end. Check it before a report without
    /// `incarnation`, which may cover several runs of the owner.
    ///
    /// # Errors
    /// [`CallError::Beyond`] when `as_of` is beyond the end of the log; as [`Client::describe`].
    pub async fn sessions_of(
        &self,
        owner: &str,
        incarnation: Option<&str>,
        as_of: LogIndex,
    ) -> Result<Vec<SessionRow>, CallError> {
        name("owner", owner)?;
        incarnation.map(|text| name("incarnation", text)).transpose()?;
        let is_meant = |row: &&SessionRow| {
            row.session.opened <= as_of
                && row.owner.as_deref() == Some(owner)
                && incarnation.is_none_or(|text| row.incarnation.as_deref() == Some(text))
        };
        let (mut after, mut meant) = (None, Vec::new());
        loop {
            let page = self.client.sessions(after, PAGE_ROWS).await?;
            if as_of > page.read.revision {
                return Err(CallError::Beyond { asked: as_of, end: page.read.revision });
            }
            meant.extend(page.rows.iter().filter(is_meant).cloned());
            after = page.rows.last().map(|row| row.session);
            // Sessions stand in the order of their opening: behind the limit nobody is meant.
            if !page.more || after.is_none_or(|last| last.opened > as_of) {
                return Ok(meant);
            }
        }
    }

    /// Reports these sessions dead and notes those it has ended. After a failure no further one is begun.
    async fn report_all(
        &self,
        sessions: Vec<SessionId>,
        evidence: &str,
        ended: &mut Vec<SessionId>,
    ) -> Result<(), CallError> {
        let (mut reports, mut failed) = (JoinSet::new(), None);
        let mut left = sessions.into_iter();
        loop {
            let room = if failed.is_none() { REPORTS_AT_ONCE.saturating_sub(reports.len()) } else { 0 };
            for session in left.by_ref().take(room) {
                let (operator, evidence) = (self.clone(), evidence.to_owned());
                reports.spawn(async move { (session, operator.report_dead(session, &evidence).await) });
            }
            let Some(done) = reports.join_next().await else { break };
            let Ok((session, result)) = done else {
                failed.get_or_insert(CallError::Stopped);
                continue;
            };
            match result {
                Ok(_) => ended.push(session),
                Err(CallError::Refused(Refusal::SessionEnded { .. })) => {}
                Err(error) => {
                    failed.get_or_insert(error);
                }
            }
        }
        failed.map_or(Ok(()), Err)
    }

    /// Ends a session whose owner may be alive, for example a stuck one. The owner is told, and loses all it
    /// holds. Returns the revision of the recorded action.
    ///
    /// # Errors
    /// As [`Operator::report_dead`].
    pub async fn evict(&self, session: SessionId, reason: &str) -> Result<LogIndex, CallError> {
        self.act(OperatorAct::Evict { session }, reason).await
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
    /// class.
    ///
    /// `epoch` must be that of its last grant, which [`Client::describe`] shows. The next grant still gets a
    /// higher epoch. Returns the revision of the recorded action.
    ///
    /// # Errors
    /// [`CallError::Refused`] with `InUse`, or with `NotAtEpoch` when there is no record or a later one,
    /// and it was not this action that forgot it; as [`Client::describe`].
    pub async fn retire(&self, key: &str, epoch: Epoch, reason: &str) -> Result<LogIndex, CallError> {
        self.act(OperatorAct::Retire { key: name("key", key)?, epoch }, reason).await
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
        self.act(OperatorAct::ChangeVoters { come, go }, reason).await
    }

    async fn act(&self, act: OperatorAct, reason: &str) -> Result<LogIndex, CallError> {
        let request = CallRequest::Operate { by: self.by.clone(), reason: name("reason", reason)?, act };
        match self.client.call(request).await? {
            Reply::OperatorDone { action } => Ok(action),
            other => Err(unexpected(&other)),
        }
    }
}
