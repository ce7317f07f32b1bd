//! A second reading of access documents. It goes through all rules for each question.

use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::access::{Document, Need, Verb};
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
                all.push((
                    &wanted[from..=to],
                    Some(piece).filter(|_| !piece.is_empty() && name != "anonymous")?,
                ));
            }
            None if wanted == found => {}
            None => return None,
        }
    }
    (wanted.len() == found.len()).then_some(all)
}

/// The prefixes for which any rule gives one of the names a verb.
fn prefixes(document: &Document, names: &[Name], verb: Verb) -> Vec<String> {
    let mut all = Vec::new();
    for rule in document.rules().iter().filter(|rule| rule.may.contains(&verb)) {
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
