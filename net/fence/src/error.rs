//! What can go wrong at a resource.

use std::io;
use std::path::PathBuf;

use palisade_types::{Key, Refused};

use crate::record::RecordError;

/// Why a fenced write failed. Check [`Failed::is_final`] before you retry.
#[derive(Debug, thiserror::Error)]
pub enum Failed<E: std::error::Error + 'static> {
    /// A newer holder has used this key. Final: a new attempt needs a new grant.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The fence belongs to another key than the one this resource is protected by. Final: two locks do not protect one
    /// resource.
    #[error("this resource is protected by the lock {wanted}, not by {shown}: acquire that one")]
    WrongKey {
        /// The key that protects the resource.
        wanted: Key,
        /// The key of the fence that was shown.
        shown: Key,
    },
    /// The storage of the floor failed, so no write is admitted. Retry once the cause is fixed.
    #[error("the ledger of fences failed, and without it nobody is admitted: {0}")]
    Ledger(#[source] E),
}

impl<E: std::error::Error + 'static> Failed<E> {
    /// Whether no retry under the same fence can ever succeed. Ask this in a retry loop.
    pub fn is_final(&self) -> bool {
        !matches!(self, Failed::Ledger(_))
    }
}

/// Why a fenced file could not be read or written. Match on it to tell a refused fence from an I/O error.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// A call of the operating system failed. The file is as before or as after the write, never between; the next call finds
    /// out which.
    #[error("{what} {path}: {source}")]
    Io {
        /// What was tried.
        what: &'static str,
        /// The file involved.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The state of the fence beside the file is damaged. Nothing is written until it is restored: without the floor a zombie
    /// could not be told from a holder.
    #[error(
        "{path} is damaged ({why}); restore it from a copy, or after making sure that no old holder is left, remove it"
    )]
    Damaged {
        /// The damaged file.
        path: PathBuf,
        /// What is wrong with it.
        why: RecordError,
    },
}
