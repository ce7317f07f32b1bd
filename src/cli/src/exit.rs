//! Exit codes, after sysexits(3) and the shell.

use palisade_types::{Diagnostic, Explain, explain};

/// The cluster said no: what was named is not so, or no longer.
pub(crate) const REFUSED: u8 = 1;
/// The arguments make no sense.
pub(crate) const USAGE: u8 = 64;
/// The job has forgotten the slot.
pub(crate) const FORGOTTEN: u8 = 65;
/// No usable cluster within the time given: no quorum, or nobody there.
pub(crate) const UNAVAILABLE: u8 = 69;
/// The cluster answered something this command has no use for: a bug or a wrong version.
pub(crate) const SOFTWARE: u8 = 70;
/// The operating system refused.
pub(crate) const OS: u8 = 71;
/// The job is paused.
pub(crate) const PAUSED: u8 = 75;
/// Authentication has failed, or the caller lacks a right.
pub(crate) const NOT_ALLOWED: u8 = 77;
/// Bad configuration, or a directory that is not what it should be.
pub(crate) const CONFIG: u8 = 78;
/// The lock was lost while it was held.
pub(crate) const LOST: u8 = 84;
/// The command took too long, as timeout(1) says it.
pub(crate) const TOO_LONG: u8 = 124;
/// The command exists and cannot be run.
pub(crate) const CANNOT_RUN: u8 = 126;
/// There is no such command.
pub(crate) const NO_COMMAND: u8 = 127;
/// Added to the number of the signal that ended the command.
pub(crate) const SIGNAL_BASE: u8 = 128;

/// The status of a proxy or gate that cannot listen. An address may come late at boot, so that is no reason for a
/// supervisor to give up.
pub(crate) fn of_listening(error: &std::io::Error) -> u8 {
    if error.kind() == std::io::ErrorKind::AddrNotAvailable { OS } else { CONFIG }
}

/// Why a verb failed: the exit code, and what to say on stderr.
#[derive(Debug)]
pub(crate) struct Failure {
    /// The exit code.
    pub(crate) code: u8,
    diagnostic: Diagnostic,
    /// What was heard last, where no cluster was usable: each endpoint is asked then, before this is said.
    pub(crate) outage: Option<Diagnostic>,
}

impl Failure {
    /// A failure with its exit code.
    pub(crate) fn new(code: u8, message: impl Explain) -> Failure {
        Failure { code, diagnostic: message.explain(), outage: None }
    }

    /// The same, for want of a usable cluster.
    pub(crate) fn in_outage(self, last: impl Explain) -> Failure {
        Failure { outage: Some(last.explain()), ..self }
    }

    /// A failure of which nothing is to be said.
    pub(crate) fn silent(code: u8) -> Failure {
        Failure::new(code, "")
    }

    /// Whether there is something to say.
    pub(crate) fn has_message(&self) -> bool {
        !self.diagnostic.message().is_empty()
    }

    /// A failure of the arguments.
    pub(crate) fn usage(message: impl Explain) -> Failure {
        Failure::new(USAGE, message)
    }
}

explain!(Failure {
    Self { diagnostic, .. } => diagnostic,
});

/// The exit status a shell would report for a signal.
pub(crate) fn of_signal(signal: i32) -> u8 {
    SIGNAL_BASE.saturating_add(u8::try_from(signal).unwrap_or(0))
}
