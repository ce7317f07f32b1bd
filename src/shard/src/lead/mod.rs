//! One leadership, as a value. [`Lead`] is made when this node wins an election and consumed when it is deposed, so
//! nothing that was decided in one leadership can be proposed in another. What must outlive it is in [`Replica`].
//!
//! A command goes through `deferral`, `precheck`, `requests`, `admission`, `pending` and `answers`. A renewal goes
//! through `roll_call`, `confirmation`, `confirmed` and `session_clocks`. A silent session goes through `expiry`, which
//! explains its way. Requests that carry a token begin in `tokens`. The rules of sessions are in
//! `docs/internals/sessions.md`.

mod claims;
mod intake;
pub(crate) mod leadership;
mod proposals;
mod requests;
mod sessions;

use alloc::collections::BTreeSet;
use alloc::vec::Vec;
use core::time::Duration;

use palisade_machine::Garbage;
use palisade_types::{BlockBuilder, ClusterVersion, ConnId, LogIndex, NodeId, Refusal, Reply, Term, Time};

use self::claims::offers::Offers;
use self::claims::wait_timers::Waits;
use self::claims::waiter_conns::WaiterConns;
use self::intake::deferral::Deferred;
pub(crate) use self::intake::early::Early;
use self::intake::early::EarlyRequests;
pub(crate) use self::intake::hold::WriteHolds;
use self::intake::window::Window;
use self::leadership::confirmation::Rounds;
use self::leadership::members::Ordered;
use self::leadership::succession::Succession;
use self::leadership::transfer::HandOver;
use self::proposals::leaps::Leaps;
pub(crate) use self::proposals::pending::Proof;
use self::proposals::pending::{Origin, Pending};
use self::proposals::stages::Stages;
use self::sessions::attachments::Attachments;
use self::sessions::expiry::{Ends, Own};
use self::sessions::outages::Outages;
use self::sessions::roll_call::Roll;
use self::sessions::session_clocks::Clocks;
use self::sessions::socket_drains::Drains;
use self::sessions::tokens::Tokens;
use crate::action::{Actions, Deposal, Note};
use crate::replica::Replica;
use crate::replica::pace::Urgency;
use crate::replica::queries::Read;

/// How often a leader looks at its backlog of sweeps.
const SWEEP_EVERY: Duration = Duration::from_millis(5);

/// All that means something only while this node leads.
pub(crate) struct Lead {
    term: Term,
    /// An entry of `term` is applied, at a version that is served: session clocks run, and rounds may start.
    serving: bool,
    /// Commands of this turn and those that wait for the disk, not yet in the log.
    open: BlockBuilder,
    open_origins: Vec<Origin>,
    /// When the first command joined the open block.
    opened_at: Time,
    /// That of the open block. It is the lowest while the block is empty.
    urgency: Urgency,
    /// The end of the last block that was sealed, or of the log when the leadership began.
    proposed: LogIndex,
    /// What this leader has put into the open block by itself.
    own: Own,
    early: EarlyRequests,
    deferred: Deferred,
    pub(crate) write_holds: WriteHolds,
    pending: Pending,
    window: Window,
    stages: Stages,
    pub(crate) attachments: Attachments,
    waiter_conns: WaiterConns,
    tokens: Tokens,
    /// The connections that know that acquires register their resources.
    told_of_registering: BTreeSet<ConnId>,
    pub(crate) rounds: Rounds,
    /// Reads by lease that arrived in this turn.
    pub(crate) lease_reads: Vec<Read>,
    roll: Roll,
    pub(crate) clocks: Clocks,
    outages: Outages,
    drains: Drains,
    ends: Ends,
    waits: Waits,
    offers: Offers,
    handover: HandOver,
    pub(crate) succession: Succession,
    /// Operators that wait for members to change.
    orders: Vec<Ordered>,
    /// A sweep is on its way through the log.
    sweeping: bool,
    /// The cluster version whose raise is on its way through the log, alone or with a leap.
    raising: Option<ClusterVersion>,
    /// Commands that pin or unpin a resource claim, and are not applied yet.
    pins_proposed: usize,
    /// When the date is looked at next; never while one is on its way through the log.
    date_due: Time,
    /// This leader has appended an access document.
    has_set_access: bool,
    leaps: Leaps,
}

impl Lead {
    /// This node has won the election of `term`.
    pub(crate) fn begin(replica: &mut Replica, term: Term, out: &mut Actions) -> Lead {
        replica.successor = None;
        replica.pace.restart();
        replica.counters.leader_changes += 1;
        out.notes.push(Note::Leading { term });
        Lead {
            term,
            serving: false,
            open: BlockBuilder::new(),
            open_origins: Vec::new(),
            opened_at: replica.seen,
            urgency: Urgency::Waiter,
            proposed: replica.raft.status().last,
            own: Own::default(),
            early: EarlyRequests::new(),
            deferred: Deferred::new(&replica.config),
            write_holds: WriteHolds::default(),
            pending: Pending::default(),
            window: Window::default(),
            stages: Stages::default(),
            attachments: Attachments::new(replica.config.hash_seed),
            waiter_conns: WaiterConns::default(),
            tokens: Tokens::default(),
            told_of_registering: BTreeSet::new(),
            rounds: Rounds::default(),
            lease_reads: Vec::new(),
            roll: Roll::default(),
            clocks: Clocks::new(replica.config.hash_seed),
            drains: Drains::new(replica.config.client_cores),
            ends: Ends::default(),
            waits: Waits::default(),
            offers: Offers::default(),
            handover: HandOver::default(),
            succession: Succession::default(),
            orders: Vec::new(),
            sweeping: false,
            raising: None,
            pins_proposed: 0,
            date_due: Time::ZERO,
            has_set_access: false,
            leaps: Leaps::default(),
            outages: Outages::new(),
        }
    }

    pub(crate) fn on_block_applied(&mut self, replica: &mut Replica, now: Time, out: &mut Actions) {
        self.window.applied(now, replica.applied);
        self.raising.take_if(|version| *version <= replica.machine.version());
        self.begin_serving(replica, now, out);
    }

    /// With the first block of its own term a leader knows all that was committed before. It leaps, and serves. On older
    /// data, and in a new cluster, it first has to raise the version.
    pub(crate) fn begin_serving(&mut self, replica: &mut Replica, now: Time, out: &mut Actions) {
        if self.serving || replica.applied_term != self.term || !self.leap_if_due(replica, now) {
            return;
        }
        self.raise_version(replica);
        if replica.awaits_raise() {
            return;
        }
        assert!(self.ends.is_empty(), "ends decided in a leadership that is over");
        self.serving = true;
        self.begin_clocks(replica, now);
        self.note_takeover(replica, now);
        self.begin_roll(replica, now);
        self.offers.inherit(replica, now);
        self.tell_date(replica, now);
        out.notes.push(Note::Serving { term: self.term, sessions: replica.machine.counts().sessions });
    }

    /// This node no longer leads, and answers all requests in hand. A command that is in its log may or may not take
    /// effect. One that is not in the log will not.
    pub(crate) fn end(
        mut self,
        replica: &Replica,
        leader: Option<NodeId>,
        garbage: &mut Garbage,
        out: &mut Actions,
    ) {
        let why = match replica.raft.term() == self.term {
            _ if !replica.raft.is_voter(replica.config.node) => Deposal::Removed,
            true => Deposal::NoQuorum,
            false if self.is_handing_over() => Deposal::Transferred,
            false => Deposal::Replaced,
        };
        self.end_hand_over(leader, out);
        self.refuse_orders(leader, out);
        for origin in self.open_origins {
            origin.refuse(Refusal::NotLeader { leader }, out);
        }
        for origin in self.pending.take_all() {
            origin.refuse(Refusal::Interrupted { leader }, out);
        }
        for Early { conn, id, .. } in self.early {
            out.replies.push((conn, id, Reply::Refused(Refusal::NotLeader { leader })));
        }
        self.deferred.redirect_all(leader, out);
        self.rounds.redirect_all(leader, out);
        for item in self.roll.take_all() {
            item.redirect(leader, out);
        }
        self.lease_reads.iter().for_each(|read| read.redirect(leader, out));
        self.clocks.discard(garbage);
        self.waits.discard(garbage);
        self.offers.discard(garbage);
        self.attachments.discard(garbage);
        self.waiter_conns.discard(garbage);
        out.notes.push(Note::Deposed { term: self.term, why });
    }

    pub(crate) fn on_closed(&mut self, now: Time, conn: ConnId) {
        self.succession.on_closed(now, conn);
        self.early.retain(|early| early.conn != conn);
        self.deferred.close(conn);
        self.write_holds.close(now, conn);
        self.attachments.close(conn);
        self.waiter_conns.close(conn);
        self.told_of_registering.remove(&conn);
        self.tokens.close(conn);
    }

    pub(crate) fn on_standby(&mut self, conn: ConnId) {
        self.attachments.detach_all(conn);
        self.tokens.close(conn);
    }

    /// See [`crate::Shard::has_sessions`].
    pub(crate) fn has_sessions(&self, conn: ConnId) -> bool {
        self.attachments.has_sessions(conn) || self.tokens.keeps_sessions(conn)
    }

    pub(crate) fn is_serving(&self) -> bool {
        self.serving
    }

    /// Reports the stages that blocks have passed since the last call.
    pub(crate) fn note_stages(&mut self, replica: &Replica, now: Time, out: &mut Actions) {
        let (durable, commit) = (replica.raft.durable(), replica.raft.commit());
        self.stages.reached(now, durable, commit, replica.applied, &mut out.passed);
    }

    /// When the leader needs a turn if nothing happens before.
    pub(crate) fn next_deadline(&self, replica: &Replica) -> Time {
        let mut next = self.deferred_deadline(replica).min(self.early_deadline().max(replica.seen));
        if self.serving {
            next = next.min(self.next_end(replica));
            if self.has_room_for_roll() {
                next = next.min(self.roll.due().max(replica.seen));
            }
            if self.has_share(replica, self.own.waits) {
                next = next.min(self.waits.next()).min(self.offers.next());
            }
            if replica.machine.has_backlog() && !self.sweeping {
                next = next.min(replica.seen + SWEEP_EVERY);
            }
        }
        if self.clocks.are_starting()
            || self.waiter_conns.has_closed()
            || self.rounds.is_ready(replica.applied)
        {
            next = next.min(replica.seen);
        }
        if !self.open.is_empty() && replica.raft.takes_proposals() && !self.leaps.is_awaited {
            next = next.min(replica.pace.due(self.urgency).max(self.disks_ready_at(replica)));
        }
        next
    }

    /// See [`crate::Shard::check`].
    #[cfg(any(test, feature = "sim"))]
    pub(crate) fn check(&self, replica: &Replica) {
        assert_eq!(self.open.count() as usize, self.open_origins.len(), "every command has an origin");
        self.waiter_conns.check(&replica.machine);
        if self.serving {
            assert_eq!(replica.raft.status().role, palisade_raft::Role::Leader, "only a leader serves");
            self.offers.check(&replica.machine);
            let has_clock = |session| self.clocks.awaits_start(session) || self.clocks.runs(session);
            let lacks = replica.machine.sessions_iter().find(|live| !has_clock(live.session));
            assert!(lacks.is_none(), "a live session without a clock: {lacks:?}");
        }
    }
}
