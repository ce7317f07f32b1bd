//! The gate before resources whose answers can be held up, come in pieces, or do not come.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

mod links;
mod outcomes;
mod signed;
mod support;
mod takeover;
mod tls;
mod turns;
