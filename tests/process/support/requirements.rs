//! Other programs that tests need. A file on the path proves nothing, because it may be a version manager's stub. So
//! each check runs the program, and says what is SKIPPED and why.

use super::{note, program};

/// Why this line, a program with its arguments, does not succeed.
pub(crate) fn failure_of(line: &[&str]) -> Option<String> {
    match program(line[0]).args(&line[1..]).output() {
        Ok(end) if end.status.success() => None,
        Ok(end) => Some(format!("{} {}", end.status, String::from_utf8_lossy(&end.stderr).trim())),
        Err(error) => Some(error.to_string()),
    }
}

/// Whether this line succeeds. `what` names the requirement for the reader.
pub(crate) fn works(line: &[&str], what: &str) -> bool {
    let Some(why) = failure_of(line) else { return true };
    note(&format!("SKIPPED: a test needs {what}, but `{}` fails: {why}", line.join(" ")));
    false
}

/// Whether this program runs.
pub(crate) fn is_installed(name: &str) -> bool {
    let arguments: &[&str] = match name {
        "busybox" | "ssh-agent" => &["true"],
        // A container may forbid tracing.
        "strace" => &["-o", "/dev/null", "true"],
        "kubectl" => &["version", "--client"],
        "openssl" => &["version"],
        _ => &["--version"],
    };
    works(&[&[name], arguments].concat(), name)
}

/// Whether all these programs run.
pub(crate) fn installed(programs: &[&str]) -> bool {
    programs.iter().all(|name| is_installed(name))
}
