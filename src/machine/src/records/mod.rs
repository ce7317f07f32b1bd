//! What the state stores: sessions, locks, claims, values and the rest, each with its indexes and counts.
//!
//! A record type keeps itself consistent. It uses containers and other records, and knows nothing of commands,
//! handlers, queries, snapshot formats or the `Machine`. A rule that spans several kinds of record belongs in a handler.

pub(crate) mod access;
pub(crate) mod accounts;
pub(crate) mod acts;
pub(crate) mod calendar;
pub(crate) mod candidates;
pub(crate) mod changes;
pub(crate) mod claims;
pub(crate) mod ended;
pub(crate) mod expectations;
pub(crate) mod forgotten;
pub(crate) mod history;
pub(crate) mod holders;
pub(crate) mod idle;
pub(crate) mod jobs;
pub(crate) mod leaps;
pub(crate) mod limits;
pub(crate) mod locks;
pub(crate) mod lookup;
pub(crate) mod lost;
pub(crate) mod notes;
pub(crate) mod offers;
pub(crate) mod open;
pub(crate) mod packed;
pub(crate) mod past;
pub(crate) mod places;
pub(crate) mod receipts;
pub(crate) mod registry;
pub(crate) mod reservations;
pub(crate) mod roll;
pub(crate) mod service;
pub(crate) mod session;
pub(crate) mod tally;
pub(crate) mod tickets;
pub(crate) mod values;
