//! The deterministic simulator of whole Palisade clusters. `tests/SIMULATION.md` says what it
//! models, which rules it checks, and how to replay a failing seed.

pub mod admission;
mod arrivals;
pub mod check;
pub mod client;
pub mod clock;
mod copies;
mod cores;
mod draw;
mod drills;
pub mod faults;
pub mod hosts;
pub mod http;
pub mod kept;
pub mod links;
pub mod mutants;
pub mod network;
pub mod node;
pub mod options;
pub mod proxies;
pub mod queue;
pub mod raft_cluster;
mod raft_snapshots;
mod relays;
pub mod report;
pub mod resource;
mod rot;
pub mod rough;
pub mod runner;
mod scenario;
mod sockets;
mod tenants;
pub mod trace;
mod upgrades;
pub mod watcher;
mod workload;
pub mod world;
