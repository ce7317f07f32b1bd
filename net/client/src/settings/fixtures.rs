//! The test clusters of this process. While one runs, no client may use the cluster that the environment names.
//!
//! Tests run in parallel, so such a client is refused, and not sent to one of the test clusters.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use palisade_types::{Diagnostic, Explain, address};

use super::environment;

/// The endpoints of each test cluster.
static RUNNING: Mutex<Vec<String>> = Mutex::new(Vec::new());
/// Spares a program without tests the mutex.
static WAS_USED: AtomicBool = AtomicBool::new(false);

fn running() -> MutexGuard<'static, Vec<String>> {
    RUNNING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Counts as a running test cluster until it is dropped.
#[derive(Debug)]
pub(crate) struct Fixture(String);

impl Fixture {
    pub(crate) fn begin(endpoints: &str) -> Fixture {
        running().push(endpoints.to_owned());
        WAS_USED.store(true, Ordering::Release);
        Fixture(endpoints.to_owned())
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        let mut running = running();
        if let Some(at) = running.iter().position(|it| *it == self.0) {
            running.swap_remove(at);
        }
    }
}

fn overlap(endpoints: &[String], list: &str) -> bool {
    address::split(list).any(|one| endpoints.iter().any(|it| it == one))
}

/// Whether these endpoints lead to the cluster that the environment names.
pub(crate) fn is_ambient(endpoints: &[String]) -> bool {
    overlap(endpoints, &environment::endpoints())
}

/// Refuses these endpoints while test clusters run, unless they are those of a test cluster.
pub(crate) fn admit(endpoints: &[String]) -> Result<(), Diagnostic> {
    if !WAS_USED.load(Ordering::Acquire) {
        return Ok(());
    }
    let running = running();
    if running.is_empty() || running.iter().any(|it| overlap(endpoints, it)) {
        return Ok(());
    }
    Err(format!("a test cluster is running, so this client must not use {}", endpoints.join(","))
        .hint("create the client from `TestCluster::config`"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn while_test_clusters_run_only_their_endpoints_are_admitted() {
        let is_admitted = |endpoint: &str| admit(&[endpoint.to_owned()]).is_ok();
        let [first, second, twin] = ["a:1", "b:1, b:2", "a:1"].map(Fixture::begin);
        assert_eq!(["a:1", "b:2", "real:1"].map(is_admitted), [true, true, false]);
        drop((first, second));
        assert_eq!(["a:1", "b:2", "real:1"].map(is_admitted), [true, false, false]);
        drop(twin);
        assert!(is_admitted("real:1"));
    }
}
