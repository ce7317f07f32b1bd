//! Patterns of names, prefixes that use a part of a name, and what makes either wrong.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{Bounds, Limit, Rule};
use crate::caller::{ANONYMOUS, NAME_KINDS};
use crate::name;

/// A text around its first `{part}`, which is returned with its braces.
fn around_part(text: &str) -> Option<(&str, &str, &str)> {
    let (before, rest) = text.split_at(text.find('{')?);
    let (part, after) = rest.split_at(rest.find('}')? + 1);
    Some((before, part, after))
}

/// The same for a pattern, whose holes may also be a `*`.
fn around_hole(pattern: &str) -> Option<(&str, &str, &str)> {
    match pattern.split_once('*') {
        Some((before, after)) if !before.contains('{') => Some((before, "*", after)),
        _ => around_part(pattern),
    }
}

/// The holes of a pattern, each with the text before it, and the text behind the last.
fn pieces(mut pattern: &str) -> (Vec<(&str, &str)>, &str) {
    let mut holes = Vec::new();
    while let Some((before, hole, after)) = around_hole(pattern) {
        holes.push((before, hole));
        pattern = after;
    }
    (holes, pattern)
}

pub(super) fn has_several_holes(pattern: &str) -> bool {
    pieces(pattern).0.len() > 1
}

/// Each hole of a pattern, with what a name has there.
pub(super) type Filling<'a> = Vec<(&'a str, &'a str)>;

/// How a name fits a pattern, if it does. Only a `*` at the end stands for text with slashes: a part with a slash would
/// name a folder inside another's. A slash stands between any two holes, so there is only one way to fit.
pub(super) fn fit<'a>(pattern: &'a str, name: &'a str) -> Option<Filling<'a>> {
    let (mut filling, mut pattern, mut rest) = (Vec::new(), pattern, name);
    while let Some((before, hole, after)) = around_hole(pattern) {
        rest = rest.strip_prefix(before)?;
        let is_open_ended = hole == "*" && after.is_empty();
        let segment = if is_open_ended { rest } else { rest.split('/').next()? };
        let text = segment.strip_suffix(after.split('/').next()?)?;
        if text.is_empty() || name == ANONYMOUS {
            return None;
        }
        filling.push((hole, text));
        (pattern, rest) = (after, &rest[text.len()..]);
    }
    (pattern == rest).then_some(filling)
}

/// A prefix with its parts filled in.
pub(super) fn fill(mut prefix: &str, filling: &Filling<'_>) -> String {
    let mut filled = String::new();
    while let Some((before, part, after)) = around_part(prefix) {
        filled.push_str(before);
        filled.extend(filling.iter().find(|(hole, _)| *hole == part).map(|(_, text)| *text));
        prefix = after;
    }
    filled + prefix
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
    let (holes, end) = pieces(pattern);
    let fixed: String = holes.iter().map(|(before, _)| *before).chain([end]).collect();
    if fixed.contains(['*', '{', '}']) || holes.iter().skip(1).any(|(before, _)| !before.contains('/')) {
        return Err(format!("{pattern:?}: a name has at most one * or {{part}} between two slashes"));
    }
    check_parts_differ(pattern, &holes)?;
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
    let (parts, end) = pieces(prefix);
    if parts.iter().map(|(before, _)| *before).chain([end]).any(|fixed| fixed.contains(['{', '}'])) {
        return Err(format!("{prefix:?}: a prefix has no braces but those of a {{part}}"));
    }
    check_parts_differ(prefix, &parts)?;
    let behind = parts.iter().skip(1).map(|(before, _)| *before).chain([end]);
    for ((_, part), after) in parts.iter().zip(behind) {
        if !after.starts_with('/') {
            return Err(format!(
                "{prefix:?}: put a / behind {part}, or \"a\" would reach the keys of \"ab\""
            ));
        }
        if let Some(pattern) =
            who.iter().find(|pattern| !pieces(pattern).0.iter().any(|(_, hole)| hole == part))
        {
            return Err(format!(
                "{prefix:?} uses {part}, which {pattern:?} lacks: give that name a rule of its own"
            ));
        }
    }
    Ok(())
}

fn check_parts_differ(text: &str, holes: &[(&str, &str)]) -> Result<(), String> {
    let is_repeated =
        |at: &usize| holes[*at].1 != "*" && holes[..*at].iter().any(|(_, hole)| *hole == holes[*at].1);
    (0..holes.len())
        .find(is_repeated)
        .map_or(Ok(()), |at| Err(format!("{text:?} has {} twice: use each part once", holes[at].1)))
}
