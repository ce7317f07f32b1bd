//! Commands that ask several shards, and how they name them.

use palisade_client::{CallError, Client, Document, LimitsReport, Problem, Revision, ShardId};
pub(crate) use palisade_types::shard_differences::{differing_limits, grouped};
use palisade_types::shard_differences::{differing_policies, named};
use palisade_types::shards::{all_shards, shard_of_prefix};
use palisade_types::{Diagnostic, Explain};

use crate::exit::{self, Failure};

/// Whether a node has said that there are several. It waits for none.
pub(crate) async fn are_several(client: &Client) -> bool {
    client.known_cluster().is_some() && client.shards().await.is_ok_and(|shards| shards > 1)
}

/// The client for all that is read about the keys with a prefix. If one shard has them all, no other has to be up.
pub(crate) async fn for_prefix(client: Client, prefix: &str) -> Result<Client, Failure> {
    if shard_of_prefix(prefix, 2).is_none() {
        return Ok(client);
    }
    Ok(shard_of_prefix(prefix, client.shards().await?).map_or(client.clone(), |shard| client.shard(shard)))
}

/// Does some work for all of these at once. The results are in their order.
pub(crate) async fn each<T: Send + 'static>(
    work: impl IntoIterator<Item = impl Future<Output = T> + Send + 'static>,
) -> Result<Vec<T>, Failure> {
    let (tasks, mut results): (Vec<_>, _) = (work.into_iter().map(tokio::spawn).collect(), Vec::new());
    for task in tasks {
        results.push(
            task.await.map_err(|e| Failure::new(exit::SOFTWARE, format!("cannot query the cluster: {e}")))?,
        );
    }
    Ok(results)
}

/// Each different text once. One that does not hold for all of so many shards begins with those that it holds for.
pub(crate) fn told<T: Explain + PartialEq>(
    shards: u32,
    texts: impl IntoIterator<Item = (ShardId, T)>,
) -> Vec<Diagnostic> {
    let line = |(text, of): (T, Vec<ShardId>)| {
        if of.len() == shards as usize { text.explain() } else { text.context(named(&of)) }
    };
    grouped(texts).into_iter().map(line).collect()
}

/// The limits of all shards, which must answer.
pub(crate) async fn limits(client: &Client) -> Result<Vec<(ShardId, LimitsReport)>, Failure> {
    let read = |shard| {
        let client = client.shard(shard);
        async move { Ok((shard, client.limits().await?.value)) }
    };
    let all: Result<_, CallError> =
        each(all_shards(client.shards().await?).map(read)).await?.into_iter().collect();
    Ok(all?)
}

/// What this client can learn of a shard's access document.
pub(crate) struct Access {
    revision: Revision,
    /// Only with the right `access`.
    document: Option<Document>,
}

impl Access {
    /// Whether there is a policy that this client may not read.
    pub(crate) fn is_hidden(&self) -> bool {
        self.revision.0 > 0 && self.document.is_none()
    }

    pub(crate) async fn read(client: &Client) -> Result<Access, CallError> {
        let report = match client.access().await {
            Err(error) if error.is_not_allowed() => client.whoami().await,
            report => report,
        }?;
        let document = report.value.document.map(|(document, _)| Document::clone(&document));
        Ok(Access { revision: report.value.revision, document })
    }
}

/// A warning if these shards are seen to have different documents. Their revisions differ anyway. One that this client may
/// read is another than one that it may not.
pub(crate) fn differing_access(all: &[(ShardId, Access)]) -> Option<Problem> {
    differing_policies(all.iter().map(|(shard, it)| (*shard, (it.revision.0 > 0, &it.document))))
}
