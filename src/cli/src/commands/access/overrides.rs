//! Finds quotas that have no effect, because the lowest of the quotas that apply wins.
//!
//! A pattern is tried as if it were a name or a key. It then matches exactly the patterns that are at least as wide.

use palisade_client::{Document, Limit};
use palisade_types::usage::Quota;
use palisade_types::{Diagnostic, Explain, Name};

/// One warning for each name or prefix of a limit that sets such a quota.
pub(super) fn warnings(document: &Document) -> Vec<Diagnostic> {
    let limits = document.limits();
    let alone: Vec<_> = limits.iter().map(|limit| of_names(&limit.who, &limit.except)).collect();
    let mut warnings = Vec::new();
    for (at, limit) in limits.iter().enumerate() {
        // A lower limit may leave out some of what this limit covers.
        let same_kind = limits.iter().filter(|other| other.prefix.is_some() == limit.prefix.is_some());
        let exceptions: Vec<_> = same_kind.flat_map(|other| &other.except).collect();
        for pattern in &limit.who {
            let own = of_names(std::slice::from_ref(pattern), &[]);
            let deeper = pattern.ends_with('*').then(|| format!("{pattern}/*"));
            let names = [pattern].into_iter().chain(&deeper).chain(exceptions.iter().copied());
            let over =
                |name: &String| (0..limits.len()).filter(|at| applies(alone[*at].as_ref(), name)).collect();
            let cases: Vec<_> = names.filter(|name| applies(own.as_ref(), name)).map(over).collect();
            warnings.extend(warning(limits, at, pattern, cases));
        }
        if let Some(prefix) = &limit.prefix {
            let over = |key: &String| document.limits_over(key).map(|(at, ..)| at).collect::<Vec<_>>();
            let cases = [prefix].into_iter().chain(exceptions).map(over);
            warnings.extend(warning(limits, at, prefix, cases.collect()));
        }
    }
    warnings
}

/// A policy that limits exactly these names.
fn of_names(who: &[String], except: &[String]) -> Option<Document> {
    let mut limit = Limit::default();
    (limit.who, limit.except, limit.bounds.keys) = (who.into(), except.into(), Some(0));
    Document::new(Vec::new(), vec![limit]).ok()
}

fn applies(limit: Option<&Document>, name: &str) -> bool {
    limit.zip(Name::new(name).ok()).is_some_and(|(limit, name)| limit.bounds_of(&[name]).keys.is_some())
}

/// Each case lists the positions of all limits that apply to one name or key of `subject`.
fn warning(limits: &[Limit], at: usize, subject: &str, mut cases: Vec<Vec<usize>>) -> Option<Diagnostic> {
    cases.retain(|case| case.contains(&at));
    Quota::ALL.iter().find_map(|&quota| {
        let value = limits[at].bounds.get(quota)?;
        let lower = |case: &Vec<usize>| {
            let values = case.iter().filter_map(|&other| Some((limits[other].bounds.get(quota)?, other + 1)));
            values.min().filter(|(lowest, _)| *lowest < value)
        };
        let (lowest, other) = *cases.iter().map(lower).collect::<Option<Vec<_>>>()?.first()?;
        Some(
            format!(
                "`{} = {value}` in [[limit]] number {} has no effect for {subject:?}, because number \
                 {other} allows {lowest} and the lowest value applies",
                quota.setting(),
                at + 1
            )
            .hint(format!(
                "raise the value in number {other}, or exempt the {} from all quotas of \
                 number {other} with `except`",
                if limits[at].prefix.is_some() { "prefix" } else { "name" }
            )),
        )
    })
}
