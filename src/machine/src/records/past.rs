//! The last few holders of a key, which `describe` shows.

use alloc::boxed::Box;

use palisade_types::limits::TRANSITIONS_KEPT;
use palisade_types::{Epoch, Revision, TransitionKind};

/// The point in the log, and on the cluster's clock, at which something happened.
#[derive(Clone, Copy)]
pub(crate) struct When {
    pub(crate) revision: Revision,
    pub(crate) clock_ms: u64,
}

/// One of a key's past holders, from the grant to the end.
#[derive(Clone, Copy)]
pub(crate) struct Tenure {
    /// The session's id within the shard.
    pub(crate) session: Revision,
    pub(crate) epoch: Epoch,
    pub(crate) granted: When,
    pub(crate) ended: When,
    pub(crate) how: TransitionKind,
}

/// Each tenure is two of the transitions to keep; that of the present holder is in its claim.
pub(crate) const TENURES_KEPT: usize = TRANSITIONS_KEPT / 2;

/// A key's last tenures. Modulo their number, a grant's epoch is one above that of the grant before. So each tenure has
/// its place, and no other is read to write it. Holders that share a key may leave in any order: of those with
/// the same place the last to leave is kept.
#[derive(Clone)]
pub(crate) enum History {
    /// Most keys never have a second tenure.
    First(CacheLine),
    /// Not aligned: the scraps that aligned allocations leave slow down glibc's small allocations.
    Several(Box<[Option<Tenure>; TENURES_KEPT]>),
}

#[derive(Clone)]
#[repr(align(64))]
pub(crate) struct CacheLine(Option<Tenure>);

const _: () = assert!(size_of::<Option<History>>() == 64);

fn place(epoch: Epoch) -> usize {
    (epoch.0 % TENURES_KEPT as u64) as usize
}

impl History {
    pub(crate) const EMPTY: History = History::First(CacheLine(None));

    /// The tenure of an epoch, if it is still kept.
    #[inline]
    pub(crate) fn tenure(&self, epoch: Epoch) -> Option<&Tenure> {
        self.place_of(epoch).as_ref().filter(|tenure| tenure.epoch == epoch)
    }

    /// Where the tenure of an epoch is kept.
    #[inline]
    pub(crate) fn place_of(&self, epoch: Epoch) -> &Option<Tenure> {
        match self {
            History::First(CacheLine(first)) => first,
            History::Several(places) => &places[place(epoch)],
        }
    }

    /// Keeps a tenure; says in which place.
    #[inline]
    pub(crate) fn record(&mut self, tenure: Tenure) -> usize {
        if let History::First(CacheLine(Some(first))) = *self {
            let mut places = Box::new([None; TENURES_KEPT]);
            places[place(first.epoch)] = Some(first);
            *self = History::Several(places);
        }
        match self {
            History::First(CacheLine(first)) => *first = Some(tenure),
            History::Several(places) => places[place(tenure.epoch)] = Some(tenure),
        }
        place(tenure.epoch)
    }

    /// All that are kept, in the order of their places.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Tenure> {
        let places = match self {
            History::First(CacheLine(first)) => core::slice::from_ref(first),
            History::Several(places) => &places[..],
        };
        places.iter().flatten()
    }
}
