//! Where grants come from: a key, and ever wider groups of keys with similar names. The hashes are in the file format.

use palisade_types::history::TenureHead;
use palisade_types::pool::place_of;

/// The key, its pattern, the pattern's parent, and the pattern's first word.
pub(super) const LEVELS: usize = 4;
/// The bits of [`Omitted`] for each level.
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

/// For `shop/42/cart`, these are the hashes of that key, `shop/N/cart`, `shop/N/` and `shop/`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Sources(pub(super) [u64; LEVELS]);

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
        let (mut key, mut parent, mut first) = (0, 0, None);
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
            let pattern = mix(parent, if is_number { u64::MAX } else { word });
            key = mix(key, word);
            let Some(&separator) = rest.get(len) else {
                return Sources([key, pattern, parent, first.unwrap_or(0)]);
            };
            (key, parent) = (mix(key, separator.into()), mix(pattern, separator.into()));
            first.get_or_insert(parent);
            rest = &rest[len + 1..];
        }
    }

    fn bits(self) -> impl Iterator<Item = (usize, u8)> {
        let bits = (0..LEVELS).map(move |level| level * BITS + (self.0[level] >> 32) as usize % BITS);
        bits.map(|bit| (bit / 8, 1 << (bit % 8)))
    }
}

/// A Bloom filter of the keys of which a file leaves out grants. Each level has bits of its own, so a flood of new keys
/// fills the first level, and the other levels still tell unrelated keys from the flood.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Omitted(pub(super) [u8; Omitted::BYTES]);

impl Omitted {
    pub(super) const BYTES: usize = LEVELS * BITS / 8;
    pub const NONE: Omitted = Omitted([0; Omitted::BYTES]);

    pub(super) fn add(&mut self, sources: Sources) {
        sources.bits().for_each(|(at, bit)| self.0[at] |= bit);
    }

    pub(super) fn add_all(&mut self, other: &Omitted) {
        self.0.iter_mut().zip(other.0).for_each(|(own, other)| *own |= other);
    }

    pub(super) fn may_have(&self, search: [Sources; 2]) -> bool {
        search.iter().any(|sources| sources.bits().all(|(at, bit)| self.0[at] & bit != 0))
    }
}
