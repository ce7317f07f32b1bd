//! What a cluster reports: alerts, diagnoses, the history and the web UI.

pub(crate) mod advice;
mod alerts;
mod history;
mod history_kept;
pub(crate) mod on_call;
mod one_answer;
mod page;
mod page_truth;
mod record;
mod timings;
mod usage;
