//! Keeps the resource claims of held locks on record.
//!
//! The registry of resources forgets its oldest claims, and cannot see who holds a key of another shard. So every replica
//! walks through its held locks, a few in each step, and reports them to the resource's shard *on the same node*. If that
//! replica leads, it pins each claim that is missing or getting old. The leader also walks through its pins, and asks the
//! key's shard which of them have been released.
//!
//! Both walks repeat forever and nobody waits for them, so a message may be late or lost. The log grows only for claims
//! that are in danger. Steps are taken in turns that happen anyway, at the latest with each heartbeat.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::time::Duration;

use palisade_types::shards::shard_of;
use palisade_types::{Key, LogIndex, Name, Revision, ShardId, Time};

use crate::action::Actions;
use crate::shard::Shard;

/// The shortest time between two steps.
const STEP_EVERY: Duration = Duration::from_millis(20);
/// The claims that a step examines. A step delays the requests of its turn, so it is small.
const CLAIMS_PER_STEP: usize = 256;
/// The pins that a step asks about, and the holders that are examined for each. Unpinning is not urgent.
const PINS_PER_STEP: usize = 32;
const HOLDERS_PER_PIN: usize = 256;

/// A message between two shards of one node, about pairs of resource and key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PinMessage {
    subject: Subject,
    pairs: Vec<(Name, Key)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Subject {
    /// To the resource's shard: these locks are held.
    Held,
    /// To the key's shard: these claims are pinned. The answer is `Released`.
    Pinned,
    /// To the resource's shard: these locks are no longer held.
    Released,
}

/// The progress of the two walks.
#[derive(Default)]
pub(crate) struct PinWalks {
    due: Time,
    next_claim: u32,
    next_pin: u64,
    /// The commit index at the last step.
    commit: LogIndex,
    /// The revision at the last step. Later grants are skipped, because their clients are still registering them.
    revision: Revision,
    /// Whether the state was up to date at the last step. An old state could bring back the claim of a retired key.
    is_current: bool,
}

impl Shard {
    /// Takes a step of both walks, if one is due.
    pub(crate) fn walk_pins(&mut self, now: Time, out: &mut Actions) {
        let (walks, replica) = (&mut self.pin_walks, &self.replica);
        if now < walks.due {
            return;
        }
        walks.due = now + STEP_EVERY;
        let (machine, raft) = (&replica.machine, &replica.raft);
        let commit = core::mem::replace(&mut walks.commit, raft.commit().max(raft.leader_commit()));
        let revision = core::mem::replace(&mut walks.revision, machine.revision());
        walks.is_current =
            raft.leader().is_some() && replica.applied_term == raft.term() && replica.applied >= commit;
        if !walks.is_current || (self.lead.is_none() && replica.config.wal.shards == 1) {
            return;
        }
        let held = machine.held_resources(&mut walks.next_claim, CLAIMS_PER_STEP, revision);
        if self.lead.is_some() {
            let pinned = machine.pinned_resources(&mut walks.next_pin, PINS_PER_STEP);
            self.send_pairs(Subject::Pinned, pinned, out);
        }
        self.send_pairs(Subject::Held, held, out);
    }

    fn send_pairs(&mut self, subject: Subject, pairs: Vec<(Name, Key)>, out: &mut Actions) {
        let mut by_shard = BTreeMap::<ShardId, Vec<_>>::new();
        for (resource, key) in pairs {
            let name = if subject == Subject::Pinned { &key } else { &resource };
            by_shard.entry(shard_of(name, self.replica.config.wal.shards)).or_default().push((resource, key));
        }
        for (shard, pairs) in by_shard {
            let message = PinMessage { subject, pairs };
            if shard == self.replica.config.shard {
                self.on_pin_message(message, out);
            } else {
                out.pins.push((shard, message));
            }
        }
    }

    pub(crate) fn on_pin_message(
        &mut self,
        PinMessage { subject, mut pairs }: PinMessage,
        out: &mut Actions,
    ) {
        match subject {
            Subject::Held | Subject::Released => {
                if let Some(lead) = &mut self.lead {
                    lead.propose_pins(&self.replica, &pairs, subject == Subject::Held);
                }
            }
            Subject::Pinned if self.pin_walks.is_current => {
                pairs.retain(|(resource, key)| {
                    !self.replica.machine.may_hold_for(resource, key, HOLDERS_PER_PIN)
                });
                self.send_pairs(Subject::Released, pairs, out);
            }
            Subject::Pinned => {}
        }
    }
}
