//! How the names of callers get into the log, and how sessions are attached to their owners.

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

use palisade_machine::{Command, CommandRef, Deed, Named, Tie};
use palisade_types::caller::{ANONYMOUS, NAME_KINDS};
use palisade_types::name::NAME_BYTES_MAX;
use palisade_types::{
    Caller, ClusterVersion, ConnId, Explain, Name, Outcome, Refusal, Reply, RequestId, SessionId,
    SessionToken,
};
use palisade_wire::Push;

use crate::action::Actions;
use crate::lead::Lead;
use crate::lead::intake::priority::Priority;
use crate::lead::proposals::pending::Origin;
use crate::refusals::BUSY;
use crate::replica::Replica;

/// The caller for whom another opens a session.
pub(crate) fn delegated(caller: &Caller, name: &Name) -> Result<Arc<Caller>, Refusal> {
    caller.delegate(name).map(Arc::new).ok_or_else(|| {
        Refusal::not_allowed(
            format!("{caller} cannot act as {name}")
                .hint("use one of the caller's authenticated names, followed by a slash and a suffix"),
        )
    })
}

/// Who did an operator's action. Only an anonymous caller's own text is kept, and it cannot pass for a proved name.
pub(crate) fn on_record(caller: &Caller, by: &str) -> String {
    if !caller.is_anonymous() {
        return caller.name().as_str().into();
    }
    let poses = NAME_KINDS.iter().any(|kind| by.contains(kind));
    let mut by = if poses { format!("{ANONYMOUS}: {by}") } else { by.into() };
    by.truncate(by.floor_char_boundary(NAME_BYTES_MAX));
    by
}

impl Lead {
    /// Whether a deed may join the open block.
    pub(crate) fn admit_deed(&self, replica: &Replica, priority: Priority) -> Result<(), Refusal> {
        if !self.has_room_for_deed() {
            return Err(BUSY);
        }
        self.admit(replica, priority)
    }

    fn has_room_for_deed(&self) -> bool {
        self.open.fits(Command::BYTES_MAX + Caller::BYTES_MAX + Command::ROLL_BYTES_MAX)
    }

    /// Appends a deed that was admitted. Its caller is left out where it has no name.
    pub(crate) fn push_deed(&mut self, replica: &Replica, named: &Named<'_>, origin: Origin) {
        self.has_set_access |= matches!(named.deed, Deed::SetAccess { .. });
        match named.deed {
            Deed::Plain(command) if named.caller.is_anonymous() => {
                self.push(replica, command, origin);
            }
            _ => self.push(replica, CommandRef::Named { bytes: &named.to_bytes() }, origin),
        }
    }

    /// Appends a deed of a connection's own caller.
    pub(crate) fn submit_deed(
        &mut self,
        replica: &Replica,
        conn: ConnId,
        deed: Deed<'_>,
        origin: Origin,
        priority: Priority,
    ) -> Result<(), Refusal> {
        let caller = Arc::clone(replica.clients.caller(conn));
        self.admit_deed(replica, priority)?;
        self.push_deed(replica, &Named { caller, deed }, origin);
        Ok(())
    }

    /// Whether the cluster has reached a version. While that may be about to change, the client is to ask again.
    pub(crate) fn requires(&self, replica: &Replica, needed: ClusterVersion) -> Result<(), Refusal> {
        if self.is_settled() { replica.requires(needed) } else { Err(BUSY) }
    }

    /// A connection that shows a session's token and has its name may use it. This is no renewal.
    pub(crate) fn attach(
        &mut self,
        replica: &mut Replica,
        (conn, id): (ConnId, RequestId),
        token: SessionToken,
        session: SessionId,
        out: &mut Actions,
    ) {
        let reply = match tie(replica, conn, token, session) {
            Ok(Tie::Same) => {
                self.attached(replica, conn, session, out);
                Reply::Attached {
                    session,
                    ttl_ms: replica.machine.session(session).map_or(0, |view| view.ttl_ms),
                }
            }
            // The session's renewals wait for this entry, so it passes under overload, as a first renewal does.
            Ok(Tie::Changed) if self.has_room_for_deed() => {
                let (caller, deed) =
                    (Arc::clone(replica.clients.caller(conn)), Deed::TakeOver { session, token });
                return self.push_deed(replica, &Named { caller, deed }, Origin::client(conn, id));
            }
            Ok(Tie::Changed) => Reply::Refused(BUSY),
            Err(refusal) => Reply::Refused(refusal),
        };
        out.replies.push((conn, id, reply));
    }

    /// A session is used by this connection from now on.
    pub(crate) fn attached(
        &mut self,
        replica: &mut Replica,
        conn: ConnId,
        session: SessionId,
        out: &mut Actions,
    ) {
        self.attachments.attach(conn, session);
        if !replica.clients.caller(conn).is_anonymous() && replica.machine.owner_of(session).is_none() {
            replica.clients.get(conn).is_early = true;
        }
        // It was said when it happened, on a connection that may have been gone.
        let missed = replica.machine.lost(session);
        out.pushes.extend(
            missed.map(|ticket| (conn, Push::Finished { session, ticket, outcome: Outcome::Forced })),
        );
    }
}

fn tie(replica: &Replica, conn: ConnId, token: SessionToken, session: SessionId) -> Result<Tie, Refusal> {
    replica.machine.tie(replica.clients.caller(conn), session, token)
}
