//! The server's part in rights. The shard judges; the server says who a client is, and reports refusals.

use std::sync::Arc;

use palisade_shard::{Input, Shard};
use palisade_types::{ConnId, Refusal, Reply, Time};

use crate::node::Core;

impl Core {
    /// Tells the shard who a client is.
    pub(crate) fn identify(&mut self, conn: ConnId, now: Time) {
        if let (Some(shard), Some(caller)) = (&mut self.shard, self.sockets.caller(conn)) {
            shard.handle(now, Input::Identified { conn, caller: Arc::clone(caller) }, &mut self.actions);
        }
    }

    /// The same for all that were let in before there was a shard.
    pub(crate) fn identify_all(&mut self, now: Time) {
        let (clients, _) = self.sockets.clients_from(0, usize::MAX, 0);
        clients.into_iter().for_each(|conn| self.identify(conn, now));
    }

    /// Hands a new document to the administration, which must judge even while this core is held up.
    pub(crate) fn follow_access(&mut self) {
        let document = self.shard.as_ref().and_then(Shard::status_document);
        if document.map(Arc::as_ptr) != self.document.as_ref().map(Arc::as_ptr) {
            self.document = document.cloned();
            self.sockets.guard().set_document(self.document.clone());
            tracing::info!(rules = document.map(|it| it.rules().len()), "the access document has changed");
        }
    }

    /// The answer to [`palisade_wire::Query::Host`].
    pub(crate) fn host_reply(&self, conn: ConnId) -> Reply {
        match self.sockets.caller(conn).map(|caller| self.sockets.guard().shows_status(caller)) {
            Some(Err(refusal)) => Reply::Refused(refusal),
            _ => Reply::Host(Box::new(self.host_status())),
        }
    }

    /// Counts and logs a refusal for lack of a right.
    pub(crate) fn note_refusal(&self, conn: ConnId, refusal: &Refusal) {
        if let Some(caller) = self.sockets.caller(conn).filter(|_| refusal.is_not_allowed()) {
            self.sockets.guard().not_allowed(caller, refusal);
        }
    }
}
