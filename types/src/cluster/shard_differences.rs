//! The access policy and the limits are stored in each shard, so an interrupted change leaves the shards different.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::base::diagnostic::Explain;
use crate::base::ids::ShardId;
use crate::capacity::cluster_limit::{ClusterLimit, LimitsReport};
use crate::cluster::health::Reason;
use crate::cluster::problem::{Problem, Severity, Subject};

/// Shards in words, such as `shards 0,2`.
pub fn named(shards: &[ShardId]) -> String {
    let numbers: Vec<String> = shards.iter().map(ToString::to_string).collect();
    format!("{} {}", if shards.len() == 1 { "shard" } else { "shards" }, numbers.join(","))
}

/// Each different value, with the shards that have it.
pub fn grouped<T: PartialEq>(all: impl IntoIterator<Item = (ShardId, T)>) -> Vec<(T, Vec<ShardId>)> {
    let mut groups: Vec<(T, Vec<ShardId>)> = Vec::new();
    for (shard, value) in all {
        match groups.iter_mut().find(|(known, shards)| *known == value && !shards.contains(&shard)) {
            Some((_, shards)) => shards.push(shard),
            None => groups.push((value, [shard].into())),
        }
    }
    groups
}

fn problem(cause: String, hint: &str) -> Problem {
    Problem::new(Reason::ShardsDiffer, Severity::Warning, Subject::Cluster, cause.hint(hint))
}

/// A problem for each limit on which these shards disagree.
pub fn differing_limits(all: &[(ShardId, LimitsReport)]) -> Vec<Problem> {
    let rows = || all.iter().flat_map(|(shard, report)| report.rows.iter().map(|row| (*shard, row)));
    let of_limit = |limit: ClusterLimit| {
        let values =
            grouped(rows().filter(|(_, row)| row.limit == limit).map(|(shard, row)| (shard, row.value)));
        (values.len() > 1).then(|| {
            let each: Vec<_> = values
                .iter()
                .map(|(value, of)| format!("{} in {}", limit.spell(*value), named(of)))
                .collect();
            let hint = "run `palisade limits set` again to give all shards the same value";
            problem(format!("the limit {limit} is {}", each.join(", and ")), hint)
        })
    };
    ClusterLimit::ALL.iter().copied().filter_map(of_limit).collect()
}

/// A problem if these shards have different access policies.
pub fn differing_policies(all: impl IntoIterator<Item = (ShardId, impl PartialEq)>) -> Option<Problem> {
    let groups = grouped(all);
    let ((_, first), others) = groups.split_first().filter(|(_, others)| !others.is_empty())?;
    let others: BTreeSet<ShardId> = others.iter().flat_map(|(_, shards)| shards).copied().collect();
    let (others, first) = (named(&Vec::from_iter(others)), named(first));
    let cause = format!("the access policy of {others} differs from the policy of {first}");
    Some(problem(cause, "run `palisade access apply` again"))
}
