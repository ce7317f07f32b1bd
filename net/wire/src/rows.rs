//! Pages of rows, and the additions to the records inside replies. The first form of each record is
//! declared in `palisade-types`. A page that has none of the additions keeps that form.

use alloc::vec::Vec;
use palisade_types::findings::JobResult;
use palisade_types::health::Health;
use palisade_types::layout::{Custom, Field, Layout, List, Usual};
use palisade_types::reply::NodeStatus;
use palisade_types::{AuditRow, DecodeError, PoolRow, Reader, Writer};

use crate::BODY_BYTES_MAX;
use crate::parts::take;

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
pub(crate) const SHARED_POOL: Custom<PoolRow> = extended!(DRAINED_POOL, members);
pub(crate) const JOB_STATE: Custom<JobResult> =
    extended!(first::<JobResult>(), failure, paused, first_run_ago_ms);
pub(crate) const STATUS: Custom<NodeStatus> =
    extended!(first::<NodeStatus>(), cluster, snapshot, version, supports);
pub(crate) const HEALTH_WITH_PROBLEMS: Custom<Health> = extended!(first::<Health>(), problems);

pub(crate) fn has_times(rows: &[AuditRow]) -> bool {
    rows.iter().any(|row| row.time.is_some())
}

pub(crate) fn has_owners(rows: &[AuditRow]) -> bool {
    rows.iter().any(|row| row.owner.is_some())
}

pub(crate) fn has_drained(rows: &[PoolRow]) -> bool {
    rows.iter().any(|row| !row.drained.is_empty())
}

pub(crate) fn has_states(rows: &[JobResult]) -> bool {
    let says_more =
        |row: &JobResult| *row != JobResult::new(row.newest.clone(), row.success.clone(), row.waiting);
    rows.iter().any(says_more)
}
