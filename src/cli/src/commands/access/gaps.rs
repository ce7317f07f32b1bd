//! Finds prefix limits that leave keys without a quota, which a typing error can cause unnoticed.

use palisade_client::{Document, Rule, Verb};
use palisade_types::{Diagnostic, Explain};

/// Whether some key can begin with both prefixes. A segment with braces may be a placeholder, so it matches any segment.
fn overlap(one: &str, other: &str) -> bool {
    let ([mut ones, mut others], is_open) =
        ([one, other].map(|it| it.split('/').peekable()), |it: &str| it.contains('{'));
    while let Some((a, b)) = ones.next().zip(others.next()) {
        let ends_within =
            (ones.peek().is_none() && b.starts_with(a)) || (others.peek().is_none() && a.starts_with(b));
        if a != b && !ends_within && !is_open(a) && !is_open(b) {
            return false;
        }
    }
    true
}

pub(super) fn warnings(document: &Document) -> Vec<Diagnostic> {
    // An administrator may write everywhere, and would hide every typing error.
    let is_for_writers = |rule: &&Rule| {
        !rule.may.contains(&Verb::Access) && rule.may.iter().any(|it| matches!(it, Verb::Lock | Verb::Put))
    };
    let written: Vec<_> =
        document.rules().iter().filter(is_for_writers).flat_map(|rule| &rule.keys).collect();
    let mut warnings = Vec::new();
    for (limit, number) in document.limits().iter().zip(1..) {
        let Some(prefix) = &limit.prefix else { continue };
        let limits_writes = limit.bounds.keys.is_some() || limit.bounds.bytes.is_some();
        if limits_writes && !written.is_empty() && !written.iter().any(|keys| overlap(keys, prefix)) {
            warnings.push(
                format!(
                    "no rule for clients gives `lock` or `put` under the prefix {prefix:?} of \
                     [[limit]] number {number}"
                )
                .hint("check the spelling"),
            );
        }
        for exempt in limit.except.iter().filter(|exempt| document.limits_over(exempt).next().is_none()) {
            warnings.push(
                format!(
                    "the keys under {exempt:?} have no quota, because [[limit]] number {number} excepts them"
                )
                .hint("add a limit with that prefix"),
            );
        }
    }
    warnings
}

#[cfg(test)]
mod tests {
    use palisade_client::Limit;

    use super::*;

    fn count(limits: &[(&str, &[&str])]) -> usize {
        let limit = |&(prefix, except): &(&str, &[&str])| {
            let mut limit = Limit::default();
            (limit.prefix, limit.bounds.keys) = (Some(prefix.into()), Some(1));
            limit.except = except.iter().map(|it| (*it).into()).collect();
            limit
        };
        let rules = vec![
            Rule::new(&["cn:ops"], &[Verb::Lock, Verb::Put], &["ops"]),
            Rule::new(&["cn:{t}"], &[Verb::Lock], &["teams/{t}/"]),
            Rule::new(&["*"], &[Verb::Read], &[""]),
            Rule::new(&["cn:root"], &[Verb::Put, Verb::Access], &[""]),
        ];
        warnings(&Document::new(rules, limits.iter().map(limit).collect()).unwrap()).len()
    }

    #[test]
    fn a_prefix_that_nobody_writes_and_an_exception_without_a_limit_are_remarked_upon() {
        for used in ["", "te", "teams/", "teams/{t}/", "teams/a/jobs/", "{t}/", "ops-old/"] {
            assert_eq!(count(&[(used, &[])]), 0, "{used}");
        }
        for unused in ["team/{t}/", "te/", "Teams/", "/teams/", "op/"] {
            assert_eq!(count(&[(unused, &[])]), 1, "{unused}");
        }
        assert_eq!(count(&[("teams/{t}/", &["teams/a/"])]), 1);
        assert_eq!(count(&[("teams/{t}/", &["teams/a/"]), ("teams/a/", &[])]), 0);
    }
}
