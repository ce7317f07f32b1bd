//! Reads, lists and searches.

pub(crate) mod history;
pub(crate) mod listing;
pub(crate) mod readers;
pub(crate) mod reads;
pub(crate) mod scatter;
pub(crate) mod schedules;
pub(crate) mod search;
pub(crate) mod usage;
pub(crate) mod waits;
