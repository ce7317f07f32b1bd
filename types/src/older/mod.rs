//! Facts that earlier releases send as text, or that a released type can only hold as text.
//!
//! No other module recovers a kind or a node ID from a sentence. The phrases here never change.

pub mod health;
pub mod labels;
pub mod unavailable;
