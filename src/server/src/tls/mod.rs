//! Authentication on a node's ports. Nothing here knows a core.
//!
//! A connection that begins with TLS leaves its set of sockets for a thread of [`Handshakes`], and comes back with a
//! [`Session`]. At its hello the [`Guard`] turns its certificate and token into a [`Pass`]. Another thread reads
//! changed files and withdraws passes.

mod backlog;
mod certificates;
mod guard;
mod handshake;
mod handshakes;
mod in_use;
mod issuers;
mod policy_tokens;
mod refusals;
mod renewal;
mod session;
pub(crate) mod trials;

pub(crate) use certificates::{Certificates, Proof};
pub(crate) use guard::{Channel, Denial, Guard, Pass, Rights};
pub(crate) use handshake::{Failure, Finished, Purpose};
pub(crate) use handshakes::Handshakes;
#[cfg(test)]
pub(crate) use renewal::renew_once;
pub(crate) use renewal::start_renewal;
pub(crate) use session::Session;

/// The descriptors of the threads: two for each that makes handshakes, and three for the one that reads files.
pub(crate) const DESCRIPTORS: usize = 2 * (handshakes::CLIENT_THREADS_MAX + 1) + 3;

/// Added to the nice value. Against a busy thread such a one still gets a quarter of a CPU, so clients come back
/// within their leases on a busy host.
const NICENESS: i32 = 5;

/// On Linux the nice value belongs to the calling thread.
fn lower_priority() {
    if let Err(error) = rustix::process::nice(NICENESS) {
        tracing::debug!(%error, "cannot lower this thread's priority");
    }
}

fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
