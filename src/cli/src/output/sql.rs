//! The SQL that makes a database check fences.

pub(crate) mod mysql;
pub(crate) mod postgres;
pub(crate) mod protection;
pub(crate) mod sqlite;
