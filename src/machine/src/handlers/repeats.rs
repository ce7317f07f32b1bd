//! Tells the repeat of a finished request from another request under the same ticket.
//!
//! Clients take "finished as done" for a success, so only a true repeat may get that answer. A ticket that is done
//! therefore keeps a digest of its request, for as long as it keeps its outcome. No other outcome is a success. Those keep
//! no digest, so that acquires and releases hash nothing, and their tickets still form runs.

use palisade_types::hash::hash128;
use palisade_types::{ClusterVersion, Outcome, Refusal, Reply, Ticket};

use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::records::tickets::NO_DIGEST;

/// What a request uses its ticket for.
#[derive(Clone, Copy)]
pub(crate) enum Purpose<'a> {
    /// Any claim but that of a job. It never finishes as done.
    Claim,
    Run {
        job: &'a [u8],
        slot: &'a str,
    },
    Put {
        key: &'a str,
        value: &'a [u8],
    },
    Delete {
        key: &'a str,
    },
    Proclaim {
        leads: Ticket,
        value: &'a [u8],
    },
    SetNote {
        holds: Ticket,
        value: &'a [u8],
        release: bool,
    },
    FinishRun {
        holds: Ticket,
        status: u8,
        stopped: bool,
    },
    /// A guarded write. Its receipt tells it from other writes, so that their tickets still form runs.
    Write,
}

impl Purpose<'_> {
    /// Snapshots hold it, so it must never change. Its 32 bits guard against a client's mistakes, which hurt only that
    /// client, and they fit into the padding of a run of tickets.
    fn digest(self) -> u32 {
        let words: [u128; 4] = match self {
            Purpose::Claim => return NO_DIGEST,
            Purpose::Run { job, slot } => [1, hash128(job), hash128(slot.as_bytes()), 0],
            Purpose::Put { key, value } => [2, hash128(key.as_bytes()), hash128(value), 0],
            Purpose::Delete { key } => [3, hash128(key.as_bytes()), 0, 0],
            Purpose::Proclaim { leads, value } => [4, leads.0.into(), hash128(value), 0],
            Purpose::SetNote { holds, value, release } => [5, holds.0.into(), hash128(value), release.into()],
            Purpose::FinishRun { holds, status, stopped } => {
                [6, holds.0.into(), status.into(), stopped.into()]
            }
            Purpose::Write => [7, 0, 0, 0],
        };
        (hash128(words.map(u128::to_le_bytes).as_flattened()) as u32).max(NO_DIGEST + 1)
    }

    /// Whether this request can have finished a ticket in this way.
    fn may_have_led_to(self, outcome: Outcome, digest: u32) -> bool {
        match outcome {
            // It has no digest if it finished before the cluster kept any.
            Outcome::Done => {
                !matches!(self, Purpose::Claim) && (digest == NO_DIGEST || digest == self.digest())
            }
            Outcome::Released
            | Outcome::TimedOut
            | Outcome::Denied
            | Outcome::Forced
            | Outcome::Downgraded => {
                matches!(self, Purpose::Claim | Purpose::Run { .. })
            }
            Outcome::Cancelled | Outcome::Refused | Outcome::Unknown => true,
        }
    }
}

impl Machine {
    /// Finishes a ticket that may be done.
    pub(crate) fn finish_ticket(
        &mut self,
        owner: Slot,
        ticket: Ticket,
        outcome: Outcome,
        purpose: Purpose<'_>,
    ) {
        let has_digest = outcome == Outcome::Done && self.version >= ClusterVersion::REPEATS;
        let digest = if has_digest { purpose.digest() } else { NO_DIGEST };
        self.sessions.records[owner].tickets.finish_with(ticket, outcome, digest);
    }

    /// The answer to a request whose ticket is finished.
    #[cold]
    pub(crate) fn answer_finished(&self, owner: Slot, ticket: Ticket, purpose: Purpose<'_>) -> Reply {
        let (outcome, digest) = self.sessions.records[owner].tickets.outcome_and_digest(ticket);
        let is_other = self.version >= ClusterVersion::REPEATS && !purpose.may_have_led_to(outcome, digest);
        Reply::Refused(match is_other {
            true => Refusal::TicketMismatch { ticket },
            false => Refusal::TicketFinished { ticket, outcome },
        })
    }
}
