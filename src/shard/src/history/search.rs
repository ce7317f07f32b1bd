//! The part of a read that needs the files of the history. The driver supplies their bytes.

use alloc::boxed::Box;
use alloc::vec::Vec;
use core::cmp::Reverse;

use palisade_types::history::{HistoryGap, HistoryPage, HistoryPosition, HistoryQuery, Tenure};
use palisade_types::reply::ReadMark;
use palisade_types::{CompactSort, ConnId, Key, Reader, Reply, RequestId, Revision};

use super::file::{Header, Load, Span, tenures};
use super::gaps::{Cover, gaps};
use super::source::Sources;
use super::stream::Kind;
use crate::refusals::BUSY;

/// A search reads no further file once it has read so many bytes.
const SEARCH_BYTES_MAX: usize = 16 << 20;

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
    Ended(Question),
    /// The owners of these tenures of the page, which are of this key.
    Owners(Key, Vec<usize>),
}

impl Search {
    /// Completes the answer from the files.
    pub fn run(&mut self, files: &[Header], load: Load<'_>) {
        match &self.wanted {
            Wanted::Ended(question) => question.answer(&mut self.page, files, load),
            Wanted::Owners(key, lacking) => {
                find_owners(&mut self.page.tenures, lacking.clone(), key, files, load)
            }
        }
    }

    /// The answer if the keeper of the history has too much to do.
    pub fn give_up(self) -> Reply {
        match self.wanted {
            Wanted::Ended(_) => Reply::Refused(BUSY),
            Wanted::Owners(..) => self.reply(),
        }
    }

    pub fn reply(self) -> Reply {
        Reply::History { read: self.read, page: Box::new(self.page) }
    }
}

/// Replaces those of the `lacking` tenures that are in the files. The smallest files are tried first.
fn find_owners(known: &mut [Tenure], mut lacking: Vec<usize>, key: &str, files: &[Header], load: Load<'_>) {
    let mut files: Vec<&Header> = files.iter().filter(|file| file.len > 0).collect();
    files.compact_sort_by_key(|file| file.len);
    for file in files {
        if !lacking.iter().any(|at| file.span.contains(known[*at].position().revision)) {
            continue;
        }
        file.read(&load(file).unwrap_or_default(), |rows| {
            for (head, bytes) in tenures(rows).filter(|(head, _)| head.is_of(key)) {
                if let Some(nth) = lacking.iter().position(|at| known[*at].position() == head.position)
                    && let Ok(tenure) = Tenure::decode(&mut Reader::new(bytes))
                {
                    known[lacking.swap_remove(nth)] = tenure;
                }
            }
        });
    }
}

/// A query for ended grants, as of a revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    pub query: HistoryQuery,
    /// What the node has applied. If its files end earlier, the rest is a gap.
    pub end: Revision,
    pub end_ms: u64,
}

impl Question {
    /// Adds the ended grants to a page, and the gaps among the revisions that the page spans.
    pub fn answer(&self, page: &mut HistoryPage, files: &[Header], load: Load<'_>) {
        let covers = self.find(page, files, load);
        // A grant that was held at `since_ms` may have ended at any later time, so all later gaps count.
        let next = page.next;
        let counts = |span: &Span| {
            span.upto_ms >= self.query.since_ms
                && HistoryPosition::above(span.after) < self.below()
                && next.is_none_or(|next| span.upto >= next.revision)
        };
        let gaps = gaps(&covers, self.end, self.end_ms).into_iter().filter(|(span, _)| counts(span));
        page.set_gaps(gaps.map(|(span, why)| HistoryGap {
            from_ms: span.after_ms,
            until_ms: span.upto_ms,
            why,
        }));
    }

    /// The files may be ahead of what is applied.
    fn below(&self) -> HistoryPosition {
        self.query.below.min(HistoryPosition::above(self.end))
    }

    fn overlaps(&self, from_ms: u64, until_ms: u64) -> bool {
        from_ms <= self.query.until_ms && until_ms >= self.query.since_ms
    }

    /// Reads files, newest first, until the page is full. Returns what all files cover, as far as that is known.
    fn find(&self, page: &mut HistoryPage, files: &[Header], load: Load<'_>) -> Vec<(Span, Cover)> {
        let (below, sources) = (self.below(), Sources::of_search(&self.query.key));
        let top = |file: &Header| HistoryPosition::above(file.span.upto).min(below);
        let mut files: Vec<&Header> = files.iter().collect();
        files.compact_sort_by_key(|file| (Reverse(top(file)), file.stream));
        // All of the key's grants of each kind are found down to this revision. So the selections spare a search for a
        // quiet key the large stream of all grants.
        let mut found_after = [Revision(u64::MAX); Kind::ALL.len()];
        let (mut covers, mut budget) = (Vec::new(), SEARCH_BYTES_MAX);
        for file in files {
            let kinds = if file.omitted.may_have(&sources) { &[] } else { file.stream.kinds() };
            let may_add = file.len > 0
                && page.next.is_none_or(|next| next < top(file))
                && HistoryPosition::above(file.span.after) < below
                && self.overlaps(file.span.earliest_ms, file.span.upto_ms)
                && file.stream.kinds().iter().any(|kind| found_after[*kind as usize] > file.span.after);
            if may_add && budget == 0 && top(file) < below {
                page.next = Some(top(file));
                page.tenures.retain(|tenure| tenure.position() >= top(file));
            } else if may_add {
                // Opening a small file costs about as much as reading a part of a large one.
                budget = budget.saturating_sub((file.len as usize).max(SEARCH_BYTES_MAX / 256));
                let Some(bytes) = load(file) else { continue };
                let intact = self.read(page, file, &bytes);
                if intact != file.span {
                    let rest = Span { after: intact.upto, after_ms: intact.upto_ms, ..file.span };
                    covers.extend([(intact, Cover::Has(kinds)), (rest, Cover::Damaged)]);
                    continue;
                }
            }
            covers.push((file.span, Cover::Has(kinds)));
            for &kind in kinds {
                found_after[kind as usize] = found_after[kind as usize].min(file.span.after);
            }
        }
        covers
    }

    /// Adds a file's grants to the page. Returns the intact stretch of the file.
    fn read(&self, page: &mut HistoryPage, file: &Header, bytes: &[u8]) -> Span {
        let (rows, below, mut found) = (self.query.rows as usize, self.below(), Vec::new());
        let intact = file.read(bytes, |chunk| {
            found.extend(tenures(chunk).filter(|(head, _)| {
                head.is_of(&self.query.key)
                    && head.position < below
                    && self.overlaps(head.from_ms, head.until_ms)
            }));
        });
        found.compact_sort_by_key(|(head, _)| Reverse(head.position));
        let decoded = found.iter().filter_map(|(_, bytes)| Tenure::decode(&mut Reader::new(bytes)).ok());
        // One more than the page holds tells whether another page follows.
        page.add(decoded.take(rows + 1), rows);
        intact.span
    }
}
