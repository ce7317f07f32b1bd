//! The upstreams of one identity: one on each thread, started when it is first needed.
//!
//! All calls of a session use the same upstream, whichever threads have received them. So they reach the leader in
//! order, a retry finds the attempt whose caller has left, and a pushed grant finds every request that waits for it.
//! Reads and renewals depend on no other call, and stay on their own thread.

use std::sync::OnceLock;

use palisade_client::ConnectError;
use palisade_client::upstream::{Counters, Upstream};
use palisade_listener::{PerThread, Threads};
use palisade_types::hash::hash128;
use palisade_types::{Explain, SessionToken};
use palisade_wire::Request;

use crate::problem::{Code, Problem};

type Start = Box<dyn Fn() -> Result<Upstream, ConnectError> + Send + Sync>;

pub(crate) struct Upstreams {
    threads: Threads,
    started: PerThread<OnceLock<Upstream>>,
    start: Start,
}

impl Upstreams {
    pub(crate) fn new(threads: &Threads, start: Start) -> Upstreams {
        Upstreams { threads: threads.clone(), started: threads.each(OnceLock::new), start }
    }

    /// The upstream of the calling thread.
    pub(crate) fn local(&self) -> Result<&Upstream, Problem> {
        self.on(Threads::current())
    }

    pub(crate) fn of_session(&self, token: SessionToken) -> Result<&Upstream, Problem> {
        // Callers may choose their tokens, so the bits of a token need not be random.
        self.on(hash128(&token.0.to_le_bytes()) as usize % self.started.len())
    }

    pub(crate) fn of_request(&self, request: &Request) -> Result<&Upstream, Problem> {
        match request {
            Request::WithToken { token, .. } => self.of_session(*token),
            _ => self.local(),
        }
    }

    pub(crate) fn counters(&self) -> Counters {
        let started = self.started.iter().filter_map(OnceLock::get);
        started.fold(Counters::default(), |sum, upstream| sum + upstream.counters())
    }

    pub(crate) fn on(&self, thread: usize) -> Result<&Upstream, Problem> {
        if let Some(upstream) = self.started[thread].get() {
            return Ok(upstream);
        }
        let _entered = self.threads.enter(thread);
        let upstream = (self.start)().map_err(|error| {
            Problem::new(Code::Unavailable, error.context("the proxy cannot connect to the cluster"))
        })?;
        // If another thread was faster, this upstream ends before it has connected.
        Ok(self.started[thread].get_or_init(|| upstream))
    }
}
