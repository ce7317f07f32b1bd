//! What ends a run.

use std::io;
use std::process::ExitCode;

use palisade_types::{DecodeError, Refusal, Reply};
use palisade_wire::{FrameError, MessageError};

pub(crate) type Result<T, E = BenchError> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
pub(crate) enum BenchError {
    #[error("{0}: {1}")]
    Io(String, io::Error),
    #[error("the server sent something unexpected: {0}")]
    Protocol(String),
    #[error("no leader found among {0:?}: is the cluster running?")]
    NoLeader(Vec<String>),
    #[error("refused: {0}")]
    Refused(#[from] Refusal),
    /// A connection, a session or the leader was lost.
    #[error("{0} during the run")]
    Lost(String),
    #[error("the clients failed: {0}")]
    Clients(String),
    #[error("LOST: {sessions} of {all} sessions and {locks} locks, of clients that were well")]
    SessionsLost { sessions: u64, locks: u64, all: u64 },
    #[error(transparent)]
    Certificates(#[from] palisade_tls::issue::IssueError),
    /// The options make no sense together.
    #[error("{0}")]
    Usage(String),
    /// The options are valid, but the cluster or this host does not allow the run. Trying again would not help.
    #[error("{0}")]
    Unable(String),
    #[error("the cluster did not start: {0}")]
    Cluster(String),
    /// A grant broke a promise: the service is wrong.
    #[error("VIOLATION: {0}")]
    Violation(String),
    /// Runs of a comparison failed; each has said why.
    #[error("{0} runs failed")]
    Failed(u32),
    #[error("its time is up: raise --minutes, or choose --parts")]
    TimeUp,
    #[error("the cluster missed the goal")]
    Missed,
    /// The cluster failed a run that has no report to say so.
    #[error("FAIL: {0}")]
    Aborted(String),
    #[error("interrupted")]
    Interrupted,
    #[error("a thread of the generator panicked")]
    Thread,
}

impl BenchError {
    /// An error of the system about a file, a socket or a program.
    pub(crate) fn io(what: impl ToString, error: impl Into<io::Error>) -> BenchError {
        BenchError::Io(what.to_string(), error.into())
    }

    /// A reply that the run has no use for.
    pub(crate) fn unexpected(reply: Reply) -> BenchError {
        match reply {
            Reply::Refused(refusal) => refusal.into(),
            other => BenchError::Protocol(format!("{other:?}")),
        }
    }

    /// As bench/README.md lists them.
    pub(crate) fn exit_code(&self) -> ExitCode {
        match self {
            BenchError::Violation(_) | BenchError::Usage(_) => ExitCode::from(2),
            BenchError::Missed | BenchError::Aborted(_) => ExitCode::from(3),
            BenchError::Interrupted => ExitCode::from(130),
            _ => ExitCode::FAILURE,
        }
    }
}

/// What cannot be decoded is an error of the protocol, in whichever layer.
macro_rules! protocol_errors {
    ($($error:ty),*) => {$(
        impl From<$error> for BenchError {
            fn from(error: $error) -> BenchError {
                BenchError::Protocol(error.to_string())
            }
        }
    )*};
}

protocol_errors!(DecodeError, FrameError, MessageError);
