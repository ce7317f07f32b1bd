//! The streams of files. One stream has every grant. Each other stream repeats a selection, and so fills more slowly.

use palisade_types::history::TenureHead;

/// A grant that lasted so long is a long hold.
const LONG_MS: u64 = 5 * 60_000;

/// What people ask about. A grant is of the first kind that fits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Job,
    Election,
    /// The holder lost the key.
    Lost,
    Long,
    Ordinary,
}

impl Kind {
    pub(super) const ALL: [Kind; 5] = [Kind::Job, Kind::Election, Kind::Lost, Kind::Long, Kind::Ordinary];

    pub(super) fn of(head: &TenureHead<'_>) -> Kind {
        if head.is_job() {
            Kind::Job
        } else if head.is_election() {
            Kind::Election
        } else if head.ended_abnormally() {
            Kind::Lost
        } else if head.held_ms() >= LONG_MS {
            Kind::Long
        } else {
            Kind::Ordinary
        }
    }
}

/// A sequence of files. The most valuable stream has the lowest number, and the numbers are part of the file format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stream(u8);

const NAMES: [&str; Stream::COUNT] = [
    "rare-jobs",
    "rare-elections",
    "rare-lost",
    "rare-long",
    "rare-ordinary",
    "jobs",
    "elections",
    "lost",
    "long",
    "ordinary",
    "all",
];

impl Stream {
    pub const COUNT: usize = 2 * Kind::ALL.len() + 1;
    /// Every grant.
    pub const ALL: Stream = Stream(Stream::COUNT as u8 - 1);

    /// The grants of a kind. Of ordinary grants, those of very busy sources are left out.
    pub fn of(kind: Kind) -> Stream {
        Stream(Kind::ALL.len() as u8 + kind as u8)
    }

    /// The grants of a kind whose sources are rarely used.
    pub fn rare(kind: Kind) -> Stream {
        Stream(kind as u8)
    }

    pub fn each() -> impl Iterator<Item = Stream> {
        (0..=Stream::ALL.0).map(Stream)
    }

    /// Each stream but [`Stream::ALL`].
    pub fn selections() -> impl Iterator<Item = Stream> {
        (0..Stream::ALL.0).map(Stream)
    }

    pub(super) fn numbered(number: u8) -> Option<Stream> {
        (number <= Stream::ALL.0).then_some(Stream(number))
    }

    pub fn index(self) -> usize {
        self.0.into()
    }

    pub(super) fn name(self) -> &'static str {
        NAMES[self.index()]
    }

    pub(super) fn kinds(self) -> &'static [Kind] {
        let at = self.index() % Kind::ALL.len();
        if self == Stream::ALL { &Kind::ALL } else { &Kind::ALL[at..=at] }
    }
}
