//! The limits that all clients share, when they are reached or nearly reached.

use alloc::format;
use alloc::vec::Vec;

use palisade_types::Explain;
use palisade_types::health::Reason;
use palisade_types::limits::{CLAIM_COST, JOBS_MAX, KEY_COST, NOTES_MAX, POOLS_MAX, SESSION_COST};
use palisade_types::problem::{Problem, Severity, Subject};
use palisade_types::usage::{NearLimit, Quota};

use crate::shard::Shard;

/// Above this share of a limit, there is a warning.
const NEAR_LIMIT_PERCENT: u64 = 80;
/// The state counts as full when it has no room for a session with one lock, and for their names.
const ROOM_BYTES: u64 = SESSION_COST + KEY_COST + CLAIM_COST + 512;

const SESSIONS: &str =
    "look for a leak with `palisade usage`, or raise `sessions` with `palisade limits set`";
const CLAIMS: &str = "look for a leak with `palisade usage`, or raise `claims` with `palisade limits set`";
const STATE: &str = "delete unused keys, or raise `state-bytes` with `palisade limits set`";
const LASTING: &str = "delete unused keys, or raise `lasting-keys` with `palisade limits set`";
const WATCHES: &str = "look for a client that leaks watches with `palisade usage`";
const RETIRE: &str = "delete unused ones with `palisade retire`";

/// What is limited, how much is in use, the limit, the room that a request needs, the next step, and the quota
/// that keeps one account from using up the limit.
type Row = (&'static str, u64, u64, u64, &'static str, Quota);

fn problem(subject: Subject, (what, used, limit, room, hint, _): Row) -> Option<Problem> {
    if used.saturating_add(room) > limit {
        let text = format!("{what} has reached its limit of {limit}, so requests for more are refused");
        return Some(Problem::new(Reason::Limit, Severity::Refusing, subject, text.hint(hint)));
    }
    (used > limit.saturating_mul(NEAR_LIMIT_PERCENT) / 100).then(|| {
        let text = format!("{what} is at {}% of its limit", used * 100 / limit);
        Problem::new(Reason::Limit, Severity::Warning, subject, text.hint(hint))
    })
}

impl Shard {
    pub(super) fn limit_problems(&self) -> Vec<Problem> {
        self.limit_rows().filter_map(|(subject, row)| problem(subject, row)).collect()
    }

    /// The limits that have a problem. Every client with a permission can read problems, so they name no account.
    pub(crate) fn near_limits(&self) -> Vec<NearLimit> {
        // The driver reports this one's problem, because it also knows which connections would give way.
        let (used, most) = (self.replica.clients.len() as u64, self.replica.config.connections_max as u64);
        let connections =
            (Subject::Cluster, ("the number of connections", used, most, 1, "", Quota::Connections));
        let near =
            self.limit_rows().chain([connections]).filter(|(subject, row)| problem(*subject, *row).is_some());
        near.map(|(_, (what, .., quota))| NearLimit::new(what, quota)).collect()
    }

    fn limit_rows(&self) -> impl Iterator<Item = (Subject, Row)> {
        let (machine, config) = (&self.replica.machine, &self.replica.config);
        let (counts, limits, kept) =
            (machine.counts(), machine.limits_in_force(), machine.note_and_job_counts());
        let (lasting, most) = (machine.lasting_counts(), machine.lasting_limits());
        let of_state: [Row; _] = [
            ("the number of sessions", counts.sessions, limits.sessions.into(), 1, SESSIONS, Quota::Sessions),
            (
                "the number of held and awaited locks",
                counts.claims,
                limits.claims.into(),
                1,
                CLAIMS,
                Quota::Keys,
            ),
            (
                "the size of the state",
                machine.live_bytes(),
                limits.state_bytes,
                ROOM_BYTES,
                STATE,
                Quota::Bytes,
            ),
            ("the size of the lasting keys", lasting.bytes, most.bytes, KEY_COST, STATE, Quota::Bytes),
            ("the size of the notes", kept.note_bytes, most.bytes, KEY_COST, STATE, Quota::Bytes),
            ("the size of the jobs", kept.job_bytes, most.bytes, KEY_COST, STATE, Quota::Bytes),
            ("the number of lasting keys", lasting.keys, most.keys, 1, LASTING, Quota::StoredKeys),
            ("the number of notes", kept.notes, NOTES_MAX as u64, 1, RETIRE, Quota::StoredKeys),
            ("the number of jobs", kept.jobs, JOBS_MAX as u64, 1, RETIRE, Quota::StoredKeys),
            ("the number of pools", machine.pool_count(), POOLS_MAX as u64, 1, RETIRE, Quota::StoredKeys),
        ];
        let (used, most) = (self.watches.counters().watches, config.watch.per_node as u64);
        let watches = ("the number of watches", used, most, 1, WATCHES, Quota::Watches);
        // An old state may be at a limit that the cluster has left long ago.
        let is_current = self.replica.has_caught_up() && !self.replica.is_left_behind();
        let of_state = of_state.into_iter().filter(move |_| is_current).map(|row| (Subject::Cluster, row));
        of_state.chain([(Subject::Node(config.node), watches)])
    }
}
