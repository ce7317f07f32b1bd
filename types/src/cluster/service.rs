//! Taking a place of a pool or a job out of service, and returning it (`docs/on-call.md`).

use crate::api::bad_request::BadRequestKind;
use crate::api::refusal::Refusal;
use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::ids::LogIndex;
use crate::base::name::{Key, Name};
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
    pub as_of: LogIndex,
    pub by: Name,
    pub reason: Name,
}

impl ServiceOrder {
    /// The refusal of an order that might undo one that came after its `as_of`.
    pub fn overtaken() -> Refusal {
        BadRequestKind::Overtaken.into()
    }

    /// Appends the order. Its bytes are the same in the protocol and in the log.
    pub fn encode(&self, w: &mut Writer<'_>) {
        w.name(&self.key);
        w.optional(self.place, Writer::u16);
        w.bool(self.in_service);
        w.u64(self.as_of.0);
        w.name(&self.by);
        w.name(&self.reason);
    }

    /// Reads an order.
    ///
    /// # Errors
    /// When the bytes do not begin with one.
    pub fn decode(r: &mut Reader<'_>) -> Result<ServiceOrder, DecodeError> {
        let (key, place) = (r.name()?, r.optional(Reader::u16)?);
        if let Some(place) = place.filter(|place| *place >= PoolSize::MAX.get()) {
            return Err(DecodeError::Unknown { what: "place of a pool", value: place.into() });
        }
        let (in_service, as_of) = (r.bool("in_service")?, LogIndex(r.u64()?));
        Ok(ServiceOrder { key, place, in_service, as_of, by: r.name()?, reason: r.name()? })
    }
}
