//! The server's part in rights. The shard judges; the server says who a client is, and reports refusals.

use std::sync::Arc;

use palisade_shard::{Fact, Input};
use palisade_types::access::{Document, Verb};
use palisade_types::health::Health;
use palisade_types::reply::HostStatus;
use palisade_types::{ConnId, Refusal, Reply, Time};

use super::Clients;
use crate::group::Group;
use crate::sockets::Sockets;
use crate::tls::Rights;

impl Clients {
    /// The group has started: it is told who those are that were let in before.
    pub(crate) fn identify_all(&self, now: Time, sockets: &Sockets, group: &mut Group) {
        let (clients, _) = sockets.clients_from(0, usize::MAX);
        clients.into_iter().for_each(|conn| identify(conn, now, sockets, group));
    }

    pub(crate) fn is_asked_for_health(&self) -> bool {
        !self.asks_health.is_empty()
    }

    /// Answers all who have asked for the health status. Everybody may know its reasons, but not which members they name.
    pub(crate) fn tell_health(&mut self, health: &Health, sockets: &Sockets, group: &mut Group) {
        for (conn, id) in self.asks_health.drain(..) {
            let sees_all = status_refusal(conn, sockets).is_none();
            let shown = if sees_all { health.clone() } else { health.clone().without_details() };
            group.reply(conn, id, Reply::Health(Box::new(shown)));
        }
    }

    /// How this node uses its host.
    pub(crate) fn host_status(&self, sockets: &Sockets, group: &Group) -> HostStatus {
        let mut host =
            group.disk.status().with_tls(Some(sockets.tls_status())).with_links(self.links.clone());
        host.differences.clone_from(&self.differences);
        host.history = group.history.status();
        host
    }

    /// The answer to [`palisade_wire::Query::Host`].
    pub(super) fn host_reply(&self, conn: ConnId, sockets: &Sockets, group: &Group) -> Reply {
        if let Some(refusal) = status_refusal(conn, sockets) {
            return Reply::Refused(refusal);
        }
        let mut host = self.host_status(sockets, group);
        let sees_settings = sockets.caller(conn).is_some_and(|caller| sockets.guard().shows_settings(caller));
        host.settings = sees_settings.then(|| self.settings.clone());
        host.file_tokens = sockets.caller(conn).and_then(|caller| sockets.guard().file_tokens(caller));
        host.has_renamed_token = host.file_tokens.is_some() && sockets.guard().has_renamed_token();
        Reply::Host(Box::new(host))
    }

    /// Hands a new document to the administration, which must judge even while this core is held up.
    pub(crate) fn follow_access(&mut self, now: Time, sockets: &mut Sockets, group: &Group) {
        let Some(shard) = group.shard() else { return };
        let (document, is_joining) = (shard.status_document(), shard.is_joining());
        let told = self.rights.as_ref();
        let is_new =
            document.map(Arc::as_ptr) != told.and_then(|told| told.document.as_ref()).map(Arc::as_ptr);
        if is_new {
            self.queue.policy_changed();
            tracing::info!(rules = document.map(|it| it.rules().len()), "the access policy has changed");
        }
        let (tokens, is_current) = (shard.stored_tokens(), shard.knows_policy());
        let is_told = |told: &Rights| {
            (told.is_joining, told.is_current) == (is_joining, is_current)
                && told.tokens.as_ref().map(Arc::as_ptr) == tokens.map(Arc::as_ptr)
        };
        if is_new || !told.is_some_and(is_told) {
            let rights =
                Rights { document: document.cloned(), is_joining, tokens: tokens.cloned(), is_current };
            sockets.guard().set_rights(group.id, self.rights.insert(rights).clone());
            // A node that has just caught up is about to answer reads that it held back.
            sockets.close_lapsed(now);
        }
    }
}

/// Tells the group who a client is.
pub(super) fn identify(conn: ConnId, now: Time, sockets: &Sockets, group: &mut Group) {
    if let Some(caller) = sockets.caller(conn) {
        group.handle(now, Input::Identified { conn, caller: Arc::clone(caller) });
    }
    if let Some(fingerprints) = sockets.fingerprints(conn).filter(|_| sockets.guard().has_files()) {
        group.handle(now, Input::Fact(Fact::Credentials { conn, fingerprints }));
    }
}

/// Why a client without a session may not have one more connection.
pub(super) fn over_quota(conn: ConnId, sockets: &Sockets, group: &mut Group) -> Option<Refusal> {
    sockets.get(conn).filter(|conn| conn.is_visitor)?;
    group.admit_visitor(sockets.caller(conn)?).err()
}

/// Whether the policy gives a client any permission.
pub(super) fn has_any(conn: ConnId, policy: &Document, sockets: &Sockets) -> bool {
    let rights = sockets.caller(conn).map(|caller| policy.rights(caller));
    rights.is_none_or(|rights| Verb::ALL.iter().any(|verb| !rights.keys(*verb).is_empty()))
}

/// Why a client may not see the status of this node. For answers that do not come from the shard.
pub(super) fn status_refusal(conn: ConnId, sockets: &Sockets) -> Option<Refusal> {
    sockets.guard().shows_status(sockets.caller(conn)?).err()
}

/// Counts and logs a refusal for lack of a right.
pub(super) fn note_refusal(conn: ConnId, refusal: &Refusal, sockets: &Sockets) {
    if let Some(caller) = sockets.caller(conn).filter(|_| refusal.is_not_allowed()) {
        sockets.guard().not_allowed(caller, refusal);
    }
}
