//! The faults and operator actions that disturb a cluster.

pub(crate) mod copies;
pub(crate) mod disks;
pub mod faults;
pub mod operators;
pub(crate) mod rot;
pub(crate) mod upgrades;
