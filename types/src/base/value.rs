//! Values: what a candidate of an election, or a key that lives with its session, says to others.

use alloc::sync::Arc;

/// The value of a key or of an election's leader. Clones share the same bytes. Code that reads a value from an
/// untrusted source must enforce the limit of [`crate::limits::VALUE_BYTES_MAX`] bytes.
pub type Value = Arc<[u8]>;
