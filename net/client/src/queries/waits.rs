//! Explains why a key is busy, and finds deadlocks.

use palisade_client_core::waits::{WaitGraph, Why};
use palisade_types::ShardId;

use crate::cluster::client::Client;
use crate::errors::error::{CallError, name};
use crate::views::{self, Answer};

impl Client {
    /// Explains why a key is busy: who holds the key, what that holder waits for, and so on.
    ///
    /// The search follows waits across shards and nested commands, but only through keys that this client may read. If
    /// a shard other than the key's shard does not answer, the call succeeds and sets [`Why::more`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::note`].
    pub async fn why(&self, key: &str) -> Result<Answer<Why>, CallError> {
        let key = name("key", key)?;
        let Answer { value, read } = self.shared.runtime.with_timers(views::waits(self, Some(&key))).await?;
        Ok(Answer { value: value.why(&key), read })
    }

    /// Reads all waits for the keys that this client may read. Call [`WaitGraph::deadlocks`] on the result to find
    /// deadlocks.
    ///
    /// # Errors
    /// Fails if any shard does not answer. Also fails for the same reasons as [`Client::note`].
    pub async fn waits(&self) -> Result<Answer<WaitGraph>, CallError> {
        views::waits(self, None).await
    }

    /// Reads the waits in the given shards only. Use it instead of [`Client::waits`] while other shards are down.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::note`].
    pub async fn waits_in(&self, shards: &[ShardId]) -> Result<Answer<WaitGraph>, CallError> {
        views::waits_in(self, shards, None).await
    }
}
