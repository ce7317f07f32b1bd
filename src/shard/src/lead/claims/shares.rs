//! Tells a member of a pool its share. Only the leader can, because only it knows when the other members last renewed.

use palisade_types::{Key, Reply, SessionId, Ticket, Time};

use crate::lead::Lead;
use crate::replica::Replica;

impl Lead {
    /// The round is confirmed, so the state has every grant and release that the member knows of.
    pub(crate) fn serve_share(
        &self,
        replica: &Replica,
        now: Time,
        session: SessionId,
        ticket: Ticket,
        key: &Key,
    ) -> Reply {
        let silence_ms = |member| Some(self.clocks.heard_ago(now, member)?.as_millis() as u64);
        let stamp = replica.machine.stamp(replica.clock.now_ms(now));
        let share = replica.machine.share((session, ticket), key, stamp, silence_ms);
        share.map_or_else(Reply::Refused, |share| Reply::Share { session, ticket, share: share.into() })
    }
}
