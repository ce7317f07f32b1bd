//! The deterministic simulator of whole Palisade clusters. `tests/SIMULATION.md` says what it
//! models, which rules it checks, and how to replay a failing seed.

pub mod check;
mod clients;
mod disasters;
mod environment;
mod nodes;
mod progress;
mod raft_only;
mod runs;
mod sharded;
mod storm;
mod workloads;
pub mod world;

// The folders are private, so a module keeps its public path when it moves.
pub use clients::{client, http, resource, rough, watcher};
pub use disasters::DisasterCounts;
pub use environment::{clock, dates, links, network, proxies, queue};
pub use nodes::{admission, node};
pub use progress::{calm, incidents};
pub use raft_only::raft_cluster;
pub use runs::{mutants, options, report, runner, trace};
pub use storm::{faults, operators};
pub use workloads::{hosts, kept};
