//! An account as JSON, for the HTTP API and `palisade usage`.

use palisade_types::usage::{Amounts, Quota, UsageRow};
use schemars::JsonSchema;
use serde::Serialize;

/// What one account uses, and may use.
#[derive(Serialize, JsonSchema)]
pub struct AccountRow {
    /// What the account stands for: `name`, `prefix`, `owner` or `address`. A later release can add more kinds.
    kind: &'static str,
    /// The authenticated name, key prefix, owner tag or IP address.
    account: String,
    /// The further names of a client that uses this account, such as the other names in its certificate.
    other_names: Vec<String>,
    /// What is in use, at the node or in the shard where the use is highest. What is not counted for this kind of
    /// account is absent.
    used: AmountsJson,
    /// The quotas that the access policy sets.
    quotas: AmountsJson,
    /// The number of requests and connections that were refused because of a quota, a limit, overload or a missing
    /// permission.
    refusals: u64,
}

/// A number for each quota.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Amounts")]
struct AmountsJson {
    /// Live sessions.
    #[serde(skip_serializing_if = "Option::is_none")]
    sessions: Option<u64>,
    /// Keys that are held, awaited or put.
    #[serde(skip_serializing_if = "Option::is_none")]
    keys: Option<u64>,
    /// Notes, jobs, pools and lasting keys.
    #[serde(skip_serializing_if = "Option::is_none")]
    stored_keys: Option<u64>,
    /// Waiters in lock queues.
    #[serde(skip_serializing_if = "Option::is_none")]
    waiters: Option<u64>,
    /// The size of values, notes and jobs.
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<u64>,
    /// Open watches at one node.
    #[serde(skip_serializing_if = "Option::is_none")]
    watches: Option<u64>,
    /// Connections to one node.
    #[serde(skip_serializing_if = "Option::is_none")]
    connections: Option<u64>,
    /// Requests per second at one node.
    #[serde(skip_serializing_if = "Option::is_none")]
    requests_per_second: Option<u64>,
}

impl AccountRow {
    /// Describes one account.
    pub fn new(row: &UsageRow) -> AccountRow {
        let amounts = |of: &Amounts| AmountsJson {
            sessions: of[Quota::Sessions],
            keys: of[Quota::Keys],
            stored_keys: of[Quota::StoredKeys],
            waiters: of[Quota::Waiters],
            bytes: of[Quota::Bytes],
            watches: of[Quota::Watches],
            connections: of[Quota::Connections],
            requests_per_second: of[Quota::Requests],
        };
        AccountRow {
            kind: row.account.kind.word(),
            account: row.account.name.clone(),
            other_names: row.other_names.iter().map(ToString::to_string).collect(),
            used: amounts(&row.used),
            quotas: amounts(&row.quotas),
            refusals: row.refusals,
        }
    }
}
