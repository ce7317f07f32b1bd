//! The keys of the configuration, and how a variable spells the value of each.

use std::collections::BTreeMap;

use palisade_types::NodeId;
use toml::Value;

use super::cores::AUTO;
use crate::duration::in_units;

#[derive(Clone, Copy)]
pub(super) enum Kind {
    Text,
    Number,
    Flag,
    Texts,
    Cpus,
    Peers,
}

pub(super) const KEYS: [(&str, Kind); 47] = [
    ("listen", Kind::Text),
    ("http", Kind::Text),
    ("http_endpoints", Kind::Texts),
    ("http_connections_max", Kind::Number),
    ("http_requests_max", Kind::Number),
    ("http_rate_max", Kind::Number),
    ("http_tokens_max", Kind::Number),
    ("peers", Kind::Peers),
    ("cores", Kind::Cpus),
    ("socket_cores", Kind::Number),
    ("http_threads", Kind::Number),
    ("spin_us", Kind::Number),
    ("io", Kind::Text),
    ("insecure", Kind::Flag),
    ("tls", Kind::Text),
    ("tls_certificate", Kind::Text),
    ("tls_key", Kind::Text),
    ("tls_authorities", Kind::Text),
    ("tls_peer_authorities", Kind::Text),
    ("tls_peer_authorities_only", Kind::Flag),
    ("client_certificates", Kind::Text),
    ("tokens", Kind::Text),
    ("admins", Kind::Texts),
    ("admin_port_values", Kind::Flag),
    ("log", Kind::Text),
    ("log_bytes_max", Kind::Number),
    ("segment_bytes", Kind::Number),
    ("snapshot_bytes", Kind::Number),
    ("heartbeat_ms", Kind::Number),
    ("election_min_ms", Kind::Number),
    ("election_max_ms", Kind::Number),
    ("suspect_after_ms", Kind::Number),
    ("lease_reads", Kind::Flag),
    ("connections_max", Kind::Number),
    ("inflight_max", Kind::Number),
    ("hello_timeout_ms", Kind::Number),
    ("scrub_interval_s", Kind::Number),
    ("clients_per_turn", Kind::Number),
    ("batch_gap_us", Kind::Number),
    ("batch_commands", Kind::Number),
    ("watches_max", Kind::Number),
    ("watches_per_connection", Kind::Number),
    ("watch_history", Kind::Number),
    ("history_bytes", Kind::Number),
    ("history_days", Kind::Number),
    ("fence_signing_key", Kind::Text),
    ("hold_version", Kind::Number),
];

/// The names of all keys.
pub fn key_names() -> impl Iterator<Item = &'static str> {
    KEYS.iter().map(|(key, _)| *key)
}

/// Reads a number that is given as text. A key whose name ends with a unit of time also takes a duration.
pub(super) fn number(key: &str, text: &str) -> Result<i64, String> {
    if let Some((_, unit @ ("us" | "ms" | "s" | "days"))) = key.rsplit_once('_') {
        return in_units(text, unit);
    }
    let why = match key {
        "http_threads" | "socket_cores" if text.eq_ignore_ascii_case(AUTO) => {
            "expected a number; hint: to let the node choose its threads, remove this setting and set `cores = \"auto\"`"
        }
        _ => "expected a number without a unit",
    };
    text.replace('_', "").parse().ok().filter(|number| *number >= 0).ok_or_else(|| why.to_owned())
}

/// The variable of a key.
pub(super) fn variable_of(key: &str) -> String {
    format!("PALISADE_{}", key.to_ascii_uppercase())
}

/// What a variable holds. One of blanks counts as not set. Quotes around it are dropped: some readers of env files pass
/// them on.
pub fn environment(name: &str) -> Option<String> {
    let value = std::env::var_os(name)?.to_string_lossy().trim().trim_matches(['"', '\'']).to_owned();
    Some(value).filter(|value| !value.is_empty())
}

impl Kind {
    /// The value that a variable's text stands for, or else what the text must be.
    pub(super) fn read(self, key: &str, text: &str) -> Result<Value, String> {
        let list = |kind: Kind| {
            let items =
                text.trim_matches(['[', ']']).split(',').map(|item| item.trim().trim_matches(['"', '\'']));
            items
                .filter(|item| !item.is_empty())
                .map(|item| kind.read(key, item))
                .collect::<Result<_, _>>()
                .map(Value::Array)
        };
        match self {
            Kind::Text => Ok(text.into()),
            Kind::Number => number(key, text).map(Value::from),
            Kind::Flag => flag(text).map(Value::from).ok_or_else(|| "expected yes or no".to_owned()),
            Kind::Texts => list(Kind::Text),
            Kind::Cpus if text.eq_ignore_ascii_case(AUTO) => Ok(AUTO.into()),
            Kind::Cpus => {
                list(Kind::Number).map_err(|_| "expected auto, or CPU numbers such as 1,2".to_owned())
            }
            Kind::Peers => Ok(Value::Table(
                peers(text)?.into_iter().map(|(node, at)| (node.to_string(), at.into())).collect(),
            )),
        }
    }
}

/// Reads yes or no, in the ways that people write them.
pub fn flag(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "yes" | "true" | "on" | "1" => Some(true),
        "no" | "false" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Reads `1=HOST:PORT,2=HOST:PORT`.
///
/// # Errors
/// Says what is wrong.
pub fn peers(text: &str) -> Result<BTreeMap<NodeId, String>, String> {
    let mut peers = BTreeMap::new();
    // As people write lists: with blanks, an end of line, a comma too many.
    for part in text.trim_matches(|c: char| c == ',' || c.is_whitespace()).split(',') {
        let (id, address) =
            part.split_once('=').ok_or_else(|| format!("{part:?} does not have the form ID=HOST:PORT"))?;
        let id: u32 = id.trim().parse().map_err(|_| format!("{id:?} is not a node ID"))?;
        if peers.insert(NodeId(id), address.trim().to_owned()).is_some() {
            return Err(format!("node {id} is listed twice"));
        }
    }
    Ok(peers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_read_as_a_list() {
        for list in ["1=a:1, 2=b:2", "1=a:1,2=b:2,\n", " 1 = a:1,2=b:2 ,"] {
            let read = peers(list).unwrap();
            assert_eq!(read, BTreeMap::from([(NodeId(1), "a:1".to_owned()), (NodeId(2), "b:2".to_owned())]));
        }
        for bad in ["", "1", "x=a:1", "1=a:1,1=b:2"] {
            assert!(peers(bad).is_err(), "{bad}");
        }
    }
}
