//! The Rust client and its examples.

mod examples;
mod features;
mod fixture;
mod forked;
mod interruptions;
mod members;
mod registrations;
mod services;
mod telemetry;
mod watches;
