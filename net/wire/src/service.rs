//! What version 8 adds to the rows of pools and jobs. A page without any of it has the form of version 7.

use palisade_types::findings::JobResult;
use palisade_types::{DecodeError, OutOfService, PoolRow, Reader, Writer};

use crate::Kind;
use crate::findings::{job_result, put_job_result};
use crate::once::{put_run, run};
use crate::rows::list;

fn put_out_of_service(w: &mut Writer<'_>, out: &OutOfService) {
    w.name(&out.by);
    w.name(&out.reason);
    w.u64(out.ago_ms);
}

fn out_of_service(r: &mut Reader<'_>) -> Result<OutOfService, DecodeError> {
    Ok(OutOfService::new(r.name()?, r.name()?, r.u64()?))
}

pub(crate) fn has_drained(version: u16, rows: &[PoolRow]) -> bool {
    version >= Kind::DrainedPools.min_version() && rows.iter().any(|row| !row.drained.is_empty())
}

/// How each row of this page is written.
pub(crate) fn pool_form(version: u16, rows: &[PoolRow]) -> fn(&mut Writer<'_>, &PoolRow) {
    if has_drained(version, rows) { put_drained_pool } else { |w, row| row.encode(w) }
}

fn put_drained_pool(w: &mut Writer<'_>, row: &PoolRow) {
    row.encode(w);
    w.u32(row.drained.len() as u32);
    for (place, out) in &row.drained {
        w.u16(*place);
        put_out_of_service(w, out);
    }
}

pub(crate) fn drained_pool(r: &mut Reader<'_>) -> Result<PoolRow, DecodeError> {
    let mut row = PoolRow::decode(r)?;
    row.drained = list(r, |r| Ok((r.u16()?, out_of_service(r)?)))?;
    Ok(row)
}

pub(crate) fn has_states(version: u16, rows: &[JobResult]) -> bool {
    let says_more =
        |row: &JobResult| *row != JobResult::new(row.newest.clone(), row.success.clone(), row.waiting);
    version >= Kind::JobStates.min_version() && rows.iter().any(says_more)
}

/// How each row of this page is written.
pub(crate) fn job_form(version: u16, rows: &[JobResult]) -> fn(&mut Writer<'_>, &JobResult) {
    if has_states(version, rows) { put_job_state } else { put_job_result }
}

fn put_job_state(w: &mut Writer<'_>, row: &JobResult) {
    put_job_result(w, row);
    w.optional(row.failure.as_ref(), put_run);
    w.optional(row.paused.as_ref(), put_out_of_service);
    w.optional(row.first_run_ago_ms, Writer::u64);
}

pub(crate) fn job_state(r: &mut Reader<'_>) -> Result<JobResult, DecodeError> {
    let mut row = job_result(r)?;
    (row.failure, row.paused) = (r.optional(run)?, r.optional(out_of_service)?);
    row.first_run_ago_ms = r.optional(Reader::u64)?;
    Ok(row)
}
