//! Who may use a session, and when a session expires.

pub(super) mod attachments;
pub(super) mod callers;
pub(super) mod expiry;
pub(super) mod outages;
mod quarantine;
pub(super) mod roll_call;
pub(super) mod session_clocks;
pub(super) mod socket_drains;
pub(super) mod tokens;
