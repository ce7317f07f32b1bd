//! Whether a port has lately refused callers for lack of room.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;

use crate::sync::lock;

/// For how long a refusal is reported. Refused callers retry more often than this.
const REPORTED_FOR: Duration = Duration::from_secs(30);

/// A limit that all callers of a port share.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PortLimit {
    /// [`crate::Limits::connections`], which also bounds the requests in progress.
    Connections,
    /// [`crate::Limits::tokens`].
    Tokens,
}

/// The last refusal because of each [`PortLimit`]. Clones share them, so a node can report those of its HTTP threads.
#[derive(Clone, Debug, Default)]
pub struct Overflow(Arc<Mutex<[Option<Instant>; 2]>>);

impl Overflow {
    pub(crate) fn note(&self, limit: PortLimit) {
        lock(&self.0)[limit as usize] = Some(Instant::now());
    }

    /// The first limit that has caused a refusal in the last 30 seconds.
    pub fn recent(&self) -> Option<PortLimit> {
        let is_recent =
            |limit: &PortLimit| lock(&self.0)[*limit as usize].is_some_and(|at| at.elapsed() < REPORTED_FOR);
        [PortLimit::Connections, PortLimit::Tokens].into_iter().find(is_recent)
    }
}
