//! A user's command under `lock`, `elect` or `put`: its processes, signals, terminal and exit status.

mod bound;
mod callers;
mod cut_off;
mod fence_at;
mod leftovers;
mod lock;
mod pauses;
mod readers;
mod share;
mod signals;
mod statuses;
mod supervisor;
pub(crate) mod terminal;
