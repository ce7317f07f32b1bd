//! The part of a read that needs the files of the history. The driver supplies their bytes.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Reverse;

use palisade_types::history::{GapCause, HistoryGap, HistoryPage, HistoryPosition, HistoryQuery, Tenure};
use palisade_types::reply::ReadMark;
use palisade_types::{ConnId, Key, LogIndex, Reader, Reply, RequestId};

use super::file::{Header, Span, tenures};
use crate::refusals::BUSY;

/// A search reads no further file once it has read so many bytes.
const SEARCH_BYTES_MAX: usize = 16 << 20;
/// A page names the oldest gaps as one, so that it has at most so many between its files.
const GAPS_MAX: usize = 20;

/// A read that is allowed, with what the state machine knows of its answer.
#[derive(Debug)]
pub struct Search {
    /// Who asks.
    pub conn: ConnId,
    /// The number of the request.
    pub id: RequestId,
    pub(super) read: ReadMark,
    pub(super) page: HistoryPage,
    pub(super) wanted: Wanted,
}

#[derive(Debug)]
pub(super) enum Wanted {
    /// The grants that have ended, after the present holders in the page.
    Ended(HistoryQuery),
    /// The owners of these tenures of the page, which are of this key.
    Owners(Key, Vec<usize>),
}

impl Search {
    /// Searches `files`, oldest first. `end` is the last stretch of the log that should be in them. `load` returns the
    /// bytes of a file, or none if it cannot be read.
    pub fn run(mut self, files: &[Header], end: Span, mut load: impl FnMut(&Header) -> Vec<u8>) -> Reply {
        match &self.wanted {
            Wanted::Ended(query) => {
                self.page.gaps = gaps(files, end, query.since_ms);
                // After a start, the files may be ahead of what is applied.
                let below = query.below.min(HistoryPosition::above(self.read.revision));
                find_ended(&mut self.page, &HistoryQuery { below, ..query.clone() }, files, load);
            }
            Wanted::Owners(key, lacking) => {
                let tenures = &mut self.page.tenures;
                for file in files {
                    let is_here = |at: &usize| contains(file.span, tenures[*at].position().revision);
                    let here: Vec<usize> = lacking.iter().copied().filter(is_here).collect();
                    if !here.is_empty() {
                        file.read(&load(file), |rows| complete(tenures, &here, key, rows));
                    }
                }
            }
        }
        self.reply()
    }

    /// The answer if the keeper of the history has too much to do.
    pub fn give_up(self) -> Reply {
        match self.wanted {
            Wanted::Ended(_) => Reply::Refused(BUSY),
            Wanted::Owners(..) => self.reply(),
        }
    }

    pub(super) fn reply(self) -> Reply {
        Reply::History { read: self.read, page: Box::new(self.page) }
    }
}

fn contains(span: Span, revision: LogIndex) -> bool {
    span.after < revision && revision <= span.upto
}

/// Replaces those of the `lacking` tenures that are among the rows.
fn complete(known: &mut [Tenure], lacking: &[usize], key: &str, rows: &[u8]) {
    for (head, bytes) in tenures(rows).filter(|(head, _)| head.is_of(key)) {
        if let Some(&at) = lacking.iter().find(|at| known[**at].position() == head.position)
            && let Ok(tenure) = Tenure::decode(&mut Reader::new(bytes))
        {
            known[at] = tenure;
        }
    }
}

/// The stretches up to `end` that no file has. A grant that was held at `since_ms` may have ended at any later time, so
/// all later gaps count.
fn gaps(files: &[Header], end: Span, since_ms: u64) -> Vec<HistoryGap> {
    let (mut gaps, mut covered) = (Vec::new(), None::<Span>);
    let last = Span { after: end.upto, after_ms: end.upto_ms, ..end };
    for span in files.iter().map(|file| file.span).chain([last]) {
        let (upto, from_ms, why) = match covered.replace(span) {
            Some(before) => (before.upto, before.upto_ms, GapCause::Missed),
            None => (LogIndex(0), 0, GapCause::Forgotten),
        };
        let until_ms = span.after_ms.max(from_ms);
        if span.after > upto && until_ms >= since_ms {
            gaps.push(HistoryGap { from_ms, until_ms, why });
        }
    }
    if let excess @ 1.. = gaps.len().saturating_sub(GAPS_MAX) {
        gaps[excess].from_ms = gaps[0].from_ms;
        gaps.drain(..excess);
    }
    gaps
}

fn find_ended(
    page: &mut HistoryPage,
    query: &HistoryQuery,
    files: &[Header],
    mut load: impl FnMut(&Header) -> Vec<u8>,
) {
    let overlaps = |from_ms, until_ms| from_ms <= query.until_ms && until_ms >= query.since_ms;
    let may_have = |file: &&Header| {
        HistoryPosition::above(file.span.after) < query.below
            && overlaps(file.span.earliest_ms, file.span.upto_ms)
    };
    let (rows, mut budget) = (query.rows as usize, SEARCH_BYTES_MAX);
    for file in files.iter().rev().filter(|file| file.len > 0).filter(may_have) {
        if budget == 0 {
            page.next = Some(HistoryPosition::above(file.span.upto));
            return;
        }
        // Opening a small file costs about as much as reading a part of a large one.
        budget = budget.saturating_sub((file.len as usize).max(SEARCH_BYTES_MAX / 256));
        let (bytes, mut found) = (load(file), Vec::new());
        let intact = file.read(&bytes, |chunk| {
            found.extend(tenures(chunk).filter(|(head, _)| {
                head.is_of(&query.key) && head.position < query.below && overlaps(head.from_ms, head.until_ms)
            }));
        });
        if intact != *file {
            let (from_ms, until_ms) = (intact.span.upto_ms, file.span.upto_ms);
            page.gaps.push(HistoryGap { from_ms, until_ms, why: GapCause::Damaged });
        }
        found.sort_unstable_by_key(|(head, _)| Reverse(head.position));
        // One more than the page holds tells whether another page follows.
        let room = (rows + 1).saturating_sub(page.tenures.len());
        let decoded = found.iter().filter_map(|(_, bytes)| Tenure::decode(&mut Reader::new(bytes)).ok());
        page.tenures.extend(decoded.take(room));
        if page.cut(rows) {
            return;
        }
    }
}
