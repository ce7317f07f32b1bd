//! Ends all sessions of an owner or of an authenticated name, up to a cutoff that protects their successors.

use std::collections::HashMap;

use palisade_types::caller::ANONYMOUS;
use palisade_types::{ClusterIdentity, Cursor, OperatorAct, Revision, SessionId, SessionRow};

use super::Operator;
use super::ending::{self, Ended, Owner};
use crate::errors::error::{CallError, ReportError, name};

/// The result of [`Operator::report_owner_dead_at`] or [`Operator::evict_name`]. Log it as the record of what was done.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnerReport {
    /// The revision of the cutoff, up to which the report covered sessions. With several shards, the sum of their
    /// revisions.
    pub as_of: Revision,
    /// The sessions that the report ended. Sessions that ended for another reason in the meantime are not included.
    /// With several shards, each part of a session is listed.
    pub ended: Vec<SessionId>,
}

fn outcome(cutoff: &Cursor, ended: Ended, done: Result<(), CallError>) -> Result<OwnerReport, ReportError> {
    let as_of = cutoff.revisions.iter().fold(Revision(0), |sum, (_, revision)| sum.plus(*revision));
    let mut ended: Vec<SessionId> = ended.into_iter().map(|(session, _)| session).collect();
    ended.sort_unstable();
    match done {
        Ok(()) => Ok(OwnerReport { as_of, ended }),
        Err(error) => Err(ReportError { as_of, ended, error }),
    }
}

fn checked<'a>(owner: &'a str, incarnation: Option<&'a str>) -> Result<Owner<'a>, CallError> {
    name("owner", owner)?;
    incarnation.map(|text| name("incarnation", text)).transpose()?;
    Ok(Owner { name: owner, incarnation })
}

impl Operator {
    /// Reads the current revision of each shard, as the cutoff for [`Operator::report_owner_dead_at`].
    ///
    /// Call it once, when you learn that the owner has died. Reuse the cutoff in every retry, so that sessions opened
    /// later are not affected. You can format the cutoff as text and parse it again.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Client::describe`].
    pub async fn cutoff(&self) -> Result<Cursor, CallError> {
        ending::cutoff(&self.client, self.identity().await?).await
    }

    /// Ends every session of `owner` that was opened up to `cutoff` (see [`Operator::cutoff`]). Use it when a host or
    /// pod has died.
    ///
    /// If `incarnation` is given, only sessions with that tag are ended. It is required if the owner has several.
    ///
    /// # Errors
    /// Returns a [`ReportError`] with the cause and the sessions that were ended before the failure. Retrying with the
    /// same cutoff is safe.
    ///
    /// No session is ended if the cause is [`CallError::Namesakes`] or [`CallError::Beyond`], or is `BadRequest` because
    /// the cutoff belongs to another cluster or lacks a shard.
    pub async fn report_owner_dead_at(
        &self,
        owner: &str,
        incarnation: Option<&str>,
        cutoff: &Cursor,
        evidence: &str,
    ) -> Result<OwnerReport, ReportError> {
        let mut ended = Vec::new();
        let done = async {
            let (owner, _) = (checked(owner, incarnation)?, name("evidence", evidence)?);
            let end = |session| self.act(OperatorAct::ReportDead { session }, evidence);
            ending::end_owner((&self.client, self.identity().await?), (owner, cutoff), &end, &mut ended).await
        };
        let done = done.await;
        outcome(cutoff, ended, done)
    }

    /// Evicts every session of an authenticated name, such as `token:reports`, that was opened up to `cutoff` (see
    /// [`Operator::cutoff`]). A session belongs to the first name of the client that opened it.
    ///
    /// The name's reservations up to the cutoff end too. The clients can open new sessions unless the access policy
    /// forbids that.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Operator::report_owner_dead_at`].
    pub async fn evict_name(
        &self,
        name: &str,
        cutoff: &Cursor,
        reason: &str,
    ) -> Result<OwnerReport, ReportError> {
        let mut ended = Vec::new();
        let done = async {
            crate::errors::error::name("reason", reason)?;
            let end = |session| self.act(OperatorAct::Evict { session }, reason);
            ending::end_all(&self.sessions_named(name, cutoff).await?, &end, &mut ended).await?;
            self.end_reservations_of(name, cutoff, reason).await
        };
        let done = done.await;
        outcome(cutoff, ended, done)
    }

    /// Lists the sessions that [`Operator::report_owner_dead_at`] covers.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Operator::report_owner_dead_at`].
    pub async fn sessions_at(
        &self,
        owner: &str,
        incarnation: Option<&str>,
        cutoff: &Cursor,
    ) -> Result<Vec<SessionRow>, CallError> {
        let owner = checked(owner, incarnation)?;
        ending::opened(&self.client, self.identity().await?, cutoff, |row| owner.has(row)).await
    }

    async fn identity(&self) -> Result<ClusterIdentity, CallError> {
        Ok(self.client.members().await?.value.charter.identity())
    }

    async fn sessions_named(&self, wanted: &str, cutoff: &Cursor) -> Result<Vec<SessionId>, CallError> {
        name("name", wanted)?;
        let live =
            ending::opened(&self.client, self.identity().await?, cutoff, |row| !row.quarantined).await?;
        let mut sessions: Vec<_> = live.iter().map(|row| row.session).collect();
        let actors: HashMap<_, _> = self.client.session_actors(&sessions).await?.into_iter().collect();
        sessions.retain(|session| actors.get(session).map_or(ANONYMOUS, |it| it.name.as_str()) == wanted);
        Ok(sessions)
    }
}
