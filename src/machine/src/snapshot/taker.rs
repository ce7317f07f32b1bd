//! Validates the archive of one chunk, and takes its records out.

use alloc::vec::Vec;

use rkyv::rancor;
use rkyv::vec::ArchivedVec;

use super::SnapshotFault;

pub(super) const FIELD: &str = "a field is out of range";

/// Takes the records out of a chunk.
pub(super) struct Taker<'a> {
    pub(super) chunk: u32,
    pub(super) archive: &'a [u8],
    pub(super) wrong: &'a mut Option<&'static str>,
}

impl<'c> Taker<'c> {
    /// Checks each record by itself with `of`, and puts it into the machine with `put`, which says whether it fits to
    /// what is there: if not, this is what is wrong. How many there were.
    pub(super) fn all<A, T>(
        &mut self,
        what: &'static str,
        of: impl Fn(&A) -> Option<T>,
        mut put: impl FnMut(T) -> bool,
    ) -> Result<usize, SnapshotFault>
    where
        A: rkyv::Portable
            + for<'a> rkyv::bytecheck::CheckBytes<rkyv::api::high::HighValidator<'a, rancor::Error>>,
    {
        let records = records::<A>(self.chunk, self.archive)?;
        for record in records.iter() {
            let record = of(record).ok_or(SnapshotFault::Damaged { chunk: self.chunk, what: FIELD })?;
            if self.wrong.is_none() && !put(record) {
                *self.wrong = Some(what);
            }
        }
        Ok(records.len())
    }

    /// The same, but `put` gets all records in one call, so that their lookups can overlap.
    pub(super) fn together<A, T>(
        &mut self,
        what: &'static str,
        of: impl Fn(&'c A) -> Option<T>,
        put: impl FnOnce(Vec<T>) -> bool,
    ) -> Result<usize, SnapshotFault>
    where
        A: 'c
            + rkyv::Portable
            + for<'a> rkyv::bytecheck::CheckBytes<rkyv::api::high::HighValidator<'a, rancor::Error>>,
    {
        let records = records::<A>(self.chunk, self.archive)?;
        let mut taken = Vec::with_capacity(records.len());
        for record in records.iter() {
            taken.push(of(record).ok_or(SnapshotFault::Damaged { chunk: self.chunk, what: FIELD })?);
        }
        if self.wrong.is_none() && !put(taken) {
            *self.wrong = Some(what);
        }
        Ok(records.len())
    }
}

/// The records of a chunk, in place.
pub(super) fn records<T>(chunk: u32, archive: &[u8]) -> Result<&ArchivedVec<T>, SnapshotFault>
where
    T: rkyv::Portable
        + for<'a> rkyv::bytecheck::CheckBytes<rkyv::api::high::HighValidator<'a, rancor::Error>>,
{
    rkyv::access::<ArchivedVec<T>, rancor::Error>(archive)
        .map_err(|_| SnapshotFault::Damaged { chunk, what: "its contents are invalid for its section" })
}
