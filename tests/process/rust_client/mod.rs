//! The Rust client and its examples.

mod examples;
mod features;
mod fixture;
mod forked;
mod services;
mod watches;
