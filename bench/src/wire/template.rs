//! Requests made once and sent many times: only the fields that change are written anew, at places
//! of fixed width, and the checksum is made again.

use palisade_types::{Class, Key, Mode, OnDeath, RequestId, SessionId, Ticket};
use palisade_wire::{HEADER_BYTES, Request, Wait};

use super::{Part, key_prefix};
use crate::error::{BenchError, Result};

/// Of a frame's header (net/PROTOCOL.md, section 1).
const CRC_AT: usize = 16;
/// Behind the session of a claim.
const TICKET_AT: usize = HEADER_BYTES + 12;
/// Where the text of an acquire's key begins: behind claim, class, mode,
/// what a death does, wait and the text's length.
const KEY_AT: usize = HEADER_BYTES + 20 + 1 + 1 + 1 + 1 + 2;
/// Where the number of a key begins in its name, and how many digits it has.
const NUMBER_AT: usize = 15;
const NUMBER_DIGITS: usize = 8;

/// Makes the checksum of a whole frame anew.
fn seal(frame: &mut [u8]) {
    let mut crc = crc32fast::Hasher::new();
    crc.update(&frame[..CRC_AT]);
    crc.update(&frame[HEADER_BYTES..]);
    frame[CRC_AT..HEADER_BYTES].copy_from_slice(&crc.finalize().to_le_bytes());
}

/// How the keys of a run are called: `bench-` or the tag of a shard, the run, the key's number, and padding.
#[derive(Clone, Debug)]
pub(crate) struct KeyNames {
    prefix: String,
    run: u32,
    bytes: usize,
}

impl KeyNames {
    /// Names of so many bytes, at least 23, that no other run uses.
    pub(crate) fn new(run: u32, bytes: usize) -> KeyNames {
        KeyNames::of(Part::WHOLE, run, bytes)
    }

    /// The same, all in one shard.
    pub(crate) fn of(part: Part, run: u32, bytes: usize) -> KeyNames {
        KeyNames { prefix: part.prefix(), run, bytes }
    }

    /// The name of a key.
    pub(crate) fn name(&self, number: u32) -> Result<Key> {
        let name = format!("{}-{:08x}-{number:08x}", self.prefix, self.run);
        let padding = "x".repeat(self.bytes.saturating_sub(name.len()));
        Key::new(&format!("{}{name}{padding}", key_prefix())).map_err(|e| BenchError::Protocol(e.to_string()))
    }
}

/// An acquire of the plainest kind of lock.
pub(crate) fn acquire(session: SessionId, ticket: Ticket, key: Key, wait: Wait) -> Request {
    let (class, mode, on_death) = (Class::Advisory, Mode::Exclusive, OnDeath::Release);
    Request::Acquire { session, ticket, key, class, resource: None, mode, wait, on_death }
}

/// An acquire of a fenced lock, whose resource is called as its key is.
pub(crate) fn fenced(session: SessionId, ticket: Ticket, key: Key, wait: Wait) -> Request {
    let (class, mode, on_death) = (Class::Fenced, Mode::Exclusive, OnDeath::Release);
    Request::Acquire { session, ticket, resource: Some(key.clone()), key, class, mode, wait, on_death }
}

pub(crate) fn encode(id: RequestId, request: &Request) -> Box<[u8]> {
    let mut bytes = Vec::new();
    request.encode(id, &mut bytes);
    bytes.into_boxed_slice()
}

/// Writes the ticket of an acquire, and lets `rename` change its key. A resource gets the same name.
pub(crate) fn fill_acquire(frame: &mut [u8], ticket: u64, rename: impl FnOnce(&mut [u8])) {
    frame[TICKET_AT..TICKET_AT + 8].copy_from_slice(&ticket.to_le_bytes());
    let key = KEY_AT..KEY_AT + usize::from(u16::from_le_bytes([frame[KEY_AT - 2], frame[KEY_AT - 1]]));
    rename(&mut frame[key.clone()]);
    // A resource ends the frame, and is as long as the key.
    let resource_at = frame.len() - key.len();
    if resource_at > key.end {
        frame.copy_within(key, resource_at);
    }
    seal(frame);
}

/// Changes one of the [`KeyNames`] into the name with this number.
pub(crate) fn renumber(name: &mut [u8], number: u32) {
    for (n, digit) in name[key_prefix().len() + NUMBER_AT..][..NUMBER_DIGITS].iter_mut().enumerate() {
        *digit = b"0123456789abcdef"[(number >> (28 - 4 * n) & 15) as usize];
    }
}

/// Writes the ticket of a release.
pub(crate) fn fill_release(frame: &mut [u8], ticket: u64) {
    frame[TICKET_AT..TICKET_AT + 8].copy_from_slice(&ticket.to_le_bytes());
    seal(frame);
}

/// The key an acquire names.
pub(crate) fn key_of(acquire: &[u8], bytes: usize) -> &[u8] {
    &acquire[KEY_AT..KEY_AT + key_prefix().len() + bytes]
}

#[cfg(test)]
mod tests {
    use super::*;
    use palisade_types::{Revision, ShardId};
    use palisade_wire::Frames;

    const SESSION: SessionId = SessionId { shard: ShardId(3), opened: Revision(77) };

    fn decode(bytes: &[u8]) -> (u64, Request) {
        let frame = Frames::new(bytes).next_frame().unwrap().unwrap();
        (frame.id.0, Request::decode(&frame).unwrap())
    }

    #[test]
    fn a_filled_acquire_is_the_one_that_was_meant() {
        for (bytes, acquire) in [23, 24, 100, 512].into_iter().flat_map(|n| [acquire, fenced].map(|f| (n, f)))
        {
            let names = KeyNames::new(0xdead_beef, bytes);
            let mut frame =
                encode(RequestId(42), &acquire(SESSION, Ticket(0), names.name(0).unwrap(), Wait::Forever));
            for (ticket, number) in [(1, 0), (2, 0x1234_abcd), (u64::MAX, u32::MAX)] {
                fill_acquire(&mut frame, ticket, |name| renumber(name, number));
                let key = names.name(number).unwrap();
                assert_eq!((key.len(), key_of(&frame, bytes)), (bytes, key.as_bytes()));
                assert_eq!(decode(&frame), (42, acquire(SESSION, Ticket(ticket), key, Wait::Forever)));
            }
        }
    }

    #[test]
    fn a_filled_release_is_the_one_that_was_meant() {
        let mut frame = encode(RequestId(7), &Request::Release { session: SESSION, ticket: Ticket(0) });
        fill_release(&mut frame, 99);
        assert_eq!(decode(&frame), (7, Request::Release { session: SESSION, ticket: Ticket(99) }));
    }
}
