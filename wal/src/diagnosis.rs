//! The decision table for a batch that cannot be read. A torn tail is dropped, and damage is refused.
//! What was written around the batch tells the two apart.

/// What surrounds batch N, the first that cannot be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Evidence {
    /// Something that is whole says that N had been synced: a later batch, the header of a segment
    /// opened after it, the hard state.
    pub(crate) sealed: bool,
    /// A commit index was on record that the log before N does not reach.
    pub(crate) hinted: bool,
    /// The mark of N is whole.
    pub(crate) marked: bool,
    /// No header and no mark of a batch after N exists: with one batch in flight at a time, N was
    /// the last one begun.
    pub(crate) in_flight: bool,
}

/// Why that batch cannot be read, which decides what recovery does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Diagnosis {
    /// It was acknowledged, or more is lost than one crash explains: refuse.
    Damaged,
    /// Its mark is whole: a crash that persisted the mark first, or rot within milliseconds of a
    /// crash. Dropped as torn, and counted apart.
    Suspect,
    /// It was never acknowledged: dropped.
    Torn,
}

/// The table, row by row.
pub(crate) fn judge(e: Evidence) -> Diagnosis {
    match (e.sealed, e.hinted, e.marked, e.in_flight) {
        (true, _, _, _) => Diagnosis::Damaged,
        (_, true, _, _) => Diagnosis::Damaged,
        (false, false, _, false) => Diagnosis::Damaged,
        (false, false, true, true) => Diagnosis::Suspect,
        (false, false, false, true) => Diagnosis::Torn,
    }
}
