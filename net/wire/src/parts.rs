//! Layouts that several messages share.

use palisade_types::layout::{Bounded, Field, Variants};
use palisade_types::{DecodeError, Reader};

use crate::{AWAIT_TICKETS_MAX, Kind, MessageError};

pub(crate) const TICKETS: Bounded =
    Bounded { what: "the list of tickets", max: AWAIT_TICKETS_MAX, item_bytes: 8 };

/// Reads a field of a type whose errors do not need the field's name.
pub(crate) fn take<'a, T: Field<'a>>(r: &mut Reader<'a>) -> Result<T, DecodeError> {
    T::take(r, "field")
}

/// Reads a body that must be exactly the row of its kind.
#[inline]
pub(crate) fn decode_body<T>(
    kind: Kind,
    body: &[u8],
    table: impl Variants<T, Tag = Kind>,
) -> Result<T, MessageError> {
    let mut r = Reader::new(body);
    match (table.take_fields(kind, &mut r), r.finish()) {
        (Ok(message), Ok(())) => Ok(message),
        (Err(error), _) | (_, Err(error)) => Err(MessageError::Body { kind, error }),
    }
}
