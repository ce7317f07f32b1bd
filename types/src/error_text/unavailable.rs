//! The text of the Rust client's `Unavailable` errors. Programs match on their fields, so they cannot gain any.
//!
//! The text has the form `shard N: ENDPOINT: PROBLEM`. The shard and the endpoint are optional.

use alloc::format;
use alloc::string::String;

use crate::ShardId;

/// Begins the problem of a node that accepts no more clients.
pub const IS_FULL: &str = "is full";
/// Begins the problem of an endpoint that is a web server.
pub const ANSWERS_IN_HTTP: &str = "answers in HTTP";
/// The message of a proxy's failure when the nodes reject a connection because it does not use TLS.
pub const NEEDS_TLS: &str = "the nodes require TLS, but the proxy connects without TLS";

/// Adds the shard to a text.
pub fn in_shard(shard: ShardId, text: &str) -> String {
    format!("shard {shard}: {text}")
}

/// The shard that a text names, and the rest of the text.
pub fn split_shard(text: &str) -> (Option<ShardId>, &str) {
    text.strip_prefix("shard ")
        .and_then(|rest| rest.split_once(": "))
        .and_then(|(number, rest)| Some((Some(ShardId(number.parse().ok()?)), rest)))
        .unwrap_or((None, text))
}

/// Adds the endpoint to a problem.
pub fn at_endpoint(endpoint: &str, problem: &str) -> String {
    format!("{endpoint}: {problem}")
}

/// The endpoint that a text names, and its problem.
pub fn split_endpoint(text: &str) -> Option<(&str, &str)> {
    split_shard(text).1.split_once(": ")
}

/// Whether the problem of an endpoint begins with this label.
pub fn has_label(text: &str, label: &str) -> bool {
    split_endpoint(text).is_some_and(|(_, problem)| problem.starts_with(label))
}

/// Whether a proxy's failure is [`NEEDS_TLS`].
pub fn needs_tls(text: &str) -> bool {
    text.contains(NEEDS_TLS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_found_with_and_without_a_shard() {
        let plain = at_endpoint("[::1]:7401", IS_FULL);
        let sharded = in_shard(ShardId(2), &plain);
        assert_eq!(sharded, "shard 2: [::1]:7401: is full");
        assert_eq!(split_shard(&sharded), (Some(ShardId(2)), plain.as_str()));
        assert!(has_label(&plain, IS_FULL) && has_label(&sharded, IS_FULL));
        assert!(has_label("a:1: answers in HTTP, so", ANSWERS_IN_HTTP));
        assert!(!has_label("a:1: the disk of node 1 is full", IS_FULL));
    }
}
