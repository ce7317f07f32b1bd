//! What a read returns.

use palisade_types::reply::ReadMark;

/// The result of a read, with its consistency level and revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer<T> {
    /// The data that was read.
    pub value: T,
    /// The consistency level and revision of the read. Use the revision to tell which of two answers is newer.
    pub read: ReadMark,
}

/// One page of a listing, such as [`crate::Client::locks`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// The rows, in order. The next page starts after the last row.
    pub rows: Vec<T>,
    /// Whether more rows follow. To get them, call again with `after` set from the last row.
    pub more: bool,
    /// The consistency level and revision of this page. Each page is a separate read, so the pages of one listing may
    /// have different revisions.
    pub read: ReadMark,
}
