//! The bytes of a packed record. Snapshots store them unchanged, so they are part of snapshot format 7 (`SNAPSHOT.md`).

use alloc::vec::Vec;

use palisade_types::codec::{Reader, Writer};
use palisade_types::{Class, Epoch, LogIndex, Name, TransitionKind};

use super::By;
use crate::records::idle::Rank;
use crate::records::locks::{Lock, mark};
use crate::records::past::{History, Tenure, When};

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

/// `None` if the bytes are not a record.
pub(crate) fn decode(record: &[u8], is_registered: bool) -> Option<(Lock, History)> {
    let r = &mut Reader::new(record);
    let (key_len, resource_len) = (r.u16().ok()?, r.u16().ok()?);
    let mut name = |len: u16| Name::from_bytes(r.take(len.into()).ok()?).ok();
    let key = name(key_len)?;
    let resource = match resource_len {
        0 if !is_registered => None,
        LIKE_KEY => Some(key.clone()),
        len => Some(name(len)?),
    };
    let class = match r.u8().ok()? {
        1 => Class::Fenced,
        2 => Class::Advisory,
        3 => Class::Election,
        _ => return None,
    };
    let last = number(r).filter(|epoch| (1..=Epoch::MAX.0).contains(epoch))?;
    let mut lock = Lock { resource, ..Lock::free(key, class, Rank::Brief, Epoch(last)) };
    lock.set(mark::REGISTERED, is_registered);
    let mut history = History::EMPTY;
    while r.remaining() > 0 {
        let (epoch, session) = (Epoch(last.wrapping_sub(number(r)?)), LogIndex(number(r)?));
        let granted = When { revision: LogIndex(number(r)?), clock_ms: number(r)? };
        let revision = LogIndex(granted.revision.0.wrapping_add(number(r)?));
        let ended = When { revision, clock_ms: granted.clock_ms.wrapping_add(number(r)?) };
        history.record(Tenure { session, epoch, granted, ended, how: TransitionKind::decode(r).ok()? });
    }
    Some((lock, history))
}
