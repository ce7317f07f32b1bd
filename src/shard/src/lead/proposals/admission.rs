//! The open block: which commands may join it, and when it is sealed and proposed.

use alloc::vec::Vec;
use core::time::Duration;

use palisade_machine::{Command, CommandRef};
use palisade_types::block::{BODY_BYTES_MAX, COMMANDS_MAX};
use palisade_types::{LimitKind, Refusal, Time};

use crate::action::Actions;
use crate::lead::Lead;
use crate::lead::intake::priority::Priority;
use crate::lead::intake::window::weight;
use crate::lead::proposals::pending::Origin;
use crate::refusals::BUSY;
use crate::replica::Replica;
use crate::replica::pace::Urgency;

/// What values leave free of the open block, in bytes: nobody who releases or ends something waits for
/// them.
const VALUES_LEAVE: usize = BODY_BYTES_MAX / 2;

/// What commands that grow the state leave free of it, in bytes and in commands: room for those who
/// release or end something, and for the leader's own expiries and sweeps.
const GROWTH_LEAVES: (usize, u32) = (BODY_BYTES_MAX / 8, COMMANDS_MAX as u32 / 8);

/// What all others leave free of it for roll calls: after a change of leader, who wants to renew waits for nobody.
const ROLL_LEAVES: (usize, u32) = (2 * Command::ROLL_BYTES_MAX, 8);

/// The followers set the pace only while the leader's own disk is less than this behind. What that disk lacks stays in memory.
const DISK_LAG_MAX: Duration = Duration::from_millis(500);

impl Lead {
    /// Appends a command to the open block.
    #[inline(always)]
    pub(crate) fn submit(
        &mut self,
        replica: &Replica,
        command: CommandRef<'_>,
        origin: Origin,
        priority: Priority,
    ) -> Result<(), Refusal> {
        self.admit(replica, priority)?;
        self.push(replica, command, origin);
        Ok(())
    }

    /// The same for a command that may not have the usual urgency.
    #[inline(always)]
    pub(crate) fn submit_with(
        &mut self,
        urgency: Urgency,
        replica: &Replica,
        command: CommandRef<'_>,
        origin: Origin,
        priority: Priority,
    ) -> Result<(), Refusal> {
        let urgency = self.urgency.max(urgency);
        self.submit(replica, command, origin, priority)?;
        self.urgency = urgency;
        Ok(())
    }

    /// Whether the open block and the window have room for a command.
    #[inline]
    pub(crate) fn has_capacity(&self, replica: &Replica, priority: Priority) -> bool {
        let in_hand = self.pending.len() + self.open.count() as usize;
        let times = if priority == Priority::Release { 2 } else { 1 };
        let bytes = match priority {
            Priority::Value | Priority::Cleanup => Command::BYTES_MAX + VALUES_LEAVE,
            Priority::Growth => Command::PLAIN_BYTES_MAX + GROWTH_LEAVES.0,
            Priority::Release => Command::PLAIN_BYTES_MAX + ROLL_LEAVES.0,
        };
        let leaves = if priority == Priority::Release { ROLL_LEAVES.1 } else { GROWTH_LEAVES.1 };
        let is_full = self.open.count() + leaves >= COMMANDS_MAX as u32 || !self.open.fits(bytes);
        let taken = self.window.taken() + weight(self.open.count(), self.open.body_len());
        let size = self.window.size(replica.seen, replica.config.in_hand_min as u64);
        !is_full && taken < size * times as u64 && in_hand < replica.config.in_hand_max * times
    }

    /// Whether a command may join the open block.
    pub(crate) fn admit(&self, replica: &Replica, priority: Priority) -> Result<(), Refusal> {
        if !self.has_capacity(replica, priority) {
            return Err(BUSY);
        }
        if !replica.space.refuses_growth || matches!(priority, Priority::Release | Priority::Cleanup) {
            return Ok(());
        }
        if let Some(node) = replica.space.short_at {
            return Err(Refusal::DiskFull { node });
        }
        if replica.is_log_full() {
            return Err(LimitKind::Log.exceeded(replica.config.log_bytes_max));
        }
        Ok(())
    }

    pub(crate) fn push(&mut self, replica: &Replica, command: CommandRef<'_>, origin: Origin) {
        if self.open.is_empty() {
            self.opened_at = replica.seen;
        }
        self.urgency = self.urgency.max(Urgency::Usual);
        self.open.push(|bytes| command.encode(bytes));
        self.open_origins.push(origin);
    }

    pub(crate) fn has_room(&self) -> bool {
        self.open.fits(Command::PLAIN_BYTES_MAX)
    }

    /// When the disks let the open block go: as soon as this node's disk, or a majority, has all earlier blocks.
    ///
    /// The block waits for one heartbeat at most, because Raft notices a hung disk only by a block that does not become
    /// durable.
    pub(crate) fn disks_ready_at(&self, replica: &Replica) -> Time {
        let raft = &replica.raft;
        if replica.wal.is_idle() || raft.commit() >= self.proposed && raft.disk_wait() < DISK_LAG_MAX {
            return Time::ZERO;
        }
        self.opened_at + replica.config.raft.heartbeat
    }

    /// See [`crate::Shard::commands_awaited`]. A block that is still open after a turn waits for the disk or for the pace.
    pub(crate) fn commands_awaited(&self, replica: &Replica) -> usize {
        if self.urgency < Urgency::Usual || replica.pace.is_light() || !replica.raft.takes_proposals() {
            return 1;
        }
        replica.pace.enough(self.pending.len()).saturating_sub(self.open_origins.len()).max(1)
    }

    /// Proposes the open block once the disks and the pace let it.
    pub(crate) fn seal_open_block(&mut self, replica: &mut Replica, now: Time, out: &mut Actions) {
        replica.pace.committed(now, replica.raft.commit(), self.proposed);
        if replica.raft.commit().max(replica.raft.durable()) >= self.proposed {
            replica.pace.durable(now);
        }
        if self.open.is_empty() || now < self.disks_ready_at(replica) {
            return;
        }
        let is_due = replica.pace.may_seal(now, self.urgency, self.open.count(), self.pending.len());
        if is_due && replica.raft.takes_proposals() {
            self.propose_open_block(replica, now, out);
        }
    }

    /// Proposes what is in the open block, whatever the disk and the pace say, unless a leap has to come first.
    pub(crate) fn propose_open_block(&mut self, replica: &mut Replica, now: Time, out: &mut Actions) {
        if self.open.is_empty() || !self.leap_if_due(replica, now) {
            return;
        }
        let urgency = core::mem::replace(&mut self.urgency, Urgency::Waiter);
        let own = core::mem::take(&mut self.own);
        let builder = core::mem::take(&mut self.open);
        let weight = weight(builder.count(), builder.body_len());
        let next = Vec::with_capacity(self.open_origins.len());
        let origins = core::mem::replace(&mut self.open_origins, next);
        match replica.raft.propose(builder, replica.clock.now_ms(now)) {
            Ok(block) => {
                assert_eq!(block.term(), self.term, "proposed in the term this shard leads in");
                self.proposed = block.last();
                // Silent sessions are in no hurry, and no load for which others should wait.
                replica.pace.sealed(now, urgency, block.count() - own.ends, self.pending.len());
                self.stages.sealed(now, self.opened_at, block.last(), block.count(), &mut out.passed);
                replica.counters.blocks_sealed += 1;
                self.window.proposed(now, block.last(), weight);
                self.pending.proposed(block.term(), block.first(), origins);
            }
            // Raft stepped down and the shard has not read it yet: none of these was proposed.
            Err(_) => {
                let leader = replica.leader_hint();
                for origin in origins {
                    origin.refuse(Refusal::NotLeader { leader }, out);
                }
            }
        }
    }
}
