//! Commands under a lock that take locks themselves. Whoever wants what a wrapper around it holds waits for itself.

use palisade_client::{Fence, HOLDING_VARIABLE, SessionId};

/// Names the sessions of all wrappers around a command, with blanks between, the outermost first.
pub(crate) const VARIABLE: &str = "PALISADE_WITHIN";
/// Who such a holder is.
pub(crate) const NAMED: &str = "the holder is the `palisade` process that started this command";
/// The same at the end of a sentence.
pub(crate) const NAMED_BEHIND: &str = "; the holder is the `palisade` process that started this command; \
    hint: do not lock a key inside a command that already holds it";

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

fn around() -> String {
    std::env::var(VARIABLE).unwrap_or_default()
}

fn is_among(sessions: &str, session: SessionId) -> bool {
    sessions.split(' ').any(|one| one.parse() == Ok(session))
}
