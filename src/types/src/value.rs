//! Values: what a candidate of an election, or a key that lives with its session, says to others.

use alloc::sync::Arc;

/// The value of an ephemeral key or of an election's leader. Cloning shares the bytes. Code that reads one
/// from outside must check the limit of [`crate::limits::VALUE_BYTES_MAX`] bytes.
pub type Value = Arc<[u8]>;
