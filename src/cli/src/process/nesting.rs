//! Commands under a lock that take locks themselves. Whoever wants what a wrapper around it holds waits for itself.

use palisade_client::{Fence, HOLDING_VARIABLE, SessionId};
use palisade_types::{Diagnostic, Explain};

/// Names the sessions of all wrappers around a command, with blanks between, the outermost first.
pub(crate) const VARIABLE: &str = "PALISADE_WITHIN";
/// Who such a holder is.
pub(crate) const NAMED: &str = "the holder is the `palisade` process that started this command";
/// The same at the end of a sentence.
pub(crate) fn named_behind() -> Diagnostic {
    "; the holder is the `palisade` process that started this command"
        .hint("do not lock a key inside a command that already holds it")
}

/// Whether the session is that of a wrapper around this process.
pub(crate) fn runs_us(session: SessionId) -> bool {
    is_among(&around(), session)
}

/// What [`VARIABLE`] is to say to a command under this session.
pub(crate) fn and(session: SessionId) -> String {
    format!("{} {session}", around()).trim_start().to_owned()
}

/// The variable that gives a command the fences of all wrappers around it.
pub(crate) fn holding(fence: &Fence) -> (&'static str, String) {
    let around = std::env::var(HOLDING_VARIABLE).unwrap_or_default();
    (HOLDING_VARIABLE, format!("{around}\n{}", fence.to_ascii()).trim_start_matches('\n').to_owned())
}

/// The default owner names of the nearest processes above this one. A program that holds a lock through a library does
/// not set [`HOLDING_VARIABLE`] for its children, so only these names connect our wait to its lock.
pub(crate) fn parent_owners(host: &str) -> Vec<String> {
    /// Leaves room for a shell and two wrappers, such as `timeout`, below the holder.
    const PARENTS_MAX: usize = 4;
    let parent_of = |pid: &u32| {
        let status = super::proc_file(pid.cast_signed(), "status")?;
        status.lines().find_map(|line| line.strip_prefix("PPid:"))?.trim().parse().ok()
    };
    let parents = std::iter::successors(Some(std::os::unix::process::parent_id()), parent_of);
    parents.take_while(|pid| *pid != 0).take(PARENTS_MAX).map(|pid| format!("{host}:{pid}")).collect()
}

fn around() -> String {
    std::env::var(VARIABLE).unwrap_or_default()
}

fn is_among(sessions: &str, session: SessionId) -> bool {
    sessions.split(' ').any(|one| one.parse() == Ok(session))
}
