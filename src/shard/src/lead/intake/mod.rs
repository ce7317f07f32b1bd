//! Which requests may use the log, and in which order.

pub(super) mod cleanup;
pub(super) mod deferral;
pub(super) mod early;
pub(super) mod fair_queue;
pub(super) mod hold;
pub(super) mod precheck;
pub(super) mod priority;
pub(super) mod window;
