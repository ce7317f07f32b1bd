//! Where grants come from: a key, and ever wider groups of keys with similar names. The hashes are in the file format.

use palisade_types::history::TenureHead;
use palisade_types::pool::place_of;

/// Every key has the first three levels: the key, its pattern, and the pattern's parent. The others are *groups*.
const NARROW: usize = 3;
/// Each prefix of up to so many words is a group. The longest prefix has the lowest level.
const PREFIX_WORDS: usize = 6;
const FIRST_WORD: usize = NARROW + PREFIX_WORDS - 1;
/// Limits a flood in which each key has another tag.
const AFTER_TAG: usize = FIRST_WORD + 1;
/// Limits a flood in which each key has another first word.
const LEADING_SEPARATOR: usize = AFTER_TAG + 1;
pub(super) const LEVELS: usize = LEADING_SEPARATOR + 1;
/// The bits of each part of [`Omitted`].
const BITS: usize = 512;
/// A word of so many hexadecimal digits counts as a number even if it has only letters, as parts of UUIDs may.
const HEX_MIN: usize = 4;

const DIGIT: u8 = 1;
const NOT_HEX: u8 = 2;
const SEPARATOR: u8 = 4;
static CLASSES: [u8; 256] = {
    let (mut classes, mut byte) = ([0; 256], 0);
    while byte < 256 {
        classes[byte] = match byte as u8 {
            b'0'..=b'9' => DIGIT,
            b'a'..=b'f' | b'A'..=b'F' => 0,
            b'g'..=b'z' | b'G'..=b'Z' | 128.. => NOT_HEX,
            _ => SEPARATOR,
        };
        byte += 1;
    }
    classes
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sources {
    /// For `{eu}/shop/42/cart`, the hashes of that key, `{eu}/shop/N/cart`, `{eu}/shop/N/`, the prefixes from
    /// `{eu}/shop/N/` to `{eu}`, `shop` and `{`.
    pub(super) levels: [Option<u64>; LEVELS],
    /// The pattern up to its first separator. Filters from before cluster version 9 have only this group.
    pub(super) first_separator: u64,
}

fn mix(hash: u64, word: u64) -> u64 {
    let product = u128::from(hash ^ word ^ 0x243f_6a88_85a3_08d3) * 0x9e37_79b9_7f4a_7c15;
    product as u64 ^ (product >> 64) as u64
}

impl Sources {
    /// The places of a pool count as one key, because a search for the pool must know if any of them was left out.
    pub(super) fn of_row(head: &TenureHead<'_>) -> Sources {
        let place = head.is_place.then(|| str::from_utf8(head.key).ok().and_then(place_of)).flatten();
        Sources::of(place.map_or(head.key, |(pool, _)| pool.as_bytes()))
    }

    /// The sources of the rows that a search for this key can find. The key may be that of a lock or of a place.
    pub(super) fn of_search(key: &str) -> [Sources; 2] {
        [key, place_of(key).map_or(key, |(pool, _)| pool)].map(|key| Sources::of(key.as_bytes()))
    }

    fn of(mut rest: &[u8]) -> Sources {
        let (mut sources, mut key, mut parent, mut first_separator) = ([None; LEVELS], 0, 0, None);
        // A leading tag counts as one word, whatever separators it contains.
        let (mut words, mut has_tag, mut is_in_tag) = (0, false, false);
        loop {
            let (mut word, mut classes, mut len) = (0_u64, 0, 0);
            while let Some(&byte) = rest.get(len)
                && CLASSES[usize::from(byte)] != SEPARATOR
            {
                word = word.rotate_left(7) ^ u64::from(byte);
                classes |= CLASSES[usize::from(byte)];
                len += 1;
            }
            let is_number = classes & DIGIT != 0 || (classes & NOT_HEX == 0 && len >= HEX_MIN);
            let shape = if is_number { u64::MAX } else { word };
            let pattern = mix(parent, shape);
            key = mix(key, word);
            if has_tag && words == 1 && len > 0 {
                sources[AFTER_TAG] = Some(mix(0, shape));
            }
            let Some(&separator) = rest.get(len) else {
                sources[..NARROW].copy_from_slice(&[key, pattern, parent].map(Some));
                return Sources { levels: sources, first_separator: first_separator.unwrap_or(0) };
            };
            (key, parent) = (mix(key, separator.into()), mix(pattern, separator.into()));
            if first_separator.is_none() {
                (first_separator, sources[LEADING_SEPARATOR]) = (Some(parent), (len == 0).then_some(parent));
            }
            rest = &rest[len + 1..];
            let ends_word = if is_in_tag { separator == b'}' } else { len > 0 };
            if ends_word {
                if words < PREFIX_WORDS {
                    sources[FIRST_WORD - words] = Some(parent);
                }
                (words, is_in_tag) = (words + 1, false);
            } else if words == 0 && !has_tag && separator == b'{' && rest.contains(&b'}') {
                (has_tag, is_in_tag) = (true, true);
            }
        }
    }

    /// The group under which a filter records a row that this level has refused.
    pub(super) fn group(&self, busy: usize) -> u64 {
        self.levels[if busy < NARROW { FIRST_WORD } else { busy }].unwrap_or(self.first_separator)
    }

    fn bits(&self, group: u64) -> impl Iterator<Item = (usize, u8)> {
        let hashes = self.levels.into_iter().take(NARROW).flatten().chain([group]);
        let bits = hashes.enumerate().map(|(part, hash)| part * BITS + (hash >> 32) as usize % BITS);
        bits.map(|bit| (bit / 8, 1 << (bit % 8)))
    }
}

/// A Bloom filter of the keys of which a file leaves out grants. It has a part for each narrow level, and a part for one
/// group of each key. A flood of new keys fills the first parts, and the others still tell unrelated keys from the flood.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Omitted(pub(super) [u8; Omitted::BYTES]);

impl Omitted {
    pub(super) const BYTES: usize = (NARROW + 1) * BITS / 8;
    pub const NONE: Omitted = Omitted([0; Omitted::BYTES]);

    pub(super) fn add(&mut self, sources: &Sources, group: u64) {
        sources.bits(group).for_each(|(at, bit)| self.0[at] |= bit);
    }

    pub(super) fn add_all(&mut self, other: &Omitted) {
        self.0.iter_mut().zip(other.0).for_each(|(own, other)| *own |= other);
    }

    pub(super) fn may_have(&self, search: &[Sources; 2]) -> bool {
        search.iter().any(|sources| {
            let mut groups = sources.levels[NARROW..].iter().flatten().chain([&sources.first_separator]);
            groups.any(|group| sources.bits(*group).all(|(at, bit)| self.0[at] & bit != 0))
        })
    }
}
