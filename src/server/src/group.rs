//! One Raft group: its shard and its disk. It takes inputs and hands out actions, and never sees a socket.

mod birth;
mod config;
mod endings;
mod gauges;
mod notes;
mod stages;
pub(crate) mod stopping;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use palisade_os::clock;
use palisade_shard::{Actions, Founding, HealthReport, Input, Machine, MeterPage, Shard, ShardConfig};
use palisade_types::Caller;
use palisade_types::problem::Problem;
use palisade_types::reply::Consistency;
use palisade_types::reply::NodeStatus;
use palisade_types::{
    ClusterIdentity, ClusterVersion, ConnId, LogIndex, NodeId, Refusal, Reply, RequestId, ShardId, Term, Time,
};
use palisade_wal::{Identity, Recovered};
use palisade_wire::{Query, Request};
use tokio::sync::oneshot;

use self::birth::Birth;
use self::endings::Endings;
use self::stages::Stages;
use crate::disk::Disk;
use crate::exit::fatal;
use crate::history::Keeper;
use crate::inbox::Owner;
use crate::warnings::Warnings;

pub(crate) use self::config::shard_config;

/// What a shard is made from once the cluster is formed.
pub(crate) struct Parts {
    pub(crate) config: ShardConfig,
    pub(crate) recovered: Recovered,
    /// The state of the snapshot in `recovered`, if there is one.
    pub(crate) state: Option<Machine>,
    /// The highest cluster version in that state and in the log.
    pub(crate) version: ClusterVersion,
    /// Of every random draw of the shard.
    pub(crate) seed: u64,
}

enum State {
    /// The parts are missing only while [`Group::start`] runs.
    Forming(Option<Box<Parts>>),
    Running(Box<Shard>),
}

pub(crate) struct Group {
    pub(crate) id: ShardId,
    pub(crate) disk: Disk,
    pub(crate) history: Keeper,
    state: State,
    birth: Birth,
    /// What the shard has asked for in this turn.
    actions: Actions,
    identity: Identity,
    dir: PathBuf,
    /// The number of this start.
    boot: u64,
    lease_reads: bool,
    /// See [`Parts::version`]. The shard's state is behind that version until the log is replayed.
    version_at_start: ClusterVersion,
    /// The cluster versions that the peers with a link support, by which the shard raises the version.
    supported: BTreeMap<NodeId, ClusterVersion>,
    stages: Stages,
    endings: Endings,
    warnings: Warnings,
    /// Damage that the shard has found, until it is reported.
    damage: Option<String>,
}

impl Group {
    pub(crate) fn new(
        id: ShardId,
        parts: Parts,
        disk: Disk,
        history: Keeper,
        identity: Identity,
        dir: PathBuf,
    ) -> Group {
        Group {
            id,
            disk,
            history,
            actions: Actions::default(),
            identity,
            dir,
            boot: parts.config.boot,
            lease_reads: parts.config.lease_reads,
            version_at_start: parts.version,
            birth: Birth::of(&parts),
            state: State::Forming(Some(Box::new(parts))),
            supported: BTreeMap::new(),
            stages: Stages::new(clock::now()),
            endings: Endings::default(),
            warnings: Warnings::default(),
            damage: None,
        }
    }

    /// The cluster is formed: the shard comes to life, and is told what was heard before.
    pub(crate) fn start(&mut self, now: Time, cluster: ClusterIdentity, founding: Founding) {
        let State::Forming(parts) = &mut self.state else { return };
        let Some(Parts { mut config, recovered, state, seed, .. }) = parts.take().map(|parts| *parts) else {
            return;
        };
        (config.watch.cluster, config.founding) = (cluster, Some(founding));
        let mut shard = Shard::new(config, recovered, state, seed, now)
            .unwrap_or_else(|error| fatal(format!("cannot start the shard: {error}")));
        // The history dates the first grants by it, until a leader has written the date into the log.
        shard.handle(now, Input::Date { ms: clock::wall_ms() }, &mut self.actions);
        for (&node, &version) in &self.supported {
            shard.handle(now, Input::Supports { node, version: Some(version) }, &mut self.actions);
        }
        self.state = State::Running(Box::new(shard));
    }

    /// `None` until the group has started.
    #[inline]
    pub(crate) fn shard(&self) -> Option<&Shard> {
        match &self.state {
            State::Running(shard) => Some(shard),
            State::Forming(_) => None,
        }
    }

    /// Whether this node knows of no raise to a version that is served.
    pub(crate) fn has_only_old_data(&self) -> bool {
        let applied = self.shard().map(|shard| shard.machine().version()).unwrap_or_default();
        applied.max(self.version_at_start) < ClusterVersion::OLDEST_SERVED
    }

    /// A group that has not started forgets it.
    #[inline]
    pub(crate) fn handle(&mut self, now: Time, input: Input) {
        if let State::Running(shard) = &mut self.state {
            shard.handle(now, input, &mut self.actions);
        }
    }

    /// A client's request, which is answered whether the group has started or not.
    #[inline]
    pub(crate) fn request(&mut self, now: Time, conn: ConnId, id: RequestId, request: Request) {
        match (&self.state, request) {
            (State::Running(_), request) => self.handle(now, Input::Request { conn, id, request }),
            (_, Request::Status) => self.reply(conn, id, Reply::Status(Box::new(self.status()))),
            (_, Request::StandBy | Request::Unreached { .. }) => {
                self.reply(conn, id, Reply::Leader { term: Term(0), leader: None });
            }
            _ => self.reply(conn, id, Reply::Refused(Refusal::NotLeader { leader: None })),
        }
    }

    /// See [`Shard::admit_visitor`]. A group that has not started knows no quotas.
    pub(crate) fn admit_visitor(&mut self, caller: &Arc<Caller>) -> Result<(), Refusal> {
        if let State::Running(shard) = &mut self.state { shard.admit_visitor(caller) } else { Ok(()) }
    }

    /// A stale read of somebody who has no connection. The shard judges it as any client's, and answers at once or
    /// through the keeper of the history.
    pub(crate) fn read(&mut self, now: Time, caller: Arc<Caller>, query: Query, to: oneshot::Sender<Reply>) {
        /// No socket gets this far.
        const VISITOR: ConnId = ConnId(u64::MAX);
        // Then any search among the jobs is the visitor's.
        self.pass_history(&mut None);
        self.handle(now, Input::Identified { conn: VISITOR, caller });
        self.request(now, VISITOR, RequestId(1), Request::Read { consistency: Consistency::Stale, query });
        self.handle(now, Input::ConnClosed { conn: VISITOR });
        self.actions.notices.retain(|(conn, _)| *conn != VISITOR);
        let mut visitor = Some(to);
        self.pass_history(&mut visitor);
        let answer = self.actions.replies.iter().rposition(|(conn, ..)| *conn == VISITOR);
        if let Some((to, answer)) = visitor.zip(answer) {
            // The visitor may have given up.
            drop(to.send(self.actions.replies.remove(answer).2));
        }
    }

    /// Hands the keeper of the history its jobs.
    fn pass_history(&mut self, visitor: &mut Option<oneshot::Sender<Reply>>) {
        self.actions.history.drain(..).for_each(|job| self.history.take(job, visitor));
    }

    /// See [`Shard::report_health`] and [`Shard::next_meter_page`].
    pub(crate) fn report_health(
        &mut self,
        now: Time,
        of_host: Vec<Problem>,
    ) -> Option<(HealthReport, MeterPage)> {
        let State::Running(shard) = &mut self.state else { return None };
        let report = shard.report_health(now, of_host);
        shard.set_timed(self.stages.totals());
        let meters = shard.next_meter_page(now);
        self.stand_if_highest(now);
        Some((report, meters))
    }

    /// Adds an answer to those of this turn.
    pub(crate) fn reply(&mut self, conn: ConnId, id: RequestId, reply: Reply) {
        self.actions.replies.push((conn, id, reply));
    }

    /// A peer was let in, or the link to it is lost.
    pub(crate) fn set_supported(&mut self, now: Time, node: NodeId, version: Option<ClusterVersion>) {
        let before = match version {
            Some(version) => self.supported.insert(node, version),
            None => self.supported.remove(&node),
        };
        // A peer that this node fails to dial may still be heard on its own connection.
        if before.or(version).is_some() {
            self.handle(now, Input::Supports { node, version });
        }
    }

    /// What is sent in this turn is sent after this look at the clock of leases.
    pub(crate) fn begin_turn(&mut self) {
        if let (State::Running(shard), true) = (&mut self.state, self.lease_reads) {
            shard.lease_time(clock::lease_now());
        }
    }

    /// All inputs of this turn have arrived: the shard decides what goes to the peers and to the disk.
    pub(crate) fn finish_turn(&mut self, now: Time) {
        let State::Running(shard) = &mut self.state else { return };
        // Whether the lease holds is looked up only now, with a clock read anew: this process may have stood still
        // since the turn began.
        if shard.has_lease_reads() {
            shard.serve_leases(now, clock::lease_now(), &mut self.actions);
        }
        shard.finish_turn(now, &mut self.actions);
    }

    /// Takes one of the steps of [`Shard::apply_turn`].
    pub(crate) fn step(&mut self, now: Time, step: fn(&mut Shard, Time, &mut Actions)) {
        if let State::Running(shard) = &mut self.state {
            step(shard, now, &mut self.actions);
        }
    }

    pub(crate) fn node(&self) -> NodeId {
        self.identity.node
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn has_actions(&self) -> bool {
        !self.actions.is_empty()
    }

    /// Logs what the shard has noted, ends the process if it says so, and lends the other actions to `perform`, which
    /// takes them all and adds none.
    pub(crate) fn carry_out(&mut self, now: Time, perform: impl FnOnce(&mut Group, &mut Actions)) {
        self.pass_history(&mut None);
        let mut actions = std::mem::take(&mut self.actions);
        let replies = actions.replies.len() + actions.pushes.len();
        let decided = self.stages.take(now, &mut actions.passed);
        actions.notes.drain(..).for_each(|note| self.log(&note));
        if let Some(stop) = actions.stop.take() {
            self.end_process(&stop);
        }
        perform(self, &mut actions);
        self.stages.replied(decided, replies);
        debug_assert!(actions.is_empty() && self.actions.is_empty());
        // For their allocations.
        self.actions = actions;
    }

    /// Starts those of the actions that are for the disk.
    pub(crate) fn start_disk(&mut self, actions: &mut Actions) {
        actions.disk.drain(..).for_each(|op| self.disk.start(Owner::Shard, op));
    }

    pub(crate) fn next_deadline(&self) -> Time {
        self.shard().map_or(Time::FAR, Shard::next_deadline)
    }

    pub(crate) fn has_sessions(&self, conn: ConnId) -> bool {
        self.shard().is_some_and(|shard| shard.has_sessions(conn))
    }

    /// What this node says of itself.
    pub(crate) fn status(&self) -> NodeStatus {
        match self.shard() {
            Some(shard) => shard.status(),
            None => NodeStatus {
                node: self.identity.node,
                role: "forming".to_owned(),
                term: Term(0),
                leader: None,
                last: LogIndex(0),
                durable: LogIndex(0),
                commit: LogIndex(0),
                applied: LogIndex(0),
                sessions: 0,
                keys: 0,
                log_bytes: 0,
                snapshot: LogIndex(0),
                boot: self.boot,
                cluster: None,
                version: ClusterVersion(0),
                supports: ClusterVersion(0),
            },
        }
    }
}
