//! Outgoing messages. A message waits here until the term and vote it was made under are durable.

use alloc::vec::Vec;
use core::mem::{discriminant, take};

use palisade_types::{Mutant, Mutants, NodeId};

use crate::ledger::{HardVersion, Ledger};
use crate::message::Message;

#[derive(Clone, Debug)]
struct Waiting {
    version: HardVersion,
    to: NodeId,
    message: Message,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Outbox {
    out: Vec<(NodeId, Message)>,
    waiting_for_disk: Vec<Waiting>,
    mutants: Mutants,
}

impl Outbox {
    pub(crate) fn new(mutants: Mutants) -> Outbox {
        Outbox { out: Vec::new(), waiting_for_disk: Vec::new(), mutants }
    }

    /// Sends a message once the hard state in memory is durable. A pre-vote depends on none.
    pub(crate) fn send_when_term_durable(&mut self, ledger: &Ledger, to: NodeId, message: Message) {
        let version = ledger.hard();
        let free = match message {
            Message::PreVote(_) => true,
            Message::VoteReply(_) => self.mutants.has(Mutant::VoteBeforeDurable),
            _ => false,
        };
        if free || ledger.is_hard_durable(version) {
            self.out.push((to, message));
            return;
        }
        // What waits is superseded by the next of its kind, as if it had been lost: so no more
        // waits than one of each kind for each peer, however long the disk takes.
        // It keeps its place: a voter that learnt of a term before it is asked for its vote would write twice.
        let is_alike = |w: &&mut Waiting| w.to == to && discriminant(&w.message) == discriminant(&message);
        match self.waiting_for_disk.iter_mut().find(is_alike) {
            Some(earlier) => *earlier = Waiting { version, to, message },
            None => self.waiting_for_disk.push(Waiting { version, to, message }),
        }
    }

    /// Sends the waiting messages whose term and vote have become durable.
    pub(crate) fn release(&mut self, ledger: &Ledger) {
        if self.waiting_for_disk.is_empty() {
            return;
        }
        for waiting in take(&mut self.waiting_for_disk) {
            if ledger.is_hard_durable(waiting.version) {
                self.out.push((waiting.to, waiting.message));
            } else {
                self.waiting_for_disk.push(waiting);
            }
        }
    }

    /// Drops the waiting messages when a new term begins: they belong to the old one.
    pub(crate) fn drop_waiting(&mut self) {
        self.waiting_for_disk.clear();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.out.is_empty()
    }

    pub(crate) fn take(&mut self) -> Vec<(NodeId, Message)> {
        take(&mut self.out)
    }

    /// Asserts that nothing waits for what has happened.
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self, ledger: &Ledger) {
        assert!(
            self.waiting_for_disk.iter().all(|w| !ledger.is_hard_durable(w.version)),
            "a message waits in vain"
        );
    }
}
