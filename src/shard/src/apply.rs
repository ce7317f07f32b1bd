//! Committed blocks enter the state machine here. Their effects go to watchers, to the comparison of replicas and,
//! if this node leads, to clients.

use alloc::string::ToString;

use palisade_machine::{Applied, ApplyError, Effect};
use palisade_types::{Block, Cause, Edge, LogIndex, Mutants, Reply, Time};

use crate::action::{Actions, Note, Stop};
use crate::shard::Shard;

impl Shard {
    /// Applies one committed block and answers whoever waits for its commands.
    pub(crate) fn apply_block(&mut self, now: Time, block: &Block, out: &mut Actions) {
        assert_eq!(block.first(), self.replica.applied.next(), "blocks are applied in order, each once");
        assert_eq!(
            block.prev_chain(),
            self.replica.applied_chain,
            "a committed block follows another history"
        );
        self.replica.clock.observe(now, block.clock_ms());
        self.collector.iter_mut().for_each(|collector| collector.begin_block(&self.replica));
        let first = self.replica.machine.revision().next();
        self.apply_commands(now, block, out);
        let date = self.replica.machine.date(block.clock_ms());
        self.watches.date(first, date);
        // Only the block of a leap moves the revision by more than its commands.
        let last = self.replica.machine.revision();
        if last.0 >= first.0 + u64::from(block.count()) {
            self.watches.skip(first..last);
        }
        if let Some(members) = block.members() {
            out.notes.push(Note::Members(members));
            if let Some(lead) = &mut self.lead {
                lead.answer_orders(&mut self.replica, out);
            }
        }
        let before = Edge {
            index: self.replica.applied,
            term: self.replica.applied_term,
            chain: self.replica.applied_chain,
            clock_ms: block.clock_ms(),
        };
        self.replica.applied = block.last();
        self.replica.applied_chain = block.chain();
        self.replica.applied_term = block.term();
        self.replica.counters.blocks_applied += 1;
        self.replica.counters.commands_applied += u64::from(block.count());
        if let Some(collector) = self.collector.as_mut().filter(|_| out.stop.is_none()) {
            collector.end_block(&self.replica, block.clock_ms(), out);
        }
        if let Some(lead) = &mut self.lead {
            lead.on_block_applied(&mut self.replica, now, out);
        }
        self.replica.written_ms = date;
        if Mutants::ENABLED && self.replica.config.harm_at.take_if(|at| block.last() >= *at).is_some() {
            self.replica.machine.harm(self.replica.config.node.0);
        }
        if let Some(report) = self.replica.agreement.end_block(block, self.replica.config.compare_every) {
            self.replica.report(report, out);
        }
        if out.stop.is_none() {
            self.replica.mark_block(now, block, before);
        }
    }

    fn apply_commands(&mut self, now: Time, block: &Block, out: &mut Actions) {
        let origins = self
            .lead
            .as_mut()
            .and_then(|lead| lead.origins_of(&self.replica, block, out))
            .unwrap_or_default();
        // Only the proposer times a block. A replay thus counts nothing, and the nodes' counts can be added up.
        let is_timed = !origins.is_empty();
        if is_timed {
            self.replica.machine.swap_timings(&mut self.replica.timings);
        }
        let mut effects = core::mem::take(&mut self.effects);
        // What the next commands will touch is fetched together, not one by one when each is applied.
        let (mut ahead, mut warmed) = (block.commands(), 0);
        for (place, command) in block.commands().enumerate() {
            if place == warmed {
                warmed += self.replica.machine.warm(&mut ahead);
            }
            let index = LogIndex(block.first().0 + place as u64);
            effects.clear();
            let at = Applied { index, clock_ms: block.clock_ms() };
            if let Err(error) = self.replica.machine.apply(at, command, &mut effects) {
                let supports = self.replica.config.supports;
                out.stop.get_or_insert(match error {
                    ApplyError::Newer { version, .. } => Stop::Version { version, supports },
                    ApplyError::Malformed { .. } => Stop::Apply(error.to_string()),
                });
                break;
            }
            self.watches.record(&self.replica.machine);
            if self.replica.machine.has_ended_tenures()
                && let Some(collector) = &mut self.collector
            {
                collector.collect(&self.replica);
            }
            let origin = origins.get(place).copied();
            for effect in &effects {
                self.replica.agreement.note(effect);
                match *effect {
                    Effect::Reply(Reply::Refused(ref refusal)) if origin.is_some() => {
                        self.replica.note_refusal(now, refusal, command);
                    }
                    Effect::Leaderships => self.replica.learn_leaderships(now),
                    Effect::SessionEnded { session, cause } => {
                        out.notes.push(Note::SessionEnded { session, cause });
                        // What is replayed or caught up on is no news.
                        if cause != Cause::Closed && self.replica.has_caught_up() {
                            let (owner, keys) = self.replica.machine.losses(session);
                            if let (Cause::Expired { .. }, Some(key)) = (cause, keys.first()) {
                                self.replica.expiries.on_expired(now, key, owner.as_ref());
                            }
                            out.notes.push(Note::SessionLost { session, cause, owner, keys });
                        }
                    }
                    _ => {}
                }
            }
            let Some(lead) = &mut self.lead else { continue };
            for effect in effects.drain(..) {
                lead.act_on_effect(&mut self.replica, now, origin, effect, out);
            }
            if let Some(origin) = origin {
                lead.on_applied(&mut self.replica, now, origin, out);
            }
        }
        self.effects = effects;
        if is_timed {
            self.replica.machine.swap_timings(&mut self.replica.timings);
        }
        let (version, supports) = (self.replica.machine.version(), self.replica.config.supports);
        if version > supports {
            out.stop.get_or_insert(Stop::Version { version, supports });
        }
    }
}
