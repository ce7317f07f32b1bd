//! Refusals that several parts of the shard give.

use palisade_types::{ConnId, Explain, Refusal, Reply, RequestId};

use crate::action::Actions;
use crate::replica::Replica;

/// This node has too much in hand, and the client should ask again soon.
pub(crate) const BUSY: Refusal = Refusal::Busy { retry_after_ms: 20 };

/// The request can never succeed.
pub(crate) fn bad(reason: impl Explain) -> Refusal {
    Refusal::bad_request(reason)
}

impl Replica {
    /// Answers a request that was not taken.
    pub(crate) fn refuse(&mut self, conn: ConnId, id: RequestId, refusal: Refusal, out: &mut Actions) {
        if matches!(refusal, Refusal::Busy { .. } | Refusal::QuotaExceeded { .. } | Refusal::DiskFull { .. })
        {
            self.counters.turned_away += 1;
        }
        self.meter_refusal(conn, &refusal, out);
        out.replies.push((conn, id, Reply::Refused(refusal)));
    }
}
