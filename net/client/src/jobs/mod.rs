//! Jobs that run once, and their schedules.

pub(crate) mod once;
pub(crate) mod schedule;
