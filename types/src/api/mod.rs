//! Callers, their writes and searches, and the replies that they get.

pub(crate) mod bad_request;
pub mod caller;
pub mod findings;
mod layouts;
pub mod refusal;
pub mod reply;
pub(crate) mod rows;
pub mod search;
pub mod write;
