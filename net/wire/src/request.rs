//! What a client asks.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::num::NonZeroU16;
use palisade_types::access::Document;
use palisade_types::reply::Consistency;
use palisade_types::{
    Class, Cursor, DecodeError, Key, LimitChanges, LogIndex, Mode, Name, NodeId, OnDeath, OperatorAct,
    Reader, RequestId, Selector, SessionId, SessionToken, Ticket, Value, Writer,
};

use crate::frame::{Frame, begin};
use crate::parts::{
    claim, class, consistency, mode, on_death, put_claim, put_class, put_consistency, put_mode, put_on_death,
    put_sessions, sessions, value,
};
use crate::{ATTACH_SESSIONS_MAX, Group, Kind, MessageError, Query};

/// How long an acquire waits for a key that is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Wait {
    /// Not at all: the answer is `Granted` or `Denied`.
    No,
    /// Until it is granted, cancelled, or the session ends.
    Forever,
    /// So many milliseconds. Kept by the leader and started anew by a new one; the client cancels
    /// at its own deadline.
    Millis(u32),
}

/// A request of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Opens a session, or finds the live one this token opened.
    OpenSession {
        /// Drawn at random by the client, for this session alone.
        token: SessionToken,
        /// The TTL asked for, in milliseconds; 0 takes the default.
        ttl_ms: u32,
        /// A free tag, such as a host.
        owner: Option<Name>,
        /// A free tag, such as a pod's uid.
        incarnation: Option<Name>,
    },
    /// Presents the token of a session on a new connection. This is no renewal.
    Attach {
        /// The token it was opened with.
        token: SessionToken,
        session: SessionId,
    },
    /// Renews sessions attached to this connection, at most [`crate::RENEW_SESSIONS_MAX`].
    Renew { sessions: Vec<SessionId> },
    /// Ends a session and everything it holds.
    CloseSession { session: SessionId },
    /// Asks for a key. Repeating it with the same ticket is harmless.
    Acquire {
        /// For whom.
        session: SessionId,
        /// The claim's number in its session, from 1.
        ticket: Ticket,
        key: Key,
        /// What the lock is for.
        class: Class,
        /// What it protects; `Fenced` must say.
        resource: Option<Name>,
        /// Alone, or with others of this mode.
        mode: Mode,
        /// Whether to stand in the queue, and how long.
        wait: Wait,
        /// What becomes of the key should the session die with it.
        on_death: OnDeath,
    },
    /// Gives a claim up, whatever became of it: granted, waiting or never seen.
    Release {
        session: SessionId,
        /// The ticket of the acquire.
        ticket: Ticket,
    },
    /// Withdraws a claim that waits. If it was granted first, the answer is the grant.
    Cancel {
        session: SessionId,
        /// The ticket of the acquire.
        ticket: Ticket,
    },
    /// Reads the applied state. Any node answers.
    Read {
        /// How new the answer must be. It says what it is.
        consistency: Consistency,
        /// What is asked.
        query: Query,
    },
    /// Asks a node about itself. Any node answers.
    Status,
    /// Acts on a session or key of somebody else. Repeating it is harmless.
    Operate {
        /// Who does it.
        by: Name,
        reason: Name,
        act: OperatorAct,
    },
    /// Turns an exclusive grant into a shared one under a new ticket, as a new grant. Repeating it is
    /// harmless.
    Downgrade {
        session: SessionId,
        /// The ticket that takes over the claim.
        ticket: Ticket,
        /// The ticket that holds it.
        holds: Ticket,
    },
    /// Asks to lead an election. Repeating it with the same ticket is harmless.
    Campaign {
        /// For whom.
        session: SessionId,
        /// The claim's number in its session, from 1.
        ticket: Ticket,
        /// The election.
        key: Key,
        /// What observers are shown once it leads; at most [`VALUE_BYTES_MAX`](palisade_types::limits::VALUE_BYTES_MAX) bytes.
        value: Value,
        /// Whether to stand in the queue, and how long.
        wait: Wait,
    },
    /// Changes the value of a leader. Repeating it with the same ticket is harmless.
    Proclaim {
        session: SessionId,
        /// The number of the command in its session, from 1.
        ticket: Ticket,
        /// The ticket of the campaign.
        leads: Ticket,
        /// At most [`VALUE_BYTES_MAX`](palisade_types::limits::VALUE_BYTES_MAX) bytes.
        value: Value,
    },
    /// Gives an ephemeral key of a session a value. Repeating it with the same ticket is harmless.
    Put {
        session: SessionId,
        /// The number of the command in its session, from 1.
        ticket: Ticket,
        key: Key,
        /// At most [`VALUE_BYTES_MAX`](palisade_types::limits::VALUE_BYTES_MAX) bytes.
        value: Value,
    },
    /// Removes an ephemeral key of a session. Repeating it with the same ticket is harmless.
    Delete {
        session: SessionId,
        /// The number of the command in its session, from 1.
        ticket: Ticket,
        key: Key,
    },
    /// Puts on record that a key protects a resource. Belongs to no session, and repeating it is harmless.
    ClaimResource {
        /// What is protected.
        resource: Name,
        /// By which lock.
        key: Key,
    },
    /// Watches what is selected. Any node answers, and pushes from then on.
    Watch {
        /// A number the client chooses, not in use on this connection.
        watch: u64,
        /// What to watch.
        selector: Selector,
        /// Begin with the present state.
        present: bool,
        /// Without the present state: go on behind this cursor, or, if there is none, from now. With
        /// it: the state must be at least as new.
        cursor: Option<Cursor>,
    },
    /// Writes the note of a key that the session holds exclusively.
    SetNote {
        session: SessionId,
        /// The number of this command.
        ticket: Ticket,
        /// The ticket of the grant.
        holds: Ticket,
        /// The note. No bytes remove it.
        value: Value,
        /// Whether to release the key in the same step.
        release: bool,
    },
    /// Claims the key of a job, to run a slot.
    Once {
        session: SessionId,
        /// The number of the claim.
        ticket: Ticket,
        /// The job.
        key: Key,
        slot: Name,
        /// The slot runs only if it was granted fewer times than this.
        tries: NonZeroU16,
        /// Whether to stand in the queue while the job runs, and how long.
        wait: Wait,
    },
    /// Records the result of a run, and releases the key of its job.
    FinishRun {
        session: SessionId,
        /// The number of this command.
        ticket: Ticket,
        /// The ticket of the grant.
        holds: Ticket,
        /// 0 is a success.
        status: u8,
    },
    /// Opens a session for a name below one of the connection's own. It is answered like [`Request::OpenSession`].
    OpenSessionFor {
        /// The connection's name, a slash, and more.
        name: Name,
        /// Drawn at random by the client, for this session alone.
        token: SessionToken,
        /// The TTL asked for, in milliseconds; 0 takes the default.
        ttl_ms: u32,
        /// The tags: owner and incarnation. Boxed, or every request would be larger for them.
        tags: Box<[Option<Name>; 2]>,
    },
    /// Presents the tokens of at most [`ATTACH_SESSIONS_MAX`] sessions.
    AttachMany {
        /// Each with its token.
        sessions: Vec<(SessionToken, SessionId)>,
    },
    /// Replaces the access document. The answer is `OperatorDone` with its revision.
    SetAccess {
        /// The new one.
        document: Arc<Document>,
        /// Only if the one in force has this revision; 0 if there must be none.
        if_revision: Option<LogIndex>,
    },
    /// Ends a watch.
    Unwatch {
        /// Its number.
        watch: u64,
    },
    /// Changes limits of the cluster.
    SetLimits {
        /// The new values.
        changes: LimitChanges,
        /// Only if their last change has this revision; 0 if there must have been none.
        if_revision: LogIndex,
    },
    /// A request that shows its session's token, so it needs no attachment and makes none. It is answered as the request
    /// inside is. The end of a queued claim is pushed to the connection that last asked for that claim.
    WithToken {
        /// The token that the session was opened with. An open has the same inside.
        token: SessionToken,
        /// Of a kind that [goes with a token](Kind::goes_with_token).
        request: Box<Request>,
    },
    /// Renews at most [`ATTACH_SESSIONS_MAX`] sessions, wherever they are attached.
    RenewWithTokens {
        /// Each with its token. The answer speaks of sessions, so none should be here twice.
        sessions: Vec<(SessionToken, SessionId)>,
    },
    /// Makes this connection a standby: it gives up its attachments and watches, and only hears who leads. Any node answers,
    /// with `Reply::Leader`. The next request that [uses the node](Request::uses_node) makes it an ordinary one again.
    StandBy,
    /// Tells a follower that its leader does not serve this client. It is answered with `Reply::Leader`, and holds for
    /// [`crate::UNREACHED_HOLDS`] unless the leader changes or the connection ends.
    Unreached {
        /// Who was tried.
        leader: NodeId,
        /// Drawn at random, once for all connections of a client.
        client: u64,
    },
}

impl Request {
    /// The kind of frame that carries it.
    pub fn kind(&self) -> Kind {
        match self {
            Request::OpenSession { .. } => Kind::OpenSession,
            Request::Attach { .. } => Kind::Attach,
            Request::Renew { .. } => Kind::Renew,
            Request::CloseSession { .. } => Kind::CloseSession,
            Request::Acquire { .. } => Kind::Acquire,
            Request::Release { .. } => Kind::Release,
            Request::Cancel { .. } => Kind::Cancel,
            Request::Read { query, .. } => query.kind(),
            Request::Status => Kind::Status,
            Request::Operate { .. } => Kind::Operate,
            Request::Downgrade { .. } => Kind::Downgrade,
            Request::Campaign { .. } => Kind::Campaign,
            Request::Proclaim { .. } => Kind::Proclaim,
            Request::Put { .. } => Kind::Put,
            Request::Delete { .. } => Kind::Delete,
            Request::ClaimResource { .. } => Kind::ClaimResource,
            Request::SetNote { .. } => Kind::SetNote,
            Request::Once { .. } => Kind::Once,
            Request::FinishRun { .. } => Kind::FinishRun,
            Request::Watch { .. } => Kind::Watch,
            Request::Unwatch { .. } => Kind::Unwatch,
            Request::OpenSessionFor { .. } => Kind::OpenSessionFor,
            Request::AttachMany { .. } => Kind::AttachMany,
            Request::SetLimits { .. } => Kind::SetLimits,
            Request::SetAccess { .. } => Kind::SetAccess,
            Request::WithToken { .. } => Kind::WithToken,
            Request::RenewWithTokens { .. } => Kind::RenewWithTokens,
            Request::StandBy => Kind::StandBy,
            Request::Unreached { .. } => Kind::Unreached,
        }
    }

    /// Whether a connection that sends it is no standby.
    pub fn uses_node(&self) -> bool {
        !matches!(self, Request::StandBy | Request::Unreached { .. } | Request::Status)
    }

    /// What is asked: the request inside a [`Request::WithToken`], and any other itself.
    pub fn inner(&self) -> &Request {
        match self {
            Request::WithToken { request, .. } => request,
            request => request,
        }
    }

    /// The one session that it acts for, also inside a [`Request::WithToken`].
    pub fn session(&self) -> Option<SessionId> {
        match *self.inner() {
            Request::CloseSession { session }
            | Request::Acquire { session, .. }
            | Request::Release { session, .. }
            | Request::Cancel { session, .. }
            | Request::Downgrade { session, .. }
            | Request::Campaign { session, .. }
            | Request::Proclaim { session, .. }
            | Request::Put { session, .. }
            | Request::Delete { session, .. }
            | Request::SetNote { session, .. }
            | Request::Once { session, .. }
            | Request::FinishRun { session, .. } => Some(session),
            _ => None,
        }
    }

    /// Whether it came with [`crate::VERSION_NOTES`].
    #[deprecated(note = "use `kind().min_version()`")]
    pub fn needs_wire_5(&self) -> bool {
        self.kind().min_version() == crate::VERSION_NOTES
    }

    /// Whether it came with [`crate::VERSION_ACCESS`].
    #[deprecated(note = "use `kind().min_version()`")]
    pub fn needs_wire_6(&self) -> bool {
        self.kind().min_version() == crate::VERSION_ACCESS
    }

    /// Appends the request as one frame. At most [`crate::RENEW_SESSIONS_MAX`] sessions may be renewed at
    /// once; more is a bug and panics.
    pub fn encode(&self, id: RequestId, out: &mut Vec<u8>) {
        let open = begin(out, self.kind(), id);
        self.encode_body(&mut Writer(out));
        open.finish(out);
    }

    fn encode_body(&self, w: &mut Writer<'_>) {
        match self {
            Request::OpenSession { token, ttl_ms, owner, incarnation } => {
                put_open(w, *token, *ttl_ms, [owner, incarnation])
            }
            Request::OpenSessionFor { name, token, ttl_ms, tags } => {
                w.name(name);
                put_open(w, *token, *ttl_ms, tags.each_ref());
            }
            Request::AttachMany { sessions } | Request::RenewWithTokens { sessions } => {
                put_tokens(w, sessions)
            }
            Request::WithToken { token, request } => {
                w.u128(token.0);
                w.u16(request.kind().number());
                request.encode_body(w);
            }
            Request::SetLimits { changes, if_revision } => {
                w.u64(if_revision.0);
                changes.encode(w);
            }
            Request::SetAccess { document, if_revision } => {
                w.optional(*if_revision, |w, revision| w.u64(revision.0));
                document.encode(w);
            }
            Request::Attach { token, session } => put_token(w, *token, *session),
            Request::Renew { sessions } => put_sessions(w, sessions),
            Request::CloseSession { session } => w.session(*session),
            Request::Acquire { session, ticket, key, class, resource, mode, wait, on_death } => {
                put_claim(w, *session, *ticket);
                put_class(w, *class);
                put_mode(w, *mode);
                put_on_death(w, *on_death);
                put_wait(w, *wait);
                w.name(key);
                w.opt_name(resource.as_deref());
            }
            Request::Release { session, ticket } | Request::Cancel { session, ticket } => {
                put_claim(w, *session, *ticket);
            }
            Request::Read { consistency, query } => {
                put_consistency(w, *consistency);
                query.encode(w);
            }
            Request::Status | Request::StandBy => {}
            Request::Unreached { leader, client } => {
                w.u32(leader.0);
                w.u64(*client);
            }
            Request::Operate { by, reason, act } => {
                w.name(by);
                w.name(reason);
                act.as_ref().encode(w);
            }
            Request::Downgrade { session, ticket, holds } => put_holder(w, *session, *ticket, *holds),
            Request::Campaign { session, ticket, key, value, wait } => {
                put_claim(w, *session, *ticket);
                put_wait(w, *wait);
                w.name(key);
                w.bytes(value);
            }
            Request::Proclaim { session, ticket, leads, value } => {
                put_holder(w, *session, *ticket, *leads);
                w.bytes(value);
            }
            Request::Put { session, ticket, key, value } => {
                put_claim(w, *session, *ticket);
                w.name(key);
                w.bytes(value);
            }
            Request::Delete { session, ticket, key } => {
                put_claim(w, *session, *ticket);
                w.name(key);
            }
            Request::ClaimResource { resource, key } => [resource, key].iter().for_each(|name| w.name(name)),
            Request::Watch { watch, selector, present, cursor } => {
                w.u64(*watch);
                selector.encode(w);
                w.bool(*present);
                w.optional(cursor.as_ref(), |w, cursor| cursor.encode(w));
            }
            Request::SetNote { session, ticket, holds, value, release } => {
                put_holder(w, *session, *ticket, *holds);
                w.bool(*release);
                w.bytes(value);
            }
            Request::Once { session, ticket, key, slot, tries, wait } => {
                put_claim(w, *session, *ticket);
                put_wait(w, *wait);
                w.u16(tries.get());
                w.name(key);
                w.name(slot);
            }
            Request::FinishRun { session, ticket, holds, status } => {
                put_holder(w, *session, *ticket, *holds);
                w.u8(*status);
            }
            Request::Unwatch { watch } => w.u64(*watch),
        }
    }

    /// Reads a request. Nothing is allocated but what its names need.
    ///
    /// # Errors
    /// [`MessageError::Unexpected`] when the frame is no request: the connection is to be closed.
    /// [`MessageError::Body`] when the request breaks a rule: it is to be answered `BadRequest`.
    pub fn decode(frame: &Frame<'_>) -> Result<Request, MessageError> {
        let kind = frame.kind;
        if kind.group() != Group::Request {
            return Err(MessageError::Unexpected { found: kind });
        }
        decode_body(kind, frame.body).map_err(|error| MessageError::Body { kind, error })
    }
}

fn decode_body(kind: Kind, body: &[u8]) -> Result<Request, DecodeError> {
    let mut r = Reader::new(body);
    let request = match kind {
        Kind::OpenSession => Request::OpenSession {
            token: SessionToken(r.u128()?),
            ttl_ms: r.u32()?,
            owner: r.opt_name()?,
            incarnation: r.opt_name()?,
        },
        Kind::Attach => Request::Attach { token: SessionToken(r.u128()?), session: r.session()? },
        Kind::Renew => Request::Renew { sessions: sessions(&mut r)? },
        Kind::CloseSession => Request::CloseSession { session: r.session()? },
        Kind::Acquire => {
            let (session, ticket) = claim(&mut r)?;
            let class = class(&mut r)?;
            if class == Class::Election {
                return Err(DecodeError::Unknown { what: "class of an acquire", value: 3 });
            }
            let (mode, on_death, wait) = (mode(&mut r)?, on_death(&mut r)?, wait(&mut r)?);
            let (key, resource) = (r.name()?, r.opt_name()?);
            Request::Acquire { session, ticket, key, class, resource, mode, wait, on_death }
        }
        Kind::Downgrade => {
            let (session, ticket) = claim(&mut r)?;
            Request::Downgrade { session, ticket, holds: Ticket(r.u64()?) }
        }
        Kind::Campaign => {
            let (session, ticket) = claim(&mut r)?;
            let wait = wait(&mut r)?;
            Request::Campaign { session, ticket, wait, key: r.name()?, value: value(&mut r)? }
        }
        Kind::Proclaim => {
            let (session, ticket) = claim(&mut r)?;
            Request::Proclaim { session, ticket, leads: Ticket(r.u64()?), value: value(&mut r)? }
        }
        Kind::Release => {
            let (session, ticket) = claim(&mut r)?;
            Request::Release { session, ticket }
        }
        Kind::Cancel => {
            let (session, ticket) = claim(&mut r)?;
            Request::Cancel { session, ticket }
        }
        Kind::Status => Request::Status,
        Kind::StandBy => Request::StandBy,
        Kind::Unreached => Request::Unreached { leader: NodeId(r.u32()?), client: r.u64()? },
        Kind::Operate => {
            Request::Operate { by: r.name()?, reason: r.name()?, act: OperatorAct::decode(&mut r)? }
        }
        Kind::Put => {
            let (session, ticket) = claim(&mut r)?;
            Request::Put { session, ticket, key: r.name()?, value: value(&mut r)? }
        }
        Kind::Delete => {
            let (session, ticket) = claim(&mut r)?;
            Request::Delete { session, ticket, key: r.name()? }
        }
        Kind::ClaimResource => Request::ClaimResource { resource: r.name()?, key: r.name()? },
        Kind::Watch => Request::Watch {
            watch: r.u64()?,
            selector: Selector::decode(&mut r)?,
            present: r.bool("present")?,
            cursor: r.optional(Cursor::decode)?,
        },
        Kind::SetNote => {
            let (session, ticket) = claim(&mut r)?;
            let (holds, release) = (Ticket(r.u64()?), r.bool("release")?);
            Request::SetNote { session, ticket, holds, release, value: value(&mut r)? }
        }
        Kind::Once => {
            let (session, ticket) = claim(&mut r)?;
            let (wait, tries) = (wait(&mut r)?, r.non_zero_u16("tries")?);
            Request::Once { session, ticket, wait, tries, key: r.name()?, slot: r.name()? }
        }
        Kind::FinishRun => {
            let (session, ticket) = claim(&mut r)?;
            Request::FinishRun { session, ticket, holds: Ticket(r.u64()?), status: r.u8()? }
        }
        Kind::Unwatch => Request::Unwatch { watch: r.u64()? },
        Kind::OpenSessionFor => Request::OpenSessionFor {
            name: r.name()?,
            token: SessionToken(r.u128()?),
            ttl_ms: r.u32()?,
            tags: Box::new([r.opt_name()?, r.opt_name()?]),
        },
        Kind::AttachMany => Request::AttachMany { sessions: tokens(&mut r)? },
        Kind::RenewWithTokens => Request::RenewWithTokens { sessions: tokens(&mut r)? },
        Kind::WithToken => with_token(&mut r)?,
        Kind::SetLimits => {
            Request::SetLimits { if_revision: LogIndex(r.u64()?), changes: LimitChanges::decode(&mut r)? }
        }
        Kind::SetAccess => Request::SetAccess {
            if_revision: r.optional(Reader::u64)?.map(LogIndex),
            document: Arc::new(Document::decode(&mut r)?),
        },
        _ => read(kind, &mut r)?,
    };
    r.finish()?;
    Ok(request)
}

/// The request inside takes the rest of the body. It cannot be one of this kind again.
fn with_token(r: &mut Reader<'_>) -> Result<Request, DecodeError> {
    let (token, number) = (SessionToken(r.u128()?), r.u16()?);
    let kind = Kind::from_number(number)
        .filter(|kind| kind.goes_with_token())
        .ok_or(DecodeError::Unknown { what: "kind of request with a token", value: number.into() })?;
    Ok(Request::WithToken { token, request: Box::new(decode_body(kind, r.take(r.remaining())?)?) })
}

/// Every read begins with its consistency.
fn read(kind: Kind, r: &mut Reader<'_>) -> Result<Request, DecodeError> {
    let consistency = consistency(r)?;
    match Query::decode(kind, r)? {
        Some(query) => Ok(Request::Read { consistency, query }),
        None => Err(DecodeError::Unknown { what: "request kind", value: u64::from(kind.number()) }),
    }
}

fn put_open(w: &mut Writer<'_>, token: SessionToken, ttl_ms: u32, tags: [&Option<Name>; 2]) {
    w.u128(token.0);
    w.u32(ttl_ms);
    tags.into_iter().for_each(|tag| w.opt_name(tag.as_deref()));
}

fn put_tokens(w: &mut Writer<'_>, sessions: &[(SessionToken, SessionId)]) {
    assert!(sessions.len() <= ATTACH_SESSIONS_MAX, "{} sessions in one request", sessions.len());
    w.u32(sessions.len() as u32);
    sessions.iter().for_each(|&(token, session)| put_token(w, token, session));
}

fn put_token(w: &mut Writer<'_>, token: SessionToken, session: SessionId) {
    w.u128(token.0);
    w.session(session);
}

fn tokens(r: &mut Reader<'_>) -> Result<Vec<(SessionToken, SessionId)>, DecodeError> {
    let count = r.u32()? as usize;
    if count > ATTACH_SESSIONS_MAX {
        return Err(DecodeError::TooLong {
            what: "the list of sessions with tokens",
            max: ATTACH_SESSIONS_MAX,
        });
    }
    (0..count).map(|_| Ok((SessionToken(r.u128()?), r.session()?))).collect()
}

/// The beginning of a holder's command: its own ticket, then that of the grant.
fn put_holder(w: &mut Writer<'_>, session: SessionId, ticket: Ticket, holds: Ticket) {
    put_claim(w, session, ticket);
    w.u64(holds.0);
}

fn put_wait(w: &mut Writer<'_>, wait: Wait) {
    match wait {
        Wait::No => w.u8(0),
        Wait::Forever => w.u8(1),
        Wait::Millis(ms) => {
            w.u8(2);
            w.u32(ms);
        }
    }
}

fn wait(r: &mut Reader<'_>) -> Result<Wait, DecodeError> {
    match r.u8()? {
        0 => Ok(Wait::No),
        1 => Ok(Wait::Forever),
        2 => Ok(Wait::Millis(r.u32()?)),
        other => Err(DecodeError::Unknown { what: "wait", value: u64::from(other) }),
    }
}
