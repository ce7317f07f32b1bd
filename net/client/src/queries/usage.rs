//! Reads who uses how much of the resources that all clients share.

use palisade_types::usage::Usage;

use crate::cluster::client::Client;
use crate::errors::error::CallError;
use crate::views::{self, Counted};

impl Client {
    /// Reads who uses how many sessions, keys, bytes, watches, connections and requests, and their quotas.
    ///
    /// The connected node answers from its local state, so the call works without a quorum. Watches, connections,
    /// requests and refusals are those of that node. To cover the cluster, ask each node through a client with only that
    /// endpoint, and collect the results into one [`Usage`].
    ///
    /// The call needs no permission. A client that may not read all keys gets only its own accounts, and so does
    /// every client of a node that may have missed a change of the access policy.
    ///
    /// ```no_run
    /// # async fn example(client: palisade_client::Client) -> Result<(), palisade_client::CallError> {
    /// use palisade_client::Quota;
    ///
    /// for row in client.usage().await?.largest_first(Some(Quota::Sessions)) {
    ///     println!("{}: {:?} sessions", row.account, row.used[Quota::Sessions]);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns [`CallError::Unavailable`] if a shard does not answer in time.
    pub async fn usage(&self) -> Result<Usage, CallError> {
        views::usage(&self.read_stale().0, Counted::AtNode).await
    }
}
