//! The client's reads. Their consistency level is a property of the client: see `readers`.

use palisade_client_core::{Leader, Query};
use palisade_types::access::AccessReport;
use palisade_types::actions::ActionRow;
use palisade_types::findings::{FoundLock, JobResult, LockState, SessionKeys, SessionPart};
use palisade_types::reply::ClusterReport;
use palisade_types::{
    Actor, Class, Description, Epoch, Fence, Key, LimitsReport, LockRow, Name, Note, NoteRow, OperatorRow,
    PoolRow, Refusal, ResourceRow, Revision, SessionId, SessionRow, SlotRun, ValueRow,
};

use crate::cluster::client::Client;
use crate::errors::error::{CallError, name};
use crate::queries::scatter::all_of;
use crate::views::{self, Answer, Page, Source};

impl Client {
    /// Reads a key's holders, waiters and recent history, for example to find out why a request waits. The leader
    /// answers, and the read is linearizable.
    ///
    /// # Errors
    /// Returns [`CallError::Unavailable`] during an outage, [`CallError::Name`] if an argument is not a valid name, and
    /// [`CallError::Refused`] if the cluster rejects the request.
    pub async fn describe(&self, key: &str) -> Result<Answer<Description>, CallError> {
        self.fetch(Query::Describe { key: name("key", key)? }).await
    }

    /// Lists one page of the lock keys that have a record, in key order. The leader answers, and the read is
    /// linearizable.
    ///
    /// The page starts after the key `after`. It contains at most `rows` rows, and never more than 1,000.
    ///
    /// With several shards, every listing queries all shards, and fails if any shard does not answer. The exception is
    /// a listing by a prefix that contains a complete `{tag}`, which queries only one shard. The shards are not read at
    /// the same instant, and the page's revision is the sum of their revisions.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), palisade_client::CallError> {
    /// let mut after = None;
    /// loop {
    ///     let page = client.locks(after.as_deref(), 1000).await?;
    ///     for row in &page.rows {
    ///         println!("{} {}", row.key, row.epoch);
    ///     }
    ///     match page.rows.last() {
    ///         Some(last) if page.more => after = Some(last.key.to_string()),
    ///         _ => return Ok(()),
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::describe`].
    pub async fn locks(&self, after: Option<&str>, rows: u32) -> Result<Page<LockRow>, CallError> {
        let after = after.map(|key| name("key", key)).transpose()?;
        self.fetch(Query::ListLocks { after, rows }).await
    }

    /// Reads this client's authenticated names and the revision of the access policy. The call needs no permission, so
    /// you can use it to check credentials.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::describe`].
    pub async fn whoami(&self) -> Result<Answer<AccessReport>, CallError> {
        self.fetch(Query::WhoAmI).await
    }

    /// Reads the current limits and their usage. Limits apply to each shard separately. This call reads shard 0, unless
    /// [`Client::shard`] selects another shard.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::whoami`].
    pub async fn limits(&self) -> Result<Answer<LimitsReport>, CallError> {
        self.fetch(Query::Limits).await
    }

    /// Reads the access policy, its revision, and this client's authenticated names.
    ///
    /// The client needs the `access` permission. This call and [`Client::whoami`] read shard 0, unless
    /// [`Client::shard`] selects another shard.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::whoami`].
    pub async fn access(&self) -> Result<Answer<AccessReport>, CallError> {
        self.fetch(Query::Access).await
    }

    /// Reads the authenticated names of the holders and waiters that [`Client::describe`] shows. Anonymous sessions are
    /// omitted.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::whoami`].
    pub async fn key_actors(&self, key: &str) -> Result<Answer<Vec<(SessionId, Actor)>>, CallError> {
        self.fetch(Query::KeyActors { key: name("key", key)? }).await
    }

    /// Reads the authenticated names of the given sessions. Anonymous and unknown sessions are omitted.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::whoami`].
    pub async fn session_actors(&self, sessions: &[SessionId]) -> Result<Vec<(SessionId, Actor)>, CallError> {
        views::actors(self, sessions).await
    }

    /// Lists one page of the live sessions, for example to find a session to evict. Paging works as in
    /// [`Client::locks`].
    ///
    /// With several shards, each part of a session has its own row, and the rows are ordered by shard.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::describe`].
    pub async fn sessions(&self, after: Option<SessionId>, rows: u32) -> Result<Page<SessionRow>, CallError> {
        self.fetch(Query::ListSessions { after, rows }).await
    }

    /// Lists up to 1,000 locks under `prefix` that have waiters, longest wait first. Elections are not listed.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::note`].
    pub async fn longest_waits(&self, prefix: &str, rows: u32) -> Result<Page<FoundLock>, CallError> {
        let (prefix, _) = range(prefix, None)?;
        self.fetch(Query::FindLocks { state: LockState::Awaited, prefix, rows }).await
    }

    /// Like [`Client::operator_acts`], but also lists the last 1,000 pauses, resumes, drains and undrains. A cluster
    /// records these from cluster version 8 on. From cluster version 11 on, the last 1,000 changes of the access policy
    /// and the limits are listed too.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::describe`].
    pub async fn actions(&self, after: Revision, rows: u32) -> Result<Page<ActionRow>, CallError> {
        self.fetch(Query::ListAllActions { after, rows }).await
    }

    /// Lists one page of the operator actions after a revision, oldest first. Paging works as in [`Client::locks`].
    ///
    /// The cluster keeps the last 1,000 actions. Pass `Revision(0)` to start at the oldest. Each shard has its own
    /// list, so with several shards you must select one with [`Client::shard`]. To include pauses and drains, use
    /// [`Client::actions`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::describe`].
    pub async fn operator_acts(&self, after: Revision, rows: u32) -> Result<Page<OperatorRow>, CallError> {
        self.fetch(Query::ListOperatorActs { after, rows }).await
    }

    /// Lists one page of the resources that locks name, each with the keys that protect it. Paging works as in
    /// [`Client::locks`].
    ///
    /// Set `conflicts` to list only resources with more than one key. Locks on those keys do not exclude each other.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::describe`].
    pub async fn resources(
        &self,
        conflicts: bool,
        after: Option<&str>,
        rows: u32,
    ) -> Result<Page<ResourceRow>, CallError> {
        let after = after.map(|resource| name("resource", resource)).transpose()?;
        self.fetch(Query::ListResources { conflicts, after, rows }).await
    }

    /// Lists the cluster's members, whether each one votes, and how far each one lags. Check the list before you change
    /// the membership.
    ///
    /// The leader answers, and the read is linearizable. Like [`Client::status`], this queries one shard.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::describe`].
    pub async fn members(&self) -> Result<Answer<ClusterReport>, CallError> {
        self.fetch(Query::Members).await
    }

    /// Reads the value of an ephemeral or lasting key, such as a service's address. The read is linearizable.
    ///
    /// An ephemeral key may briefly outlive its session. In that case, the row has `ending` set.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// if let Some(row) = client.get("services/web/3").await?.value {
    ///     println!("at {}", String::from_utf8_lossy(&row.value));
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::describe`].
    pub async fn get(&self, key: &str) -> Result<Answer<Option<ValueRow>>, CallError> {
        self.fetch(Query::Get { key: name("key", key)? }).await
    }

    /// Reads one page of the ephemeral and lasting keys under `prefix` (empty for all). Use it when [`Client::list`]
    /// would return too much. Paging works as in [`Client::locks`], but large values can shorten a page.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::describe`].
    pub async fn values(
        &self,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
    ) -> Result<Page<ValueRow>, CallError> {
        let (prefix, after) = range(prefix, after)?;
        self.fetch(Query::ListValues { prefix, after, rows }).await
    }

    /// Reads the note of a key. Use it to see a holder's progress without taking the lock.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::describe`].
    pub async fn note(&self, key: &str) -> Result<Answer<Option<Note>>, CallError> {
        self.fetch(Query::GetNote { key: name("key", key)? }).await
    }

    /// Lists one page of the notes under `prefix`, starting after the key `after`. Use it to find notes to remove.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::note`].
    pub async fn notes(
        &self,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
    ) -> Result<Page<NoteRow>, CallError> {
        let (prefix, after) = range(prefix, after)?;
        self.fetch(Query::ListNotes { prefix, after, rows }).await
    }

    /// Lists one page of a job's slots, newest run first, starting below the epoch `before`. Use it to check that a
    /// slot succeeded. The page is empty if the key is not a job.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::note`].
    pub async fn runs(
        &self,
        key: &str,
        before: Option<Epoch>,
        rows: u32,
    ) -> Result<Page<SlotRun>, CallError> {
        self.fetch(Query::ListRuns { key: name("key", key)?, before, rows }).await
    }

    /// Lists one page of the jobs under `prefix`, each with its newest run, starting after the key `after`.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::note`].
    pub async fn jobs(
        &self,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
    ) -> Result<Page<SlotRun>, CallError> {
        let (prefix, after) = range(prefix, after)?;
        self.fetch(Query::ListJobs { prefix, after, rows }).await
    }

    /// Lists one page of the jobs under `prefix`, each with its last success, its failure and its pause, starting after
    /// the key `after`. Use it to find jobs that need attention.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::note`].
    pub async fn job_results(
        &self,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
    ) -> Result<Page<JobResult>, CallError> {
        let (prefix, after) = range(prefix, after)?;
        self.fetch(Query::ListJobResults { failed: false, prefix, after, rows }).await
    }

    /// Reads the keys that a session holds, waits for and has put, or the reason why the session ended.
    ///
    /// The client needs the `read` permission for all keys. With several shards, the result covers one part of the
    /// session. Use [`Client::session_parts`] to find the other parts.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::note`].
    pub async fn session_keys(&self, session: SessionId) -> Result<Answer<SessionKeys>, CallError> {
        self.fetch(Query::DescribeSession { session }).await
    }

    /// Lists the IDs of all parts of a session, starting with the given ID. A session has one part in each shard that
    /// it has used.
    ///
    /// Parts that have ended are included for as long as the cluster remembers them. With several shards, the client
    /// needs the `operate` permission for all keys.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::describe`].
    pub async fn session_parts(&self, session: SessionId) -> Result<Vec<SessionId>, CallError> {
        let (others, mut parts) = (self.besides(session.shard).await?, vec![session]);
        if (1..self.shards().await? as usize).contains(&others.len())
            && let Some(SessionPart { token, .. }) = views::part_by_id(self, session).await?
        {
            let found = others.into_iter().map(|shard| views::part_by_token(self, shard, token));
            parts.extend(all_of(found.collect()).await?.into_iter().flatten());
        }
        Ok(parts)
    }

    /// Reads a pool's size and usage, or returns `None` if the key is not a pool. The permission to lock the key is
    /// sufficient.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::note`].
    pub async fn pool(&self, key: &str) -> Result<Answer<Option<PoolRow>>, CallError> {
        let Page { mut rows, read, .. } = self.fetch(Query::Pool { key: name("key", key)? }).await?;
        Ok(Answer { value: rows.pop(), read })
    }

    /// Lists one page of the pools under `prefix`, starting after the key `after`. Use it to find pools that are too
    /// small.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::note`].
    pub async fn pools(
        &self,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
    ) -> Result<Page<PoolRow>, CallError> {
        let (prefix, after) = range(prefix, after)?;
        self.fetch(Query::ListPools { prefix, after, rows }).await
    }

    /// Looks up the current leader of an election, if any. To follow changes, use [`Client::observe`].
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `ClassMismatch` if the key is a lock. Also fails for the same reasons as
    /// [`Client::describe`].
    pub async fn leader(&self, election: &str) -> Result<Answer<Option<Leader>>, CallError> {
        let Answer { read, value } = self.describe(election).await?;
        Ok(Answer { read, value: leader_of(value)? })
    }
}

/// Checks the prefix of a listing, and the key behind which it goes on.
pub(crate) fn range(prefix: &str, after: Option<&str>) -> Result<(Option<Name>, Option<Key>), CallError> {
    let prefix = Some(prefix).filter(|text| !text.is_empty());
    let prefix = prefix.map(|text| name("prefix", text)).transpose()?;
    let after = after.map(|key| name("key", key)).transpose()?;
    Ok((prefix, after))
}

/// Who leads the election that this describes.
fn leader_of(seen: Description) -> Result<Option<Leader>, CallError> {
    match seen.class {
        Some(Class::Election) | None => {}
        Some(has) => return Err(CallError::Refused(Refusal::ClassMismatch { has })),
    }
    let Some((holder, value)) = seen.holders.into_iter().next().zip(seen.value) else { return Ok(None) };
    let Ok(fence) = Fence::new(seen.key, holder.epoch, holder.epoch) else { return Ok(None) };
    Ok(Some(Leader { value, session: holder.session, owner: holder.owner, fence }))
}
