//! The resources at which a new holder takes over, and the call that each needs.

pub(crate) mod fence_at;
mod gate;
#[cfg(feature = "postgres")]
mod postgres;
