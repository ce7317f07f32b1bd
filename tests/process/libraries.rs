//! The client libraries against real proxies and nodes (tests/CLIENTS.md). They need the tools of five languages, so
//! they have a test program of their own.

mod clients;
#[allow(dead_code, unused_imports, reason = "main.rs uses the rest")]
mod support;
