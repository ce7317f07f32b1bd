//! Pages of rows, and what later protocol versions added to the records inside replies. The first form of each record is
//! declared in `palisade-types`. A page that has none of the additions keeps that form.

use alloc::vec::Vec;
use palisade_types::findings::JobResult;
use palisade_types::health::Health;
use palisade_types::layout::{Custom, Field, Layout, List, Usual};
use palisade_types::reply::NodeStatus;
use palisade_types::{AuditRow, ClusterVersion, DecodeError, LimitsReport, PoolRow, Reader, Writer};

use crate::parts::take;
use crate::{BODY_BYTES_MAX, Kind, VERSION_SIGNED};

/// The rows of a page, in the given layout. They must follow the fields `read` and `more`. Rows that would make the body
/// too long are left for the next page, and the encoder then sets `more`.
pub(crate) struct Page<L>(pub(crate) L);

/// A page of rows in their usual layout.
pub(crate) const PAGE: Page<Usual> = Page(Usual("row"));

/// The size of `read` and `more`.
const PAGE_HEAD_BYTES: usize = 1 + 8 + 1;

impl<'a, T, L: Layout<'a, T> + Copy> Layout<'a, Vec<T>> for Page<L> {
    fn put(self, w: &mut Writer<'_>, rows: &Vec<T>) {
        let count_at = w.0.len();
        let (body_at, more_at) = (count_at - PAGE_HEAD_BYTES, count_at - 1);
        w.u32(rows.len() as u32);
        for (n, row) in rows.iter().enumerate() {
            let before = w.0.len();
            self.0.put(w, row);
            if w.0.len() - body_at > BODY_BYTES_MAX {
                w.0.truncate(before);
                w.0[more_at] = 1;
                w.0[count_at..count_at + 4].copy_from_slice(&(n as u32).to_le_bytes());
                return;
            }
        }
    }

    fn take(self, r: &mut Reader<'a>) -> Result<Vec<T>, DecodeError> {
        List(self.0).take(r)
    }
}

/// The layout `$first`, followed by fields that it omits.
macro_rules! extended {
    ($first:expr, $($field:ident),+) => {
        Custom(
            |w, row| {
                $first.put(w, row);
                $(row.$field.put(w);)+
            },
            |r| {
                let mut row = $first.take(r)?;
                $(row.$field = take(r)?;)+
                Ok(row)
            },
        )
    };
}

/// The first form of a record.
const fn first<T: for<'a> Field<'a>>() -> Custom<T> {
    Custom(|w, row| row.put(w), |r| take(r))
}

pub(crate) const DATED_AUDIT_ROW: Custom<AuditRow> = extended!(first::<AuditRow>(), time);
pub(crate) const OWNED_AUDIT_ROW: Custom<AuditRow> = extended!(DATED_AUDIT_ROW, owner);
pub(crate) const DRAINED_POOL: Custom<PoolRow> = extended!(first::<PoolRow>(), drained);
pub(crate) const JOB_STATE: Custom<JobResult> =
    extended!(first::<JobResult>(), failure, paused, first_run_ago_ms);
pub(crate) const HEALTH_WITH_PROBLEMS: Custom<Health> = extended!(first::<Health>(), problems);

pub(crate) fn has_times(version: u16, rows: &[AuditRow]) -> bool {
    version >= Kind::DatedAuditRows.min_version() && rows.iter().any(|row| row.time.is_some())
}

pub(crate) fn has_owners(version: u16, rows: &[AuditRow]) -> bool {
    version >= Kind::OwnedAuditRows.min_version() && rows.iter().any(|row| row.owner.is_some())
}

pub(crate) fn has_drained(version: u16, rows: &[PoolRow]) -> bool {
    version >= Kind::DrainedPools.min_version() && rows.iter().any(|row| !row.drained.is_empty())
}

pub(crate) fn has_states(version: u16, rows: &[JobResult]) -> bool {
    let says_more =
        |row: &JobResult| *row != JobResult::new(row.newest.clone(), row.success.clone(), row.waiting);
    version >= Kind::JobStates.min_version() && rows.iter().any(says_more)
}

pub(crate) fn put_status(w: &mut Writer<'_>, version: u16, status: &NodeStatus) {
    status.put(w);
    if version >= VERSION_SIGNED {
        status.cluster.put(w);
        status.snapshot.put(w);
        status.version.put(w);
        status.supports.put(w);
    }
}

pub(crate) fn take_status(r: &mut Reader<'_>) -> Result<NodeStatus, DecodeError> {
    let mut status: NodeStatus = take(r)?;
    // Version 1 ends here.
    if r.remaining() > 0 {
        (status.cluster, status.snapshot) = take(r)?;
        (status.version, status.supports) = take(r)?;
    }
    Ok(status)
}

/// A client refuses a report with a limit that it does not know.
pub(crate) fn put_limits(w: &mut Writer<'_>, version: u16, report: &LimitsReport) {
    let known =
        if version < Kind::Write.min_version() { ClusterVersion::LIMITS } else { ClusterVersion::NEWEST };
    report.clone().in_version(known).encode(w);
}
