//! The errors of fenced writes.

use std::io;
use std::path::PathBuf;

use palisade_types::{Key, Refused, explain};

use crate::record::RecordError;

/// The error returned by a fenced write. Check [`Failed::is_final`] before you retry.
#[derive(Debug, thiserror::Error)]
pub enum Failed<E: std::error::Error + 'static> {
    /// A newer holder has used this key. This error is final: a new attempt needs a new grant.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The fence belongs to a different key than the key that protects this resource. This error is final, because two
    /// locks cannot protect the same resource.
    WrongKey {
        /// The key that protects the resource.
        wanted: Key,
        /// The key of the fence that the writer sent.
        shown: Key,
    },
    /// The storage for the floor failed, so no write is admitted. Retry after you have fixed the cause.
    Ledger(#[source] E),
}

explain!(Failed<E: std::error::Error> {
    Self::Refused(refused) => refused,
    Self::WrongKey { wanted, shown } => format!("this resource is protected by the lock {wanted}, not by {shown}")
        .hint(format!("acquire {wanted}")),
    Self::Ledger(e) => format!("cannot admit writes, because the fence ledger failed: {e}"),
});

impl<E: std::error::Error + 'static> Failed<E> {
    /// Returns `true` if a retry with the same fence can never succeed. Check this in a retry loop.
    pub fn is_final(&self) -> bool {
        !matches!(self, Failed::Ledger(_))
    }
}

/// An error from reading or writing a [`FencedFile`](crate::FencedFile) or its fence record.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    /// A system call failed. The file has either its old content or its new content, never a mix. The next call
    /// determines which.
    Io {
        /// The operation that failed.
        what: &'static str,
        /// The file involved.
        path: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// The fence record next to the file is corrupt. All writes fail until the record is restored, because without the
    /// floor a replaced holder cannot be told from the current holder.
    Damaged {
        /// The damaged file.
        path: PathBuf,
        /// The problem with the record.
        why: RecordError,
    },
}

explain!(FileError {
    Self::Io { what, path, source } => format!("cannot {what} {}: {source}", path.display()),
    Self::Damaged { path, why } => format!("{} is damaged: {why}", path.display())
        .hint("restore the file from a copy, or remove it once you are sure that no earlier holder is still \
         running"),
});
