//! Facts about this process.

pub(crate) mod nesting;
pub(crate) mod shell;

use std::io::{self, IsTerminal};
use std::path::Path;

/// Whether somebody reads what is said on stderr as it comes, and not a log or a mail.
pub(crate) fn shows_stderr() -> bool {
    io::stderr().is_terminal()
}

/// The same of what is printed on stdout.
pub(crate) fn shows_stdout() -> bool {
    io::stdout().is_terminal()
}

/// Why a process of this executable could not be started. That is found in /proc, which the error does not say.
pub(crate) fn why_not_started(error: &std::io::Error) -> String {
    match error.kind() == std::io::ErrorKind::NotFound && !Path::new("/proc/self/exe").exists() {
        true => "/proc is not mounted, or belongs to another PID namespace".to_owned(),
        false => error.to_string(),
    }
}

/// Reads a file of /proc/PID. The name of a process need not be UTF-8: the kernel cuts it after 15 bytes, even within a
/// letter.
pub(crate) fn proc_file(pid: i32, name: &str) -> Option<String> {
    Some(String::from_utf8_lossy(&std::fs::read(format!("/proc/{pid}/{name}")).ok()?).into_owned())
}
