//! Patterns of names, prefixes that use a part of a name, and what makes either wrong.

use alloc::format;
use alloc::string::String;

use super::{Bounds, Limit, Rule};
use crate::caller::{ANONYMOUS, NAME_KINDS};
use crate::name;

/// A text around its first `{part}`, which is returned with its braces.
fn around_part(text: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_at(text.find('{')?);
    let (part, after) = rest.split_at(rest.find('}')? + 1);
    Some((before, part, after))
}

/// The same for a pattern, whose hole may also be a `*`.
fn around_hole(pattern: &str) -> Option<(&str, &str, &str)> {
    around_part(pattern).or_else(|| pattern.split_once('*').map(|(before, after)| (before, "*", after)))
}

/// What a name has in the hole of a pattern, if it fits. Only a `*` at the end stands for text with slashes: a part
/// with a slash would name a folder inside another's.
pub(super) fn fit<'n>(pattern: &str, name: &'n str) -> Option<&'n str> {
    let Some((before, hole, after)) = around_hole(pattern) else { return (pattern == name).then_some("") };
    let filling = name.strip_prefix(before)?.strip_suffix(after)?;
    let is_open_ended = hole == "*" && after.is_empty();
    (name != ANONYMOUS && !filling.is_empty() && (is_open_ended || !filling.contains('/'))).then_some(filling)
}

/// A prefix with its `{part}` filled in.
pub(super) fn fill(prefix: &str, filling: &str) -> String {
    around_part(prefix).map_or_else(|| prefix.into(), |(before, _, after)| [before, filling, after].concat())
}

pub(super) fn check_rule(rule: &Rule) -> Result<(), String> {
    if rule.who.is_empty() || rule.may.is_empty() {
        return Err("it needs at least one name in `who` and one verb in `may`".into());
    }
    rule.who.iter().try_for_each(|pattern| check_pattern(pattern))?;
    if let Some(verb) = rule.may.iter().find(|verb| verb.has_keys() && rule.keys.is_empty()) {
        return Err(format!("`{verb}` needs `keys`: list prefixes, or write keys = [\"\"] for all keys"));
    }
    let is_narrowed = rule.keys.iter().any(|prefix| !prefix.is_empty());
    if let Some(verb) = rule.may.iter().find(|verb| !verb.has_keys() && is_narrowed) {
        return Err(format!(
            "`{verb}` is about the whole cluster, and `keys` cannot narrow it: give it a rule without `keys`"
        ));
    }
    rule.keys.iter().try_for_each(|prefix| check_prefix(prefix, &rule.who))
}

pub(super) fn check_limit(limit: &Limit) -> Result<(), String> {
    if limit.who.is_empty() == limit.prefix.is_none() {
        return Err("it needs either `who` or `prefix`".into());
    }
    if limit.bounds == Bounds::default() {
        return Err("it limits nothing: set `sessions`, `keys`, `waiters` or `requests_per_second`".into());
    }
    if limit.bounds.requests_per_second == Some(0) {
        return Err(
            "`requests_per_second` is at least 1: to refuse everything, remove the rule that allows it"
                .into(),
        );
    }
    match &limit.prefix {
        Some(_) if limit.bounds.sessions.is_some() => {
            Err("sessions have no prefix: limit them by `who`".into())
        }
        Some(prefix) if around_part(prefix).is_some() => Err(format!(
            "{prefix:?}: a limit's prefix cannot hold a {{part}}: write a limit for each folder, or limit by `who`"
        )),
        Some(prefix) => check_prefix(prefix, &[]),
        None => limit.who.iter().try_for_each(|pattern| check_pattern(pattern)),
    }
}

fn check_pattern(pattern: &str) -> Result<(), String> {
    name::check(pattern).map_err(|error| format!("{pattern:?}: {error}"))?;
    let has_kind =
        NAME_KINDS.iter().filter_map(|kind| pattern.strip_prefix(kind)).any(|rest| !rest.is_empty());
    if !has_kind && pattern != "*" && pattern != ANONYMOUS {
        return Err(format!("{pattern:?}: begin a name with its kind: uri:, dns:, cn: or token:"));
    }
    if pattern.split_once(':').is_some_and(|(_, rest)| rest != rest.trim()) {
        return Err(format!("{pattern:?}: remove the spaces around the name"));
    }
    let (before, _, after) = around_hole(pattern).unwrap_or((pattern, "", ""));
    let fixed = [before, after].concat();
    if fixed.contains(['*', '{', '}']) {
        return Err(format!("{pattern:?}: a name has at most one * or one {{part}}"));
    }
    let host = fixed.strip_prefix("dns:").and_then(|rest| rest.split('/').next());
    if host.is_some_and(|host| host.contains(|c: char| c.is_ascii_uppercase())) {
        return Err(format!("{pattern:?}: write host names in lower case"));
    }
    Ok(())
}

fn check_prefix(prefix: &str, who: &[String]) -> Result<(), String> {
    if !prefix.is_empty() {
        name::check(prefix).map_err(|error| format!("{prefix:?}: {error}"))?;
    }
    if let Some((before, _)) = prefix.split_once('*') {
        return Err(format!("{prefix:?}: keys are given by prefixes, without *: write {before:?}"));
    }
    let (before, part, after) = around_part(prefix).unwrap_or((prefix, "", ""));
    if [before, after].concat().contains(['{', '}']) {
        return Err(format!("{prefix:?}: a prefix has at most one {{part}}, and no other braces"));
    }
    if !part.is_empty() && !after.starts_with('/') {
        return Err(format!("{prefix:?}: put a / behind {part}, or \"a\" would reach the keys of \"ab\""));
    }
    match who.iter().find(|pattern| !pattern.contains(part)) {
        Some(pattern) => {
            Err(format!("{prefix:?} uses {part}, which {pattern:?} lacks: give that name a rule of its own"))
        }
        None => Ok(()),
    }
}
