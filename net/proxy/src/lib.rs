//! Palisade by HTTP and JSON (docs/reference/http.md), as a proxy that keeps nothing (docs/deploy/proxy.md).
//!
//! The way of a request: the listener takes its connection, `router` reads it, `call` finds out who asks and whether there
//! is room, and a handler in `routes` passes it to the cluster. `routes::table` lists all operations. Both the router
//! and `/openapi.json` are made from it.

mod account;
mod account_row;
mod answer;
mod asker;
mod body;
mod call;
mod config;
mod echo;
mod fields;
mod handle;
mod job_report;
mod lookout;
mod metrics;
mod objects;
mod openapi;
mod operation;
mod overflow;
pub mod page;
mod pin;
mod pool;
mod precheck;
mod problem;
mod problem_row;
mod quota;
mod reader;
mod resources;
mod router;
mod routes;
mod rows;
mod rules;
mod serve;
mod shards;
mod shared;
mod sync;
mod upstreams;
mod watch;

pub use account_row::AccountRow;
pub use config::{Config, Limits, StartError, TlsFiles};
pub use job_report::JobReport;
pub use metrics::metric_descriptions;
pub use overflow::{Overflow, PortLimit};
pub use palisade_listener::Address;
pub use problem_row::ProblemRow;
#[doc(hidden)]
pub use rows::{Drained, OutOfService, Outage, Pool, PoolMember};
pub use serve::{Proxy, block_on};
pub use shared::CurrentTls;
