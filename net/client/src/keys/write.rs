//! Lasting keys and guarded writes (`docs/use/keys.md`).

use std::sync::Arc;
use std::time::Duration;

use palisade_types::write::{self, Change, InvalidWrite, Write};
use palisade_types::{Diagnostic, Explain, Fence, Refusal, Revision, Value, explain};

use crate::cluster::client::Client;
use crate::errors::error::CallError;
use crate::locks::guard::Guard;
use crate::sessions::session::{Handle, Session};
use crate::state::command::Work;
use crate::system::random::random;

/// The pause of [`WriteRequest::update`] after a conflict grows to at most this.
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// The error returned by a guarded write. Check [`WriteError::is_in_doubt`] before you retry the write.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WriteError {
    /// A key does not have the expected revision. Nothing was changed.
    Conflict {
        /// The key whose revision did not match.
        key: String,
        /// The key's current revision, or 0 if the key does not exist.
        modified: Revision,
    },
    /// The grant with this fence has ended. Nothing was changed.
    NotHeld(Fence),
    /// The write is invalid, and was not sent.
    #[error(transparent)]
    Invalid(#[from] InvalidWrite),
    /// The reply was lost, and the cluster no longer remembers the result because the session has made too many writes
    /// since. The write may have been applied.
    Forgotten,
    /// The cluster rejected the write, or did not answer.
    Call(CallError),
}

explain!(WriteError {
    Self::Conflict { key, modified } => format!("nothing was written, because {key} {}", has_revision(*modified))
        .hint("read the key again"),
    Self::NotHeld(fence) => format!("nothing was written, because the lock {fence} is no longer held"),
    Self::Invalid(error) => error,
    Self::Forgotten => "the write may have been applied, but its answer was lost".hint("read the keys to find out"),
    Self::Call(error) => with_doubt(error),
});

// `#[from]` would also make the error a source, and reports would then print it twice.
impl From<CallError> for WriteError {
    fn from(error: CallError) -> WriteError {
        WriteError::Call(error)
    }
}

impl CallError {
    /// Returns `true` if a put, delete, note, proclamation or job result may have been applied despite this error.
    pub fn is_in_doubt(&self) -> bool {
        !matches!(self, CallError::Refused(_) | CallError::Name { .. })
    }
}

fn with_doubt(error: &CallError) -> Diagnostic {
    if error.is_in_doubt() { error.context("the write may have been applied") } else { error.explain() }
}

fn has_revision(modified: Revision) -> String {
    if modified.0 == 0 { "does not exist".to_owned() } else { format!("has revision {modified}") }
}

impl WriteError {
    /// Returns `true` if the same write can never succeed. Otherwise, check [`WriteError::is_in_doubt`] before you retry.
    pub fn is_final(&self) -> bool {
        match self {
            WriteError::Conflict { .. } | WriteError::NotHeld(_) | WriteError::Invalid(_) => true,
            WriteError::Forgotten => false,
            WriteError::Call(error) => error.is_final(),
        }
    }

    /// Returns `true` if the write may have been applied despite this error, or may still be. Otherwise no attempt has
    /// taken effect, and none will.
    pub fn is_in_doubt(&self) -> bool {
        match self {
            WriteError::Call(error) => error.is_in_doubt(),
            other => *other == WriteError::Forgotten,
        }
    }
}

#[derive(Clone, Debug)]
enum Condition {
    Revision(String, Revision),
    Held(Fence),
}

#[derive(Clone)]
enum Edit {
    Lasting(Value),
    Ephemeral(Value),
    Delete,
}

/// An atomic write that changes up to 8 keys in one shard. Either all changes are applied or none. Created by
/// [`Session::write`] and [`Guard::write`].
#[derive(Clone)]
#[must_use = "nothing is written until `commit` is called"]
pub struct WriteRequest {
    handle: Arc<Handle>,
    /// Those on locks come first, so that a lost lock is not reported as a conflict.
    conditions: Vec<Condition>,
    edits: Vec<(String, Edit)>,
    /// A lock of the write that is known to be lost.
    lost: Option<Fence>,
}

impl std::fmt::Debug for WriteRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("WriteRequest").field("conditions", &self.conditions).finish_non_exhaustive()
    }
}

impl WriteRequest {
    fn new(handle: &Arc<Handle>) -> WriteRequest {
        WriteRequest { handle: Arc::clone(handle), conditions: Vec::new(), edits: Vec::new(), lost: None }
    }

    fn edit(mut self, key: impl Into<String>, edit: Edit) -> WriteRequest {
        self.edits.push((key.into(), edit));
        self
    }

    /// Sets a lasting key, which persists until it is deleted. A value can be at most 16 KiB.
    pub fn set(self, key: impl Into<String>, value: impl AsRef<[u8]>) -> WriteRequest {
        self.edit(key, Edit::Lasting(value.as_ref().into()))
    }

    /// Sets an ephemeral key, which is deleted when this session ends. See [`Session::put`].
    pub fn ephemeral(self, key: impl Into<String>, value: impl AsRef<[u8]>) -> WriteRequest {
        self.edit(key, Edit::Ephemeral(value.as_ref().into()))
    }

    /// Deletes a key, if it exists. To delete another session's ephemeral key, also use [`WriteRequest::if_revision`].
    pub fn delete(self, key: impl Into<String>) -> WriteRequest {
        self.edit(key, Edit::Delete)
    }

    /// Adds the condition that `key` was last modified at the revision `modified`. `Revision(0)` requires that the key
    /// does not exist.
    pub fn if_revision(mut self, key: impl Into<String>, modified: Revision) -> WriteRequest {
        self.conditions.push(Condition::Revision(key.into(), modified));
        self
    }

    /// Adds the condition that the grant with this fence is still held. The fence may belong to another session.
    pub fn if_held(mut self, fence: &Fence) -> WriteRequest {
        self.conditions.insert(0, Condition::Held(fence.clone()));
        self
    }

    /// Applies the changes, and returns their revision. That revision becomes the `modified` revision of each key that
    /// was set.
    ///
    /// If the future is dropped, the write may still be applied, but not after a later write of this client to
    /// the same shard.
    ///
    /// # Errors
    /// Returns a [`WriteError`]. If the cluster rejects the write, the error contains [`CallError::Refused`] with:
    ///
    /// - `OwnedByOther` if a key belongs to another session.
    /// - `QuotaExceeded` if a limit is reached.
    /// - `BadRequest` if a key exists as the other kind (lasting or ephemeral), or if the keys are in different shards.
    /// - `NotYet` during an upgrade.
    pub async fn commit(self) -> Result<Revision, WriteError> {
        let write = self.encode()?;
        if let Some(fence) = self.lost {
            return Err(WriteError::NotHeld(fence));
        }
        let session = self.handle.opened().handle;
        match self.handle.shared.ask(|reply| Work::GuardedWrite { session, write, reply }).await {
            Ok(Ok(revision)) => Ok(revision),
            Ok(Err(failed)) => Err(match self.conditions.into_iter().nth(failed.guard.into()) {
                Some(Condition::Revision(key, _)) => WriteError::Conflict { key, modified: failed.modified },
                Some(Condition::Held(fence)) => WriteError::NotHeld(fence),
                None => WriteError::Forgotten,
            }),
            Err(CallError::Refused(Refusal::TicketFinished { .. })) => Err(WriteError::Forgotten),
            Err(error) => Err(self.handle.explain(error).into()),
        }
    }

    /// Updates a lasting key by compare-and-set, and returns the new value.
    ///
    /// This method reads the key, passes its value to `change`, and writes the result together with the other changes
    /// of this request. If the key was modified in the meantime, the method starts again, so `change` may be called
    /// several times.
    ///
    /// # Errors
    /// Fails for the same reasons as [`WriteRequest::commit`]. A conflict is returned only for another key, or for a
    /// condition that you added on this key.
    pub async fn update<V: AsRef<[u8]>>(
        self,
        key: &str,
        mut change: impl FnMut(Option<&[u8]>) -> V,
    ) -> Result<V, WriteError> {
        let client = Client::of(Arc::clone(&self.handle.shared));
        let is_ours =
            !self.conditions.iter().any(|it| matches!(it, Condition::Revision(named, _) if named == key));
        let mut pause = Duration::from_millis(1);
        loop {
            let row = client.get(key).await?.value;
            let value = change(row.as_ref().map(|row| &*row.value));
            let write = self.clone().if_revision(key, row.map_or(Revision(0), |row| row.modified));
            match write.set(key, &value).commit().await {
                Err(WriteError::Conflict { key: changed, .. }) if is_ours && changed == key => {}
                result => return result.map(|_| value),
            }
            // Callers that have met in one conflict would otherwise meet in the next.
            let [share] = random().unwrap_or([u8::MAX]);
            self.handle.shared.runtime.sleep(pause * u32::from(share) / 255).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    fn encode(&self) -> Result<Write, InvalidWrite> {
        let guards = self.conditions.iter().map(|condition| match condition {
            Condition::Revision(key, modified) => write::Guard::Revision { key, modified: *modified },
            Condition::Held(fence) => write::Guard::Held { key: fence.key(), epoch: fence.epoch() },
        });
        let changes = self.edits.iter().map(|(key, edit)| match edit {
            Edit::Lasting(value) => Change::Lasting { key, value },
            Edit::Ephemeral(value) => Change::Ephemeral { key, value },
            Edit::Delete => Change::Delete { key },
        });
        Write::new(&guards.collect::<Vec<_>>(), &changes.collect::<Vec<_>>())
    }
}

impl Session {
    /// Starts a write of lasting (persistent) keys. Use it for state that must outlive the session, such as a
    /// checkpoint.
    ///
    /// ```no_run
    /// # async fn example(session: palisade_client::Session) -> Result<(), palisade_client::WriteError> {
    /// let revision = session.write().set("config/mode", "safe").commit().await?;
    /// session.write().if_revision("config/mode", revision).set("config/mode", "fast").commit().await?;
    /// session.write().update("config/log", |old| [old.unwrap_or_default(), b"."].concat()).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn write(&self) -> WriteRequest {
        WriteRequest::new(&self.handle)
    }
}

impl Guard {
    /// Starts a write that the cluster applies only if this lock is still held. A holder that has been replaced cannot
    /// change anything.
    pub fn write(&self) -> WriteRequest {
        // A holder that a close has told to stop may still save its progress.
        let is_lost =
            self.hold_left().is_zero() || self.lost_by_now().is_some_and(|reason| !reason.is_close());
        let write = WriteRequest::new(self.handle()).if_held(self.fence());
        WriteRequest { lost: is_lost.then(|| self.fence().clone()), ..write }
    }
}
