//! What a watcher may see of the keys that it has selected.

use palisade_machine::InForce;
use palisade_types::access::{Prefixes, Verb};
use palisade_types::{ConnId, Event, Events, Mutant, Revision, Selector};

use super::{Turn, Watches};
use crate::replica::access::Clients;

#[derive(Debug, Default)]
pub(crate) struct Visibility {
    /// The revision of the document that it follows.
    judged: Revision,
    /// `None` if it sees all that it has selected.
    only: Option<Prefixes>,
}

impl Visibility {
    pub(crate) fn of(
        clients: &mut Clients,
        conn: ConnId,
        in_force: Option<&InForce>,
        selector: &Selector,
    ) -> Visibility {
        let Some(in_force) = in_force else { return Visibility::default() };
        let readable = clients.rights(conn, in_force).keys(Verb::Read);
        let selected = match selector {
            Selector::Key(text) | Selector::Prefix(text) => text.as_str(),
            Selector::Keys | Selector::Sessions => "",
        };
        Visibility {
            judged: in_force.revision,
            only: (!readable.covers(selected)).then(|| readable.within(selected)),
        }
    }

    /// The events that it sees.
    pub(super) fn filter(&self, events: Events) -> Events {
        if self.only.is_some() { events.filter(|event| self.sees(event)) } else { events }
    }

    pub(super) fn sees(&self, event: &[u8]) -> bool {
        self.only
            .as_ref()
            .is_none_or(|only| str::from_utf8(Event::key_in(event)).is_ok_and(|key| only.covers(key)))
    }
}

impl Watches {
    /// Whether a watcher sees the same keys under the newest document as before. If not, its watch is ended: its client
    /// would otherwise keep keys that it hears no more of, or lack some that it may now see.
    pub(super) fn keeps_sight(&mut self, number: u64, turn: &mut Turn<'_>) -> bool {
        let Some(in_force) = turn.machine.access() else { return true };
        let Some(watcher) = self.watchers.get_mut(number) else { return false };
        if watcher.visibility.judged == in_force.revision || self.mutants.has(Mutant::WatchKeepsOldRights) {
            return true;
        }
        let visibility = Visibility::of(
            turn.clients,
            watcher.conn,
            Some(in_force),
            &self.groups.get(watcher.group).selector,
        );
        let is_same = visibility.only == watcher.visibility.only;
        watcher.visibility = visibility;
        if !is_same {
            self.end_with_resync(number, turn);
        }
        is_same
    }
}
