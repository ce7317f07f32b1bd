//! The places of one member, and the work that runs under them.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use palisade_types::{Fence, Time};

use crate::errors::error::LostReason;
use crate::state::hold::Hold;
use crate::system::clock;

/// How long a place whose work has ended by itself still counts as held, so that bad work is not restarted in a loop.
const PAUSE: Duration = Duration::from_secs(5);

/// A grant whose work has ended, with the text of the work's error.
pub(super) type Ended = (u16, Fence, Hold, Result<(), String>);

pub(super) struct Places<S, F> {
    /// The places whose work has not been told to stop. Dropping an `S` tells it.
    pub(super) stops: BTreeMap<u16, (Fence, S)>,
    pub(super) running: FuturesUnordered<F>,
    /// When each pause ends.
    pauses: Vec<Time>,
}

impl<S, F: Future<Output = Ended>> Places<S, F> {
    pub(super) fn new() -> Self {
        Places { stops: BTreeMap::new(), running: FuturesUnordered::new(), pauses: Vec::new() }
    }

    /// Counts the places that are running, stopping or pausing.
    pub(super) fn own(&mut self) -> usize {
        let now = clock::now();
        self.pauses.retain(|end| *end > now);
        self.running.len() + self.pauses.len()
    }

    pub(super) fn pause(&mut self) {
        self.pauses.push(clock::now() + PAUSE);
    }

    /// Drives the work until `step` is ready.
    pub(super) async fn during<T>(&mut self, step: impl Future<Output = T>) -> T {
        let mut step = pin!(step);
        loop {
            tokio::select! {
                biased;
                value = &mut step => return value,
                Some(ended) = self.running.next() => self.conclude(ended),
            }
        }
    }

    /// Tells all work to stop, and waits for it.
    pub(super) async fn stop(mut self) {
        self.stops.clear();
        while let Some(ended) = self.running.next().await {
            self.conclude(ended);
        }
    }

    fn conclude(&mut self, (place, fence, hold, result): Ended) {
        let reason = hold.reason_to_stop(clock::now()).filter(|reason| *reason != LostReason::Released);
        // The place may have been lost and granted again while its old work was ending.
        let was_wanted = self.stops.extract_if(place..=place, |_, (it, _)| *it == fence).count() > 0;
        let is_own_end = was_wanted && reason.is_none();
        if is_own_end {
            self.pause();
        }
        match result {
            Err(error) => tracing::warn!(place = %fence.key(), error, "the work of a place has failed"),
            Ok(()) if is_own_end => {
                tracing::warn!(place = %fence.key(), "the work of a place has ended by itself")
            }
            Ok(()) => {}
        }
    }
}
