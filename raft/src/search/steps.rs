//! Numbers for the states of a node and for events, so that the real code computes each step only once.

use alloc::rc::Rc;
use alloc::string::String;
use alloc::vec::Vec;
use std::collections::HashMap;

use palisade_types::NodeId;
use palisade_types::hash::hash128;

use super::host::{Event, Host};

pub(super) type HostId = u32;
pub(super) type EventId = usize;

/// A set of events.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Events([u64; 16]);

impl Events {
    pub(super) fn insert(&mut self, event: EventId) {
        *self.0.get_mut(event / 64).expect("these bounds need a larger set") |= 1 << (event % 64);
    }

    pub(super) fn remove(&mut self, event: EventId) {
        self.0[event / 64] &= !(1 << (event % 64));
    }

    pub(super) fn includes(&self, other: &Events) -> bool {
        self.0.iter().zip(&other.0).all(|(own, other)| other & !own == 0)
    }

    pub(super) fn to_vec(self) -> Vec<EventId> {
        let mut all = Vec::with_capacity(64);
        for (at, mut word) in self.0.into_iter().enumerate() {
            while word != 0 {
                all.push(at * 64 + word.trailing_zeros() as usize);
                word &= word - 1;
            }
        }
        all
    }
}

/// What an event makes of a node. An event that cannot happen changes nothing.
pub(super) struct Step {
    pub(super) next: HostId,
    /// The arrivals of the messages that the node sends.
    pub(super) sent: Vec<EventId>,
}

#[derive(Default)]
pub(super) struct Steps {
    hosts: Vec<(Host, Vec<Option<Rc<Step>>>)>,
    /// By the hash of [`Host::key`].
    host_ids: HashMap<u128, HostId>,
    /// Each with the position of the node that it happens to.
    pub(super) events: Vec<(usize, Event)>,
    event_ids: HashMap<(usize, String), EventId>,
    /// Some step has overwritten a durable block.
    pub(super) has_overwritten: bool,
}

impl Steps {
    pub(super) fn host(&self, id: HostId) -> &Host {
        &self.hosts[id as usize].0
    }

    pub(super) fn host_id(&mut self, host: Host) -> HostId {
        *self.host_ids.entry(hash128(host.key().as_bytes())).or_insert_with(|| {
            self.hosts.push((host, Vec::new()));
            self.hosts.len() as HostId - 1
        })
    }

    pub(super) fn event_id(&mut self, node: usize, event: Event) -> EventId {
        *self.event_ids.entry((node, event.key())).or_insert_with(|| {
            self.events.push((node, event));
            self.events.len() - 1
        })
    }

    pub(super) fn step(&mut self, id: HostId, event: EventId) -> Rc<Step> {
        if let Some(Some(known)) = self.hosts[id as usize].1.get(event) {
            return Rc::clone(known);
        }
        let mut host = self.host(id).clone();
        let (from, sent) = (host.raft.config.id, host.handle(&self.events[event].1));
        let next = if sent.is_some() { self.host_id(host) } else { id };
        self.has_overwritten |= self.host(next).has_overwritten(self.host(id));
        let arrival =
            |(to, message): (NodeId, _)| self.event_id(to.0 as usize - 1, Event::Receive(from, message));
        let step = Rc::new(Step { next, sent: sent.into_iter().flatten().map(arrival).collect() });
        let known = &mut self.hosts[id as usize].1;
        known.resize(known.len().max(event + 1), None);
        known[event] = Some(Rc::clone(&step));
        step
    }
}
