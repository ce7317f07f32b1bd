//! Chooses which keys get a limited number of series, so that the keys under one prefix cannot displace all others.
//!
//! The keys form a tree of words. At each branch, the series are divided equally, and what a small branch does not need
//! goes to the larger ones. That needs no policy, and works at any depth and with any separator.

/// A fair choice among items that arrive in the order of their keys. Its memory does not grow with their number.
pub(super) struct Share<T> {
    pub(super) items: Vec<T>,
    /// The number of items that were not chosen.
    pub(super) left_out: usize,
    items_max: usize,
    key: fn(&T) -> &str,
}

impl<T> Share<T> {
    pub(super) fn new(items_max: usize, key: fn(&T) -> &str) -> Share<T> {
        Share { items: Vec::new(), left_out: 0, items_max, key }
    }

    pub(super) fn extend(&mut self, items: impl IntoIterator<Item = T>) {
        self.items.extend(items);
        let keys: Vec<_> = self.items.iter().map(|item| (self.key)(item).as_bytes()).collect();
        let mut is_chosen = Vec::with_capacity(keys.len());
        choose(&keys, self.items_max, &mut is_chosen);
        self.left_out += keys.len().saturating_sub(self.items_max);
        let mut is_chosen = is_chosen.into_iter();
        self.items.retain(|_| is_chosen.next() == Some(true));
    }
}

/// Appends for each of the sorted keys whether it is among the `count` chosen ones.
fn choose(keys: &[&[u8]], count: usize, is_chosen: &mut Vec<bool>) {
    let ([first, .., last], true) = (keys, (1..keys.len()).contains(&count)) else {
        return is_chosen.extend((0..keys.len()).map(|at| at < count));
    };
    let common = first.iter().zip(*last).take_while(|(a, b)| a == b).count();
    let by_word = keys.chunk_by(|a, b| word(&a[common..]) == word(&b[common..]));
    let branches: Vec<_> = match by_word.clone().count() {
        words if (2..=count).contains(&words) => by_word.collect(),
        // Random names have more first words than there are series.
        _ => keys.chunk_by(|a, b| a.get(common) == b.get(common)).collect(),
    };
    if branches.len() == 1 {
        return is_chosen.extend((0..keys.len()).map(|at| at < count));
    }
    let mut smallest_first: Vec<_> = (0..branches.len()).collect();
    smallest_first.sort_by_key(|at| branches[*at].len());
    let (mut counts, mut left) = (vec![0; branches.len()], count);
    for (served, at) in smallest_first.into_iter().enumerate() {
        counts[at] = branches[at].len().min(left.div_ceil(branches.len() - served));
        left -= counts[at];
    }
    branches.into_iter().zip(counts).for_each(|(branch, count)| choose(branch, count, is_chosen));
}

/// The letters at the beginning of a text if a separator or digit follows them, or else its first byte.
fn word(text: &[u8]) -> &[u8] {
    let letters = text.iter().position(|byte| !byte.is_ascii_alphabetic()).unwrap_or(0);
    &text[..letters.max(1).min(text.len())]
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many of 500 series each prefix gets, if it has so many keys.
    fn shares(prefixes: &[(&str, usize)], name: fn(usize) -> String) -> Vec<usize> {
        let keys = prefixes
            .iter()
            .flat_map(|&(prefix, count)| (0..count).map(move |n| prefix.to_owned() + &name(n)));
        let mut keys: Vec<_> = keys.collect();
        keys.sort();
        let mut share = Share::new(500, String::as_str);
        keys.chunks(1_000).for_each(|page| share.extend(page.to_vec()));
        assert_eq!(
            (share.items.len(), share.left_out),
            (keys.len().min(500), keys.len().saturating_sub(500))
        );
        prefixes
            .iter()
            .map(|(prefix, _)| share.items.iter().filter(|key| key.starts_with(prefix)).count())
            .collect()
    }

    #[test]
    fn a_prefix_with_many_jobs_takes_only_the_series_that_others_do_not_need() {
        let names: [fn(usize) -> String; 3] = [
            |n| format!("mail-{n}"),
            |n| format!("{n}/send"),
            |n| n.to_string().bytes().rev().map(|digit| char::from(digit - b'0' + b'a')).collect(),
        ];
        for [a, b, c] in [
            ["alpha/", "bravo/", "charlie/"],
            ["teams/a/", "teams/ab/", "teams/b/"],
            ["x/teams/a/", "x/teams/b/", "y/"],
            ["alpha-", "alps.", "zoë:"],
            ["{a}/", "{b}/", "z"],
        ] {
            for name in names {
                assert_eq!(shares(&[(a, 5_000), (b, 100), (c, 1)], name), [399, 100, 1], "{a}");
                assert_eq!(shares(&[(a, 1), (b, 100), (c, 5_000)], name), [1, 100, 399], "{a}");
                assert_eq!(shares(&[(a, 300), (b, 100), (c, 100)], name), [300, 100, 100], "{a}");
            }
        }
        assert_eq!(shares(&[("a/", 3_000), ("b/", 600)], names[0]), [250, 250]);
        assert_eq!(shares(&[("a", 3_000), ("z/", 20)], names[2]), [480, 20]);
    }
}
