//! What the client needs from its host: clocks, a thread, random bytes and signals.

pub(crate) mod clock;
pub(crate) mod host;
pub(crate) mod loan;
pub(crate) mod random;
pub(crate) mod runtime;
pub(crate) mod termination;
pub(crate) mod throttle;
