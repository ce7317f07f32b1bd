//! Limits that apply reads: constants, and replicated configuration. Never a node's own file.

use alloc::vec::Vec;
use core::time::Duration;

use crate::base::codec::{DecodeError, Reader, Writer};

/// What a refusal calls a log that has reached its limit. To recognise one, ask [`crate::Refusal::limit_kind`].
pub const THE_LOG: &str = "the log";

/// The shortest and longest TTL of a session.
pub const TTL_MIN: Duration = Duration::from_millis(500);
/// See [`TTL_MIN`].
pub const TTL_MAX: Duration = Duration::from_secs(3600);
/// The longest TTL that a new cluster accepts, until [`crate::ClusterLimit::TtlMax`] is changed.
pub const TTL_MAX_DEFAULT: Duration = Duration::from_secs(300);
/// The TTL a session gets that does not ask for one.
pub const TTL_DEFAULT: Duration = Duration::from_secs(30);
/// How many finished tickets of a session keep their outcome.
pub const OUTCOMES_KEPT: usize = 256;
/// The most keys that a session can be allowed, and its limit from [`crate::ClusterVersion::LARGE_SESSIONS`] on.
pub const KEYS_PER_SESSION_MAX: u32 = 10_000;
/// The limit that a cluster is formatted with, which is the highest that earlier cluster versions allow.
pub const KEYS_PER_SESSION_FORMATTED: u32 = 1_000;
/// The most keys one entry releases when a session ends.
pub const RELEASES_PER_ENTRY: u32 = 50;
/// The most waiters one entry lets in beside others that hold their keys. With the at most 50 that it
/// gives a key that nobody holds, an entry makes at most 1,000 grants.
pub const SHARED_GRANTS_PER_ENTRY: u32 = 950;
/// The most rows of a page of a listing.
pub const PAGE_ROWS_MAX: u32 = 1_000;
/// The longest configuration that a node hands on, or that a backup holds, in bytes.
pub const SETTINGS_BYTES_MAX: usize = 32 << 10;
/// A node more commands than this behind what it knows to be committed has no current state.
pub const BEHIND_MAX: u64 = 10_000;
/// The most waiters `describe` lists.
pub const DESCRIBE_WAITERS_MAX: usize = 100;
/// The longest value of a key, in bytes.
pub const VALUE_BYTES_MAX: usize = 16 * 1024;
/// A page of values ends before it holds more bytes of values than this. One value always fits.
pub const PAGE_VALUE_BYTES_MAX: usize = 256 * 1024;
/// How many last transitions of a key are kept.
pub const TRANSITIONS_KEPT: usize = 8;

/// The most resources that one key claims: to withdraw them all is one step.
pub const RESOURCES_PER_KEY_MAX: usize = 100;
/// The most keys of a resource that a row of a listing names.
pub const RESOURCE_KEYS_SHOWN: usize = 16;

/// A session whose incarnation tag begins with this is for deleting keys, and can be opened although disks are full.
pub const CLEANUP_INCARNATION: &str = "cleanup-";
/// How many such sessions a name can have in spite of its quota of sessions. A lower quota applies to them too.
pub const CLEANUP_SESSIONS_MAX: u32 = 4;

/// Whether a session with this incarnation tag is for deleting keys.
pub fn is_for_cleanup(incarnation: Option<&str>) -> bool {
    incarnation.is_some_and(|tag| tag.starts_with(CLEANUP_INCARNATION))
}

/// The most guards of one write.
pub const WRITE_GUARDS_MAX: usize = 8;
/// The most keys that one write changes.
pub const WRITE_CHANGES_MAX: usize = 8;
/// The most bytes that all keys and values of one write have together, so that it fits one request.
pub const WRITE_BYTES_MAX: usize = 20_000;
/// How many of its last successful writes a session can retry, and get the first answer again.
pub const RECEIPTS_KEPT: usize = 256;
/// The most lasting keys, until [`crate::ClusterLimit::LastingKeys`] is changed.
pub const LASTING_KEYS_DEFAULT: u64 = 100_000;

/// The most keys with a note.
pub const NOTES_MAX: usize = 100_000;
/// The most jobs that run once.
pub const JOBS_MAX: usize = 100_000;
/// How many locks a search for those in some state looks at, so that it holds up no other request.
pub const FIND_SCAN_MAX: usize = 10_000;
/// The most pools.
pub const POOLS_MAX: usize = 100_000;
/// The most drained places of all pools together. So many fit into one answer, whatever their reasons.
pub const DRAINED_PLACES_MAX: usize = 1_000;
/// How many runs of a slot may be stopped from outside before each further one counts as a try.
pub const STOPS_MAX: u8 = 10;
/// How many slots of a job are remembered as done, and how many others beside them.
pub const SLOTS_KEPT: usize = 1_000;

/// The most bytes that the schedules of a shard's jobs and the remarks on their slots can take together.
pub const EXPECTATION_BYTES_MAX: u64 = 64 << 20;
/// Notes with their keys may fill one part in this many of [`ClusterLimits::state_bytes`], and so may jobs and lasting
/// keys. Nothing reclaims them, so without a share of their own they would crowd out sessions and locks.
pub const KEPT_SHARE: u64 = 4;

/// How many of the operators' last actions are kept on record.
pub const OPERATOR_ACTS_KEPT: usize = 1_000;

/// What a live session counts in the account of the state ([`ClusterLimits::state_bytes`]), beside the
/// bytes of its tags: its record, its places in the indexes, its clock. In bytes.
pub const SESSION_COST: u64 = 256;
/// The same of a key with a record, beside the bytes of its name and its resource's: the record, its last
/// transitions, its places in the indexes.
pub const KEY_COST: u64 = 448;
/// The same of a claim, held or waiting, beside the bytes of the resource it names.
pub const CLAIM_COST: u64 = 96;
/// The same of an ephemeral or lasting key, beside the bytes of its name and value.
pub const VALUE_COST: u64 = 192;
/// The same of a key's claim to a resource, beside the bytes of both names.
pub const RESOURCE_CLAIM_COST: u64 = 256;
/// The same of a note, beside its bytes.
pub const NOTE_COST: u64 = 96;
/// The same of a job, beside its key and its slots.
pub const JOB_COST: u64 = 640;
/// The same of a slot that is remembered or awaited, beside the bytes of its name and of its runner's owner tag.
pub const SLOT_COST: u64 = 224;
/// The same of what a job keeps of a forgotten slot, or of a span of such slots beside its two names.
pub const TRACE_COST: u64 = 96;
/// The same of a drained place or a paused job, beside the bytes of who ordered that, and why.
pub const OUT_OF_SERVICE_COST: u64 = 256;
/// The same of a reservation, beside the bytes of its ID, author, name and reason.
pub const RESERVATION_COST: u64 = 384;

/// The limits of a cluster. Those that it was formatted with are part of its identity for ever; those in force change
/// by the log, see [`crate::ClusterLimit`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterLimits {
    /// Live sessions.
    pub sessions: u32,
    /// Keys held or awaited by one session.
    pub keys_per_session: u32,
    /// Waiters in one key's queue.
    pub waiters_per_key: u32,
    /// Records of idle keys kept before the oldest are reclaimed.
    pub idle_keys: u32,
    /// Keys held or awaited, all sessions together.
    pub claims: u32,
    /// Ends of sessions remembered.
    pub ended_sessions: u32,
    /// Bytes of sessions, keys, claims, ephemeral keys and the registry of resources together, by the account
    /// described at [`SESSION_COST`]. New keys and larger values that would exceed it are refused, after the records of
    /// free keys and the registry have given way.
    pub state_bytes: u64,
    /// Claims of keys to resources kept before the one that was not made again for longest is reclaimed.
    pub resource_claims: u32,
}

/// The quota of a cluster that says nothing else: 1 GiB.
const STATE_BYTES_DEFAULT: u64 = 1 << 30;
/// The claims to resources that a cluster keeps which says nothing else.
const RESOURCE_CLAIMS_DEFAULT: u32 = 200_000;

impl Default for ClusterLimits {
    fn default() -> Self {
        ClusterLimits {
            sessions: 200_000,
            keys_per_session: KEYS_PER_SESSION_FORMATTED,
            waiters_per_key: 100_000,
            idle_keys: 1_000_000,
            claims: 2_000_000,
            ended_sessions: 100_000,
            state_bytes: STATE_BYTES_DEFAULT,
            resource_claims: RESOURCE_CLAIMS_DEFAULT,
        }
    }
}

impl ClusterLimits {
    /// Appends the fields.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let mut w = Writer(out);
        w.u32(self.sessions);
        w.u32(self.keys_per_session);
        w.u32(self.waiters_per_key);
        w.u32(self.idle_keys);
        w.u32(self.claims);
        w.u32(self.ended_sessions);
        w.u64(self.state_bytes);
        w.u32(self.resource_claims);
    }

    /// Reads the fields.
    ///
    /// # Errors
    /// When the bytes end early.
    pub fn decode(r: &mut Reader<'_>) -> Result<ClusterLimits, DecodeError> {
        Ok(ClusterLimits {
            sessions: r.u32()?,
            keys_per_session: r.u32()?,
            waiters_per_key: r.u32()?,
            idle_keys: r.u32()?,
            claims: r.u32()?,
            ended_sessions: r.u32()?,
            // Directories of before there was a quota hold zeros here.
            state_bytes: match r.u64()? {
                0 => STATE_BYTES_DEFAULT,
                bytes => bytes,
            },
            // The same of those of before there was a registry of resources.
            resource_claims: match r.u32()? {
                0 => RESOURCE_CLAIMS_DEFAULT,
                claims => claims,
            },
        })
    }
}
