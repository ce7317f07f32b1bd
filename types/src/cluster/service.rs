//! Taking a place of a pool or a job out of service, and returning it (`docs/on-call.md`).

use crate::api::bad_request::BadRequestKind;
use crate::api::refusal::Refusal;
use crate::base::codec::{DecodeError, Reader};
use crate::base::ids::Revision;
use crate::base::layout::{Custom, Field};
use crate::base::name::{Key, Name};
use crate::layout;
use crate::locks::pool::PoolSize;

/// Who drained a place or paused a job, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutOfService {
    pub by: Name,
    pub reason: Name,
    /// The milliseconds since the place was drained or the job was paused.
    pub ago_ms: u64,
}

impl OutOfService {
    /// Creates a record from its fields.
    pub fn new(by: Name, reason: Name, ago_ms: u64) -> OutOfService {
        OutOfService { by, reason, ago_ms }
    }
}

/// An operator's order to drain a place or to pause a job, or to undo that.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceOrder {
    /// The pool or the job.
    pub key: Key,
    /// `None` for a job.
    pub place: Option<u16>,
    /// Whether the place or the job is to be in service afterwards.
    pub in_service: bool,
    /// A revision of the key's shard from before the order was first sent. It keeps a delayed retry from undoing a
    /// later order.
    pub as_of: Revision,
    pub by: Name,
    pub reason: Name,
}

impl ServiceOrder {
    /// The refusal of an order that might undo one that came after its `as_of`.
    pub fn overtaken() -> Refusal {
        BadRequestKind::Overtaken.into()
    }
}

// The bytes are the same in the protocol and in the log.
layout! {
    pub struct ServiceOrder { key, place as PLACE, in_service, as_of, by, reason }
}

const PLACE: Custom<Option<u16>> = Custom(
    |w, place| place.put(w),
    |r| match r.optional(Reader::u16)? {
        Some(place) if place >= PoolSize::MAX.get() => {
            Err(DecodeError::Unknown { what: "place of a pool", value: place.into() })
        }
        place => Ok(place),
    },
);
