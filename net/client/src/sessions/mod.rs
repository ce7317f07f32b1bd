//! Sessions, from opening to shutdown.

pub(crate) mod closing;
mod identity;
pub(crate) mod renewals;
pub(crate) mod session;
pub(crate) mod shared;
pub(crate) mod shutdown;
pub(crate) mod source;
