//! What the host must allow before a node starts, checked one by one so that each refusal says what
//! to change.

use std::io;
use std::path::Path;

use palisade_datadir::config::Io;
use palisade_shard::admission_queue::OPERATORS_MAX;
use palisade_types::Explain;
use palisade_types::members::MEMBERS_MAX;

use crate::disk::Plan;
use crate::error::ServeError;
use crate::sys::{self, Limit};

/// The locked memory that a glommio executor requires. Each shard has an executor.
const GLOMMIO_LOCKED_MEMORY: u64 = 512 << 10;
/// Descriptors kept for files and administration.
const FILES_RESERVED: usize = 64;
/// Each peer has a connection in each direction, and may replace one of them.
const LINKS_MAX: usize = 3 * (MEMBERS_MAX - 1);
/// At least and at most so many connections may be pending: a fair part of all descriptors, so that many who come together
/// are seen at once, and who has the least time left comes first.
const PENDING: (usize, usize) = (16, 16_384);

/// Decides how so many shards reach the disk.
///
/// # Errors
/// When io_uring is demanded, and the host lacks something for it.
pub(crate) fn plan(io: Io, shards: usize) -> Result<Plan, ServeError> {
    // Where threads are asked for, no ring is tried: a filter of system calls may kill for that.
    if io == Io::Threads {
        return Ok(Plan::Threads("as configured".to_owned()));
    }
    let bytes = sys::raise_limit(Limit::LockedMemory).map_err(host)?;
    let is_required = io == Io::IoUring;
    let Err(error) = palisade_tuning::try_io_uring() else {
        return Ok(Plan::Ring { is_required, glommio_fits: bytes >= GLOMMIO_LOCKED_MEMORY * shards as u64 });
    };
    match (error.raw_os_error(), is_required) {
        (Some(libc::ENOMEM), true) => Err(ServeError::MemoryLocked { bytes }),
        (Some(libc::ENOMEM), false) => {
            Ok(Plan::Threads(format!("io_uring needs more than {} KiB of locked memory", bytes >> 10)))
        }
        (_, true) => Err(ServeError::IoUring(error)),
        (_, false) => Ok(Plan::Threads(format!("io_uring is not usable: {error}"))),
    }
}

/// Warns of a file system that forgets.
///
/// # Errors
/// When it does not say what it is.
pub(crate) fn check(dir: &Path) -> Result<(), ServeError> {
    if sys::is_in_memory(dir).map_err(host)? {
        tracing::warn!(
            dir = %dir.display(),
            "the data directory is in memory (tmpfs): a reboot loses all of its data, and the node must then \
             be replaced, using a new node ID"
        );
    }
    Ok(())
}

fn host(error: io::Error) -> ServeError {
    ServeError::Host { what: "cannot query the host's limits or file system", error }
}

/// How many connections a node has room for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Room {
    /// Clients that are in.
    pub(crate) clients: usize,
    /// Connections that were accepted and are not let in yet.
    pub(crate) pending: usize,
}

/// How many connections fit at each of so many shards: as many clients as the configuration allows, less if the limit on open files is lower.
/// So many descriptors are `taken` beyond the usual ones.
///
/// # Errors
/// When the limit cannot be read or leaves no room at all.
pub(crate) fn room(configured: usize, taken: usize, shards: usize) -> Result<Room, ServeError> {
    let limit = sys::raise_limit(Limit::Files).map_err(host)?;
    let room =
        room_within(usize::try_from(limit).unwrap_or(usize::MAX).saturating_sub(taken) / shards, configured);
    if room.clients == 0 && shards > 1 {
        let why = format!("the limit of {limit} open files is too low").hint(format!(
            "raise the limit (ulimit -n, LimitNOFILE=) to 1,024 for each of the {shards} shards"
        ));
        return Err(ServeError::Host { what: "cannot start all shards", error: io::Error::other(why) });
    }
    if room.clients == 0 {
        return Err(ServeError::Files { limit });
    }
    if room.clients < configured {
        tracing::info!(
            limit,
            clients = room.clients,
            "the limit on open files reduces the maximum number of clients"
        );
    }
    Ok(room)
}

/// The descriptors of the HTTP API, where the node serves it: half of all.
///
/// # Errors
/// When the limit cannot be read.
pub(crate) fn files_for_http() -> Result<usize, ServeError> {
    Ok(usize::try_from(sys::raise_limit(Limit::Files).map_err(host)?).unwrap_or(usize::MAX) / 2)
}

/// Peers and operators find a descriptor however many clients there are, and so does whoever is to be told
/// that there is no room.
fn room_within(files: usize, configured: usize) -> Room {
    let pending = (files / 25).clamp(PENDING.0, PENDING.1);
    let reserved = FILES_RESERVED + LINKS_MAX + OPERATORS_MAX + pending;
    Room { clients: files.saturating_sub(reserved).min(configured), pending }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_leave_descriptors_to_pending_connections_to_peers_and_to_operators() {
        for files in [200, 1_024, 20_000, 1 << 20] {
            let room = room_within(files, 1_000_000);
            assert!(room.clients > 0 && room.pending >= 16, "{files}: {room:?}");
            assert!(room.clients + room.pending + LINKS_MAX + OPERATORS_MAX + FILES_RESERVED <= files);
        }
        assert_eq!(room_within(1 << 20, 300).clients, 300);
        assert_eq!(room_within(100, 300).clients, 0, "then it does not start");
    }
}
