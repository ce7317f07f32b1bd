//! Pages of listings.

use alloc::vec::Vec;

use palisade_types::limits::{PAGE_ROWS_MAX, PAGE_VALUE_BYTES_MAX};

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
