//! Fences, and the other facts about a lock or job.

pub mod cause;
pub mod fence;
pub mod note;
pub mod once;
pub mod pool;
pub mod reservation;
pub mod schedules;
pub mod signature;
pub mod slot_time;
pub mod waits;
