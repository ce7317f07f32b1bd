//! The loop of the consensus core: everything that happened since the last turn goes into the shard, the turn
//! is finished, and what the shard asks for is carried out. One thread, bounded turns, and one place where
//! it sleeps: an epoll set of all sockets, the inbox and the log's ring.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use palisade_datadir::config::Cores;
use palisade_fence::SigningKey;
use palisade_os::clock;
use palisade_shard::reception::Reception;
use palisade_shard::{Actions, CoreId, DrainId, Input, Machine, Shard, ShardConfig};
use palisade_types::access::Document;
use palisade_types::reply::{HostStatus, NodeStatus};
use palisade_types::{ClusterVersion, ConnId, LogIndex, NodeId, RequestId, Term, Time};
use palisade_wal::{DiskFault, DiskResult, Recovered};
use palisade_wire::{PeerHello, Request};

use crate::clients::socket_cores::{ClientCores, Order};
use crate::cluster::members::Members;
use crate::cluster::peers::Peers;
use crate::disk::Disk;
use crate::group::endings::Endings;
use crate::group::stages::Stages;
use crate::group::stopping::Stopping;
use crate::heartbeat::{Heartbeat, PULSE, SocketHeartbeats};
use crate::inbox::{Done, Event, Inbox, Owner, Report};
use crate::metrics::Metrics;
use crate::sockets::conn::Role;
use crate::sockets::drain::Mark;
use crate::sockets::{Ready, Secure, Sockets};
use crate::warnings::Warnings;
use crate::{fatal, pin, sys};

/// How long a stopping node waits for the disk.
const STOP_PATIENCE: Duration = Duration::from_secs(3);
/// A loop that did not run for so long was held up.
const PAUSE: Duration = Duration::from_millis(200);
/// Looks after a pause, at most: others wait too.
const DRAIN_LOOKS_MAX: usize = 1_000;

/// How long a node that has started waits for the others to let it in. Those who are there do so at once.
const INTRODUCTIONS: Duration = Duration::from_secs(1);

/// What a core is built from, on its own thread.
pub(crate) struct CoreParts {
    pub(crate) dir: PathBuf,
    pub(crate) members: Members,
    pub(crate) shard: ShardConfig,
    pub(crate) recovered: Recovered,
    /// The state of the snapshot in `recovered`, if there is one.
    pub(crate) state: Option<Machine>,
    /// Of every random draw of this core.
    pub(crate) seed: u64,
    pub(crate) settings: Settings,
    /// What fences are signed with, if they are.
    pub(crate) signing_key: Option<SigningKey>,
    pub(crate) peers: BTreeMap<NodeId, String>,
    pub(crate) listener: std::net::TcpListener,
    pub(crate) limits: crate::sockets::SocketLimits,
    pub(crate) secure: Secure,
    /// How many clients it takes.
    pub(crate) clients_max: usize,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) heartbeat: Arc<Heartbeat>,
    pub(crate) socket_heartbeats: SocketHeartbeats,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) disk: Disk,
    pub(crate) cores: Cores,
}

/// What clients are told of this node.
#[derive(Clone, Debug)]
pub(crate) struct Settings {
    pub(crate) members: Vec<palisade_wire::Member>,
    pub(crate) in_flight: u32,
    pub(crate) election_min_ms: u32,
}

impl Settings {
    /// Where each member is reached.
    pub(crate) fn addresses(&self) -> BTreeMap<NodeId, String> {
        self.members.iter().map(|member| (member.node, member.address.clone())).collect()
    }
}

/// One core.
pub(crate) struct Core {
    pub(super) sockets: Sockets,
    pub(super) client_cores: ClientCores,
    /// Kept between chunks for its memory.
    pub(super) requests: Vec<(RequestId, Request)>,
    spin: Duration,
    pub(super) peers: Peers,
    pub(super) members: Members,
    pub(super) dir: PathBuf,
    /// Peers that have introduced themselves and wait for BOOT: on which connection, whom this node had dialled, and
    /// what was said.
    pub(super) waiting: Vec<(ConnId, Option<NodeId>, PeerHello)>,
    /// Who of the clients is let in, and told who leads.
    pub(super) reception: Reception,
    /// Clients in this place and behind it are still to be told of the members.
    pub(super) telling_members: Option<usize>,
    /// Until then a node that has started takes no part, unless all others have let it in.
    introduced: Time,
    pub(super) shard: Option<Shard>,
    /// The members that peers and clients were last told of.
    pub(super) members_seen: (u64, LogIndex),
    /// What the peers with a link support.
    pub(super) versions: BTreeMap<NodeId, ClusterVersion>,
    lease_reads: bool,
    /// What the shard is made from once the cluster is formed.
    unborn: Option<(ShardConfig, Recovered, Option<Machine>, u64)>,
    pub(super) actions: Actions,
    pub(super) disk: Disk,
    pub(super) settings: Settings,
    /// Until it is known which cluster this is.
    pub(super) signing_key: Option<SigningKey>,
    /// The access document that the administration was last given.
    pub(super) document: Option<Arc<Document>>,
    pub(super) metrics: Arc<Metrics>,
    pub(super) stages: Stages,
    pub(super) scratch: Vec<u8>,
    inbox: Arc<Inbox>,
    ready: Vec<Ready>,
    /// There may be more ready than `ready` tells.
    more: bool,
    /// The shard waits for this mark of the sockets.
    mark: Option<Mark>,
    heartbeat: Arc<Heartbeat>,
    stopping: Option<Stopping>,
    pub(super) published: Time,
    pub(super) endings: Endings,
    pub(super) warnings: Warnings,
    /// The end of the last turn of the sockets.
    turned: Time,
}

impl Core {
    /// # Errors
    /// What the sockets refused.
    pub(crate) fn new(parts: CoreParts) -> Result<Core, CoreError> {
        let (inbox, disk) = (parts.inbox, parts.disk);
        let mut sockets =
            Sockets::new(parts.listener, parts.limits, Arc::clone(&parts.metrics))?.secured(parts.secure);
        sockets.wake_for(&*inbox, sys::READ | sys::EDGE)?;
        if let Some(ring) = disk.ring() {
            sockets.wake_for(&ring, sys::READ)?;
            sockets.send_in_bulk();
        }
        let Cores { consensus, sockets: cpus, spin, .. } = parts.cores;
        let client_cores = ClientCores::start(&cpus, spin, &sockets, &inbox)?;
        parts.socket_heartbeats.get_or_init(|| client_cores.heartbeats());
        if consensus.is_some() || !cpus.is_empty() || !spin.is_zero() {
            let pinned_to: Vec<_> = consensus.iter().chain(cpus.iter().flatten()).collect();
            tracing::info!(
                socket_cores = cpus.len(),
                ?pinned_to,
                spin_us = spin.as_micros(),
                "the cores start"
            );
        }
        // Only now, or socket cores that are not pinned would inherit its CPU.
        pin(consensus);
        let mut core = Core {
            client_cores,
            requests: Vec::new(),
            spin,
            sockets,
            reception: Reception::new(parts.members.identity().node, parts.clients_max),
            telling_members: None,
            peers: Peers::new(parts.peers, Arc::clone(&inbox), parts.seed ^ 1),
            members: parts.members,
            dir: parts.dir,
            waiting: Vec::new(),
            introduced: clock::now() + INTRODUCTIONS,
            shard: None,
            members_seen: (0, LogIndex(0)),
            versions: BTreeMap::new(),
            lease_reads: parts.shard.lease_reads,
            unborn: Some((parts.shard, parts.recovered, parts.state, parts.seed)),
            actions: Actions::default(),
            disk,
            settings: parts.settings,
            signing_key: parts.signing_key,
            document: None,
            metrics: parts.metrics,
            stages: Stages::new(clock::now()),
            scratch: Vec::new(),
            inbox,
            ready: Vec::new(),
            more: false,
            mark: None,
            heartbeat: parts.heartbeat,
            stopping: None,
            published: Time::ZERO,
            endings: Endings::default(),
            warnings: Warnings::default(),
            turned: clock::now(),
        };
        // A node that is alone forms by itself.
        if let Some(op) = core.members.write() {
            core.disk.start(Owner::Boot, op);
        }
        Ok(core)
    }

    /// Runs until told to stop.
    ///
    /// # Errors
    /// What the sockets refused.
    pub(crate) fn run(mut self) -> Result<(), CoreError> {
        if !self.members.is_formed() {
            tracing::info!(missing = ?self.members.missing(), "waiting to meet all initial members");
        }
        self.form_if_ready(clock::now());
        self.sockets.open()?;
        loop {
            self.sleep()?;
            // Before the clock is read: a renewal counts from a time after it arrived.
            let events = self.inbox.take();
            let now = clock::now();
            self.metrics.turns.one();
            self.begin_turn();
            self.take_events(events, now);
            self.sockets.close_lapsed(now);
            // Sockets before time: what has arrived must count before anything expires, and after
            // every sleep, because the sleep may have been a long pause of the whole process.
            self.drain_sockets(now)?;
            self.note_congestion(now);
            self.peers.act(now, &mut self.sockets);
            self.form_if_ready(now);
            self.serve_leases(now);
            if let Some(shard) = &mut self.shard {
                shard.finish_turn(now, &mut self.actions);
            }
            self.carry_out(now);
            // Disks and peers have their work; now the answers.
            if let Some(shard) = &mut self.shard {
                shard.apply_turn(now, &mut self.actions);
            }
            self.follow_access();
            if !self.actions.is_empty() {
                self.carry_out(now);
            }
            self.follow_members(now);
            self.bury_closed(now);
            self.receive_clients(now);
            self.client_cores.watch(now);
            self.publish(now);
            if self.may_end(now) {
                self.client_cores.stop();
                return Ok(());
            }
        }
    }

    /// What is sent in this turn is sent after this look at the clock of leases.
    fn begin_turn(&mut self) {
        if let Some(shard) = self.shard.as_mut().filter(|_| self.lease_reads) {
            shard.lease_time(clock::lease_now());
        }
    }

    /// All reads of this turn have arrived: only now is it looked up whether the lease holds, with a
    /// clock read anew. This process may have stood still since the turn began.
    fn serve_leases(&mut self, now: Time) {
        if let Some(shard) = self.shard.as_mut().filter(|shard| shard.has_lease_reads()) {
            shard.serve_leases(now, clock::lease_now(), &mut self.actions);
        }
    }

    /// Does what the shard asks for, and sends all that it has to say.
    fn carry_out(&mut self, now: Time) {
        let replies = self.actions.replies.len() + self.actions.pushes.len();
        let decided = self.stages.take(now, &mut self.actions.passed);
        self.perform();
        self.flush();
        self.stages.replied(decided, replies);
    }

    /// Sleeps until a socket is ready, something is in the inbox or something is due. A step of the
    /// disk that leads only to its next step does not end the sleep.
    fn sleep(&mut self) -> Result<(), CoreError> {
        let spins_until = clock::now() + self.spin;
        let enough = self.shard.as_ref().map_or(1, Shard::commands_awaited);
        loop {
            let now = clock::now();
            self.heartbeat.beat(now);
            let deadline = self.next_deadline();
            let marking = self.mark.as_ref().is_some_and(Mark::wants_look);
            let told = self.sockets.has_resumable()
                || self.sockets.has_congestion()
                || marking
                || self.has_clients_to_receive();
            let sleeps = !told && now >= spins_until && self.inbox.may_sleep(enough);
            let limit = if sleeps { deadline.since(now).min(PULSE) } else { Duration::ZERO };
            self.more = self.sockets.wait(limit, &mut self.ready)?;
            self.inbox.woke();
            self.disk.reap();
            let woken = told || !self.ready.is_empty() || !self.inbox.is_empty();
            if woken || clock::now() >= deadline {
                return Ok(());
            }
        }
    }

    fn next_deadline(&self) -> Time {
        let shard = self.shard.as_ref().map_or(Time::FAR, Shard::next_deadline);
        let stop = self.stopping.map_or(Time::FAR, |stopping| stopping.next_deadline(STOP_PATIENCE));
        let mark = self.mark.as_ref().map_or(Time::FAR, Mark::next_deadline);
        let waits = self.unborn.is_some() && self.members.is_formed();
        let shard = if waits { shard.min(self.introduced) } else { shard };
        shard.min(self.peers.next_deadline()).min(self.sockets.next_deadline()).min(stop).min(mark)
    }

    fn take_events(&mut self, events: Vec<Event>, now: Time) {
        for event in events {
            match event {
                Event::Disk(done) => self.disk_done(now, done),
                Event::Status(reply) => {
                    // Whoever asked may have given up.
                    let _ = reply.send(self.report());
                }
                Event::Resolved { node, result } => {
                    self.peers.on_resolved(node, result, now, &mut self.sockets);
                }
                Event::Handshakes(all) => all.into_iter().for_each(|one| self.after_handshake(one, now)),
                // It has ended the sleep. `close_lapsed` follows.
                Event::Withdrawn => {}
                Event::Clients(news) => self.take_news(news, now),
                Event::Stop => {
                    tracing::info!("stopping");
                    self.begin_stop(now);
                }
            }
        }
    }

    fn disk_done(&mut self, now: Time, Done { owner, id, result }: Done) {
        self.disk.ended();
        if owner == Owner::Boot {
            self.boot_written(now, result);
        } else if let Some(shard) = &mut self.shard {
            shard.handle(now, Input::Disk { id, result }, &mut self.actions);
        }
    }

    fn boot_written(&mut self, now: Time, result: DiskResult) {
        if let Err(fault) = result {
            fatal(&format!("the disk failed: {fault}"));
        }
        let was_formed = self.members.is_formed();
        let (next, done) = self.members.on_written();
        if let Some(op) = next {
            self.disk.start(Owner::Boot, op);
        }
        if self.members.is_formed() && !was_formed {
            let cluster = format!("{}-{}", self.members.identity().cluster, self.members.cluster_identity());
            tracing::info!(cluster, "the cluster is formed: all initial members have met");
        }
        if done {
            self.meet_again(now);
            self.form_if_ready(now);
        }
    }

    /// The shard comes to life when the cluster is formed and the others have let this start in, as far as they are
    /// there: nobody votes before. Who is turned away by one of them does not take part with the rest.
    pub(super) fn form_if_ready(&mut self, now: Time) {
        let alone = now < self.introduced && !self.peers.all_linked();
        if self.unborn.is_none() || !self.members.is_formed() || alone {
            return;
        }
        let Some((mut config, recovered, state, seed)) = self.unborn.take() else { return };
        config.watch.cluster = self.members.cluster_identity();
        config.founding = Some(self.members.founding(&self.settings.addresses()));
        self.begin_signing();
        match Shard::new(config, recovered, state, seed, now) {
            Ok(shard) => {
                self.shard = Some(shard);
                self.identify_all(now);
                self.follow_access();
                self.follow_members(now);
            }
            Err(error) => fatal(&format!("the shard cannot start: {error}")),
        }
        self.tell_versions(now);
    }

    /// Works what the sleep found ready. After a pause of this process it takes as many looks as it needs to read all that
    /// arrived, so that no renewal that is already here is taken for silence.
    fn drain_sockets(&mut self, now: Time) -> Result<(), CoreError> {
        let looks = if now.since(self.turned) > PAUSE { DRAIN_LOOKS_MAX } else { 1 };
        for look in 1..=looks {
            let more = self.work_sockets(now);
            self.advance_mark(now, !more);
            // What the sleep found may be older than the pause.
            if look == looks || (look > 1 && !more) {
                break;
            }
            self.more = self.sockets.wait(Duration::ZERO, &mut self.ready)?;
        }
        // What was written meanwhile is synced now, not after this turn.
        self.disk.reap();
        self.turned = clock::now();
        Ok(())
    }

    /// The shard wants a mark: it begins with the next look.
    pub(super) fn begin_mark(&mut self, drain: DrainId) {
        self.mark = Some(Mark::of(drain, clock::now(), &self.sockets));
        self.client_cores.tell_all(|| Order::Drain(drain));
    }

    fn advance_mark(&mut self, now: Time, complete: bool) {
        if let Some(drain) = self.mark.as_mut().and_then(|mark| mark.looked_at(now, complete, &self.sockets))
        {
            self.mark = None;
            self.tell_shard(now, Input::Drained { core: CoreId::CONSENSUS, drain });
        }
    }

    /// Works the sockets that are ready, a bounded number. Returns whether there may be more to read.
    fn work_sockets(&mut self, now: Time) -> bool {
        let mut ready = std::mem::take(&mut self.ready);
        let mut more = std::mem::take(&mut self.more);
        for (n, event) in ready.iter().enumerate() {
            match *event {
                Ready::Listener => self.sockets.accept(now),
                Ready::Conn { id, read, write } => {
                    more |= self.work_conn(id, read, write, ready.get(n + 1), now)
                }
            }
        }
        ready.clear();
        self.ready = ready;
        for id in self.sockets.take_resumable() {
            if let Some(chunk) = self.sockets.held(id) {
                self.take_frames(id, chunk, now);
            }
        }
        more
    }

    /// Returns whether there may be more to read.
    fn work_conn(&mut self, id: ConnId, read: bool, write: bool, next: Option<&Ready>, now: Time) -> bool {
        let Some(conn) = self.sockets.get(id) else { return false };
        if let (Role::Dialled(node), true) = (conn.role, conn.is_connecting()) {
            match conn.attempt_error() {
                Some(error) => {
                    self.peers.on_closed(node, id, now, &error.to_string());
                    self.sockets.close(id);
                }
                None if write => self.open_link(id, node),
                None => {}
            }
            return false;
        }
        match self.sockets.serve(id, read, write) {
            Some(chunk) => {
                self.sockets.expect(next);
                let full = chunk.full;
                self.take_frames(id, chunk, now);
                full
            }
            None => false,
        }
    }

    /// Tells the parts what was closed during this turn.
    fn bury_closed(&mut self, now: Time) {
        for (id, role) in self.sockets.take_closed() {
            match role {
                Role::Client => {
                    self.reception.closed(id);
                    if let Some(shard) = &mut self.shard {
                        shard.handle(now, Input::ConnClosed { conn: id }, &mut self.actions);
                    }
                }
                Role::Dialled(node) | Role::PeerOut(node) => {
                    let alert = self.sockets.take_alert(id);
                    self.peers.on_closed(
                        node,
                        id,
                        now,
                        alert.as_deref().unwrap_or("the peer closed the connection"),
                    );
                    if self.peers.conn(node).is_none() {
                        self.note_version(now, node, None);
                        if role == Role::PeerOut(node) {
                            self.members.on_link_lost(node);
                        }
                    }
                }
                Role::Waiting => self.reception.closed(id),
                Role::New | Role::PeerIn(_) => {}
            }
        }
    }

    fn begin_stop(&mut self, now: Time) {
        self.sockets.stop_listening();
        if self.stopping.is_none() {
            let is_linked = !self.peers.linked().is_empty();
            let election_min = Duration::from_millis(u64::from(self.settings.election_min_ms));
            let shard = self.shard.as_mut();
            self.stopping = Some(Stopping::begin(now, shard, is_linked, election_min, &mut self.actions));
        }
    }

    fn may_end(&mut self, now: Time) -> bool {
        let Some(stopping) = &mut self.stopping else { return false };
        let is_linked = !self.peers.linked().is_empty();
        let Some(since) = stopping.waits_for_disk_since(now, self.shard.as_ref(), is_linked) else {
            return false;
        };
        if self.disk.is_idle() {
            return true;
        }
        if now < since + STOP_PATIENCE {
            return false;
        }
        tracing::warn!("the disk does not finish; stopping without it");
        true
    }

    /// What this node says of itself.
    pub(super) fn status(&self) -> NodeStatus {
        match &self.shard {
            Some(shard) => shard.status(),
            None => NodeStatus {
                node: self.members.identity().node,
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
                boot: self.members.boot(),
                cluster: None,
                version: ClusterVersion(0),
                supports: ClusterVersion(0),
            },
        }
    }

    pub(super) fn host_status(&self) -> HostStatus {
        self.disk.status().with_tls(Some(self.sockets.tls_status()))
    }

    fn report(&self) -> Report {
        Report {
            status: self.status(),
            host: self.host_status(),
            missing: self.members.missing(),
            formed: self.members.is_formed(),
            serving: self.shard.as_ref().is_some_and(Shard::is_serving),
            linked: self.peers.linked(),
        }
    }
}

/// Why a core cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum CoreError {
    /// A file.
    #[error("the disk failed: {0}")]
    Disk(#[from] DiskFault),
    /// A socket or the epoll set.
    #[error("sockets: {0}")]
    Io(#[from] std::io::Error),
}
