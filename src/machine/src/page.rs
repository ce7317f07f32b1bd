//! Pages of listings.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::Bound;

use palisade_types::Key;
use palisade_types::limits::{PAGE_ROWS_MAX, PAGE_VALUE_BYTES_MAX};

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

/// The first rows, and whether there are more.
pub(crate) fn page<T, R>(
    mut items: impl Iterator<Item = T>,
    rows: u32,
    row: impl Fn(T) -> R,
) -> (Vec<R>, bool) {
    let rows: Vec<R> = items.by_ref().take(rows.min(PAGE_ROWS_MAX) as usize).map(row).collect();
    (rows, items.next().is_some())
}

/// The same for rows that carry values: a page has at most [`PAGE_VALUE_BYTES_MAX`] bytes of them.
pub(crate) fn page_of_values<R>(
    all: impl Iterator<Item = R>,
    rows: u32,
    value_len: impl Fn(&R) -> usize,
) -> (Vec<R>, bool) {
    let most = rows.min(PAGE_ROWS_MAX) as usize;
    let (mut page, mut bytes) = (Vec::new(), 0);
    for row in all {
        bytes += value_len(&row);
        if page.len() >= most || bytes > PAGE_VALUE_BYTES_MAX {
            return (page, true);
        }
        page.push(row);
    }
    (page, false)
}
