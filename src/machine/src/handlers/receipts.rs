//! The revisions of each session's last successful writes.
//!
//! A guarded write must not be sent again under a new ticket unless it is known to have failed. The outcomes of tickets
//! cannot tell that for long, because every lock and every failed guard pushes one out. Only successful writes push out
//! a receipt.

use palisade_types::hash::hash128;
use palisade_types::limits::RECEIPTS_KEPT;
use palisade_types::write::WriteRef;
use palisade_types::{ClusterVersion, Outcome, Refusal, Reply, Revision, SessionId, Ticket};

use crate::machine::Machine;
use crate::records::receipts::{Receipt, Receipts};

/// Snapshots hold it, so it must never change.
fn digest(write: WriteRef<'_>) -> u64 {
    hash128(write.bytes()) as u64
}

impl Machine {
    pub(crate) fn keep_receipt(&mut self, session: SessionId, ticket: Ticket, write: WriteRef<'_>) {
        let receipt = Receipt { ticket, revision: self.applied, digest: digest(write) };
        let Some(receipts) = self.receipts.get_mut(&session.opened) else {
            self.receipts.insert(session.opened, Receipts { forgotten: 0, kept: [receipt].into() });
            return;
        };
        if receipts.kept.len() == RECEIPTS_KEPT
            && let Some(oldest) = receipts.kept.pop_front()
        {
            receipts.forgotten = receipts.forgotten.max(oldest.ticket.0);
        }
        receipts.kept.push_back(receipt);
    }

    /// The answer to a write whose ticket is not new, given what the session's tickets alone would answer.
    #[cold]
    pub(crate) fn answer_retry(
        &self,
        session: SessionId,
        ticket: Ticket,
        write: WriteRef<'_>,
        plain: Reply,
    ) -> Reply {
        let Reply::Refused(Refusal::TicketFinished { outcome, .. }) = plain else { return plain };
        let receipts = self.receipts.get(&session.opened);
        let receipt = receipts.and_then(|receipts| receipts.kept.iter().find(|it| it.ticket == ticket));
        match (receipt, outcome) {
            (Some(it), _) if it.digest == digest(write) => {
                Reply::Written { session, ticket, revision: it.revision }
            }
            (Some(_), _) | (None, Outcome::Done) => Reply::Refused(Refusal::TicketMismatch { ticket }),
            // A success would still have its receipt.
            (None, Outcome::Unknown) if receipts.is_none_or(|receipts| ticket.0 > receipts.forgotten) => {
                Reply::Refused(Refusal::TicketFinished { ticket, outcome: Outcome::Refused })
            }
            (None, _) => plain,
        }
    }

    /// Whether these can be the receipts of a session.
    pub(crate) fn receipts_fit(&self, session: Revision, receipts: &Receipts) -> bool {
        let Some(slot) = self.sessions.find(session) else { return false };
        let (tickets, kept) = (&self.sessions.records[slot].tickets, &receipts.kept);
        let fits =
            |it: &Receipt| it.ticket.0 > 0 && tickets.is_finished(it.ticket) && it.revision <= self.applied;
        self.version >= ClusterVersion::WRITES
            && (1..=RECEIPTS_KEPT).contains(&kept.len())
            && kept.iter().all(fits)
            && kept.iter().is_sorted_by(|a, b| a.revision < b.revision)
    }
}
