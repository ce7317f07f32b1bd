//! The file of a shard's rejoin tokens. A node works without the file, and gets the tokens from its peers again.

use std::path::Path;

use crate::directory::{DirectoryError, write_new};

pub(crate) const FILE: &str = "REJOIN";

/// The content of the file, or nothing if the file cannot be read.
pub fn read(dir: &Path) -> Vec<u8> {
    std::fs::read(dir.join(FILE)).unwrap_or_default()
}

/// Replaces the file durably. Only its owner can read it.
///
/// # Errors
/// When the system refuses.
pub fn write(dir: &Path, bytes: &[u8]) -> Result<(), DirectoryError> {
    write_new(dir, FILE, bytes)
}
