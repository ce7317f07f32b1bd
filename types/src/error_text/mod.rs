//! Facts that an error holds in its text, because its public type has no field for them.
//!
//! No other module recovers a kind or a node ID from a sentence. The phrases here never change.

pub mod labels;
pub mod unavailable;
