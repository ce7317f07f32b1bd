//! What format 6 changes in format 5: the record of a key has three more fields, and pauses and drains are on record.

use alloc::vec::Vec;

use palisade_types::limits::OPERATOR_ACTS_KEPT;
use rkyv::{Archive, Serialize};

use super::archive::chunk;
use super::{restore, section, v1, v5};
use crate::containers::slab::Slot;
use crate::machine::Machine;
use crate::records::idle::Rank;
use crate::records::locks::{self, mark};
use crate::records::service;

#[derive(Archive, Serialize)]
pub(crate) struct Lock {
    pub(crate) base: v1::Lock,
    /// 0: brief, 1: notable, 2: reused.
    pub(crate) rank: u8,
    /// Whether the record is the claim of its key to its resource.
    pub(crate) is_registered: bool,
    /// The resource has the name of the key, and `base` omits it.
    pub(crate) resource_is_key: bool,
}

impl Lock {
    pub(super) fn without_repeated_name(mut self) -> Lock {
        self.resource_is_key = self.base.resource.take_if(|resource| *resource == self.base.key).is_some();
        self
    }
}

pub(super) fn lock(archived: &ArchivedLock) -> Option<(Slot, locks::Lock)> {
    let (slot, mut lock) = restore::lock(&archived.base)?;
    lock.rank = *Rank::ALL.get(usize::from(archived.rank))?;
    if archived.resource_is_key && lock.resource.replace(lock.key.clone()).is_some() {
        return None;
    }
    lock.set(mark::REGISTERED, archived.is_registered);
    (!archived.is_registered || lock.resource.is_some()).then_some((slot, lock))
}

#[derive(Archive, Serialize)]
pub(crate) struct ServiceAct {
    order: v5::Mark,
    in_service: bool,
}

impl Machine {
    pub(super) fn service_act_chunk(&mut self, bytes_max: usize) -> Option<Vec<u8>> {
        let all =
            self.service.acts.give(bytes_max, |_, act| act.target.0.len() + act.order.bytes() as usize)?;
        let records = all.into_iter().map(|(_, act)| ServiceAct {
            order: v5::Mark::of((act.target, act.order)),
            in_service: act.in_service,
        });
        Some(chunk(section::SERVICE_ACTS, &records.collect()))
    }

    /// False if the act does not follow the last, or is newer than the snapshot.
    pub(super) fn restore_service_act(&mut self, act: service::ServiceAct) -> bool {
        let revision = act.order.revision;
        let follows = self.service.acts.last_key_value().is_none_or(|(last, _)| *last < revision);
        self.service.acts.insert(revision, act);
        follows && revision <= self.applied
    }
}

/// The one record of [`section::SERVICE_ACT_COUNT`].
pub(super) fn service_act_count(count: &rkyv::Archived<u32>) -> Option<u64> {
    Some(u64::from(count.to_native())).filter(|count| *count <= OPERATOR_ACTS_KEPT as u64)
}

pub(super) fn service_act(archived: &ArchivedServiceAct) -> Option<service::ServiceAct> {
    let (target, order) = v5::mark(&archived.order)?;
    Some(service::ServiceAct { target, in_service: archived.in_service, order })
}
