//! Commands that ask several shards, and how they name them.

use std::collections::BTreeSet;

use palisade_client::{CallError, Client, ClusterLimit, Document, LimitsReport, LogIndex, ShardId};
use palisade_types::shards::{all_shards, shard_of_prefix};

use crate::commands::each_shard::named;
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

/// Each different thing once, in the order of their coming, with the shards that it is said of.
pub(crate) fn grouped<T: PartialEq>(all: impl IntoIterator<Item = (ShardId, T)>) -> Vec<(T, Vec<ShardId>)> {
    let mut groups: Vec<(T, Vec<ShardId>)> = Vec::new();
    for (shard, thing) in all {
        match groups.iter_mut().find(|(known, shards)| *known == thing && !shards.contains(&shard)) {
            Some((_, shards)) => shards.push(shard),
            None => groups.push((thing, vec![shard])),
        }
    }
    groups
}

/// Each different text once. One that does not hold for all of so many shards begins with those that it holds for.
pub(crate) fn told(shards: u32, texts: impl IntoIterator<Item = (ShardId, String)>) -> Vec<String> {
    let line = |(text, of): (String, Vec<ShardId>)| {
        if of.len() == shards as usize { text } else { format!("{}: {text}", named(&of)) }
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

/// A warning for each limit that these shards do not agree on.
pub(crate) fn differing_limits(all: &[(ShardId, LimitsReport)]) -> Vec<String> {
    let rows = || all.iter().flat_map(|(shard, report)| report.rows.iter().map(|row| (*shard, row)));
    let warning = |limit: ClusterLimit| {
        let values =
            grouped(rows().filter(|(_, row)| row.limit == limit).map(|(shard, row)| (shard, row.value)));
        let each: Vec<String> =
            values.iter().map(|(value, of)| format!("{value} in {}", named(of))).collect();
        (each.len() > 1).then(|| {
            format!(
                "warning: the limit {limit} is {}; hint: run `palisade limits set` again to give all shards \
                 the same value",
                each.join(", and ")
            )
        })
    };
    rows().map(|(_, row)| row.limit).collect::<BTreeSet<_>>().into_iter().filter_map(warning).collect()
}

/// What this client can learn of a shard's access document.
pub(crate) struct Access {
    revision: LogIndex,
    /// Only with the right `access`.
    document: Option<Document>,
}

impl Access {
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
pub(crate) fn differing_access(all: &[(ShardId, Access)]) -> Option<String> {
    let groups = grouped(all.iter().map(|(shard, it)| (*shard, (it.revision.0 > 0, &it.document))));
    let ((_, first), others) = groups.split_first().filter(|(_, others)| !others.is_empty())?;
    let others: BTreeSet<ShardId> = others.iter().flat_map(|(_, shards)| shards).copied().collect();
    Some(format!(
        "warning: the access policy of {} differs from the policy of {}; hint: run `palisade access apply` again",
        named(&Vec::from_iter(others)),
        named(first)
    ))
}
