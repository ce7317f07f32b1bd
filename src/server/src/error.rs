//! Why a node does not start.

use std::io;
use std::net::SocketAddr;

use palisade_datadir::config::ConfigError;
use palisade_datadir::directory::DirectoryError;
use palisade_types::NodeId;
use palisade_wal::{DiskFault, RecoverError, SourceError};

use crate::signing::SigningKeyError;

/// Why a node did not start, or ended.
#[derive(Debug, thiserror::Error)]
pub enum ServeError {
    /// The directory cannot be used.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The configuration is refused.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The configuration does not fit the identity.
    #[error("{file}: `peers` names nodes {found:?}, the cluster was formatted with {expected:?}")]
    Members {
        file: String,
        /// The nodes it names.
        found: Vec<NodeId>,
        /// The nodes of the identity.
        expected: Vec<NodeId>,
    },
    /// The key that fences are signed with cannot be used.
    #[error(transparent)]
    SigningKey(#[from] SigningKeyError),
    /// The configuration listens where another member is reached.
    #[error(
        "{file}: listens at {address}, which is the address of node {other}, and this is the directory of node {node}: two \
         directories may have been swapped; put each back in its place"
    )]
    AnothersAddress {
        file: String,
        /// Where it listens.
        address: SocketAddr,
        /// Whose directory it is.
        node: NodeId,
        /// Whose address it is.
        other: NodeId,
    },
    /// The kernel refuses io_uring.
    #[error(
        "io_uring is not available ({0}): a kernel of 5.8 or later is needed, with kernel.io_uring_disabled = 0 and no \
         seccomp filter against it (in containers: allow io_uring_setup, io_uring_enter, io_uring_register); or set \
         `io = \"auto\"`, which does without"
    )]
    IoUring(io::Error),
    /// Too little memory may be locked.
    #[error(
        "only {bytes} bytes of memory may be locked, {needed} are needed: raise it (ulimit -l, LimitMEMLOCK=64M)"
    )]
    LockedMemory {
        /// The limit.
        bytes: u64,
        /// The least that will do.
        needed: u64,
    },
    /// The kernel has no memory for io_uring that may be locked.
    #[error(
        "io_uring gets no memory: {bytes} bytes may be locked, and the processes of this user have locked too much of them \
         already: raise the limit (ulimit -l, LimitMEMLOCK=64M)"
    )]
    MemoryLocked {
        /// The limit.
        bytes: u64,
    },
    /// Too few files may be open.
    #[error("only {limit} files may be open: raise it (ulimit -n, LimitNOFILE=)")]
    Files { limit: u64 },
    /// A port is taken.
    #[error("{address}: the port is taken by another process")]
    PortTaken { address: SocketAddr },
    /// An address cannot be listened on.
    #[error("{address}: cannot listen: {error}")]
    Listen { address: SocketAddr, error: io::Error },
    /// The system refused something else.
    #[error("{what}: {error}")]
    Host {
        /// What was tried.
        what: &'static str,
        error: io::Error,
    },
    /// A core's thread failed.
    #[error("a core failed: {0}")]
    Executor(String),
    /// A core ended by an error.
    #[error(transparent)]
    Core(#[from] CoreError),
}

impl ServeError {
    /// The exit status after sysexits(3): 78 for what is configured wrong, 71 for what the system
    /// refuses.
    pub fn exit_code(&self) -> u8 {
        match self {
            // A file that cannot be read may be as it should be.
            ServeError::Directory(
                DirectoryError::Io { .. }
                | DirectoryError::Forbidden { .. }
                | DirectoryError::Recover { error: RecoverError::Source(SourceError::Io { .. }), .. },
            ) => 71,
            ServeError::Directory(_)
            | ServeError::Config(_)
            | ServeError::Members { .. }
            | ServeError::SigningKey(_)
            | ServeError::AnothersAddress { .. } => 78,
            _ => 71,
        }
    }
}

/// Why a core cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum CoreError {
    /// A file.
    #[error("the disk failed: {0}")]
    Disk(#[from] DiskFault),
    /// A socket or the epoll set.
    #[error("sockets: {0}")]
    Io(#[from] io::Error),
}
