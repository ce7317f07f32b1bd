//! A second reading of access documents. It goes through all rules for each question.

use alloc::string::String;
use alloc::vec::Vec;

use palisade_types::access::{Document, Need, Verb};
use palisade_types::{Caller, Name};

/// The `{part}` of a pattern, with its braces.
fn part(pattern: &str) -> Option<&str> {
    Some(&pattern[pattern.find('{')?..=pattern.find('}')?])
}

/// The piece of a name that turns the pattern into that name.
pub(super) fn piece<'n>(pattern: &str, name: &'n str) -> Option<&'n str> {
    let hole = part(pattern).unwrap_or("*");
    let Some(from) = pattern.find(hole) else { return (pattern == name).then_some("") };
    let piece = name.get(from..(from + name.len() + hole.len()).checked_sub(pattern.len())?)?;
    let may_fill = !piece.is_empty() && (pattern.ends_with('*') || !piece.contains('/'));
    (name != "anonymous" && may_fill && pattern.replace(hole, piece) == name).then_some(piece)
}

/// The prefixes for which any rule gives one of the names a verb.
fn prefixes(document: &Document, names: &[Name], verb: Verb) -> Vec<String> {
    let mut all = Vec::new();
    for rule in document.rules().iter().filter(|rule| rule.may.contains(&verb)) {
        for pattern in &rule.who {
            for piece in names.iter().filter_map(|name| piece(pattern, name)) {
                all.extend(
                    rule.keys.iter().map(|prefix| prefix.replace(part(pattern).unwrap_or("*"), piece)),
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
