//! Keeps a broken tie from lifting a quarantine.
//!
//! A proxy closes the session of a tied caller that has died, and a close frees all locks. The proxy cannot know that a
//! lock has asked for quarantine: the claim may have gone through another proxy. The
//! leader therefore refuses every proxy's close while the session holds such a lock. If the caller itself asks for the
//! close, the proxy releases the tickets that the refusal names, and tries again.

use palisade_types::{Mutant, Refusal};
use palisade_wire::Request;

use crate::lead::Lead;
use crate::refusals::BUSY;
use crate::replica::Replica;

impl Lead {
    /// Checks a request that came with its session's token, just before the request joins the log.
    #[inline]
    pub(crate) fn protect_quarantine(&self, replica: &Replica, request: &Request) -> Result<(), Refusal> {
        match *request {
            // Only a serving leader has applied every grant that a caller has heard of.
            Request::CloseSession { .. } if !self.serving => Err(BUSY),
            Request::CloseSession { session }
                if !replica.config.mutants.has(Mutant::ProxyCloseLiftsQuarantine) =>
            {
                let mut tickets = replica.machine.held_with_quarantine(session).peekable();
                if tickets.peek().is_some() { Err(Refusal::holds_quarantine(tickets)) } else { Ok(()) }
            }
            _ => Ok(()),
        }
    }
}
