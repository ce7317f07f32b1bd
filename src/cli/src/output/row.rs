//! How the typed rows of `--json` are declared, combined and written.
//!
//! Few rows are shared with the HTTP API. That API writes epochs as strings, leaves out nulls, and says `session_id`.

use palisade_client::ShardId;
use serde::Serialize;
use serde_json::Value;

/// Declares structs that derive `Serialize`, each with a `new` that takes the arguments after the struct's name.
///
/// A field is written once, as `name: Type = value`. The plain fields come first. Next, a field that begins with `?` is
/// left out if it is `None`. Last, a field that begins with `..` is replaced by its own fields.
macro_rules! rows {
    ($(
        $(#[$about:meta])*
        $visibility:vis struct $name:ident($($argument:ident: $source:ty),*) {
            $($(#[$option:meta])* $field:ident: $kind:ty = $value:expr,)*
            $(?$maybe:ident: $maybe_kind:ty = $maybe_value:expr,)*
            $(..$part:ident: $part_kind:ty = $part_value:expr,)*
        }
    )*) => {$(
        $(#[$about])*
        #[derive(serde::Serialize)]
        $visibility struct $name {
            $($(#[$option])* $field: $kind,)*
            $(#[serde(skip_serializing_if = "Option::is_none")] $maybe: $maybe_kind,)*
            $(#[serde(flatten)] $part: $part_kind,)*
        }

        impl $name {
            #[allow(clippy::redundant_field_names, reason = "a value may be the argument of the same name")]
            $visibility fn new($($argument: $source),*) -> $name {
                $name { $($field: $value,)* $($maybe: $maybe_value,)* $($part: $part_value,)* }
            }
        }
    )*};
}
pub(crate) use rows;

/// A row as one line.
pub(crate) fn json(row: impl Serialize) -> String {
    serde_json::to_string(&row).expect("the keys of all maps are strings")
}

/// One object with the fields of two rows, which must not share a name. A row that is `None` adds nothing.
pub(crate) fn merged(first: impl Serialize, second: impl Serialize) -> impl Serialize {
    #[derive(Serialize)]
    struct Merged<A, B> {
        #[serde(flatten)]
        first: A,
        #[serde(flatten)]
        second: B,
    }
    Merged { first, second }
}

/// Adds the shard to a row, if the cluster has several.
pub(crate) fn in_shard(row: impl Serialize, shard: ShardId, shards: u32) -> impl Serialize {
    merged(row, (shards > 1).then_some(Brief::Shard { shard: shard.0 }))
}

/// The rows that are only a few plain values. A command fills one in next to the text that it prints instead.
#[derive(Serialize)]
#[serde(untagged)]
#[rustfmt::skip] // The manual's generator reads each variant from one line.
pub(crate) enum Brief<'a> {
    Log { timestamp: String, level: &'a str, message: &'a str },
    Shard { shard: u32 },

    // Reads.
    Next { next: &'a str },
    More { more: bool },
    /// - `unlisted`: The number of current holders that were left out. At most 10,000 are listed.
    Unlisted { unlisted: u32 },
    /// - `gap`: `forgotten` if the period is older than the node's history. `thinned` if only selected grants remain.
    ///   `missed` if the node was down, or its disk was full or too slow. `damaged` if a history file is damaged. `off`
    ///   if the node keeps no history.
    /// - `from`, `until`: The period, in UTC.
    Gap { gap: &'a str, from: Option<String>, until: String, node: u32 },
    Waited { waited_ms: Option<u64> },
    Modified { key: &'a str, modified: u64 },
    Unreachable { endpoint: &'a str, reachable: bool, error: String },
    Denied { endpoint: &'a str, reachable: bool, allowed: bool, error: String },

    // Writes and operator actions.
    Put { key: &'a str, session: &'a str },
    Written { revision: u64 },
    Applied { revision: u64, changed: bool },
    Action { action: u64 },
    Ended { ended: String },
    /// - `as_of`: The value for `--as-of`. It is an integer, or a string if the cluster has several shards.
    Reported { sessions: usize, as_of: Value },
    Resized { key: &'a str, size: u16, from: u16, revision: u64 },
    Drained { key: &'a str, place: u16, drained: bool, revision: u64 },
    Paused { key: &'a str, paused: bool, revision: u64 },
    Reserved { key: &'a str, reservation: &'a str, reserved: bool },
    Expected { key: &'a str, expected: bool, revision: u64 },

    // Members.
    Transferred { leader: Option<u32>, term: u64, action: Option<u64> },
    Moved { action: u64, node: u32, address: &'a str },
    Added { action: u64, node: u32, dir: String, incarnation: String },
    AddedToShards { node: u32, dir: String, shards: Vec<u32> },
    /// - `come`: The node that becomes a voter.
    /// - `go`: The node that is removed.
    Voters { action: u64, come: Option<u32>, go: Option<u32>, endpoints: &'a [String] },
    VotersOfShard { action: u64, come: Option<u32>, go: Option<u32> },
    VotersOfAll { come: Option<u32>, go: Option<u32>, stays_in: Option<Vec<u32>>, endpoints: &'a [String] },

    // Files and access.
    Servable { dir: String, warnings: Vec<String> },
    BackupDir { dir: &'a str, kept: Vec<u32>, behind: Vec<u32>, missing: Vec<u32> },
    Certificate { dir: &'a str, names: Vec<&'a str>, serial: &'a str, not_after: i64, next: &'a str },
    Token { file: &'a str, names: [&'a str; 1], line: &'a str, next: &'a str },
    Policy { rules: usize, limits: usize },
    Permission { allowed: bool, rule: Option<usize> },
    Caller { names: Vec<&'a str>, from: Option<&'a str>, admin: bool, revision: u64 },
}
