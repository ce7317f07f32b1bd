//! Prefix scans of an ordered map.

use alloc::collections::BTreeMap;
use core::borrow::Borrow;
use core::ops::Bound;

/// The entries whose keys have a prefix, from behind a key, in order.
pub fn with_prefix<'a, K: Borrow<str> + Ord, V>(
    map: &'a BTreeMap<K, V>,
    prefix: &'a str,
    after: Option<&str>,
) -> impl Iterator<Item = (&'a K, &'a V)> + use<'a, K, V> {
    let from = match after {
        Some(after) if after >= prefix => Bound::Excluded(after),
        _ => Bound::Included(prefix),
    };
    map.range::<str, _>((from, Bound::Unbounded))
        .take_while(move |(key, _)| (*key).borrow().starts_with(prefix))
}
