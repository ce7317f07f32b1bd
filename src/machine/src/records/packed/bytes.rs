//! The bytes of a packed record. Snapshots store them unchanged, so they are part of snapshot format 7 (`SNAPSHOT.md`).

use alloc::vec::Vec;

use palisade_types::codec::{Reader, Writer};
use palisade_types::name::check;
use palisade_types::{Class, Epoch, Name, Revision, TransitionKind};

use super::By;
use crate::records::idle::Rank;
use crate::records::locks::{Lock, mark};
use crate::records::past::{History, TENURES_KEPT, Tenure, When};

/// In place of the length of a resource that has the name of its key.
const LIKE_KEY: u16 = u16::MAX;
/// The lengths of the key and the resource.
const HEAD: usize = 4;

/// A name of a valid record. A missing resource is empty.
#[inline]
pub(super) fn name(record: &[u8], by: By) -> &[u8] {
    let (key, rest) = record[HEAD..].split_at(u16::from_le_bytes([record[0], record[1]]).into());
    match (by, u16::from_le_bytes([record[2], record[3]])) {
        (By::Key, _) | (By::Resource, LIKE_KEY) => key,
        (By::Resource, len) => &rest[..len.into()],
    }
}

#[inline]
fn put_number(out: &mut Vec<u8>, mut number: u64) {
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

#[inline]
fn number(r: &mut Reader<'_>) -> Option<u64> {
    let mut number = 0;
    for shift in (0..u64::BITS).step_by(7) {
        let byte = r.u8().ok()?;
        number |= u64::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Some(number);
        }
    }
    None
}

pub(super) fn encode(lock: &Lock, history: &History, out: &mut Vec<u8>) {
    let is_like_key = lock.resource.as_ref() == Some(&lock.key);
    let resource = if is_like_key { &[] } else { lock.resource_bytes() };
    Writer(out).u16(lock.key.len() as u16);
    Writer(out).u16(if is_like_key { LIKE_KEY } else { resource.len() as u16 });
    out.extend_from_slice(lock.key.as_bytes());
    out.extend_from_slice(resource);
    out.push(match lock.class {
        Class::Fenced => 1,
        Class::Advisory => 2,
        Class::Election => 3,
    });
    put_number(out, lock.epoch.0);
    for &Tenure { session, epoch, granted, ended, how } in history.iter() {
        put_number(out, lock.epoch.0.wrapping_sub(epoch.0));
        put_number(out, session.0);
        put_number(out, granted.revision.0);
        put_number(out, granted.clock_ms);
        put_number(out, ended.revision.0.wrapping_sub(granted.revision.0));
        put_number(out, ended.clock_ms.wrapping_sub(granted.clock_ms));
        how.encode(&mut Writer(out));
    }
}

/// A valid record, read in place.
pub(crate) struct Record<'a> {
    pub(super) bytes: &'a [u8],
    pub(crate) key: &'a str,
    resource: Option<&'a str>,
    /// The resource, if the record is the key's claim to that resource.
    pub(crate) registered: Option<&'a str>,
    class: Class,
    pub(super) epoch: Epoch,
}

impl Record<'_> {
    pub(crate) fn name_bytes(&self) -> u64 {
        (self.key.len() + self.resource.map_or(0, str::len)) as u64
    }
}

/// Validates every field, and passes each tenure on. `None` if the bytes are not a record.
#[inline]
pub(crate) fn read(bytes: &[u8], is_registered: bool, mut each: impl FnMut(Tenure)) -> Option<Record<'_>> {
    let r = &mut Reader::new(bytes);
    let (key_len, resource_len) = (r.u16().ok()?, r.u16().ok()?);
    let mut name = |len: u16| str::from_utf8(r.take(len.into()).ok()?).ok().filter(|it| check(it).is_ok());
    let key = name(key_len)?;
    let resource = match resource_len {
        0 if !is_registered => None,
        LIKE_KEY => Some(key),
        len => Some(name(len)?),
    };
    let class = match r.u8().ok()? {
        1 => Class::Fenced,
        2 => Class::Advisory,
        3 => Class::Election,
        _ => return None,
    };
    let last = number(r).filter(|epoch| (1..=Epoch::MAX.0).contains(epoch))?;
    // The bytes go into the next snapshot as they are, so their length needs a bound.
    let mut room = TENURES_KEPT;
    while r.remaining() > 0 {
        room = room.checked_sub(1)?;
        let (epoch, session) = (Epoch(last.wrapping_sub(number(r)?)), Revision(number(r)?));
        let granted = When { revision: Revision(number(r)?), clock_ms: number(r)? };
        let revision = Revision(granted.revision.0.wrapping_add(number(r)?));
        let ended = When { revision, clock_ms: granted.clock_ms.wrapping_add(number(r)?) };
        each(Tenure { session, epoch, granted, ended, how: TransitionKind::decode(r).ok()? });
    }
    Some(Record {
        bytes,
        key,
        resource,
        registered: resource.filter(|_| is_registered),
        class,
        epoch: Epoch(last),
    })
}

/// An unpacked copy. `None` if the bytes are not a record.
pub(super) fn decode(bytes: &[u8], is_registered: bool) -> Option<(Lock, History)> {
    let mut history = History::EMPTY;
    let record = read(bytes, is_registered, |tenure| _ = history.record(tenure))?;
    let mut lock = Lock::free(Name::new(record.key).ok()?, record.class, Rank::Brief, record.epoch);
    if let Some(resource) = record.resource {
        lock.resource =
            Some(if resource == record.key { lock.key.clone() } else { Name::new(resource).ok()? });
    }
    lock.set(mark::REGISTERED, is_registered);
    Some((lock, history))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_with_more_tenures_than_a_key_keeps_is_refused() {
        let mut bytes = Vec::from([1, 0, 0, 0, b'k', 2, 9]);
        for tenures in 1..=TENURES_KEPT + 1 {
            bytes.extend([tenures as u8; 6]);
            TransitionKind::Released.encode(&mut Writer(&mut bytes));
            assert_eq!(read(&bytes, false, drop).is_some(), tenures <= TENURES_KEPT);
        }
    }
}
