//! Patterns of names, prefixes that use a part of a name, and what makes either wrong.

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::prefix_limit::LimitedPrefix;
use super::{Bounds, Limit, Rule};
use crate::api::caller::{ANONYMOUS, NAME_KINDS};
use crate::base::diagnostic::{Diagnostic, Explain};
use crate::base::name;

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

/// The `{part}` placeholders that any of these name patterns defines.
pub(super) fn parts_of<'a>(who: impl IntoIterator<Item = &'a String>) -> BTreeSet<&'a str> {
    let holes = who.into_iter().flat_map(|pattern| pieces(pattern).0);
    holes.map(|(_, hole)| hole).filter(|hole| *hole != "*").collect()
}

/// Splits a key prefix at its placeholders, as [`pieces`] splits a pattern. All other braces belong to the key's tag.
pub(super) fn placeholders(prefix: &str, is_defined: impl Fn(&str) -> bool) -> (Vec<(&str, &str)>, &str) {
    let (mut parts, mut from) = (Vec::new(), 0);
    for (at, _) in prefix.match_indices('{') {
        if let Some((_, part, _)) = around_part(&prefix[at..])
            && at >= from
            && is_defined(part)
        {
            parts.push((&prefix[from..at], part));
            from = at + part.len();
        }
    }
    (parts, &prefix[from..])
}

/// A prefix with its parts filled in.
pub(super) fn fill(prefix: &str, filling: &Filling<'_>) -> String {
    let text_of = |part: &str| filling.iter().find(|(hole, _)| *hole == part).map(|(_, text)| *text);
    let (parts, end) = placeholders(prefix, |part| text_of(part).is_some());
    parts
        .iter()
        .flat_map(|(before, part)| [*before, text_of(part).unwrap_or_default()])
        .chain([end])
        .collect()
}

/// A prefix with a `*` for each placeholder.
fn outline(prefix: &str, defined: &BTreeSet<&str>) -> String {
    let (parts, end) = placeholders(prefix, |part| defined.contains(part));
    parts.iter().flat_map(|(before, _)| [*before, "*"]).chain([end]).collect()
}

pub(super) fn names_a_tag(rule: &Rule) -> bool {
    let defined = parts_of(&rule.who);
    rule.keys.iter().any(|prefix| outline(prefix, &defined).contains('{'))
}

pub(super) fn check_rule(rule: &Rule) -> Result<(), Diagnostic> {
    if rule.who.is_empty() || rule.may.is_empty() {
        return Err("a rule needs at least one name in `who` and one verb in `may`".into());
    }
    check_names(&rule.who, &rule.except)?;
    if let Some(verb) = rule.may.iter().find(|verb| verb.has_keys() && rule.keys.is_empty()) {
        return Err(
            format!("`{verb}` needs `keys`").hint("list key prefixes, or write keys = [\"\"] for all keys")
        );
    }
    let is_narrowed = rule.keys.iter().any(|prefix| !prefix.is_empty());
    if let Some(verb) = rule.may.iter().find(|verb| !verb.has_keys() && is_narrowed) {
        return Err(format!("`{verb}` applies to the whole cluster and cannot be restricted by `keys`")
            .hint(format!("move `{verb}` to a rule without `keys`")));
    }
    let defined = parts_of(&rule.who);
    rule.keys.iter().try_for_each(|prefix| check_prefix(prefix, &rule.who, &defined))
}

/// `defined` has the placeholders of all rules.
pub(super) fn check_limit(limit: &Limit, defined: &BTreeSet<&str>) -> Result<(), Diagnostic> {
    if limit.who.is_empty() == limit.prefix.is_none() {
        return Err("a limit needs either `who` or `prefix`, but not both".into());
    }
    if limit.bounds == Bounds::default() {
        return Err("the limit sets no quota".hint(
            "set `sessions`, `keys`, `waiters`, `bytes`, `watches`, `connections` or `requests_per_second`",
        ));
    }
    if limit.bounds.requests_per_second == Some(0) {
        return Err("`requests_per_second` must be at least 1"
            .hint("to refuse all requests, remove the rule that allows them"));
    }
    match &limit.prefix {
        Some(_) if limit.bounds.sessions.is_some() => {
            Err("`sessions` cannot be limited by `prefix`".hint("limit sessions with `who`"))
        }
        Some(_) if limit.bounds.connections.is_some() => {
            Err("`connections` cannot be limited by `prefix`".hint("limit connections with `who`"))
        }
        Some(prefix) => check_limited_prefix(prefix, &limit.except, defined),
        None => check_names(&limit.who, &limit.except),
    }
}

fn check_names(who: &[String], except: &[String]) -> Result<(), Diagnostic> {
    who.iter().chain(except).try_for_each(|pattern| check_pattern(pattern))?;
    // A name that no pattern matches is probably misspelled, unless it is another name of the same certificate.
    let kind = |pattern: &str| NAME_KINDS.iter().position(|kind| pattern.starts_with(kind));
    let has_no_effect = |name: &&String| {
        pieces(name).0.is_empty()
            && who.iter().all(|pattern| fit(pattern, name).is_none())
            && (kind(name).is_none() || who.iter().all(|pattern| kind(pattern) == kind(name)))
    };
    except.iter().find(has_no_effect).map_or(Ok(()), |name| {
        Err(format!("`except` has the name {name:?}, which `who` does not match").hint("check the spelling"))
    })
}

fn check_limited_prefix(prefix: &str, except: &[String], defined: &BTreeSet<&str>) -> Result<(), Diagnostic> {
    let limited = LimitedPrefix::new(prefix, defined);
    check_prefix(prefix, &[], &if limited.has_placeholder() { defined.clone() } else { BTreeSet::new() })?;
    except.iter().try_for_each(|exempt| {
        if outline(exempt, defined) != *exempt {
            return Err(format!("the prefix {exempt:?} in `except` cannot contain a placeholder").into());
        }
        check_prefix(exempt, &[], &BTreeSet::new())?;
        limited.of(exempt).map(drop).ok_or_else(|| {
            format!("`except` has {exempt:?}, which is not under the prefix {prefix:?}")
                .hint("list key prefixes, each with its final /")
        })
    })
}

fn check_pattern(pattern: &str) -> Result<(), Diagnostic> {
    name::check(pattern).map_err(|error| format!("invalid name {pattern:?}: {error}"))?;
    let has_kind =
        NAME_KINDS.iter().filter_map(|kind| pattern.strip_prefix(kind)).any(|rest| !rest.is_empty());
    if !has_kind && pattern != "*" && pattern != ANONYMOUS {
        return Err(
            format!("the name {pattern:?} has no kind").hint("start the name with uri:, dns:, cn: or token:")
        );
    }
    if pattern.split_once(':').is_some_and(|(_, rest)| rest != rest.trim()) {
        return Err(format!("the name {pattern:?} has leading or trailing spaces").hint("remove the spaces"));
    }
    let (holes, end) = pieces(pattern);
    let fixed: String = holes.iter().map(|(before, _)| *before).chain([end]).collect();
    if fixed.contains(['*', '{', '}']) || holes.iter().skip(1).any(|(before, _)| !before.contains('/')) {
        return Err(format!(
            "invalid name {pattern:?}: each segment between slashes can have at most one * or {{part}}"
        )
        .into());
    }
    check_parts_differ(pattern, &holes)?;
    let host = fixed.strip_prefix("dns:").and_then(|rest| rest.split('/').next());
    if host.is_some_and(|host| host.contains(|c: char| c.is_ascii_uppercase())) {
        return Err(format!("the name {pattern:?} has uppercase letters in its host name")
            .hint("write host names in lowercase"));
    }
    Ok(())
}

fn check_prefix(prefix: &str, who: &[String], defined: &BTreeSet<&str>) -> Result<(), Diagnostic> {
    if !prefix.is_empty() {
        name::check(prefix).map_err(|error| format!("invalid key prefix {prefix:?}: {error}"))?;
    }
    if let Some((before, _)) = prefix.split_once('*') {
        return Err(format!("the key prefix {prefix:?} cannot contain *")
            .hint(format!("write {before:?}, which covers every key that starts with it")));
    }
    let (parts, end) = placeholders(prefix, |part| defined.contains(part));
    let outline = outline(prefix, defined);
    if outline.matches(['{', '}']).collect::<Vec<_>>().chunks(2).any(|pair| pair != ["{", "}"]) {
        return Err(format!(
            "the key prefix {prefix:?} has braces that enclose neither a tag nor a placeholder"
        )
        .hint("write a tag as it stands in the key, such as {orders}"));
    }
    // A misspelled placeholder must not pass for a tag, which all clients of the rule would share.
    if let (Some((_, tag, _)), Some(part), true) = (around_part(prefix), defined.first(), parts.is_empty()) {
        return Err(format!("the key prefix {prefix:?} uses {tag}, but `who` does not define it").hint(
            format!(
                "write {part}, or if {tag} is a tag, move the prefix to a rule that has * in place of {part}"
            ),
        ));
    }
    check_parts_differ(prefix, &parts)?;
    let behind = parts.iter().skip(1).map(|(before, _)| *before).chain([end]);
    for ((_, part), after) in parts.iter().zip(behind) {
        if !after.starts_with('/') && !after.starts_with("}/") {
            return Err(format!(
                "the key prefix {prefix:?} needs a / after {part}, or else client \"a\" could use the keys \
                 of client \"ab\""
            )
            .into());
        }
        if let Some(pattern) =
            who.iter().find(|pattern| !pieces(pattern).0.iter().any(|(_, hole)| hole == part))
        {
            return Err(format!(
                "the key prefix {prefix:?} uses {part}, but the name {pattern:?} does not define it"
            )
            .hint("move that name to a separate rule"));
        }
    }
    Ok(())
}

fn check_parts_differ(text: &str, holes: &[(&str, &str)]) -> Result<(), Diagnostic> {
    let is_repeated =
        |at: &usize| holes[*at].1 != "*" && holes[..*at].iter().any(|(_, hole)| *hole == holes[*at].1);
    (0..holes.len()).find(is_repeated).map_or(Ok(()), |at| {
        Err(format!("{text:?} uses {} twice", holes[at].1).hint("use each placeholder only once"))
    })
}
