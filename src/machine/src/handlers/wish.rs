//! What an acquire, a campaign or a job's run asks for, in the one form that `acquire.rs` takes.

use alloc::boxed::Box;

use palisade_types::{Class, DecodeError, Key, Mode, Name, OnDeath, PoolSize, Value};

use crate::containers::slab::Slot;
use crate::handlers::once::SlotWish;
use crate::handlers::repeats::Purpose;
use crate::records::claims::flag;
use crate::records::locks::Locks;
use crate::records::packed::By;

/// What an acquire asks for.
pub(crate) struct Wish<'a> {
    pub(crate) key: Wanted,
    /// The key as the command has it, which saves a look into its record.
    pub(crate) spelled: &'a [u8],
    pub(crate) class: Class,
    pub(crate) resource: Option<Name>,
    /// See [`flag`].
    pub(crate) flags: u8,
    /// Of a campaign.
    pub(crate) value: Option<Value>,
    /// Of a job that runs once.
    pub(crate) once: Option<Box<SlotWish>>,
    /// Of a claim to a place: the size that the pool gets if it is new.
    pub(crate) pool: Option<PoolSize>,
    /// Of a step: the ID of its reservation.
    pub(crate) step: Option<&'a str>,
    /// Whether to put the resource on record.
    pub(crate) registers: bool,
}

impl<'a> Wish<'a> {
    #[inline]
    pub(crate) fn new(key: Wanted, spelled: &'a [u8], class: Class, flags: u8) -> Wish<'a> {
        Wish {
            key,
            spelled,
            class,
            resource: None,
            flags,
            value: None,
            once: None,
            pool: None,
            step: None,
            registers: false,
        }
    }

    pub(crate) fn purpose(&self) -> Purpose<'_> {
        self.once.as_ref().map_or(Purpose::Claim, |once| Purpose::Run { job: self.spelled, slot: &once.slot })
    }

    pub(crate) fn value_bytes(&self) -> u64 {
        self.value.as_ref().map_or(0, |value| value.len() as u64)
    }
}

/// The key that an acquire asks for.
pub(crate) enum Wanted {
    /// Its record has a slot.
    Known(Slot),
    /// It has a packed record of this class. A refusal must leave the record where it is among the idle.
    Packed(Key, Class),
    /// It has none.
    New(Key),
}

impl Wanted {
    #[inline]
    pub(crate) fn name<'a>(&'a self, locks: &'a Locks) -> &'a Key {
        match self {
            Wanted::Known(lock) => &locks.records[*lock].key,
            Wanted::Packed(key, _) | Wanted::New(key) => key,
        }
    }
}

impl Locks {
    /// The names of an acquire: shared with the key's record as far as that has the same, as it mostly
    /// has, and else checked.
    pub(crate) fn wanted(
        &self,
        key: &[u8],
        resource: Option<&[u8]>,
    ) -> Result<(Wanted, Option<Name>), DecodeError> {
        let Some(slot) = self.find_slot(key) else {
            let name = Key::from_bytes(key)?;
            let resource =
                resource.map(|text| if text == key { Ok(name.clone()) } else { Name::from_bytes(text) });
            let wanted = match self.packed.find(By::Key, key) {
                Some(at) => Wanted::Packed(name, self.packed.get(at).0.class),
                None => Wanted::New(name),
            };
            return Ok((wanted, resource.transpose()?));
        };
        let resource = match (resource, &self.records[slot].resource) {
            (None, _) => None,
            (Some(text), Some(known)) if known.as_bytes() == text => Some(known.clone()),
            (Some(text), _) => Some(Name::from_bytes(text)?),
        };
        Ok((Wanted::Known(slot), resource))
    }
}

/// What a claim remembers of the way it was asked for.
#[inline]
pub(crate) fn flags(mode: Mode, wait: bool, on_death: OnDeath) -> u8 {
    let flag = |is_set: bool, flag: u8| if is_set { flag } else { 0 };
    flag(wait, flag::WAIT)
        | flag(mode == Mode::Shared, flag::SHARED)
        | flag(on_death == OnDeath::Quarantine, flag::QUARANTINE)
}
