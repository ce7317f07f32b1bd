//! The limits of the cluster.

use palisade_client_core::CallRequest;
use palisade_types::{LimitChanges, LimitsReport, LogIndex, Reply};

use crate::client::{Answer, Client, unexpected};
use crate::error::CallError;

impl Client {
    /// Reads the limits in force, and how much of each is in use.
    ///
    /// # Errors
    /// As [`Client::whoami`].
    pub async fn limits(&self) -> Result<Answer<LimitsReport>, CallError> {
        self.read().limits().await
    }

    /// Changes limits, and returns their new revision. It needs the right `access`. A lower limit takes nothing away
    /// that is in use.
    ///
    /// `if_revision` is that of [`Client::limits`]. It keeps a delayed repetition from undoing a later change. If the
    /// values are in force already, the call succeeds whatever the revision.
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
        match self.call(CallRequest::SetLimits { changes, if_revision }).await? {
            Reply::OperatorDone { action } => Ok(action),
            other => Err(unexpected(&other)),
        }
    }
}
