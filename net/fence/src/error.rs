//! The errors of fenced writes.

use std::convert::Infallible;
use std::io;
use std::path::PathBuf;

use palisade_types::{ClusterIdentity, Key, Refused, explain};

/// The error returned by a takeover or a fenced write. Check [`Failed::is_final`] before you retry.
#[derive(Debug, thiserror::Error)]
pub enum Failed<E: std::error::Error + 'static> {
    /// A newer holder has taken over. This error is final: a new attempt needs a new grant.
    #[error(transparent)]
    Refused(#[from] Refused),
    /// The holder has not taken over, so what it has read may be out of date. Take over, and start the work again.
    NoTakeover,
    /// A takeover needs a fence that [knows its cluster](crate::Fence::cluster).
    NoCluster,
    /// The fence comes from another cluster than the one that the resource belongs to.
    OtherCluster {
        /// The cluster that the resource belongs to.
        owner: ClusterIdentity,
        /// The cluster of the fence.
        shown: ClusterIdentity,
    },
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
    Self::NoTakeover => "this holder has not taken over the resource, so its write is refused"
        .hint("before you read, call `read_fenced` on a FencedFile, or `take_over` on a FenceGate or Record"),
    Self::NoCluster => "cannot take over with a fence that does not name its cluster"
        .hint("use the fence of the lock's guard, or give a parsed fence its grant's cluster ID with `in_cluster`"),
    Self::OtherCluster { owner, shown } =>
        format!("this resource belongs to another cluster ({owner}), and the fence comes from cluster {shown}")
        .hint(format!("if {shown} has replaced that cluster, call `adopt(\"{shown}\".parse()?)` once on the \
         FencedFile, FenceGate or Record")),
    Self::WrongKey { wanted, shown } => format!("this resource is protected by the lock {wanted}, not by {shown}")
        .hint(format!("acquire {wanted}")),
    Self::Ledger(e) => format!("cannot admit writes, because the fence ledger failed: {e}"),
});

impl<E: std::error::Error + 'static> Failed<E> {
    /// Returns `true` if repeating the call cannot succeed. Check this in a retry loop.
    pub fn is_final(&self) -> bool {
        !matches!(self, Failed::Ledger(_))
    }
}

impl Failed<Infallible> {
    /// The same refusal, as the error of a resource whose storage can fail.
    pub(crate) fn widen<E: std::error::Error>(self) -> Failed<E> {
        match self {
            Failed::Refused(refused) => Failed::Refused(refused),
            Failed::NoTakeover => Failed::NoTakeover,
            Failed::NoCluster => Failed::NoCluster,
            Failed::OtherCluster { owner, shown } => Failed::OtherCluster { owner, shown },
            Failed::WrongKey { wanted, shown } => Failed::WrongKey { wanted, shown },
        }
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

/// The error returned when a stored [`Record`](crate::Record) cannot be parsed.
/// Do not write after this error, because the floor is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecordError {
    /// The record is truncated or corrupt.
    #[error("the fence record is truncated or has an invalid checksum, or the content has no record")]
    Damaged,
    /// The record has an unsupported format version.
    #[error("the fence record has an unsupported format version")]
    Version,
    /// The record belongs to another key. Two locks cannot protect one resource.
    #[error("the fence record belongs to another key")]
    OtherKey,
}
