//! Updates to the access policy.

use std::sync::Arc;

use palisade_client_core::CallRequest;
use palisade_types::LogIndex;
use palisade_types::access::{AccessReport, Document};

use crate::cluster::client::Client;
use crate::errors::error::CallError;

impl Client {
    /// Replaces the access policy, and returns the revision of the new policy.
    ///
    /// `if_revision` must be the revision of the current policy, or 0 if there is no policy. This check prevents a
    /// delayed retry from overwriting a newer policy. The call also succeeds if the current policy equals `document`
    /// and was applied under this client's name.
    ///
    /// With several shards, both revisions refer to shard 0. The policy is applied to shard 0 first, and the call
    /// succeeds once all other shards have a copy. After a failure, the shards may have different policies until you
    /// retry. A client returned by [`Client::shard`] changes only its own shard.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use palisade_client::{Document, Rule, Verb};
    ///
    /// let rules = vec![
    ///     Rule::new(&["cn:ops"], &[Verb::Access], &[]),
    ///     Rule::new(&["cn:{team}"], &[Verb::Lock, Verb::Read], &["{team}/"]),
    /// ];
    /// let revision = client.access().await?.value.revision;
    /// client.apply_access(Document::new(rules, Vec::new())?, revision).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `BadRequest` if `if_revision` is not the current revision. Also fails for
    /// the same reasons as [`Client::whoami`].
    pub async fn apply_access(
        &self,
        document: Document,
        if_revision: LogIndex,
    ) -> Result<LogIndex, CallError> {
        let document = Arc::new(document);
        let applied = (self.set_access(document.clone(), if_revision).await?, document);
        self.spread(|first, other| copy(first, other, applied.clone())).await?;
        Ok(applied.0)
    }

    async fn set_access(
        &self,
        document: Arc<Document>,
        if_revision: LogIndex,
    ) -> Result<LogIndex, CallError> {
        self.operate(CallRequest::SetAccess { document, if_revision: Some(if_revision) }).await
    }
}

/// The other shard's revision is read first, so that no document can replace a later one there.
async fn copy(
    first: Client,
    other: Client,
    mut newest: (LogIndex, Arc<Document>),
) -> Result<bool, CallError> {
    let present = other.whoami().await?.value.revision;
    // The document is read only if it is another by now: with its own, the caller may have given up the right to do so.
    if first.whoami().await?.value.revision != newest.0
        && let AccessReport { revision, document: Some((document, _)), .. } = first.access().await?.value
    {
        newest = (revision, document);
    }
    other.set_access(newest.1, present).await?;
    Ok(first.whoami().await?.value.revision == newest.0)
}
