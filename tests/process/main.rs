//! Real processes on a real kernel: what no simulation covers. Each test runs on ports and in
//! directories of its own, waits for what it expects with a deadline, and leaves no process behind.
//! [`support::sharing`] says how many run at a time.

mod bench;
mod cli;
mod cluster;
mod disk_faults;
mod fencing;
mod jobs;
mod keys;
mod listener;
mod locks;
mod monitoring;
mod node;
mod packaging;
mod proxy;
mod released;
mod requirements;
mod rust_client;
mod security;
mod shards;
mod storage;
mod support;
mod wrapper;
