//! The account of the state: how many bytes it has, and the quota on them.
//!
//! Each kind of record counts a fixed cost and the bytes of its names and values
//! ([`palisade_types::limits`]). What is fixed follows from the numbers of records, so that acquires keep
//! count of nothing but the resource they name. Sessions that have ended count no more, and what they
//! leave counts until it is released.

use palisade_types::limits::{CLAIM_COST, KEPT_SHARE, KEY_COST, SESSION_COST, VALUE_COST};
use palisade_types::name::NAME_BYTES_MAX;
use palisade_types::{Key, LimitKind, Name, Refusal};

use crate::machine::{LastingCounts, Machine};
use crate::records::locks::bytes_of;

/// The values of candidates may use the limit of the state divided by this, even if the state is full.
const CANDIDATES_SHARE: u64 = 16;

/// What the first acquire of a key without a record adds: the record and the claim, which both name the
/// resource.
pub(crate) fn cost_of_new(key: &Key, resource: Option<&Name>) -> u64 {
    KEY_COST + key.len() as u64 + CLAIM_COST + 2 * bytes_of(resource)
}

/// The part of a growth that a quota of bytes can refuse. Elections and cursors go on in a full account while their values
/// are short, because the quota of keys bounds their number.
pub(crate) fn unreserved(len: u64, more: u64) -> u64 {
    if len <= NAME_BYTES_MAX as u64 { 0 } else { more }
}

impl Machine {
    /// Bytes of sessions, keys, claims, campaigns, ephemeral and lasting keys, notes, jobs, claims to resources,
    /// reservations and what is out of service, by the account.
    pub fn state_bytes(&self) -> u64 {
        let sessions = self.sessions.live() as u64 * SESSION_COST + self.sessions.tag_bytes();
        let keys = self.locks.len() as u64 * KEY_COST + self.locks.name_bytes;
        let claims = self.claims.records.len() as u64 * CLAIM_COST + self.claims.resource_bytes();
        let values = self.values.len() as u64 * VALUE_COST + self.values.bytes();
        let resources = self.resources.bytes();
        let kept = self.notes.bytes() + self.jobs.bytes() + self.service.bytes() + self.reservations.bytes;
        sessions + keys + claims + values + resources + kept + self.candidates.bytes()
    }

    /// The part of [`Machine::state_bytes`] that does not give way. Only this part can cause a refusal.
    pub fn live_bytes(&self) -> u64 {
        self.state_bytes() - self.remembered_bytes()
    }

    /// The most lasting keys that there may be.
    pub fn lasting_limits(&self) -> LastingCounts {
        LastingCounts { keys: self.lasting_keys_max, bytes: self.limits.state_bytes / KEPT_SHARE }
    }

    /// Whether so many bytes of notes, of jobs or of lasting keys exceed their share of the quota, and how that is refused.
    pub(crate) fn over_share(&self, kind: LimitKind, bytes: u64) -> Option<Refusal> {
        let limit = self.limits.state_bytes / KEPT_SHARE;
        (bytes > limit).then(|| kind.exceeded(limit))
    }

    /// Whether so many bytes more exceed the quota, and how that is refused. What gives way does not count.
    pub(crate) fn over_quota(&self, more: u64) -> Option<Refusal> {
        let limit = self.limits.state_bytes;
        (self.live_bytes() + more > limit).then(|| LimitKind::StateBytes.exceeded(limit))
    }

    /// Like [`Machine::over_quota`], for a candidate's value of `len` bytes in an election that has a record. Such an
    /// election goes on in a full state. Short values are bounded by the limit on claims, like the resources of locks.
    pub(crate) fn over_quota_as_candidate(&self, len: u64, more: u64) -> Option<Refusal> {
        let is_reserved = len <= NAME_BYTES_MAX as u64
            || self.candidates.bytes() + more <= self.limits.state_bytes / CANDIDATES_SHARE;
        if is_reserved && self.has_reserves() { None } else { self.over_quota(more) }
    }
}
