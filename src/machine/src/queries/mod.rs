//! Reads: the methods of `Machine` that turn records into replies, listings, watch rows and history rows.
//!
//! Nothing here changes the state. Handlers use some of these methods to build their replies.

pub(crate) mod access;
pub(crate) mod acts;
pub(crate) mod dates;
pub(crate) mod describe;
pub(crate) mod details;
pub(crate) mod findings;
pub(crate) mod jobs;
pub(crate) mod limits;
pub(crate) mod news;
pub(crate) mod notes;
pub(crate) mod page;
pub(crate) mod pins;
pub(crate) mod pools;
mod reservations;
pub(crate) mod resources;
pub(crate) mod roll;
pub(crate) mod search;
pub(crate) mod service;
pub(crate) mod shares;
pub(crate) mod tenures;
pub(crate) mod usage;
mod values;
pub(crate) mod waits;
