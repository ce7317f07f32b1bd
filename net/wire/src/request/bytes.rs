//! The bytes of requests, which come from the rows of `table.rs`.

use alloc::boxed::Box;
use alloc::vec::Vec;
use palisade_types::layout::{Bounded, Custom, Field, ZeroIsNone};
use palisade_types::{Class, DecodeError, Reader, RequestId, Writer, layout, row};

use super::{Request, Wait};
use crate::frame::{Frame, begin};
use crate::parts::TICKETS;
use crate::table::with_requests;
use crate::{ATTACH_SESSIONS_MAX, Group, Kind, MessageError, Query, RENEW_SESSIONS_MAX};

impl Request {
    /// Appends the request as one frame. At most [`crate::RENEW_SESSIONS_MAX`] sessions may be renewed at
    /// once; more is a bug and panics.
    pub fn encode(&self, id: RequestId, out: &mut Vec<u8>) {
        let open = begin(out, self.kind(), id);
        put_body(&mut Writer(out), self);
        open.finish(out);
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

macro_rules! bodies {
    (
        requests { $($request:ident $fields:tt = $_number:literal $_columns:tt)* }
        reads { $($query:ident $query_fields:tt as $read:ident = $_at:literal $_read_columns:tt)* }
    ) => {
        fn put_body(w: &mut Writer<'_>, request: &Request) {
            match request {
                $(row!(pattern Request::$request $fields) => { row!(put w $fields); })*
                Request::Read { consistency, query } => {
                    consistency.put(w);
                    match query {
                        $(row!(pattern Query::$query $query_fields) => { row!(put w $query_fields); })*
                    }
                }
            }
        }

        fn decode_body(kind: Kind, body: &[u8]) -> Result<Request, DecodeError> {
            let mut reader = Reader::new(body);
            let r = &mut reader;
            let request = match kind {
                $(Kind::$request => row!(take r Request::$request $fields),)*
                _ => Request::Read { consistency: Field::take(r, "consistency")?, query: take_query(kind, r)? },
            };
            reader.finish()?;
            Ok(request)
        }

        fn take_query(kind: Kind, r: &mut Reader<'_>) -> Result<Query, DecodeError> {
            Ok(match kind {
                $(Kind::$read => row!(take r Query::$query $query_fields),)*
                _ => return Err(DecodeError::Unknown { what: "request kind", value: kind.number().into() }),
            })
        }
    };
}

with_requests!(bodies);

layout! {
    enum Wait: u8, "wait" { 0 => No, 1 => Forever, 2 => Millis(ms), }
}

const SESSIONS: Bounded = Bounded { what: "the list of sessions", max: RENEW_SESSIONS_MAX, item_bytes: 12 };
const TOKENS: Bounded =
    Bounded { what: "the list of sessions with tokens", max: ATTACH_SESSIONS_MAX, item_bytes: 16 + 12 };

/// Only a campaign can claim an election.
const LOCK_CLASS: Custom<Class> = Custom(
    |w, class| class.put(w),
    |r| match Class::take(r, "class")? {
        Class::Election => Err(DecodeError::Unknown { what: "class of an acquire", value: 3 }),
        class => Ok(class),
    },
);

/// The request inside a [`Request::WithToken`] takes the rest of the body. It cannot be of that kind again.
const INNER: Custom<Box<Request>> = Custom(
    |w, request| {
        w.u16(request.kind().number());
        put_body(w, request);
    },
    |r| {
        let number = r.u16()?;
        let kind = Kind::from_number(number)
            .filter(|kind| kind.goes_with_token())
            .ok_or(DecodeError::Unknown { what: "kind of request with a token", value: number.into() })?;
        decode_body(kind, r.take(r.remaining())?).map(Box::new)
    },
);
