//! The client's logic against scripted nodes.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

mod chaos;
mod claims;
mod discovery;
mod elections;
mod fleets;
mod kit;
mod links;
mod losses;
mod many_watches;
mod members;
mod modes;
mod observers;
mod once;
mod proxies;
mod reads;
mod reattach;
mod resets;
mod resources;
mod scatter;
mod sessions;
mod sharded_watches;
mod signed;
mod standbys;
mod survival;
mod upstream;
mod waits;
mod watches;
mod writes;
