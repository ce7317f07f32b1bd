//! Lists who uses how much of the resources that all clients share.

use palisade_client::views::{self, Counted};
use palisade_types::Explain;
use palisade_types::usage::{NearLimit, Usage, UsageRow};
use schemars::JsonSchema;
use serde::Deserialize;

use crate::account_row::AccountRow;
use crate::answer::Json;
use crate::fields::{Limit, Name, Quota, Shard, rows};
use crate::objects::objects;
use crate::operation::Operation;
use crate::problem::Problem;
use crate::reader::Reader;

pub(super) fn operations() -> Vec<Operation> {
    vec![Operation::read(
        "/v1/usage/list",
        "List accounts with their use and quotas, the largest first.",
        list,
    )]
}

/// One node of each shard answers, and adds what the other nodes have told it. The request works without a quorum, and
/// needs no permission.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct ListUsage {
    /// Return only the accounts with this name. If no account has this name, any part of a name matches.
    account: Option<Name>,
    /// Sort by the use of this quota. By default, the first account is the one that is closest to a quota, or to a limit
    /// of the cluster.
    by: Option<Quota>,
    /// Read only these shards. By default, all shards are read, and the request fails if any shard does not respond.
    #[schemars(length(min = 1))]
    shards: Option<Vec<Shard>>,
    /// The maximum number of items to return. The default is 100.
    limit: Option<Limit>,
}

objects! {
    struct Accounts(usage: &Usage, found: &[&UsageRow], most: usize) {
        /// The accounts, the largest first.
        items: Vec<AccountRow> = found.iter().take(most).copied().map(AccountRow::new).collect(),
        /// Whether `limit` has left out accounts.
        more: bool = found.len() > most,
        /// Whether the caller may see all accounts. Otherwise, the items are only the caller's own accounts.
        complete: bool = usage.is_complete(),
        /// The IDs of the nodes whose watches, connections, requests and refusals are counted.
        nodes: Vec<u32> = usage.nodes().iter().map(|node| node.0).collect(),
        /// The IDs of the nodes whose counts are missing in some shard.
        missing: Vec<u32> = usage.missing().iter().map(|node| node.0).collect(),
        /// The largest user of each limit that is reached or nearly reached. Empty unless `complete` is true.
        largest_users: Vec<LargestUser> = usage.largest_users().map(LargestUser::new).collect(),
    }

    struct LargestUser((limit, row): (&NearLimit, &UsageRow)) {
        /// What is limited, in the words of the limit's problem in the cluster's overview.
        limit: String = limit.what.clone(),
        /// The quota that keeps one account from using up the limit.
        quota: &'static str = limit.quota.word(),
        /// The account that uses the most.
        user: AccountRow = AccountRow::new(row),
    }
}

async fn list(
    reader: Reader,
    ListUsage { account, by, shards, limit }: ListUsage,
) -> Result<Json<Accounts>, Problem> {
    if shards.as_ref().is_some_and(Vec::is_empty) {
        return Err(Problem::bad_field("shards", "the list is empty".hint("omit the field")));
    }
    let usage = views::usage(&reader.stale().within(shards), Counted::InCluster).await?;
    // This thread also carries renewals, which must not wait while many accounts are sorted.
    let sorted = tokio::task::spawn_blocking(move || {
        let found = usage.select(account.as_ref().map(|it| it.0.as_str()), by.map(|it| it.0));
        Accounts::new(&usage, &found, rows(limit) as usize)
    });
    sorted.await.map(Json).map_err(|_| Problem::unexpected())
}
