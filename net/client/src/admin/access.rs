//! Updates to the access policy.

use std::sync::Arc;

use palisade_client_core::CallRequest;
use palisade_types::Revision;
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
    /// The cluster keeps its stored tokens, whichever tokens `document` has. To change them, use
    /// [`Client::apply_access_with_tokens`].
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
        if_revision: Revision,
    ) -> Result<Revision, CallError> {
        self.apply_access_with_tokens(document.without_tokens(), if_revision).await
    }

    /// Like [`Client::apply_access`], but also replaces the stored tokens with those of `document`, if it was made by
    /// [`Document::with_tokens`] or read from a cluster that stores tokens. Pass the revision at which you read the
    /// tokens, so that you do not bring back a token that was revoked in the meantime.
    ///
    /// A token that you leave out still works if a node's token file lists it, unless you
    /// [overrule](Document::with_tokens_overruling) its name.
    ///
    /// Do not revoke the token that this client uses. The nodes would disconnect it before all shards have the change.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Client::apply_access`].
    pub async fn apply_access_with_tokens(
        &self,
        document: Document,
        if_revision: Revision,
    ) -> Result<Revision, CallError> {
        let document = Arc::new(document);
        let applied = (self.set_access(document.clone(), if_revision).await?, document);
        self.spread(|first, other| copy(first, other, applied.clone())).await?;
        Ok(applied.0)
    }

    async fn set_access(
        &self,
        document: Arc<Document>,
        if_revision: Revision,
    ) -> Result<Revision, CallError> {
        self.operate(CallRequest::SetAccess { document, if_revision: Some(if_revision) }).await
    }
}

/// The other shard's revision is read first, so that no document can replace a later one there.
async fn copy(
    first: Client,
    other: Client,
    mut newest: (Revision, Arc<Document>),
) -> Result<bool, CallError> {
    let present = other.whoami().await?.value.revision;
    // The stored document has the tokens too. With its own, the caller may have given up the right to read it.
    match first.access().await.map(|answer| answer.value) {
        Ok(AccessReport { revision, document: Some((document, _)), .. }) => newest = (revision, document),
        Err(error) if !error.is_not_allowed() || first.whoami().await?.value.revision != newest.0 => {
            return Err(error);
        }
        _ => {}
    }
    other.set_access(newest.1, present).await?;
    Ok(first.whoami().await?.value.revision == newest.0)
}
