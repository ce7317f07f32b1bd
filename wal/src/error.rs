//! Why a directory is refused.

use alloc::format;
use alloc::string::{String, ToString};

use palisade_types::{LogIndex, explain};

use crate::page::Owner;
use crate::source::SourceError;

/// A node's directory cannot be used as it is. Nothing in it was changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RecoverError {
    /// Something that was acknowledged, or may have been, cannot be read any more.
    Damaged {
        file: String,
        offset: u64,
        /// What was found.
        what: String,
    },
    /// Term or vote may be lost: the node could vote twice, so it never votes again.
    GenerationLost {
        file: String,
        /// Where the first copy lies.
        offset: u64,
    },
    /// A file that must be there is not.
    Missing { file: String },
    /// A part of the log is gone, and no snapshot stands for it.
    Hole {
        /// The first segment there is.
        file: String,
        /// The first index that is missing.
        from: LogIndex,
        /// The last.
        to: LogIndex,
    },
    /// A file belongs to another cluster, node, incarnation or shard.
    Foreign {
        file: String,
        /// Of which kind the difference is.
        whose: &'static str,
    },
    /// A file was written by a newer version. It is left as it is.
    Newer {
        file: String,
        /// Its format number.
        format: u16,
    },
    /// A file could not be read.
    #[error(transparent)]
    Source(#[from] SourceError),
}

explain!(RecoverError {
    Self::Damaged { file, offset, what } => format!("{file} is damaged at byte {offset}: {what}"),
    Self::GenerationLost { file, offset } =>
        format!("{file} is damaged: both copies of the record at byte {offset} are unreadable, so the newest \
         record may be lost")
        .hint("replace this node, using a new node ID"),
    Self::Missing { file } => format!("{file} is missing"),
    Self::Hole { file, from, to } =>
        format!("{file}: log entries {from} to {to} are missing, and no readable snapshot covers them")
        .hint("put back the files that were removed, or replace this node, using a new node ID"),
    Self::Foreign { file, whose } => format!("{file} belongs to another {whose}"),
    Self::Newer { file, format } => format!("{file} has format {format}, which is newer than this build supports")
        .hint("run the newer Palisade version that wrote the file"),
    Self::Source(error) => error.to_string(),
});

impl RecoverError {
    /// Whether the files are the node's own and of a known format, but cannot all be read.
    pub fn is_damage(&self) -> bool {
        !matches!(self, RecoverError::Foreign { .. } | RecoverError::Newer { .. })
    }
}

/// Checks that a record is ours.
pub(crate) fn check_owner(file: &str, found: &Owner, ours: &Owner) -> Result<(), RecoverError> {
    let whose = if found.cluster != ours.cluster {
        "cluster"
    } else if found.node != ours.node {
        "node"
    } else if found.incarnation != ours.incarnation {
        "incarnation of this node"
    } else if found.shard != ours.shard {
        "shard"
    } else {
        return Ok(());
    };
    Err(RecoverError::Foreign { file: file.to_string(), whose })
}
