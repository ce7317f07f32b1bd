//! Who did what: the names that events carry, and the rows of the audit.

use alloc::string::{String, ToString};
use alloc::vec::Vec;

use crate::api::caller::Caller;
use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::ids::{Epoch, Revision, SessionId, ShardId};
use crate::base::name::{Key, NAME_BYTES_MAX, Name, NameError};
use crate::changes::event::AnyEvent;
use crate::changes::happened::Happened;
use crate::layout;

/// Begins the actor behind an encoded event. No event has this kind.
const ACTOR_FOLLOWS: u8 = 0xff;
/// The kind of a record in a node's history that only the audit shows.
const AUDIT_ONLY: u8 = 0xfe;
/// The longest text of a row: an operator's reason, with what was done.
const TEXT_BYTES_MAX: usize = 4 * NAME_BYTES_MAX;

/// A client's identity, as recorded in events and in the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Actor {
    /// The client's authenticated name, including its kind, such as `cn:reports`.
    pub name: Name,
    /// The client's address. For a session, this is the address from which the session was opened or last taken over.
    pub from: Option<Name>,
}

impl Actor {
    /// Returns the identity that is recorded for `caller`.
    pub fn of(caller: &Caller) -> Actor {
        Actor { name: caller.name().clone(), from: caller.address().cloned() }
    }

    /// The encoded actor, in the form that follows each event of the actor's session.
    pub fn trailer(&self) -> Vec<u8> {
        let mut bytes = Vec::from([ACTOR_FOLLOWS]);
        self.encode(&mut Writer(&mut bytes));
        bytes
    }

    /// Whether a trailer comes next. Its first byte is taken.
    pub(crate) fn follows(r: &mut Reader<'_>) -> bool {
        r.rest().first() == Some(&ACTOR_FOLLOWS) && r.u8().is_ok()
    }
}

layout! {
    pub struct Actor { name, from }
}

/// One entry in the audit log. Entries never contain values or notes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AuditRow {
    /// The revision of the change. Several entries can share a revision.
    pub revision: Revision,
    /// The kind of change in one word, such as `granted` or `access-applied`.
    pub what: String,
    /// The authenticated name of the operator or session. `None` if the log records no name.
    pub by: Option<Actor>,
    /// The owner tag of the session. For an operator action, this is the session that the operator acted on. Nodes of
    /// older releases send no owner.
    pub owner: Option<Name>,
    pub key: Option<Key>,
    pub session: Option<SessionId>,
    /// The epoch of the grant.
    pub epoch: Option<Epoch>,
    /// Human-readable details. May be empty.
    pub detail: String,
    /// The leader's wall-clock time, in seconds since 1970. `None` before cluster version 6.
    pub time: Option<u64>,
    /// The shard that `revision` refers to. The client sets this field if the cluster has several shards.
    pub shard: Option<ShardId>,
}

impl AuditRow {
    /// Creates an entry for an action of `caller`.
    pub fn new(revision: Revision, what: &str, caller: &Caller) -> AuditRow {
        AuditRow { revision, what: what.into(), by: Some(Actor::of(caller)), ..AuditRow::default() }
    }

    fn of_event(event: AnyEvent, by: Option<Actor>) -> AuditRow {
        let revision = event.revision();
        let (what, key, session, owner, epoch, detail) = match event {
            AnyEvent::Note(event) => {
                let what = if event.note.value.is_empty() { "note-removed" } else { "noted" };
                (what, Some(event.key), event.session, event.owner, Some(event.note.epoch), String::new())
            }
            AnyEvent::Plain(event) => {
                let (what, said) = (word(&event.what), event.what.to_string());
                let detail = if what.ends_with(&said) { String::new() } else { said };
                (
                    what,
                    event.key,
                    event.session,
                    event.owner,
                    event.what.grant().map(|(epoch, _)| epoch),
                    detail,
                )
            }
        };
        let session = Some(session).filter(|session| *session != SessionId::default());
        AuditRow {
            revision,
            what: what.into(),
            by,
            owner,
            key,
            session,
            epoch,
            detail,
            time: None,
            shard: None,
        }
    }

    /// Appends the row, without its time and its owner.
    pub fn encode(&self, w: &mut Writer<'_>) {
        w.u64(self.revision.0);
        w.name(&self.what);
        w.optional(self.by.as_ref(), |w, by| by.encode(w));
        w.opt_name(self.key.as_deref());
        w.optional(self.session, Writer::session);
        w.optional(self.epoch, |w, epoch| w.u64(epoch.0));
        w.bytes(&self.detail.as_bytes()[..self.detail.floor_char_boundary(TEXT_BYTES_MAX)]);
    }

    /// Reads a row.
    ///
    /// # Errors
    /// Fails if the bytes do not start with a valid encoding.
    pub fn decode(r: &mut Reader<'_>) -> Result<AuditRow, DecodeError> {
        Ok(AuditRow {
            revision: Revision(r.u64()?),
            what: r.name_str()?.into(),
            by: r.optional(Actor::decode)?,
            owner: None,
            key: r.opt_name()?,
            session: r.optional(Reader::session)?,
            epoch: r.optional(Reader::u64)?.map(Epoch),
            detail: str::from_utf8(r.bytes("detail", TEXT_BYTES_MAX)?)
                .map_err(|_| NameError::NotUtf8)?
                .into(),
            time: None,
            shard: None,
        })
    }

    /// Appends the entry as a record for a node's event history. Like an event, the record starts with a kind and a
    /// revision.
    #[doc(hidden)]
    pub fn encode_record(&self, w: &mut Writer<'_>) {
        w.u8(AUDIT_ONLY);
        self.encode(w);
    }

    /// An upper bound of the length of that record.
    #[doc(hidden)]
    pub fn record_size_max(&self) -> usize {
        const FIXED_BYTES: usize = 48;
        let len = |name: &Option<Name>| name.as_deref().map_or(0, str::len);
        let by = self.by.as_ref().map_or(0, |by| by.name.len() + len(&by.from));
        FIXED_BYTES + self.what.len() + by + len(&self.key) + self.detail.len()
    }

    /// Whether a record of a history was made by [`AuditRow::encode_record`].
    #[doc(hidden)]
    pub fn begins(record: &[u8]) -> bool {
        record.first() == Some(&AUDIT_ONLY)
    }

    /// Decodes any record of a node's event history as an audit entry.
    ///
    /// # Errors
    /// Fails if the bytes are neither an event nor an audit entry.
    pub fn of_record(record: &[u8]) -> Result<AuditRow, DecodeError> {
        if AuditRow::begins(record) {
            return AuditRow::decode(&mut Reader::new(&record[1..]));
        }
        AnyEvent::decode(&mut Reader::new(record)).map(|(event, by)| AuditRow::of_event(event, by))
    }
}

fn word(what: &Happened) -> &'static str {
    match what {
        Happened::SessionOpened { .. } => "session-opened",
        Happened::SessionEnded { .. } => "session-ended",
        Happened::Held { .. }
        | Happened::Free { .. }
        | Happened::Leads { .. }
        | Happened::SessionLives { .. }
        | Happened::Stands { .. } => "present",
        _ => what.word(),
    }
}
