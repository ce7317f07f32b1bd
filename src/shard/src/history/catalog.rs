//! Which files a node has, which file is deleted next, and which stretches are worth copying.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use palisade_types::{CompactSort, Revision};

use super::file::{Header, Piece};
use super::stream::{Kind, Stream};

pub const DAY_MS: u64 = 86_400_000;
/// No file takes more pieces once it has so many bytes.
pub const FILE_BYTES: u64 = 4 << 20;
/// Each gap begins new files, so small files are limited by their number.
const FILES_MAX: usize = 40_000;
// A lack takes 17 bytes, and there is at most one for each file and stream, so all lacks fit a message.
const _: () = assert!(18 * FILES_MAX < palisade_wire::BODY_BYTES_MAX);

/// Revisions that no file of a stream covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lack {
    pub stream: Stream,
    pub after: Revision,
    pub upto: Revision,
}

#[derive(Default)]
struct Shelf {
    /// Oldest first. They overlap only if an older release has run in between.
    files: VecDeque<Header>,
    bytes: u64,
    /// The files up to this revision were deleted on purpose, and are not copied back.
    floor: Revision,
}

pub struct Catalog {
    shelves: [Shelf; Stream::COUNT],
    bytes_max: u64,
}

impl Catalog {
    pub fn new(mut files: Vec<Header>, bytes_max: u64) -> Catalog {
        let mut catalog = Catalog { shelves: Default::default(), bytes_max };
        files.compact_sort_by_key(|file| (file.span.after, file.span.upto));
        files.into_iter().for_each(|file| catalog.insert(file));
        // Floors are not stored. In a full history, older files of the large streams would be the next to be deleted.
        if catalog.bytes() > bytes_max / 8 * 7 {
            let largest = catalog.shelves.iter().map(|shelf| shelf.bytes).max().unwrap_or(0);
            for shelf in catalog.shelves.iter_mut().filter(|shelf| shelf.bytes > largest / 8 * 7) {
                shelf.floor = shelf.files[0].span.after;
            }
        }
        catalog
    }

    pub fn bytes(&self) -> u64 {
        self.shelves.iter().map(|shelf| shelf.bytes).sum()
    }

    /// By stream, and then oldest first.
    pub fn files(&self) -> impl Iterator<Item = &Header> {
        self.shelves.iter().flat_map(|shelf| &shelf.files)
    }

    /// Oldest first.
    pub fn of(&self, stream: Stream) -> &VecDeque<Header> {
        &self.shelves[stream.index()].files
    }

    /// The revision up to which all selections are written.
    pub fn sifted(&self) -> Revision {
        let ends = Stream::selections().map(|stream| self.of(stream).back().map(|file| file.span.upto));
        ends.min().flatten().unwrap_or(Revision(0))
    }

    /// The date at which a stream begins.
    pub fn since_ms(&self, stream: Stream) -> Option<u64> {
        self.of(stream).front().map(|file| file.span.after_ms)
    }

    /// The date from which each kind other than ordinary grants is kept, unless its source was busy.
    pub fn notable_since_ms(&self) -> Option<u64> {
        let mut kinds = Kind::ALL.into_iter().filter(|kind| *kind != Kind::Ordinary);
        kinds.try_fold(0, |latest, kind| {
            let streams = [Stream::rare(kind), Stream::of(kind), Stream::ALL];
            Some(streams.into_iter().filter_map(|stream| self.since_ms(stream)).min()?.max(latest))
        })
    }

    /// The file that a piece continues, if that file takes more.
    pub fn open_file(&self, piece: &Piece) -> Option<Header> {
        // Several pages of a search may read the same file of a selection, so those files are smaller.
        let share = self.bytes_max / if piece.stream == Stream::ALL { 16 } else { 512 };
        let files = self.of(piece.stream);
        let file = files[files.partition_point(|it| it.span.after < piece.span.after).checked_sub(1)?];
        let is_open = !file.is_first_format
            && file.span.upto == piece.span.after
            && file.size() < share.clamp(16 << 10, FILE_BYTES)
            && piece.span.upto_ms.saturating_sub(file.span.after_ms) < DAY_MS;
        is_open.then_some(file)
    }

    pub fn insert(&mut self, file: Header) {
        let Shelf { files, bytes, .. } = &mut self.shelves[file.stream.index()];
        files.insert(files.partition_point(|it| it.span.after <= file.span.after), file);
        *bytes += file.size();
    }

    /// Forgets a file that has changed or is lost.
    pub fn remove(&mut self, file: &Header) {
        let Shelf { files, bytes, .. } = &mut self.shelves[file.stream.index()];
        let first = files.partition_point(|it| it.span.after < file.span.after);
        if let Some(at) = files.range(first..).position(|it| it == file) {
            files.remove(first + at);
            *bytes -= file.size();
        }
    }

    /// Forgets a file that is deleted on purpose.
    pub fn retire(&mut self, file: &Header) {
        self.remove(file);
        let floor = &mut self.shelves[file.stream.index()].floor;
        *floor = file.span.upto.max(*floor);
    }

    /// The next file to delete, to get down to so many bytes: the oldest file of the largest stream.
    pub fn excess(&self, bytes_max: u64) -> Option<Header> {
        let shelf = if self.bytes() > bytes_max {
            self.shelves.iter().max_by_key(|shelf| shelf.bytes)
        } else if self.shelves.iter().map(|shelf| shelf.files.len()).sum::<usize>() > FILES_MAX {
            self.shelves.iter().max_by_key(|shelf| shelf.files.len())
        } else {
            None
        };
        shelf?.files.front().copied()
    }

    /// A file that ends before this date.
    pub fn older_than(&self, ms: u64) -> Option<Header> {
        self.shelves
            .iter()
            .filter_map(|shelf| shelf.files.front())
            .find(|file| file.span.upto_ms < ms)
            .copied()
    }

    /// There is room again for what was deleted.
    pub fn forget_floors(&mut self) {
        self.shelves.iter_mut().for_each(|shelf| shelf.floor = Revision(0));
    }

    /// What is worth copying up to a revision, the most valuable first.
    pub fn lacks(&self, end: Revision) -> Vec<Lack> {
        let mut lacks = Vec::new();
        for (stream, shelf) in Stream::each().zip(&self.shelves) {
            let mut covered = shelf.floor;
            for (after, upto) in
                shelf.files.iter().map(|it| (it.span.after, it.span.upto)).chain([(end, end)])
            {
                if after.min(end) > covered {
                    lacks.push(Lack { stream, after: covered, upto: after.min(end) });
                }
                covered = covered.max(upto);
            }
        }
        lacks
    }
}
