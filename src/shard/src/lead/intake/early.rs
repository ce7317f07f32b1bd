//! Requests that a leader cannot decide yet, because its first entry or a raise of the cluster version is not applied.
//!
//! That takes one or two commits. If such requests were refused, a caller of an idle cluster could use up its retries
//! while the disks sync. So they wait, and are then handled as if they had just arrived.

use alloc::collections::VecDeque;

use palisade_types::{ConnId, RequestId, Time};
use palisade_wire::Request;

use crate::lead::Lead;
use crate::lead::intake::deferral::WAIT_MAX;

/// Further requests are refused immediately.
const REQUESTS_MAX: usize = 256;

pub(crate) struct Early {
    pub(crate) conn: ConnId,
    pub(crate) id: RequestId,
    pub(crate) request: Request,
    pub(crate) arrived: Time,
}

/// The oldest comes first.
pub(in crate::lead) type EarlyRequests = VecDeque<Early>;

impl Lead {
    pub(in crate::lead) fn is_settled(&self) -> bool {
        self.serving && self.raising.is_none()
    }

    /// Whether a request that finds this leader busy should wait.
    #[inline]
    pub(crate) fn keeps_early(&self) -> bool {
        !self.is_settled() && self.early.len() < REQUESTS_MAX
    }

    pub(crate) fn keep_early(&mut self, early: Early) {
        self.early.push_back(early);
    }

    /// When the oldest request gets its second and last attempt.
    pub(in crate::lead) fn early_deadline(&self) -> Time {
        let due = |early: &Early| if self.is_settled() { early.arrived } else { early.arrived + WAIT_MAX };
        self.early.front().map_or(Time::FAR, due)
    }

    pub(crate) fn take_early(&mut self, now: Time) -> Option<Early> {
        if now >= self.early_deadline() { self.early.pop_front() } else { None }
    }
}
