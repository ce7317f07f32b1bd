//! Writes to ephemeral and lasting keys.

pub(crate) mod values;
pub(crate) mod write;
