//! The reads of a client. How new their answers must be is a property of the client: see `readers`.

use palisade_client_core::{Leader, Query};
use palisade_types::access::AccessReport;
use palisade_types::findings::{JobResult, SessionKeys, SessionPart};
use palisade_types::reply::{ClusterReport, ReadMark};
use palisade_types::{
    Actor, Class, Description, Epoch, Fence, Key, LimitsReport, LockRow, LogIndex, Name, Note, NoteRow,
    OperatorRow, PoolRow, Refusal, Reply, ResourceRow, SessionId, SessionRow, SlotRun, ValueRow,
};

use crate::client::{Client, unexpected};
use crate::error::{CallError, name};
use crate::scatter::all_of;

/// The result of a read, with a mark that tells you how fresh it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer<T> {
    /// What was asked for. Most callers need only this.
    pub value: T,
    /// The consistency it has, and the revision it describes. Use it to tell which of two answers is newer.
    pub read: ReadMark,
}

/// One page of a listing such as [`Client::locks`]. Read page after page to see everything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// The rows, in order. The last one tells you where the next page starts.
    pub rows: Vec<T>,
    /// More rows follow. To get them, call again with `after` set from the last row.
    pub more: bool,
    /// The consistency of this page, and the revision it describes. Pages of one listing are read
    /// one after the other and may describe different revisions.
    pub read: ReadMark,
}

impl Client {
    /// Reads a key's holders, waiters and recent history, for example to find out why an acquire waits. The
    /// leader answers, and the read is linearizable.
    ///
    /// # Errors
    /// [`CallError::Unavailable`], [`CallError::Name`], [`CallError::Refused`].
    pub async fn describe(&self, key: &str) -> Result<Answer<Description>, CallError> {
        let query = Query::Describe { key: name("key", key)? };
        match self.query(query).await? {
            Reply::Described { read, description } => Ok(Answer { value: *description, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Lists the lock keys that have a record, for an overview of what is held. Returns the keys after
    /// `after`, in order: at most `rows`, and at most 1,000. The leader answers, and the read is
    /// linearizable.
    ///
    /// With several shards, every listing asks all of them and fails if one does not answer. Only a prefix with a whole
    /// `{tag}` needs one. The revision is the sum of theirs, and they are not read at one moment.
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
    /// As [`Client::describe`].
    pub async fn locks(&self, after: Option<&str>, rows: u32) -> Result<Page<LockRow>, CallError> {
        let after = after.map(|key| name("key", key)).transpose()?;
        match self.gather(Query::ListLocks { after, rows }).await? {
            Reply::Locks { read, rows, more } => Ok(Page { rows, more, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads this client's names and the revision of the access document. It needs no right, so use it to check
    /// credentials.
    ///
    /// # Errors
    /// As [`Client::describe`]; [`CallError::Refused`] with `NotYet` from a node of an older release.
    pub async fn whoami(&self) -> Result<Answer<AccessReport>, CallError> {
        match self.query(Query::WhoAmI).await? {
            Reply::Access { read, report } => Ok(Answer { value: *report, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads the limits in force, and how much of each is in use. They count in each shard by itself: this reads shard 0,
    /// unless [`Client::shard`] names another.
    ///
    /// # Errors
    /// As [`Client::whoami`].
    pub async fn limits(&self) -> Result<Answer<LimitsReport>, CallError> {
        match self.query(Query::Limits).await? {
            Reply::Limits { read, report } => Ok(Answer { value: *report, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Like [`Client::whoami`], but also reads the access document. It needs the right `access`. Both are about
    /// shard 0, unless [`Client::shard`] names another.
    ///
    /// # Errors
    /// As [`Client::whoami`].
    pub async fn access(&self) -> Result<Answer<AccessReport>, CallError> {
        match self.query(Query::Access).await? {
            Reply::Access { read, report } => Ok(Answer { value: *report, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads the proved names of the holders and waiters that [`Client::describe`] shows. Anonymous sessions have no row.
    ///
    /// # Errors
    /// As [`Client::whoami`].
    pub async fn key_actors(&self, key: &str) -> Result<Answer<Vec<(SessionId, Actor)>>, CallError> {
        match self.query(Query::KeyActors { key: name("key", key)? }).await? {
            Reply::Actors { read, rows } => Ok(Answer { value: rows, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads the proved names of sessions, such as those of [`Client::sessions`]. Anonymous and unknown ones have no row.
    ///
    /// # Errors
    /// As [`Client::whoami`].
    pub async fn session_actors(&self, sessions: &[SessionId]) -> Result<Vec<(SessionId, Actor)>, CallError> {
        let mut all = Vec::new();
        for sessions in sessions.chunks(palisade_wire::RENEW_SESSIONS_MAX).map(Vec::from) {
            match self.gather(Query::SessionActors { sessions }).await? {
                Reply::Actors { rows, .. } => all.extend(rows),
                other => return Err(unexpected(&other)),
            }
        }
        Ok(all)
    }

    /// Lists the live sessions, for example to find one to evict. Paging works as in [`Client::locks`]. With several
    /// shards each part of a session has a row, shard after shard.
    ///
    /// # Errors
    /// As [`Client::describe`].
    pub async fn sessions(&self, after: Option<SessionId>, rows: u32) -> Result<Page<SessionRow>, CallError> {
        match self.gather(Query::ListSessions { after, rows }).await? {
            Reply::Sessions { read, rows, more } => Ok(Page { rows, more, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Lists the operator actions after a revision, oldest first, for an audit. The last 1,000 are kept, and
    /// `LogIndex(0)` starts at the oldest. Paging works as in [`Client::locks`]. Each shard has its own: with several, name
    /// one with [`Client::shard`].
    ///
    /// # Errors
    /// As [`Client::describe`].
    pub async fn operator_acts(&self, after: LogIndex, rows: u32) -> Result<Page<OperatorRow>, CallError> {
        match self.gather(Query::ListOperatorActs { after, rows }).await? {
            Reply::OperatorActs { read, rows, more } => Ok(Page { rows, more, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Lists the resources that locks name, each with the keys that protect it.
    ///
    /// Set `conflicts` to list only resources with more than one key: those locks do not exclude each other.
    /// Paging works as in [`Client::locks`].
    ///
    /// # Errors
    /// As [`Client::describe`].
    pub async fn resources(
        &self,
        conflicts: bool,
        after: Option<&str>,
        rows: u32,
    ) -> Result<Page<ResourceRow>, CallError> {
        let after = after.map(|resource| name("resource", resource)).transpose()?;
        match self.gather(Query::ListResources { conflicts, after, rows }).await? {
            Reply::Resources { read, rows, more } => Ok(Page { rows, more, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Lists the cluster's members, whether they vote and how far they lag. Check it before you change the
    /// membership. The leader answers, and the read is linearizable. It is about one shard, as [`Client::status`] is.
    ///
    /// # Errors
    /// As [`Client::describe`].
    pub async fn members(&self) -> Result<Answer<ClusterReport>, CallError> {
        match self.query(Query::Members).await? {
            Reply::Members { read, report } => Ok(Answer { value: *report, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Looks up one key, such as a service's address. The read is linearizable. A key may briefly
    /// outlive its session; its row then has `ending` set.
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
    /// As [`Client::describe`].
    pub async fn get(&self, key: &str) -> Result<Answer<Option<ValueRow>>, CallError> {
        match self.query(Query::Get { key: name("key", key)? }).await? {
            Reply::Value { read, row } => Ok(Answer { value: row.map(|row| *row), read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads one page of the ephemeral and lasting keys under `prefix` (empty for all). Use it when [`Client::list`]
    /// would return too much. Paging works as in [`Client::locks`], but large values can shorten a page.
    ///
    /// # Errors
    /// As [`Client::describe`].
    pub async fn values(
        &self,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
    ) -> Result<Page<ValueRow>, CallError> {
        let (prefix, after) = range(prefix, after)?;
        match self.gather(Query::ListValues { prefix, after, rows }).await? {
            Reply::Values { read, rows, more } => Ok(Page { rows, more, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads the note of a key. Use it to see a holder's progress without taking the lock.
    ///
    /// # Errors
    /// As [`Client::describe`]; [`CallError::Refused`] with `NotYet` from a node of an older release.
    pub async fn note(&self, key: &str) -> Result<Answer<Option<Note>>, CallError> {
        let query = Query::GetNote { key: name("key", key)? };
        match self.query(query).await? {
            Reply::Note { read, note } => Ok(Answer { value: note, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads one page of the notes under `prefix`, from behind the key `after`. Use it to find notes to remove.
    ///
    /// # Errors
    /// As [`Client::note`].
    pub async fn notes(
        &self,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
    ) -> Result<Page<NoteRow>, CallError> {
        let (prefix, after) = range(prefix, after)?;
        let query = Query::ListNotes { prefix, after, rows };
        match self.gather(query).await? {
            Reply::Notes { read, rows, more } => Ok(Page { rows, more, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads one page of a job's slots, newest run first, from below the epoch `before`. Use it to check that a slot
    /// succeeded. A key that is no job has none.
    ///
    /// # Errors
    /// As [`Client::note`].
    pub async fn runs(
        &self,
        key: &str,
        before: Option<Epoch>,
        rows: u32,
    ) -> Result<Page<SlotRun>, CallError> {
        let query = Query::ListRuns { key: name("key", key)?, before, rows };
        match self.query(query).await? {
            Reply::Runs { read, rows, more } => Ok(Page { rows, more, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads one page of the jobs under `prefix`, from behind the key `after`, each with its newest run.
    ///
    /// # Errors
    /// As [`Client::note`].
    pub async fn jobs(
        &self,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
    ) -> Result<Page<SlotRun>, CallError> {
        let (prefix, after) = range(prefix, after)?;
        let query = Query::ListJobs { prefix, after, rows };
        match self.gather(query).await? {
            Reply::Runs { read, rows, more } => Ok(Page { rows, more, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// As [`Client::jobs`], with the last success, the failure and the pause of each job. Use it to find jobs that need
    /// attention.
    ///
    /// # Errors
    /// As [`Client::note`].
    pub async fn job_results(
        &self,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
    ) -> Result<Page<JobResult>, CallError> {
        let (prefix, after) = range(prefix, after)?;
        match self.gather(Query::ListJobResults { failed: false, prefix, after, rows }).await? {
            Reply::JobResults { read, rows, more } => Ok(Page { rows, more, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads what a session holds, awaits and has put, or why it has ended. It needs `read` for all keys.
    /// With several shards that is one part of the session: [`Client::session_parts`] finds the others.
    ///
    /// # Errors
    /// As [`Client::note`].
    pub async fn session_keys(&self, session: SessionId) -> Result<Answer<SessionKeys>, CallError> {
        match self.query(Query::DescribeSession { session }).await? {
            Reply::SessionKeys { read, keys } => Ok(Answer { value: *keys, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Finds the parts of a session, which has one in each shard that it has used. The given one is the first. Parts
    /// that have ended are among them while that is remembered. With several shards it needs `operate` on all keys.
    ///
    /// # Errors
    /// As [`Client::describe`].
    pub async fn session_parts(&self, session: SessionId) -> Result<Vec<SessionId>, CallError> {
        let (shards, mut parts) = (self.reach().await?, vec![session]);
        if shards.len() > 1
            && shards.contains(&session.shard)
            && let Some(SessionPart { token, .. }) =
                self.part(session.shard, Query::PartById { session }).await?
        {
            let others = shards.into_iter().filter(|shard| *shard != session.shard);
            let found =
                all_of(others.map(|shard| self.part(shard, Query::PartByToken { token })).collect()).await?;
            parts.extend(found.into_iter().flatten().map(|part| part.session));
        }
        Ok(parts)
    }

    /// Reads the size of a pool, and how much of it is in use; `None` if the key is no pool. The right to lock it is
    /// enough.
    ///
    /// # Errors
    /// As [`Client::note`].
    pub async fn pool(&self, key: &str) -> Result<Answer<Option<PoolRow>>, CallError> {
        match self.query(Query::Pool { key: name("key", key)? }).await? {
            Reply::Pools { read, mut rows, .. } => Ok(Answer { value: rows.pop(), read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Reads one page of the pools under `prefix`, from behind the key `after`. Use it to find pools that are too small.
    ///
    /// # Errors
    /// As [`Client::note`].
    pub async fn pools(
        &self,
        prefix: &str,
        after: Option<&str>,
        rows: u32,
    ) -> Result<Page<PoolRow>, CallError> {
        let (prefix, after) = range(prefix, after)?;
        match self.gather(Query::ListPools { prefix, after, rows }).await? {
            Reply::Pools { read, rows, more } => Ok(Page { rows, more, read }),
            other => Err(unexpected(&other)),
        }
    }

    /// Looks up the current leader of an election, if any. To follow changes, use [`Client::observe`].
    ///
    /// # Errors
    /// As any read; [`CallError::Refused`] with `ClassMismatch` when the key is a lock.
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
