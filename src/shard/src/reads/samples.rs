//! Reads for the tests of this folder.

use alloc::vec::Vec;
use core::time::Duration;

use palisade_types::{ConnId, RequestId, Time};
use palisade_wire::Query;

use crate::replica::queries::Read;

pub(super) const PATIENCE: Duration = Duration::from_millis(1_000);

pub(super) fn at(ms: u64) -> Time {
    Time::from_millis(ms)
}

pub(super) fn read(id: u64, arrived_ms: u64) -> Read {
    Read { conn: ConnId(1), id: RequestId(id), query: Query::Members, arrived: at(arrived_ms) }
}

pub(super) fn ids(reads: impl IntoIterator<Item = Read>) -> Vec<u64> {
    reads.into_iter().map(|read| read.id.0).collect()
}
