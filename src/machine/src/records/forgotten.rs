//! What jobs keep of the slots that they have forgotten, so that such a slot never runs again.
//!
//! Slots whose names rise, such as dates, leave one span for all names of their shape. Any other slot leaves a hash.

use alloc::vec::Vec;

use palisade_types::hash::hash128;
use palisade_types::limits::TRACE_COST;
use palisade_types::slot_time::SlotTime;
use palisade_types::{Key, Name};

use crate::containers::frozen::FreezableMap;
use crate::records::locks::bytes_of;

/// The names of one shape from `first` to `last`. Without `first`, all up to `last`.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) first: Option<Name>,
    pub(crate) last: Name,
}

/// By job and hash. That is the hash of a span's shape, or of one name.
#[derive(Default)]
pub(crate) struct Forgotten(pub(crate) FreezableMap<(Key, u64), Option<Span>>);

/// The name without the values of its digits. No name has the byte that replaces them.
pub(crate) fn shape(slot: &str) -> impl Iterator<Item = u8> {
    slot.bytes().map(|byte| if byte.is_ascii_digit() { 0xff } else { byte })
}

/// Whether names of this shape that have risen so far will go on rising. They may not if they begin with another number
/// than a date, as `shard-3-2026-10-25` does, or if their one number is a date that does not begin with the year.
pub(crate) fn can_rise(slot: &str) -> bool {
    let from_digits = slot.trim_start_matches(|it: char| !it.is_ascii_digit());
    let rest = from_digits.trim_start_matches(|it: char| it.is_ascii_digit());
    let pair = |at: usize| from_digits.get(at..at + 2)?.parse::<u8>().ok();
    let has_year_third =
        matches!([0, 2, 4].map(pair), [Some(1..=12), Some(1..=31), Some(_)] | [_, _, Some(20)]);
    SlotTime::of(from_digits).is_some() || !(has_year_third || rest.contains(|it: char| it.is_ascii_digit()))
}

fn of_name(key: &Key, slot: &Name) -> (Key, u64) {
    (key.clone(), hash128(slot.as_bytes()) as u64)
}

fn of_shape(key: &Key, slot: &Name) -> (Key, u64) {
    (key.clone(), hash128(&shape(slot).collect::<Vec<_>>()) as u64)
}

pub(crate) fn bytes(span: Option<&Span>) -> u64 {
    TRACE_COST + span.map_or(0, |span| bytes_of(span.first.as_ref()) + span.last.len() as u64)
}

/// One entry of [`Forgotten`].
pub(crate) type Trace = ((Key, u64), Option<Span>);

impl Forgotten {
    pub(crate) fn has(&self, key: &Key, slot: &Name) -> bool {
        let covers =
            |span: &Span| span.first.as_ref().is_none_or(|first| first <= slot) && *slot <= span.last;
        self.0.contains_key(&of_name(key, slot)) || self.span(key, slot).is_some_and(covers)
    }

    fn span(&self, key: &Key, slot: &Name) -> Option<&Span> {
        self.0.get(&of_shape(key, slot))?.as_ref()
    }

    pub(crate) fn of_job(&self, key: &Key) -> impl Iterator<Item = (&(Key, u64), &Option<Span>)> + use<'_> {
        self.0.range((key.clone(), 0)..=(key.clone(), u64::MAX))
    }

    /// The entry that stands for this slot too.
    pub(crate) fn trace(&self, key: &Key, slot: &Name, rises: bool) -> Trace {
        if !rises {
            return (of_name(key, slot), None);
        }
        let alone = Span { first: Some(slot.clone()), last: slot.clone() };
        let Span { first, last } = self.span(key, slot).unwrap_or(&alone).clone();
        (of_shape(key, slot), Some(Span { first: first.min(alone.first), last: last.max(alone.last) }))
    }

    /// The entry that stands for all names of this shape up to this one.
    pub(crate) fn floor(key: &Key, slot: &Name) -> Trace {
        (of_shape(key, slot), Some(Span { first: None, last: slot.clone() }))
    }
}
