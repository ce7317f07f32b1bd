//! Positions in the audit log. The text form is the cluster ID and two numbers per shard, separated by dashes.

use std::collections::VecDeque;
use std::fmt;
use std::str::FromStr;

use palisade_types::{AuditRow, ClusterIdentity, Revision, SHARDS_MAX, explain};

use crate::views::Page;

/// A place in the audit of one shard.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Mark {
    /// All rows up to this revision lie before it.
    pub(super) after: Revision,
    /// So do this many rows of the next one.
    pub(super) skip: u32,
}

impl Mark {
    pub(super) fn behind(after: Revision) -> Mark {
        Mark { after, skip: 0 }
    }

    /// Moves over a page, and gives each row the place behind it.
    pub(super) fn pass(&mut self, page: Page<AuditRow>) -> VecDeque<(AuditRow, Mark)> {
        let (mut rows, mut placed) = (page.rows.into_iter().peekable(), VecDeque::new());
        while let Some(row) = rows.next() {
            let after = row.revision.prev();
            let passed = if after == self.after { self.skip } else { 0 };
            *self = match rows.peek().map_or(page.more, |next| next.revision == row.revision) {
                true => Mark { after, skip: passed.saturating_add(1) },
                false => Mark::behind(row.revision),
            };
            placed.push_back((row, *self));
        }
        if !page.more {
            *self = Mark::behind(page.read.revision);
        }
        placed
    }
}

/// A position in the audit log of every shard. Save its text form to resume after a restart.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct AuditCursor {
    pub(super) cluster: ClusterIdentity,
    shards: usize,
    marks: [Mark; SHARDS_MAX as usize],
}

impl AuditCursor {
    pub(super) fn new(cluster: ClusterIdentity, marks: impl IntoIterator<Item = Mark>) -> AuditCursor {
        let mut cursor = AuditCursor { cluster, shards: 0, marks: [Mark::default(); SHARDS_MAX as usize] };
        for (own, mark) in cursor.marks.iter_mut().zip(marks) {
            (*own, cursor.shards) = (mark, cursor.shards + 1);
        }
        cursor
    }

    pub(super) fn marks(&self) -> &[Mark] {
        &self.marks[..self.shards]
    }
}

impl fmt::Display for AuditCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.cluster)?;
        self.marks().iter().try_for_each(|mark| write!(f, "-{}-{}", mark.after, mark.skip))
    }
}

impl fmt::Debug for AuditCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AuditCursor({self})")
    }
}

/// The error returned when a string is not a valid [`AuditCursor`]. A watch cursor is not an audit cursor.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub struct AuditCursorError;

explain!(AuditCursorError {
    Self => "invalid audit cursor".hint("use a cursor that was printed with a row of the audit log"),
});

impl FromStr for AuditCursor {
    type Err = AuditCursorError;

    fn from_str(text: &str) -> Result<AuditCursor, AuditCursorError> {
        let (cluster, numbers) = text.trim().split_once('-').ok_or(AuditCursorError)?;
        let numbers: Vec<&str> = numbers.split('-').collect();
        let mark = |pair: &[&str]| {
            Some(Mark { after: Revision(pair[0].parse().ok()?), skip: pair.get(1)?.parse().ok()? })
        };
        let marks: Option<Vec<Mark>> = numbers.chunks(2).map(mark).collect();
        let marks = marks.filter(|marks| marks.len() <= SHARDS_MAX as usize).ok_or(AuditCursorError)?;
        Ok(AuditCursor::new(cluster.parse().map_err(|_| AuditCursorError)?, marks))
    }
}

#[cfg(test)]
mod tests {
    use palisade_types::Caller;
    use palisade_types::reply::{Consistency, ReadMark};

    use super::*;

    #[test]
    fn every_cursor_resumes_behind_its_row_wherever_pages_end() {
        let revisions = [2, 3, 3, 3, 3, 4, 4, 9, 9, 10].map(Revision);
        let rows = revisions.map(|revision| AuditRow::new(revision, "put", &Caller::anonymous()));
        let read = ReadMark { consistency: Consistency::Linearizable, revision: Revision(12) };
        let index = |at: Mark| revisions.partition_point(|r| *r <= at.after) + at.skip as usize;
        for size in 1..=rows.len() {
            let (mut position, mut seen) = (Mark::default(), 0);
            for page in rows.chunks(size) {
                let more = seen + page.len() < rows.len();
                for (_, mark) in position.pass(Page { rows: page.into(), more, read }) {
                    seen += 1;
                    assert_eq!(index(mark), seen, "pages of {size}");
                }
                assert_eq!(index(position), seen);
            }
            assert_eq!(position, Mark::behind(Revision(12)));
        }
    }

    #[test]
    fn a_cursor_survives_its_text_which_for_one_shard_is_the_released_one() {
        let mark = Mark { after: Revision(12), skip: 3 };
        let text = |shards| format!("00000000000000ab{}", "-12-3".repeat(shards));
        for shards in [1, 4, SHARDS_MAX as usize] {
            let cursor = AuditCursor::new(ClusterIdentity(0xab), vec![mark; shards]);
            assert_eq!((cursor.to_string(), format!(" {cursor}\n").parse()), (text(shards), Ok(cursor)));
        }
        for bad in [text(0), text(0) + "-", text(1) + "-5", text(1) + "-x-1", text(65), "ab-1-1".to_owned()] {
            assert_eq!(bad.parse::<AuditCursor>(), Err(AuditCursorError), "{bad}");
        }
    }
}
