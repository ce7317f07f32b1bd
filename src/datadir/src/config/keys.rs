//! What a declaration says about a key, and how a file or a variable spells the key's value.

use std::collections::BTreeMap;

use palisade_types::{Diagnostic, Explain, NodeId};
use serde::{Deserialize, Serialize};
use toml::Value;

use crate::duration::in_units;

/// The value of `cores` that places the threads by the host's topology.
pub(super) const AUTO: &str = "auto";

/// A key, and what is wrong with its value.
pub(super) type Refusal = (&'static str, Diagnostic);

pub(super) struct Key {
    pub(super) name: &'static str,
    /// The type of the default also decides how the key's variable is read.
    pub(super) default: Value,
    pub(super) section: Section,
    pub(super) scope: Scope,
    pub(super) allowed: Allowed,
    /// The lines that precede the key in the template.
    pub(super) comment: &'static [&'static str],
    #[cfg(test)]
    pub(super) description: &'static str,
}

/// A section of the manual's page.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Section {
    Network,
    Http,
    Tls,
    Log,
    Elections,
    Latency,
    Watches,
    History,
    Fences,
}

/// Where a node that joins or is restored gets the key from.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Scope {
    /// The node inherits the key.
    Cluster,
    /// The key depends on the host or is meant for a short time, so the node does not inherit it.
    Host,
    /// The command that creates the node sets the key.
    Command,
}

/// The values that a key takes. The kinds of ranges differ in the wording of their errors. All bounds are inclusive.
#[cfg_attr(not(test), expect(dead_code, reason = "some texts are only for the manual"))]
pub(super) enum Allowed {
    Flag,
    Range(i64, i64),
    Time(i64, i64),
    UpTo(i64),
    AtLeast(i64),
    /// A number of bytes, with the rule in words and as a function.
    Size(&'static str, fn(i64) -> bool),
    /// The path of such a file. A node that inherits the key is told to provide the file.
    File(&'static str),
    /// A rule that is checked where the value is converted, because it needs a parser or other keys.
    Words(&'static str),
}

impl Key {
    /// Checks a number against the declared bounds.
    pub(super) fn check(&self, n: i64) -> Result<(), Refusal> {
        let why = match self.allowed {
            Allowed::Range(min, max) if n < min || n > max => {
                format!("is {n}, but must be from {min} to {max}")
            }
            Allowed::Time(min, max) if n < min || n > max => format!("must be from {min} to {max}"),
            Allowed::UpTo(max) if n > max => format!("must be a number from 0 to {max}"),
            Allowed::AtLeast(min) if n < min => format!("is {n}, but must be at least {min}"),
            Allowed::Size(rule, allows) if !allows(n) => format!("is {n}, but must be {rule}"),
            _ => return Ok(()),
        };
        Err((self.name, why.into()))
    }

    /// The value that a variable's text stands for, or else what the text must be.
    pub(super) fn read(&self, text: &str) -> Result<Value, Diagnostic> {
        let items =
            text.trim_matches(['[', ']']).split(',').map(|item| item.trim().trim_matches(['"', '\'']));
        let items = items.filter(|item| !item.is_empty());
        match self.default {
            Value::Integer(_) => number(self.name, text).map(Value::from),
            Value::Boolean(_) => flag(text).map(Value::from).ok_or_else(|| "expected yes or no".into()),
            Value::Array(_) if self.name != "cores" => Ok(Value::Array(items.map(Value::from).collect())),
            Value::Array(_) if text.eq_ignore_ascii_case(AUTO) => Ok(AUTO.into()),
            Value::Array(_) => {
                let cpus: Result<Vec<i64>, _> = items.map(|item| number(self.name, item)).collect();
                cpus.map(Value::from).map_err(|_| "expected auto, or CPU numbers such as 1,2".into())
            }
            Value::Table(_) => Ok(Value::Table(
                peers(text)?.into_iter().map(|(node, at)| (node.to_string(), at.into())).collect(),
            )),
            _ => Ok(text.into()),
        }
    }
}

/// The value of the key `cores`.
#[derive(Deserialize, Serialize)]
#[serde(untagged, expecting = "expected \"auto\" or a list of CPU numbers, such as [1, 2]")]
pub(super) enum Cpus {
    Listed(Vec<usize>),
    Word(String),
}

impl Cpus {
    pub(super) fn listed(&self) -> &[usize] {
        if let Cpus::Listed(cpus) = self { cpus } else { &[] }
    }
}

/// A value as TOML, if it is of a type that a key takes.
pub(super) fn spelled(value: &Value) -> Option<String> {
    let escaped = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        _ if c.is_control() => format!("\\u{:04x}", u32::from(c)),
        _ => c.to_string(),
    };
    Some(match value {
        Value::String(text) => format!("\"{}\"", text.chars().map(escaped).collect::<String>()),
        Value::Integer(number) => number.to_string(),
        Value::Boolean(flag) => flag.to_string(),
        Value::Array(items) => {
            format!("[{}]", items.iter().map(spelled).collect::<Option<Vec<_>>>()?.join(", "))
        }
        _ => return None,
    })
}

/// Reads a number that is given as text. A key whose name ends with a unit of time also takes a duration.
fn number(key: &str, text: &str) -> Result<i64, Diagnostic> {
    if let Some((_, unit @ ("us" | "ms" | "s" | "days"))) = key.rsplit_once('_') {
        return Ok(in_units(text, unit)?);
    }
    let why = match key {
        "http_threads" | "socket_cores" if text.eq_ignore_ascii_case(AUTO) => "expected a number"
            .hint("to let the node choose its threads, remove this setting and set `cores = \"auto\"`"),
        _ => "expected a number without a unit".into(),
    };
    text.replace('_', "").parse().ok().filter(|number| *number >= 0).ok_or(why)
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
