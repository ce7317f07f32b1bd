//! Finds the texts that a key begins with. Every claim asks this of a policy's prefixes, which may be hundreds.

use alloc::string::String;
use alloc::vec::Vec;

use super::rights::begins_with;

/// Some texts, each once and in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Heads(Vec<Head>);

#[derive(Clone, Debug, PartialEq, Eq)]
struct Head {
    text: String,
    /// The longest other head that this one begins with.
    parent: Option<usize>,
    /// What [`Heads::over`] returns for this text.
    positions: Vec<usize>,
}

impl Heads {
    pub(super) fn new(texts: &[&str]) -> Heads {
        let mut sorted = texts.to_vec();
        sorted.sort_unstable();
        sorted.dedup();
        let mut heads = Heads::default();
        for text in sorted {
            let positions = (0..texts.len()).filter(|&at| text.starts_with(texts[at])).collect();
            heads.0.push(Head { text: text.into(), parent: heads.longest(text), positions });
        }
        heads
    }

    /// The positions of the texts that `key` begins with, in the order in which they were given.
    #[inline]
    pub(super) fn over(&self, key: &str) -> &[usize] {
        self.longest(key).map_or(&[], |at| &self.0[at].positions)
    }

    /// A head of `key` is a head of everything that is sorted between the two. So the search goes up from the key's
    /// neighbor, for which the first head will do if there is none.
    #[inline]
    fn longest(&self, key: &str) -> Option<usize> {
        let mut at = self.0.get(1..)?.partition_point(|head| head.text.as_str() <= key);
        while !begins_with(key.as_bytes(), self.0[at].text.as_bytes()) {
            at = self.0[at].parent?;
        }
        Some(at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Rng;

    #[test]
    fn the_heads_of_a_key_are_those_that_a_scan_finds_and_in_the_same_order() {
        for seed in 0..500 {
            let mut rng = Rng::new(seed);
            let count = rng.below(12);
            let mut text = |longest: u64| -> String {
                (0..rng.below(longest + 1)).map(|_| ["a", "b", "é/é"][rng.below(3) as usize]).collect()
            };
            let owned: Vec<String> = (0..count).map(|_| text(3)).collect();
            let texts: Vec<&str> = owned.iter().map(String::as_str).collect();
            let heads = Heads::new(&texts);
            for key in (0..30).map(|_| text(5)) {
                let scanned: Vec<usize> = (0..texts.len()).filter(|&at| key.starts_with(texts[at])).collect();
                assert_eq!(heads.over(&key), scanned, "{key} in {texts:?}");
            }
        }
    }
}
