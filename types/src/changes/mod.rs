//! How changes are reported: to watchers, in the audit log and in the history.

pub mod audit;
pub mod event;
pub mod happened;
pub mod history;
pub(crate) mod history_status;
pub(crate) mod tenure_details;
pub mod watch;
