//! The requests that pass a full disk or log although they release no lock, because they are the way to make room.

use palisade_machine::Machine;
use palisade_types::Key;
use palisade_types::limits::CLEANUP_INCARNATION;
use palisade_wire::Request;

use crate::replica::Replica;

/// Full disks admit one ordinary session for so many bytes of a segment. Opening and closing those sessions takes a
/// small part of the half segment that is left.
const SEGMENT_BYTES_PER_SESSION: u64 = 256 << 10;
/// About what a key takes besides its name and value.
const KEY_BYTES: usize = 64;

/// Whether a request shrinks the state, or opens the session that such a request needs.
#[cold]
pub(super) fn admits(replica: &mut Replica, request: &Request) -> bool {
    let machine = &replica.machine;
    match request {
        Request::OpenSession { incarnation, .. } => admits_session(replica, incarnation.as_deref()),
        Request::OpenSessionFor { tags, .. } => admits_session(replica, tags[1].as_deref()),
        Request::Write { write, .. } => {
            let changes = || write.as_ref().changes();
            let before: usize = changes().map(|change| stored(machine, change.key())).sum();
            let after: usize = changes().filter_map(|change| Some(size(change.key(), change.value()?))).sum();
            replica.space.sessions = replica.space.sessions.saturating_sub(u64::from(after < before));
            after < before || after == 0
        }
        Request::Put { key, value, .. } => size(key, value) < stored(machine, key),
        Request::SetNote { value, .. } => value.is_empty(),
        Request::ResizePool { from, to, .. } => to.get() < from.get(),
        Request::SetService(order) => order.in_service,
        _ => false,
    }
}

/// The leader cannot see what an ordinary session is for, and clients that wait for locks would fill the disk with
/// theirs. So it admits only a few, and one more for each write that frees something.
fn admits_session(replica: &mut Replica, incarnation: Option<&str>) -> bool {
    if incarnation.is_some_and(|tag| tag.starts_with(CLEANUP_INCARNATION)) {
        return true;
    }
    // A log that is only at its limit makes room by itself.
    let is_disk = replica.space.short_at.is_some() || replica.lacks_room_for_snapshot();
    let most = replica.config.wal.segment_bytes / SEGMENT_BYTES_PER_SESSION;
    let is_admitted = is_disk && replica.space.sessions < most;
    replica.space.sessions += u64::from(is_admitted);
    is_admitted
}

fn size(key: &str, value: &[u8]) -> usize {
    KEY_BYTES + key.len() + value.len()
}

fn stored(machine: &Machine, key: &str) -> usize {
    Key::new(key).ok().and_then(|key| machine.get(&key)).map_or(0, |row| size(key, &row.value))
}
