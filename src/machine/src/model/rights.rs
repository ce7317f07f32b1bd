//! A second reading of access documents. It goes through all rules for each question.

use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::access::{Document, Limit, Need, Verb};
use palisade_types::{Caller, Name};

/// The pieces of a name that turn the pattern into that name, by their holes. It compares segment by segment.
pub(super) fn pieces<'a>(pattern: &'a str, name: &'a str) -> Option<Vec<(&'a str, &'a str)>> {
    let count = if pattern.ends_with('*') { pattern.split('/').count() } else { usize::MAX };
    let (wanted, found): (Vec<&str>, Vec<&str>) =
        (pattern.split('/').collect(), name.splitn(count, '/').collect());
    let mut all = Vec::new();
    for (wanted, found) in wanted.iter().zip(&found) {
        match wanted.find(['{', '*']).zip(wanted.rfind(['}', '*'])) {
            Some((from, to)) => {
                let piece = found.strip_prefix(&wanted[..from])?.strip_suffix(&wanted[to + 1..])?;
                all.push((&wanted[from..=to], (!piece.is_empty() && name != "anonymous").then_some(piece)?));
            }
            None if wanted == found => {}
            None => return None,
        }
    }
    (wanted.len() == found.len()).then_some(all)
}

pub(super) fn is_named(patterns: &[String], names: &[Name]) -> bool {
    patterns.iter().any(|pattern| names.iter().any(|name| pieces(pattern, name).is_some()))
}

/// The beginning of a key to which a limit charges it. It compares segment by segment.
pub(super) fn account_of(document: &Document, limit: &Limit, key: &str) -> Option<String> {
    let prefix = limit.prefix.as_ref().filter(|_| !limit.except.iter().any(|it| key.starts_with(it)))?;
    let who = || document.rules().iter().flat_map(|rule| &rule.who).flat_map(|pattern| pattern.split('/'));
    let holes = || who().filter_map(|segment| Some(&segment[segment.find('{')?..=segment.rfind('}')?]));
    let fill = |(wanted, found): (&str, &str)| match holes().find_map(|hole| wanted.split_once(hole)) {
        Some((before, after)) => {
            found.strip_prefix(before)?.strip_suffix(after).filter(|it| !it.is_empty()).map(|_| found.into())
        }
        None => Some(String::from(wanted)),
    };
    let found = key.split('/').chain(core::iter::repeat(""));
    let account = prefix.split('/').zip(found).map(fill).collect::<Option<Vec<_>>>()?.join("/");
    key.starts_with(&account).then_some(account)
}

/// The prefixes for which any rule gives one of the names a verb.
fn prefixes(document: &Document, names: &[Name], verb: Verb) -> Vec<String> {
    let mut all = Vec::new();
    for rule in
        document.rules().iter().filter(|rule| rule.may.contains(&verb) && !is_named(&rule.except, names))
    {
        for pattern in &rule.who {
            for pieces in names.iter().filter_map(|name| pieces(pattern, name)) {
                let fill = |segment: &str| {
                    let piece = pieces.iter().find(|(hole, _)| segment.contains(hole));
                    piece.map_or_else(|| segment.into(), |(hole, piece)| segment.replace(hole, piece))
                };
                all.extend(
                    rule.keys.iter().map(|key| key.split('/').map(fill).collect::<Vec<String>>().join("/")),
                );
                all.extend(rule.keys.is_empty().then(String::new));
            }
        }
    }
    all
}

/// Whether a caller has a right. Without a document it has all.
pub fn allows(document: Option<&Document>, caller: &Caller, need: Need<'_>) -> bool {
    let Some(document) = document else { return true };
    if caller
        .via()
        .is_some_and(|via| prefixes(document, core::slice::from_ref(via), Verb::Delegate).is_empty())
    {
        return false;
    }
    let of = |verb| prefixes(document, caller.names(), verb).into_iter();
    match need {
        Need::All(Verb::Access) if caller.is_admin() => true,
        Need::All(verb) => of(verb).any(|prefix| prefix.is_empty()),
        Need::Key(verb, key) => of(verb).any(|prefix| key.starts_with(&prefix)),
        Need::Some(verb, asked) => {
            of(verb).any(|prefix| asked.starts_with(&prefix) || prefix.starts_with(asked))
        }
        Need::Session => of(Verb::Lock).chain(of(Verb::Put)).count() > 0,
        Need::Status => of(Verb::Read).chain(of(Verb::Members)).chain(of(Verb::Backup)).count() > 0,
        _ => false,
    }
}
