//! Jobs that run once, and their schedules.

pub(crate) mod once;
pub(crate) mod outage;
pub(crate) mod reports;
pub(crate) mod schedule;
pub(crate) mod slot;
pub(crate) mod start;
pub(crate) mod timetable;
pub(crate) mod updates;
