//! Lists who uses how much of the resources that all clients share.

use palisade_client::upstream::read_usage;
use palisade_types::Explain;
use palisade_types::reply::Consistency::Stale;
use palisade_types::usage::Usage;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::reads::{Limit, rows};
use crate::account_row::AccountRow;
use crate::answer::Json;
use crate::fields::{Name, Quota, Shard};
use crate::operation::Operation;
use crate::problem::Problem;
use crate::reader::{Reader, named};

pub(super) fn operations() -> Vec<Operation> {
    vec![Operation::read(
        "/v1/usage/list",
        "List accounts with their use and quotas, the largest first.",
        list,
    )]
}

/// One node of each shard answers from its local state, so the request works without a quorum. It needs no permission.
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

#[derive(Serialize, JsonSchema)]
struct Accounts {
    /// The accounts, the largest first.
    items: Vec<AccountRow>,
    /// Whether `limit` has left out accounts.
    more: bool,
    /// Whether the caller may see all accounts. Otherwise, the items are only the caller's own accounts.
    complete: bool,
    /// The IDs of the nodes that answered. Watches, connections, requests and refusals cover only these nodes.
    nodes: Vec<u32>,
    /// The largest user of each limit that is reached or nearly reached. Empty unless `complete` is true.
    largest_users: Vec<LargestUser>,
}

#[derive(Serialize, JsonSchema)]
struct LargestUser {
    /// What is limited, in the words of the limit's problem in the cluster's overview.
    limit: String,
    /// The quota that keeps one account from using up the limit.
    quota: &'static str,
    /// The account that uses the most.
    user: AccountRow,
}

fn accounts(usage: &Usage, request: &ListUsage) -> Accounts {
    let found = usage.select(request.account.as_ref().map(|it| it.0.as_str()), request.by.map(|it| it.0));
    let most = rows(request.limit) as usize;
    let largest_users = usage.largest_users().map(|(limit, row)| LargestUser {
        limit: limit.what.clone(),
        quota: limit.quota.word(),
        user: AccountRow::new(row),
    });
    Accounts {
        more: found.len() > most,
        items: found.into_iter().take(most).map(AccountRow::new).collect(),
        complete: usage.is_complete(),
        nodes: usage.nodes().iter().map(|node| node.0).collect(),
        largest_users: largest_users.collect(),
    }
}

async fn list(reader: Reader, request: ListUsage) -> Result<Json<Accounts>, Problem> {
    let shards = reader.shards().await?;
    let asked = match &request.shards {
        Some(only) if only.is_empty() => {
            return Err(Problem::bad_field("shards", "the list is empty".hint("omit the field")));
        }
        Some(only) => named(only, shards)?,
        None => reader.reachable(shards),
    };
    let ask = |shard, query| reader.ask(shard, Stale, query);
    let usage = read_usage(&asked, ask, |_| Problem::unexpected()).await?;
    // This thread also carries renewals, which must not wait while many accounts are sorted.
    let sorted = tokio::task::spawn_blocking(move || accounts(&usage, &request));
    sorted.await.map(Json).map_err(|_| Problem::unexpected())
}
