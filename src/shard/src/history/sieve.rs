//! Selects the grants that the streams other than [`Stream::ALL`] repeat.
//!
//! Nodes may select differently, for example after a restart. That is harmless, because each file says what it omits.

use alloc::vec::Vec;

use palisade_types::Revision;

use super::file::{Piece, Span, put_encoded, rows_after, tenures};
use super::source::{LEVELS, Sources};
use super::stream::{Kind, Stream};

/// The least average time between the grants of a source that is rarely used, for each level of [`Sources`]. Each level
/// allows a higher rate and burst than the level before it, so a flood is refused before it fills a wider source.
const RARE_EVERY_MS: [u64; LEVELS] =
    [600_000, 60_000, 30_000, 28_000, 26_000, 24_000, 22_000, 20_000, 15_000, 7_500, 3_750];
/// The same for the stream of ordinary grants.
const ORDINARY_EVERY_MS: [u64; LEVELS] = [500, 50, 25, 24, 22, 20, 18, 16, 12, 6, 3];
/// So many grants of a rarely used key may come at once.
const KEY_BURST: u64 = 32;
/// A row counts as one more grant for each so many bytes.
const LARGE_ROW: usize = 256;
/// A meter remembers its busiest sources, in so many sets of four.
const SETS: usize = 512;

/// Limits the rate of each source of one level, as a leaky bucket does.
struct Meter {
    every_ms: u64,
    burst: u64,
    /// Sources, each with the date at which its bucket will be empty. A source that is not here counts as quiet.
    sets: Vec<[(u64, u64); 4]>,
}

impl Meter {
    /// A refused grant counts too. So a source that stays busy gets nothing through, and costs the wider levels nothing.
    fn admits(&mut self, source: u64, weight: u64, now_ms: u64) -> bool {
        if self.sets.is_empty() {
            self.sets.resize(SETS, Default::default());
        }
        let set = &mut self.sets[source as usize % SETS];
        let at = set.iter().position(|(known, _)| *known == source).unwrap_or_else(|| {
            let quietest = (0..set.len()).min_by_key(|at| set[*at].1).unwrap_or(0);
            set[quietest] = (source, 0);
            quietest
        });
        let full_ms = self.burst * self.every_ms;
        let level_ms = set[at].1.saturating_sub(now_ms).min(full_ms + self.every_ms) + weight * self.every_ms;
        set[at].1 = now_ms.saturating_add(level_ms);
        level_ms <= full_ms
    }
}

struct Selection {
    /// One for each level, or none if the stream takes every grant of its kind.
    meters: Vec<Meter>,
    piece: Piece,
}

pub struct Sieve {
    /// The stretch of the log whose selections wait here.
    span: Span,
    /// By the number of the stream.
    selections: Vec<Selection>,
}

impl Sieve {
    /// Begins after a revision. In a small history, the start of a flood must not fill a stream, so bursts are smaller.
    pub fn new(after: Revision, bytes_max: u64) -> Sieve {
        let (span, burst) = (Span::empty(after), (bytes_max >> 13).clamp(128, 2_048));
        let meters = |every_ms: [u64; LEVELS], factor: u64| {
            let limits = every_ms.into_iter().zip([
                KEY_BURST,
                burst,
                2 * burst,
                11 * burst / 5,
                12 * burst / 5,
                13 * burst / 5,
                14 * burst / 5,
                3 * burst,
                4 * burst,
                8 * burst,
                16 * burst,
            ]);
            limits
                .map(|(every_ms, burst)| Meter { every_ms, burst: factor * burst, sets: Vec::new() })
                .collect()
        };
        let selection =
            |stream| Selection { meters: Vec::new(), piece: Piece::new(stream, span, Vec::new()) };
        let mut selections: Vec<Selection> = Stream::selections().map(selection).collect();
        selections[Stream::of(Kind::Ordinary).index()].meters = meters(ORDINARY_EVERY_MS, 2);
        for kind in Kind::ALL {
            selections[Stream::rare(kind).index()].meters = meters(RARE_EVERY_MS, 1);
        }
        Sieve { span, selections }
    }

    /// The stretch that is sifted, but not yet taken.
    pub fn waiting(&self) -> Span {
        self.span
    }

    pub fn waiting_bytes(&self) -> usize {
        self.selections.iter().map(|it| it.piece.rows.len()).sum()
    }

    /// Sifts what is new among all rows of a stretch. If the stretch follows a gap, returns the pieces before the gap.
    pub fn sift(&mut self, span: Span, rows: &[u8]) -> Vec<Piece> {
        let mut finished = Vec::new();
        if span.after > self.span.upto {
            finished = self.take();
            self.span = Span::empty(span.after);
        }
        if span.upto <= self.span.upto {
            return finished;
        }
        for (head, row) in tenures(rows_after(rows, self.span.upto)) {
            let (kind, sources, mut busy) = (Kind::of(&head), Sources::of_row(&head), None);
            let weight = (1 + row.len() / LARGE_ROW) as u64;
            for stream in [Stream::of(kind), Stream::rare(kind)] {
                let Selection { meters, piece } = &mut self.selections[stream.index()];
                let refuses = |(meter, source): (&mut Meter, Option<u64>)| {
                    source.is_some_and(|source| !meter.admits(source, weight, head.until_ms))
                };
                busy = busy.or_else(|| meters.iter_mut().zip(sources.levels).position(refuses));
                match busy {
                    None => {
                        piece.span.earliest_ms = piece.span.earliest_ms.min(head.from_ms);
                        put_encoded(&mut piece.rows, row);
                    }
                    Some(level) => piece.omitted.add(&sources, sources.group(level)),
                }
            }
        }
        if self.span.is_empty() {
            self.span.after_ms = span.after_ms;
        }
        (self.span.upto, self.span.upto_ms) = (span.upto, self.span.upto_ms.max(span.upto_ms));
        finished
    }

    /// A piece for each stream, even without rows: such a piece says that the stream lacks nothing.
    pub fn take(&mut self) -> Vec<Piece> {
        let (span, next) = (self.span, Span::empty(self.span.upto));
        self.span = next;
        let take = |Selection { piece, .. }: &mut Selection| {
            piece.span = Span { earliest_ms: piece.span.earliest_ms, ..span };
            core::mem::replace(piece, Piece::new(piece.stream, next, Vec::new()))
        };
        if span.is_empty() { Vec::new() } else { self.selections.iter_mut().map(take).collect() }
    }
}
