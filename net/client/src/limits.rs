//! The limits of the cluster.

use palisade_client_core::CallRequest;
use palisade_types::{LimitChanges, LogIndex};

use crate::client::Client;
use crate::error::CallError;
use crate::scatter::bad;

impl Client {
    /// Changes limits, and returns their new revision. It needs the right `access`. A lower limit takes nothing away
    /// that is in use.
    ///
    /// `if_revision` is that of [`Client::limits`]. It keeps a delayed repetition from undoing a later change. If the
    /// values are in force already, the call succeeds whatever the revision.
    ///
    /// With several shards, both revisions are those of shard 0. It decides, and the call succeeds when all others have its
    /// limits. After a failure they may differ until the call is repeated. A client that names a shard changes only that.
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
    /// [`CallError::Refused`] with `BadRequest` when the revision is another, or with `NotYet` below version 6 of the
    /// cluster; as [`Client::describe`].
    pub async fn set_limits(
        &self,
        changes: LimitChanges,
        if_revision: LogIndex,
    ) -> Result<LogIndex, CallError> {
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
    let changes = changes.map_err(|error| bad(error.to_string()))?;
    if changes.iter().next().is_none() {
        return Ok(true);
    }
    other.operate(CallRequest::SetLimits { changes, if_revision: present.revision }).await?;
    Ok(first.limits().await?.value.revision == newest.revision)
}
