//! The calls of operators.

pub(crate) mod access;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod backup_shards;
pub(crate) mod limits;
pub(crate) mod operator;
pub(crate) mod schedules;
