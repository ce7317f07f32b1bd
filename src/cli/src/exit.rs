//! Exit codes, after sysexits(3) and the shell.

use std::fmt;

/// The cluster said no: what was named is not so, or no longer.
pub(crate) const REFUSED: u8 = 1;
/// The arguments make no sense.
pub(crate) const USAGE: u8 = 64;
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

/// Why a verb failed: one line for stderr and the exit code.
#[derive(Debug)]
pub(crate) struct Failure {
    /// The exit code.
    pub(crate) code: u8,
    message: String,
    /// What was heard last, where no cluster was usable: each endpoint is asked then, before this is said.
    pub(crate) outage: Option<String>,
}

impl Failure {
    /// A failure with its exit code.
    pub(crate) fn new(code: u8, message: impl Into<String>) -> Failure {
        Failure { code, message: message.into(), outage: None }
    }

    /// The same, for want of a usable cluster.
    pub(crate) fn in_outage(self, last: impl Into<String>) -> Failure {
        Failure { outage: Some(last.into()), ..self }
    }

    /// A failure of which nothing is to be said.
    pub(crate) fn silent(code: u8) -> Failure {
        Failure::new(code, "")
    }

    /// Whether there is something to say.
    pub(crate) fn has_message(&self) -> bool {
        !self.message.is_empty()
    }

    /// A failure of the arguments.
    pub(crate) fn usage(message: impl Into<String>) -> Failure {
        Failure::new(USAGE, message)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// The exit status a shell would report for a signal.
pub(crate) fn of_signal(signal: i32) -> u8 {
    SIGNAL_BASE.saturating_add(u8::try_from(signal).unwrap_or(0))
}

/// Splits a message into its statement and its hints. The hints keep their separator, and may be empty.
pub(crate) fn split_hints(message: &str) -> (&str, &str) {
    let start = ["; hint: ", "\nhint: "].into_iter().filter_map(|mark| message.find(mark)).min();
    message.split_at(start.unwrap_or(message.len()))
}

/// Appends text to the statement of a message, so that the hints of the message stay last.
pub(crate) fn before_hints(message: impl fmt::Display, text: impl fmt::Display) -> String {
    let message = message.to_string();
    let (statement, hints) = split_hints(&message);
    format!("{statement}{text}{hints}")
}

/// Replaces the hints of a message. A library's hint cannot name the options of the command line.
pub(crate) fn with_hint(message: impl fmt::Display, hint: impl fmt::Display) -> String {
    format!("{}; hint: {hint}", split_hints(&message.to_string()).0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hints_stay_at_the_end_of_a_message() {
        assert_eq!(before_hints("lost", "; by ops"), "lost; by ops");
        assert_eq!(before_hints("lost; hint: a\nhint: b", "; by ops"), "lost; by ops; hint: a\nhint: b");
        assert_eq!(before_hints("lost\nhint: a; hint: b", "; by ops"), "lost; by ops\nhint: a; hint: b");
    }

    #[test]
    fn a_hint_of_the_command_line_replaces_the_hint_of_a_library() {
        assert_eq!(with_hint("busy", "use --wait"), "busy; hint: use --wait");
        assert_eq!(with_hint("busy; hint: wait", "use --wait"), "busy; hint: use --wait");
    }
}
