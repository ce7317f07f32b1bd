//! What a leader proposes by itself: ends of waits, sweeps, raises of the version, dates, and blocks that make room.

use core::time::Duration;

use palisade_machine::{ClaimView, CommandRef};
use palisade_types::limits::RELEASES_PER_ENTRY;
use palisade_types::{ClusterVersion, SessionId, Ticket, Time};

use crate::action::Actions;
use crate::lead::Lead;
use crate::lead::proposals::pending::Origin;
use crate::replica::Replica;

/// How often a leader compares the date of records with its own.
pub(in crate::lead) const DATE_EVERY: Duration = Duration::from_secs(1);

impl Lead {
    /// What the leader proposes by itself, when it is due: expiries, ends of waits, sweeps.
    pub(crate) fn act_on_due(&mut self, replica: &mut Replica, now: Time, out: &mut Actions) {
        self.waiter_conns.forget_closed();
        if !self.serving {
            return;
        }
        self.leap_if_due(replica, now);
        self.call_roll(replica, now);
        self.begin_orders(replica, now, out);
        self.raise_version(replica);
        self.tell_date(replica, now);
        self.suspect_due(replica, now, out);
        self.end_silent(replica, now);
        self.tend_offers(replica, now);
        while self.has_share(replica, self.own.waits) {
            let Some(&(session, ticket)) = self.waits.take_due(now, 1).first() else { break };
            self.propose_wait_over(replica, session, ticket);
        }
        self.sweep_backlog(replica, now);
        let date = replica.machine.stamp(replica.clock.now_ms(now));
        if replica.machine.expired_reservation(date).is_some() && self.has_room() {
            self.push_no_op(replica);
        }
    }

    /// Takes from the budget what the end of a session is to release at once: no more than it holds, and
    /// nothing when another end of it is on its way.
    pub(crate) fn releases_of(&mut self, replica: &mut Replica, now: Time, session: SessionId) -> u32 {
        if self.clocks.is_ending(session) {
            return 0;
        }
        replica.release_budget.take(now, replica.machine.keys_to_free(session).min(RELEASES_PER_ENTRY))
    }

    /// Proposes to release what ended sessions have left, unless that is on its way: at once all that the
    /// budget gives, so that its rate holds however long a block takes.
    fn sweep_backlog(&mut self, replica: &mut Replica, now: Time) {
        if !replica.machine.has_backlog() || self.sweeping {
            return;
        }
        let mut left = replica.machine.backlog_len() as u32;
        while self.has_room() {
            let releases = replica.release_budget.take(now, left.min(RELEASES_PER_ENTRY));
            if releases == 0 && left > 0 {
                return;
            }
            self.sweeping = true;
            self.push(replica, CommandRef::Sweep { releases }, Origin::Sweep);
            left -= releases;
            if left == 0 {
                return;
            }
        }
    }

    fn propose_wait_over(&mut self, replica: &Replica, session: SessionId, ticket: Ticket) {
        if matches!(replica.machine.claim(session, ticket), Some(ClaimView::Queued)) {
            let command = CommandRef::Cancel { session, ticket, timeout: true };
            self.push(replica, command, Origin::WaitOver { session, ticket });
            self.own.waits += 1;
        }
    }

    /// Proposes the highest version that all members support, if the cluster is not there yet.
    pub(crate) fn raise_version(&mut self, replica: &Replica) {
        if self.raising.is_none()
            && self.has_room()
            && let Some(version) = replica.next_version()
            // The first leap brings its version along.
            && (version < ClusterVersion::LEAPS || replica.machine.version() >= ClusterVersion::LEAPS)
        {
            self.raising = Some(version);
            self.push(replica, CommandRef::RaiseVersion { version }, Origin::Raise);
        }
    }

    /// Proposes this node's date, if records would get another.
    pub(crate) fn tell_date(&mut self, replica: &Replica, now: Time) {
        if now < self.date_due || !self.has_room() {
            return;
        }
        if let Some(ms) = self.date_to_tell(replica, now) {
            self.date_due = Time::FAR;
            self.push(replica, CommandRef::Date { ms }, Origin::Date);
        }
    }

    /// This node's date, if records would get another. The next comparison is put off.
    pub(super) fn date_to_tell(&mut self, replica: &Replica, now: Time) -> Option<u64> {
        let ms = replica.agreed_date_ms(now)?;
        self.date_due = self.date_due.max(now + DATE_EVERY);
        replica.machine.is_news(replica.clock.now_ms(now), ms).then_some(ms)
    }

    /// Proposes a block that changes nothing, if a node whose disk is full needs one.
    /// `awaits_block`: a snapshot of this node waits for a block.
    pub(crate) fn propose_filler(&mut self, replica: &mut Replica, now: Time, awaits_block: bool) {
        if !self.serving {
            return;
        }
        let helps_voter = replica.take_block_for_room(now);
        if awaits_block || helps_voter {
            self.push_no_op(replica);
        }
    }

    /// Makes sure that a command is on its way into the log. It is a sweep, which also ends a reservation that is due.
    pub(crate) fn push_no_op(&mut self, replica: &mut Replica) {
        if !self.sweeping {
            self.sweeping = true;
            self.push(replica, CommandRef::Sweep { releases: 0 }, Origin::Sweep);
        }
    }
}
