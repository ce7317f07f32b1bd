//! Each question about a cluster, answered once for the command line, the HTTP API and a node's admin port. This module
//! is not a stable API. Applications use [`crate::Client`].
//!
//! A view joins the reads that it needs from a [`Source`]. It needs a tokio runtime with timers.

mod answer;
mod jobs;
mod key;
mod session;
mod source;
mod usage;
mod waits;

pub use answer::{Answer, Page};
pub use jobs::{Job, Range, job, job_reports, jobs, missed_jobs};
pub use key::{KeyView, Role, recent_holders, roles};
pub use palisade_client_core::waits::DEADLOCK_AFTER_MS;
pub use session::{OtherParts, other_parts, sessions, waits_beside};
pub(crate) use session::{actors, part_by_id, part_by_token};
pub use source::{Fault, FromReply, Source};
pub use usage::{Counted, usage};
pub use waits::waits;
pub(crate) use waits::waits_in;
