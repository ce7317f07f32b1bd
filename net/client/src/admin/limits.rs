//! Updates to the cluster's limits.

use palisade_client_core::CallRequest;
use palisade_types::{LimitChanges, Revision};

use crate::cluster::client::Client;
use crate::errors::error::{CallError, bad};

impl Client {
    /// Changes the cluster's limits, and returns their new revision.
    ///
    /// The client needs the `access` permission. Lowering a limit does not remove anything that is already in use.
    ///
    /// `if_revision` must be the revision that [`Client::limits`] returns. This check prevents a delayed retry from
    /// undoing a newer change. If the limits already have the requested values, the call succeeds regardless of the
    /// revision.
    ///
    /// With several shards, both revisions refer to shard 0. The limits are applied to shard 0 first, and the call
    /// succeeds once all other shards have a copy. After a failure, the shards may have different limits until you
    /// retry. A client returned by [`Client::shard`] changes only its own shard.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// use palisade_client::{ClusterLimit, LimitChanges};
    ///
    /// let changes = LimitChanges::new([(ClusterLimit::Sessions, 1_000_000)])?;
    /// client.set_limits(changes, client.limits().await?.value.revision).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns [`CallError::Refused`] with `BadRequest` if `if_revision` is not the current revision. Also fails for
    /// the same reasons as [`Client::describe`].
    pub async fn set_limits(
        &self,
        changes: LimitChanges,
        if_revision: Revision,
    ) -> Result<Revision, CallError> {
        let revision = self.operate(CallRequest::SetLimits { changes, if_revision }).await?;
        self.spread(copy).await?;
        Ok(revision)
    }
}

/// The other shard is read first, so that no limits can replace later ones there.
async fn copy(first: Client, other: Client) -> Result<bool, CallError> {
    let present = other.limits().await?.value;
    let newest = first.limits().await?.value;
    let differing = newest.rows.iter().zip(&present.rows).filter(|(new, old)| new.value != old.value);
    let changes = LimitChanges::new(differing.map(|(new, _)| (new.limit, new.value)));
    let changes = changes.map_err(bad)?;
    if changes.iter().next().is_none() {
        return Ok(true);
    }
    other.operate(CallRequest::SetLimits { changes, if_revision: present.revision }).await?;
    Ok(first.limits().await?.value.revision == newest.revision)
}
