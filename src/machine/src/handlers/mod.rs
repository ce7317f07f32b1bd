//! What each command does: the methods of `Machine` that validate a command, change records and produce effects.
//!
//! Every replica must get the same result from the same log. So any change of behavior here needs a new cluster version.

pub(crate) mod access;
pub(crate) mod acquire;
pub(crate) mod budgets;
pub(crate) mod changes;
pub(crate) mod downgrade;
pub(crate) mod election;
pub(crate) mod ending;
pub(crate) mod expectations;
pub(crate) mod forgetting;
pub(crate) mod grant;
pub(crate) mod leaps;
pub(crate) mod limits;
pub(crate) mod lost;
pub(crate) mod members;
pub(crate) mod news;
pub(crate) mod notes;
mod offers;
pub(crate) mod once;
pub(crate) mod operate;
pub(crate) mod pools;
pub(crate) mod prefetch;
pub(crate) mod put;
pub(crate) mod receipts;
pub(crate) mod release;
pub(crate) mod repeats;
pub(crate) mod reservations;
pub(crate) mod resources;
mod retired_places;
pub(crate) mod roll;
pub(crate) mod service;
pub(crate) mod service_acts;
pub(crate) mod ttl;
mod versions;
pub(crate) mod wish;
pub(crate) mod write;
