//! An account as JSON, for the HTTP API and `palisade usage`.

use palisade_types::usage::{Amounts, Quota, UsageRow};

use crate::objects::objects;

objects! {
    /// What one account uses, and may use.
    pub struct AccountRow(row: &UsageRow) {
        /// What the account stands for: `name`, `prefix`, `owner` or `address`. A later release can add more kinds.
        kind: &'static str = row.account.kind.word(),
        /// The authenticated name, key prefix, owner tag or IP address.
        account: String = row.account.name.clone(),
        /// The further names of a client that uses this account, such as the other names in its certificate.
        other_names: Vec<String> = row.other_names.iter().map(ToString::to_string).collect(),
        /// What is in use, at the node or in the shard where the use is highest. What is not counted for this kind of
        /// account is absent.
        used: AmountsJson = AmountsJson::new(&row.used),
        /// The quotas that the access policy sets.
        quotas: AmountsJson = AmountsJson::new(&row.quotas),
        /// The number of requests and connections that were refused because of a quota, a limit, overload or a missing
        /// permission.
        refusals: u64 = row.refusals,
    }

    /// A number for each quota.
    #[schemars(rename = "Amounts")]
    struct AmountsJson(of: &Amounts) {
        /// Live sessions.
        sessions: Option<u64> = of[Quota::Sessions],
        /// Keys that are held, awaited or put.
        keys: Option<u64> = of[Quota::Keys],
        /// Notes, jobs, pools and lasting keys.
        stored_keys: Option<u64> = of[Quota::StoredKeys],
        /// Waiters in lock queues.
        waiters: Option<u64> = of[Quota::Waiters],
        /// The size of values, notes and jobs.
        bytes: Option<u64> = of[Quota::Bytes],
        /// Open watches at one node.
        watches: Option<u64> = of[Quota::Watches],
        /// Connections to one node.
        connections: Option<u64> = of[Quota::Connections],
        /// Requests per second at one node.
        requests_per_second: Option<u64> = of[Quota::Requests],
    }
}
