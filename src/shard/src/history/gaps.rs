//! The periods in which a grant of one key may have ended without being in any file.

use alloc::vec::Vec;

use palisade_types::history::GapCause;
use palisade_types::{CompactSort, Revision};

use super::file::Span;
use super::stream::Kind;

/// What a file tells about a stretch of the log.
#[derive(Clone, Copy)]
pub(super) enum Cover {
    /// The file has all of the key's grants of these kinds. There are no kinds if the file omits the key.
    Has(&'static [Kind]),
    Damaged,
}

/// How many files cover a revision.
#[derive(Default)]
struct Depth {
    intact: i32,
    damaged: i32,
    kinds: [i32; Kind::ALL.len()],
}

impl Depth {
    fn add(&mut self, cover: Cover, step: i32) {
        match cover {
            Cover::Damaged => self.damaged += step,
            Cover::Has(kinds) => {
                self.intact += step;
                kinds.iter().for_each(|kind| self.kinds[*kind as usize] += step);
            }
        }
    }

    fn gap(&self, after: Revision) -> Option<GapCause> {
        self.kinds.contains(&0).then_some(match self {
            Depth { damaged: 1.., .. } => GapCause::Damaged,
            Depth { intact: 1.., .. } => GapCause::Thinned,
            _ if after == Revision(0) => GapCause::Forgotten,
            _ => GapCause::Missed,
        })
    }
}

/// The gaps up to the revision `end`, which has the date `end_ms`. The oldest comes first.
pub(super) fn gaps(covers: &[(Span, Cover)], end: Revision, end_ms: u64) -> Vec<(Span, GapCause)> {
    let edges = covers.iter().filter(|(span, _)| !span.is_empty()).flat_map(|&(span, cover)| {
        [(span.after, span.after_ms, cover, 1), (span.upto, span.upto_ms, cover, -1)]
    });
    let mut edges: Vec<_> = edges.filter(|(revision, ..)| *revision <= end).collect();
    edges.push((end, end_ms, Cover::Damaged, 0));
    edges.compact_sort_by_key(|&(revision, ms, ..)| (revision, ms));
    let (mut gaps, mut depth) = (Vec::<(Span, GapCause)>::new(), Depth::default());
    let (mut after, mut after_ms) = (Revision(0), 0);
    for same in edges.chunk_by(|a, b| a.0 == b.0) {
        // Files may give one revision different dates, and a gap takes the widest.
        let (upto, upto_ms) = (same[0].0, same[same.len() - 1].1.max(after_ms));
        match (depth.gap(after).filter(|_| upto > after), gaps.last_mut()) {
            (Some(why), Some((last, known))) if (last.upto, *known) == (after, why) => {
                (last.upto, last.upto_ms) = (upto, last.upto_ms.max(upto_ms));
            }
            (Some(why), _) => gaps.push((Span { upto, after_ms, upto_ms, ..Span::empty(after) }, why)),
            (None, _) => {}
        }
        same.iter().for_each(|&(.., cover, step)| depth.add(cover, step));
        (after, after_ms) = (upto, same[0].1);
    }
    gaps
}
