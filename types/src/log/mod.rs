//! What a node stores, and what a backup copies.

pub mod backup;
pub mod block;
pub mod hard_state;
pub mod snapshot;
pub mod starts;
