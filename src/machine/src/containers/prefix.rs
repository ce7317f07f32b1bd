//! Prefix scans of an ordered map.

use alloc::collections::BTreeMap;
use core::ops::Bound;

use palisade_types::Key;

/// The entries whose keys have a prefix, from behind a key, in order.
pub(crate) fn with_prefix<'a, V>(
    map: &'a BTreeMap<Key, V>,
    prefix: &'a str,
    after: Option<&str>,
) -> impl Iterator<Item = (&'a Key, &'a V)> + use<'a, V> {
    let from = match after {
        Some(after) if after >= prefix => Bound::Excluded(after),
        _ => Bound::Included(prefix),
    };
    map.range::<str, _>((from, Bound::Unbounded)).take_while(move |(key, _)| key.starts_with(prefix))
}
