//! What the clients do in each profile.

pub(crate) mod drills;
pub(crate) mod fleets;
pub(crate) mod floods;
pub mod hosts;
pub mod kept;
pub(crate) mod pools;
pub(crate) mod relays;
pub(crate) mod reservations;
pub(crate) mod tenants;
pub(crate) mod workload;
pub(crate) mod writers;
