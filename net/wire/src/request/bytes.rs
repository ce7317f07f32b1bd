//! The bytes of requests.

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;
use palisade_types::access::Document;
use palisade_types::waits::HeldGrants;
use palisade_types::write::WriteRef;
use palisade_types::{
    Class, Cursor, DecodeError, LimitChanges, LogIndex, Name, NodeId, OperatorAct, PoolSize, Reader,
    RequestId, Selector, ServiceOrder, SessionId, SessionToken, Ticket, Writer,
};

use super::{Request, Wait};
use crate::frame::{Frame, begin};
use crate::parts::{
    claim, class, consistency, mode, on_death, put_claim, put_class, put_consistency, put_mode, put_on_death,
    put_sessions, put_tickets, sessions, tickets, value,
};
use crate::{ATTACH_SESSIONS_MAX, Group, Kind, MessageError, Query};

impl Request {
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
            Request::Await { session, tickets } => {
                w.session(*session);
                put_tickets(w, tickets);
            }
            Request::Acquire { session, ticket, key, class, resource, mode, wait, on_death } => {
                put_claim(w, *session, *ticket);
                put_class(w, *class);
                put_mode(w, *mode);
                put_on_death(w, *on_death);
                put_wait(w, *wait);
                w.name(key);
                w.opt_name(resource.as_deref());
            }
            Request::Release { session, ticket }
            | Request::ReleaseOverheld { session, ticket }
            | Request::Cancel { session, ticket } => {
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
            Request::Unwatch { watch } => w.u64(*watch),
            _ => self.encode_rare(w),
        }
    }

    fn encode_rare(&self, w: &mut Writer<'_>) {
        match self {
            Request::Once { session, ticket, key, slot, tries, wait }
            | Request::OnceOnOffer { session, ticket, key, slot, tries, wait } => {
                put_claim(w, *session, *ticket);
                put_wait(w, *wait);
                w.u16(tries.get());
                w.name(key);
                w.name(slot);
            }
            Request::FinishRun { session, ticket, holds, status }
            | Request::StopRun { session, ticket, holds, status } => {
                put_holder(w, *session, *ticket, *holds);
                w.u8(*status);
            }
            Request::AcquirePlace { session, ticket, key, class, resource, size, wait, on_death } => {
                put_claim(w, *session, *ticket);
                put_class(w, *class);
                put_on_death(w, *on_death);
                put_wait(w, *wait);
                w.u16(size.get());
                w.name(key);
                w.opt_name(resource.as_deref());
            }
            Request::SetService(order) => order.encode(w),
            Request::ResizePool { key, from, to } => {
                w.u16(from.get());
                w.u16(to.get());
                w.name(key);
            }
            Request::ExplainWait { session, ticket, holding } => {
                put_claim(w, *session, *ticket);
                holding.encode(w);
            }
            Request::Write { session, ticket, write } => {
                put_claim(w, *session, *ticket);
                w.0.extend_from_slice(write.as_ref().bytes());
            }
            other => unreachable!("{:?} is encoded by `encode_body`", other.kind()),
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
            let class = class_of_acquire(&mut r)?;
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
        Kind::Once
        | Kind::OnceOnOffer
        | Kind::FinishRun
        | Kind::StopRun
        | Kind::Cancel
        | Kind::ReleaseOverheld
        | Kind::AcquirePlace
        | Kind::ExplainWait
        | Kind::Write => decode_rare(kind, &mut r)?,
        Kind::SetService => Request::SetService(Box::new(ServiceOrder::decode(&mut r)?)),
        Kind::ResizePool => Request::ResizePool {
            from: PoolSize::decode(&mut r)?,
            to: PoolSize::decode(&mut r)?,
            key: r.name()?,
        },
        Kind::Unwatch => Request::Unwatch { watch: r.u64()? },
        Kind::OpenSessionFor => Request::OpenSessionFor {
            name: r.name()?,
            token: SessionToken(r.u128()?),
            ttl_ms: r.u32()?,
            tags: Box::new([r.opt_name()?, r.opt_name()?]),
        },
        Kind::AttachMany => Request::AttachMany { sessions: tokens(&mut r)? },
        Kind::RenewWithTokens => Request::RenewWithTokens { sessions: tokens(&mut r)? },
        Kind::Await => Request::Await { session: r.session()?, tickets: tickets(&mut r)? },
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

fn class_of_acquire(r: &mut Reader<'_>) -> Result<Class, DecodeError> {
    match class(r)? {
        Class::Election => Err(DecodeError::Unknown { what: "class of an acquire", value: 3 }),
        class => Ok(class),
    }
}

/// Requests about jobs, pools and waits, and writes.
fn decode_rare(kind: Kind, r: &mut Reader<'_>) -> Result<Request, DecodeError> {
    let (session, ticket) = claim(r)?;
    Ok(match kind {
        Kind::Once | Kind::OnceOnOffer => {
            let (wait, tries, key, slot) = (wait(r)?, r.non_zero_u16("tries")?, r.name()?, r.name()?);
            if kind == Kind::Once {
                Request::Once { session, ticket, key, slot, tries, wait }
            } else {
                Request::OnceOnOffer { session, ticket, key, slot, tries, wait }
            }
        }
        Kind::FinishRun => Request::FinishRun { session, ticket, holds: Ticket(r.u64()?), status: r.u8()? },
        Kind::Write => Request::Write { session, ticket, write: WriteRef::decode(r)?.to_write() },
        Kind::ExplainWait => Request::ExplainWait { session, ticket, holding: HeldGrants::decode(r)? },
        Kind::ReleaseOverheld => Request::ReleaseOverheld { session, ticket },
        Kind::Cancel => Request::Cancel { session, ticket },
        Kind::StopRun => Request::StopRun { session, ticket, holds: Ticket(r.u64()?), status: r.u8()? },
        _ => {
            let (class, on_death, wait, size) =
                (class_of_acquire(r)?, on_death(r)?, wait(r)?, PoolSize::decode(r)?);
            Request::AcquirePlace {
                session,
                ticket,
                key: r.name()?,
                class,
                resource: r.opt_name()?,
                size,
                wait,
                on_death,
            }
        }
    })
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
