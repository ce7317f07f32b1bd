//! The HTTP listener behind every port of a proxy, a node and a gate. It accepts connections, makes TLS handshakes,
//! speaks HTTP/1.1, and bounds the number of connections, their time and their memory. A [`Service`] answers the requests.
//!
//! `server.rs` accepts, `conversation.rs` serves one connection, `link.rs` records what each connection is doing, and
//! `connections.rs` chooses those to close. `certificates.rs` reads and reloads the certificate of a proxy or a gate,
//! and `report.rs` has the metrics of credentials. `threads.rs` lets a server use several cores. [`metrics`] writes what
//! every port serves at `/metrics`.

mod address;
mod certificates;
mod connections;
mod conversation;
mod link;
mod loan;
pub mod metrics;
mod report;
mod server;
mod socket;
mod threads;

use std::sync::{Mutex, MutexGuard, PoisonError};

pub use address::Address;
pub use certificates::{TlsSet, keep_reloading};
pub use conversation::Service;
pub use link::{Link, Peer, Serving};
pub use loan::Loan;
pub use report::{CredentialReport, refused_files};
pub use server::{Counts, Limits, Server, raise_file_limit};
pub use socket::{Bound, Listener};
pub use threads::{PerThread, Running, ThreadSetup, Threads};

/// What a panic leaves behind these locks is still usable: they guard times and counts.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
