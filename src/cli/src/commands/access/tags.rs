//! Finds tags in a policy file that were probably meant as placeholders.
//!
//! The cluster reads any undefined `{word}` beside a placeholder as a tag, and stored policies rely on that. So these
//! checks apply only to files.

use palisade_client::{Document, Rule};
use palisade_datadir::spelling::nearest;
use palisade_types::{Diagnostic, Explain};

/// The words that stand in the innermost braces of a text.
fn braced(text: &str) -> impl Iterator<Item = &str> {
    text.split('{').skip(1).filter_map(|rest| Some(rest.split_once('}')?.0))
}

fn placeholders(rule: &Rule) -> impl Iterator<Item = &str> {
    rule.who.iter().flat_map(|name| braced(name))
}

/// Each prefix of a rule, with each of its tags and each placeholder that the prefix does not use.
fn suspects(rule: &Rule) -> impl Iterator<Item = (&String, &str, &str)> {
    rule.keys.iter().flat_map(move |prefix| {
        let tags = braced(prefix).filter(|word| !placeholders(rule).any(|it| it == *word));
        let unused = || placeholders(rule).filter(|it| !braced(prefix).any(|word| word == *it));
        tags.flat_map(move |tag| unused().map(move |placeholder| (prefix, tag, placeholder)))
    })
}

/// Why a rule is refused, if it has a tag that is spelled almost like an unused placeholder.
pub(super) fn misspelling(rule: &Rule) -> Option<Diagnostic> {
    let (prefix, tag, meant) =
        suspects(rule).find(|(_, tag, meant)| nearest(tag.trim(), [*meant]).is_some())?;
    Some(format!("the key prefix {prefix:?} uses {{{tag}}}, but `who` does not define it").hint(format!(
        "write {{{meant}}}, or if {{{tag}}} is a tag, give the placeholder {{{meant}}} a less similar name"
    )))
}

/// Warnings about tags that are less certain to be mistakes.
pub(super) fn warnings(document: &Document) -> impl Iterator<Item = Diagnostic> {
    let of_rules = document.rules().iter().flat_map(suspects).map(|(prefix, tag, unused)| {
        format!(
            "{{{tag}}} in the key prefix {prefix:?} is read as a tag, so clients that differ only in {{{unused}}} \
             share these keys"
        ).into()
    });
    let of_limits = document.limits().iter().filter_map(|limit| {
        let prefix = limit.prefix.as_ref()?;
        let (tag, meant) = braced(prefix).find_map(|tag| Some((tag, meant_by(document, prefix, tag)?)))?;
        Some(
            format!("{{{tag}}} in the limit prefix {prefix:?} is read as a tag, because no rule defines it")
                .hint(format!("write {{{meant}}} to give each of its values a separate quota")),
        )
    });
    of_rules.chain(of_limits)
}

/// The placeholder that a tag in a limit's prefix resembles, or that a rule has in the tag's position.
fn meant_by<'a>(document: &'a Document, prefix: &str, tag: &str) -> Option<&'a str> {
    let defined = || document.rules().iter().flat_map(placeholders);
    if defined().any(|placeholder| placeholder == tag) {
        return None;
    }
    let (before, _) = prefix.split_once(&format!("{{{tag}}}"))?;
    let in_its_position = |rule: &'a Rule| {
        let is_used = |it: &&str| rule.keys.iter().any(|key| key.starts_with(&format!("{before}{{{it}}}")));
        placeholders(rule).find(is_used)
    };
    nearest(tag.trim(), defined()).or_else(|| document.rules().iter().find_map(in_its_position))
}
