//! Why a node does not start.

use std::io;
use std::net::SocketAddr;

use palisade_datadir::config::ConfigError;
use palisade_datadir::directory::DirectoryError;
use palisade_tls::{FileError, diagnostic_of};
use palisade_types::{Diagnostic, Explain, NodeId, explain};
use palisade_wal::{DiskFault, RecoverError, SourceError};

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
    Members {
        file: String,
        /// The nodes it names.
        found: Vec<NodeId>,
        /// The nodes of the identity.
        expected: Vec<NodeId>,
    },
    /// The key that fences are signed with cannot be used.
    SigningKey(FileError),
    /// The configuration listens where another member is reached.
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
    IoUring(io::Error),
    /// The kernel has no memory for io_uring that may be locked.
    MemoryLocked {
        /// The limit.
        bytes: u64,
    },
    /// Too few files may be open.
    Files { limit: u64 },
    /// A port is taken.
    PortTaken { address: SocketAddr },
    /// An address cannot be listened on.
    Listen { address: SocketAddr, error: io::Error },
    /// The system refused something else.
    Host {
        /// What was tried.
        what: &'static str,
        error: io::Error,
    },
    /// A core's thread failed.
    Executor(String),
    /// A core ended by an error.
    #[error(transparent)]
    Core(#[from] CoreError),
}

explain!(ServeError {
    Self::Directory(error) => error,
    Self::Config(error) => error,
    Self::Members { file, found, expected } =>
        format!("{file}: `peers` lists nodes {found:?}, but the cluster was formatted with nodes {expected:?}"),
    Self::SigningKey(error) => "cannot use the `fence_signing_key` file ".append(error),
    Self::AnothersAddress { file, address, node, other } =>
        format!("{file}: `listen` is {address}, the address of node {other}, but this is the data directory of \
         node {node}")
        .hint("check whether two data directories were swapped"),
    Self::IoUring(error) => format!("io_uring is not available: {error}")
        .hint("set `io = \"auto\"` to run without io_uring, or use Linux 5.8 or later with \
         kernel.io_uring_disabled = 0 and a seccomp filter that allows io_uring_setup, io_uring_enter and \
         io_uring_register"),
    Self::MemoryLocked { bytes } =>
        format!("cannot allocate locked memory for io_uring: too little is left of this user's limit of {bytes} \
         bytes")
        .hint("raise the limit (ulimit -l, LimitMEMLOCK=64M)"),
    Self::Files { limit } => format!("the limit of {limit} open files is too low")
        .hint("raise the limit (ulimit -n, LimitNOFILE=)"),
    Self::PortTaken { address } => format!("cannot listen on {address}: the port is taken by another process")
        .hint("stop that process, or use another port. By default, a node also listens on its own port plus 100"),
    Self::Listen { address, error } => format!("cannot listen on {address}: {error}"),
    Self::Host { what, error } => diagnostic_of(error).context(what).with_hints(limits_hint(error)),
    Self::Executor(text) => format!("a core failed: {text}"),
    Self::Core(error) => error,
});

impl ServeError {
    /// The exit status after sysexits(3): 78 for what is configured wrong, 71 for what the system
    /// refuses.
    pub fn exit_code(&self) -> u8 {
        match self {
            // A file that cannot be read may be as it should be.
            ServeError::Directory(
                DirectoryError::Io { .. }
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
    Disk(#[from] DiskFault),
    /// A socket or the epoll set.
    Io(#[from] io::Error),
}

explain!(CoreError {
    Self::Disk(fault) => disk_failure(fault),
    Self::Io(error) => format!("socket I/O failed: {error}"),
});

/// A thread that gets no stack fails with "Resource temporarily unavailable", which does not point to a limit.
fn limits_hint(error: &io::Error) -> Option<&'static str> {
    matches!(error.raw_os_error(), Some(libc::EAGAIN | libc::ENOMEM)).then_some(
        "the node has probably reached a memory limit or a process limit. Raise the limit (ulimit -d, -v or \
         -u, MemoryMax=, TasksMax=, or the container's limits)",
    )
}

/// Adds the system's words for an error number, which the pure crates do not know, and the next step.
pub(crate) fn disk_failure(fault: &DiskFault) -> Diagnostic {
    let (errno, words) = match *fault {
        DiskFault::Io { errno, .. } => {
            let text = io::Error::from_raw_os_error(errno).to_string();
            (errno, format!(" ({})", text.trim_end_matches(&format!(" (os error {errno})"))))
        }
        DiskFault::NoSpace { .. } => (libc::ENOSPC, String::new()),
        DiskFault::Short { .. } => (libc::EIO, String::new()),
    };
    let step = match errno {
        libc::EROFS => "check the kernel log (dmesg), repair the file system and mount it read-write",
        libc::ENOSPC => "free disk space",
        libc::EACCES | libc::EPERM => "check the owner and the permissions of the data directory",
        libc::ENOENT => {
            "check that the data directory is mounted, and that no other program deletes its files"
        }
        libc::EMFILE | libc::ENFILE => "raise the limit on open files (ulimit -n, LimitNOFILE=)",
        libc::ENOMEM => "raise the node's memory limit",
        _ => "check the kernel log (dmesg), and repair or replace the disk",
    };
    format!("the disk failed: {fault}{words}").hint(format!("{step}, then start the node again"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_failure_has_the_words_of_the_system_and_a_next_step() {
        let text = disk_failure(&DiskFault::Io { file: "wal".to_owned(), op: "write", errno: libc::EROFS })
            .to_string();
        assert!(text.contains("error 30 (Read-only file system); hint: check the kernel log"), "{text}");
    }

    #[test]
    fn only_a_lack_of_resources_is_blamed_on_limits() {
        let is_blamed = |errno| {
            let error = ServeError::Host { what: "cannot start", error: io::Error::from_raw_os_error(errno) };
            error.to_string().contains("memory limit or a process limit")
        };
        assert_eq!([libc::EAGAIN, libc::ENOMEM, libc::EPERM].map(is_blamed), [true, true, false]);
    }
}
