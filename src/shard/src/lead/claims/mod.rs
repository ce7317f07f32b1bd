//! Claims that wait for a lock, and claims to resources.

pub(super) mod awaits;
pub(super) mod offers;
pub(super) mod resources;
pub(super) mod shares;
pub(super) mod wait_timers;
pub(super) mod waiter_conns;
