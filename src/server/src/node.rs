//! The node: one for each shard of the process, run by its consensus core. [`Node::turn`] is the order of everything it does.
//!
//! The node owns the parts and passes between them. [`Sockets`] moves bytes, [`Clients`] and [`Cluster`] speak to
//! clients and to peers, and the [`Group`] decides. It sleeps in one place: an epoll set of all sockets, the inbox and
//! the log's ring.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use palisade_fence::SigningKey;
use palisade_os::clock;
use palisade_shard::{Input, Shard};
use palisade_types::health::{Health, Reason};
use palisade_types::overview::HealthStatus;
use palisade_types::problem::{Problem, Severity};
use palisade_types::shards::node_address;
use palisade_types::{ConnId, Diagnostic, Explain, NodeId, Time};
use palisade_wal::DiskFault;
use palisade_wire::{Frame, Frames, Kind, RefusedReason};

use crate::clients::Clients;
use crate::cluster::redial::Redial;
use crate::cluster::{Cluster, Verdict};
use crate::disk::probe::DiskProbe;
use crate::fitness::FitnessMonitor;
use crate::group::Group;
use crate::group::stopping::Stopping;
use crate::health::{self, Journal};
use crate::heartbeat::{Heartbeat, PULSE};
use crate::inbox::{Done, Event, Inbox, Owner, Report};
use crate::metrics::Metrics;
use crate::settings::Settings;
use crate::siblings::Siblings;
use crate::signing;
use crate::sockets::conn::Role;
use crate::sockets::{Arrival, Chunk, News, Sockets};
use crate::startup::Pending;
use crate::tls::trials::Place;
use crate::turns::{TurnTimer, Work};
use crate::views::Cores;

/// A loop that did not run for so long was held up.
const PAUSE: Duration = Duration::from_millis(200);
/// Polls after a pause, at most: others wait too.
const POLLS_AFTER_PAUSE_MAX: usize = 1_000;
/// How old a gauge may be.
const PUBLISH_EVERY: Duration = Duration::from_millis(20);
/// How often a busy core exchanges news with the disk probe.
const FOLLOW_PROBE_EVERY: Duration = Duration::from_millis(50);
/// How often a node reports its health to the other members.
const REPORT_EVERY: Duration = Duration::from_millis(500);
/// The same while the cluster is not healthy, because somebody probably waits for that to change.
const REPORT_SOON: Duration = Duration::from_millis(100);
/// Why a peer is none that answers as a web server does.
const IN_HTTP: &str = "the address answers in HTTP, so it is probably an admin port";

/// What a node is told at its start, and shares with the other threads.
pub(crate) struct Context {
    pub(crate) inbox: Arc<Inbox>,
    /// All shards of this process.
    pub(crate) siblings: Cores,
    pub(crate) heartbeat: Arc<Heartbeat>,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) pending: Pending,
    /// How long the core polls before it sleeps.
    pub(crate) spin: Duration,
    pub(crate) election_min: Duration,
    /// It goes to the sockets once it is known which cluster this is.
    pub(crate) signing_key: Option<SigningKey>,
    pub(crate) settings: Settings,
    pub(crate) disk_probe: DiskProbe,
    pub(crate) redial: Redial,
    pub(crate) http_overflow: palisade_proxy::Overflow,
}

/// A peer has turned the directory away for good.
#[derive(Debug)]
pub(crate) struct Rejection {
    pub(crate) why: Diagnostic,
    pub(crate) is_formed: bool,
    pub(crate) verdict: Verdict,
}

pub(crate) struct Node {
    sockets: Sockets,
    clients: Clients,
    cluster: Cluster,
    group: Group,
    context: Context,
    /// Of this core's own clients. Empty between steps, and kept for its memory.
    news: Vec<News>,
    /// When the sockets were last served.
    polled: Time,
    published: Time,
    followed_probe: Time,
    next_report: Time,
    /// As of the last turn: the leader, and whether this node serves as the leader.
    leadership: (Option<NodeId>, bool),
    journal: Journal,
    siblings: Siblings,
    stopping: Option<Stopping>,
    fitness: FitnessMonitor,
    timer: TurnTimer,
}

impl Node {
    pub(crate) fn new(
        sockets: Sockets,
        clients: Clients,
        cluster: Cluster,
        group: Group,
        context: Context,
    ) -> Node {
        let (polled, published) = (clock::now(), Time::ZERO);
        Node {
            sockets,
            clients,
            cluster,
            group,
            context,
            news: Vec::new(),
            polled,
            published,
            followed_probe: Time::ZERO,
            next_report: Time::ZERO,
            leadership: (None, false),
            journal: Journal::default(),
            siblings: Siblings::default(),
            stopping: None,
            fitness: FitnessMonitor::default(),
            timer: TurnTimer::default(),
        }
    }

    fn take_rejection(&mut self) -> Option<Rejection> {
        let (verdict, why) = self.cluster.rejection.take()?;
        Some(Rejection { why, is_formed: self.cluster.members.is_formed(), verdict })
    }

    /// Runs until told to stop, or until it is rejected.
    pub(crate) fn run(&mut self) -> io::Result<Option<Rejection>> {
        // A node that is alone forms by itself.
        self.cluster.write_boot(&mut self.group);
        if !self.cluster.members.is_formed() {
            tracing::info!(
                missing = ?self.cluster.members.missing(),
                "waiting to connect to all initial members"
            );
        }
        self.start_group_if_ready(clock::now());
        self.sockets.open()?;
        loop {
            self.sleep()?;
            let now = self.turn()?;
            if let Some(rejection) = self.take_rejection() {
                return Ok(Some(rejection));
            }
            let is_linked = || !self.cluster.peers.linked().is_empty();
            if self.stopping.as_mut().is_some_and(|stopping| stopping.advance(now, &self.group, is_linked()))
            {
                self.clients.cores.stop();
                return Ok(None);
            }
        }
    }

    /// Closes all connections without a goodbye, and lets the disk finish what it has begun.
    pub(crate) fn abandon(self) {
        let Node { sockets, mut clients, mut group, context, .. } = self;
        drop(sockets);
        clients.cores.stop();
        while !group.disk.is_idle() {
            std::thread::sleep(PULSE);
            group.disk.reap();
            let events = context.inbox.take();
            events.iter().filter(|event| matches!(event, Event::Disk(_))).for_each(|_| group.disk.ended());
        }
    }

    /// All that happened since the last turn goes into the group, and what that asks for is carried out. Safety rests
    /// on this order. Returns the time of the turn.
    fn turn(&mut self) -> io::Result<Time> {
        // The inbox before the clock: a renewal counts from a time after it arrived.
        let events = self.context.inbox.take();
        let now = clock::now();
        self.context.metrics.turns.one();
        self.timer.begin(now);
        self.group.begin_turn();
        events.into_iter().for_each(|event| self.take_event(event, now));
        self.timer.did(Work::Inbox);
        self.sockets.close_lapsed(now);
        // Sockets before expiry: what has arrived must count before anything expires, and after every sleep, because
        // the sleep may have been a long pause of the whole process.
        self.serve_sockets(now)?;
        self.timer.did(Work::Receive);
        // Nothing of this turn leaves a directory that must not be used.
        if self.cluster.rejection.is_some() {
            return Ok(now);
        }
        self.take_congestion(now);
        self.cluster.peers.act(now, &mut self.sockets);
        self.start_group_if_ready(now);
        self.fitness.report(now, &mut self.sockets, &mut self.cluster, &mut self.group);
        self.watch_files(now);
        self.compare_settings(now);
        self.share_health(now);
        self.timer.did(Work::Upkeep);
        self.group.finish_turn(now);
        self.carry_out(now);
        self.timer.did(Work::Propose);
        // Disks and peers have their work. The answers come next, and background work last.
        self.group.step(now, Shard::answer_committed);
        self.clients.follow_access(now, &mut self.sockets, &self.group);
        if self.clients.is_asked_for_health() {
            self.clients.tell_health(&self.health(now), &self.sockets, &mut self.group);
        }
        self.timer.did(Work::Apply);
        self.finish(now, Work::Send);
        self.group.step(now, Shard::feed_watches);
        self.finish(now, Work::Watches);
        self.group.step(now, Shard::work_in_background);
        self.finish(now, Work::Snapshot);
        self.follow_members(now);
        self.cluster.share_tokens(now, &mut self.sockets, &self.group);
        self.follow_leader(now);
        self.take_closed(now);
        if let Some(links) = self.cluster.peers.take_news(self.sockets.guard().mode()) {
            self.clients.links = links;
            self.group.history.set_peers(self.cluster.keepers(&self.sockets));
            // Whoever has stopped one node asks at once whether the next may follow.
            self.next_report = now;
            self.context.settings.due = now;
        }
        self.clients.admit(now, &mut self.sockets, &mut self.group);
        self.clients.cores.watch(now);
        self.publish(now);
        self.timer.did(Work::Upkeep);
        self.timer.end(&self.context.metrics.turn_times);
        Ok(now)
    }

    /// Ends a part of the turn with the actions that it has left.
    fn finish(&mut self, now: Time, work: Work) {
        if self.group.has_actions() {
            self.carry_out(now);
        }
        self.timer.did(work);
    }

    /// Does what the group asks for.
    fn carry_out(&mut self, now: Time) {
        self.group.carry_out(now, |group, actions| {
            // Peers before the disk: a follower's disk is a round trip further away than this node's. Both work while
            // the answers are encoded.
            self.cluster.carry_out(actions, group.id, &mut self.sockets);
            group.start_disk(actions);
            self.clients.carry_out(actions, now, &mut self.sockets, group);
            actions
                .pins
                .drain(..)
                .for_each(|(shard, message)| self.context.siblings.offer(shard, Event::Pins(message)));
        });
    }

    /// Sleeps until a socket is ready, something is in the inbox or something is due. A step of the
    /// disk that leads only to its next step does not end the sleep.
    fn sleep(&mut self) -> io::Result<()> {
        let Context { inbox, heartbeat, spin, .. } = &self.context;
        let spins_until = clock::now() + *spin;
        let enough = self.group.shard().map_or(1, Shard::commands_awaited);
        loop {
            let now = clock::now();
            heartbeat.beat(now);
            self.fitness.beat(now);
            let deadline = self.next_deadline();
            let has_work = self.sockets.has_work() || self.clients.has_work();
            let sleeps = !has_work && now >= spins_until && inbox.may_sleep(enough);
            let is_ready =
                self.sockets.poll(if sleeps { deadline.since(now).min(PULSE) } else { Duration::ZERO })?;
            inbox.woke();
            self.group.disk.reap();
            if has_work || is_ready || !inbox.is_empty() || clock::now() >= deadline {
                return Ok(());
            }
        }
    }

    fn next_deadline(&self) -> Time {
        let stop = self.stopping.map_or(Time::FAR, Stopping::deadline);
        let cluster =
            self.cluster.next_deadline(&self.group).min(self.context.settings.due).min(self.next_report);
        let clients = self.clients.next_deadline().min(self.sockets.next_deadline());
        self.group.next_deadline().min(cluster).min(clients).min(stop)
    }

    fn take_event(&mut self, event: Event, now: Time) {
        match event {
            Event::Disk(done) => {
                self.group.disk.ended();
                self.group.disk.screen(now, done).into_iter().for_each(|done| self.take_done(done, now));
            }
            Event::Clients(mut news) => {
                // What this core has said of congestion comes before the answer to it.
                self.take_congestion(now);
                self.clients.take(&mut news, now, &mut self.sockets, &mut self.group);
            }
            // Whoever asked may have given up.
            Event::Status(reply) => drop(reply.send(self.report(now))),
            Event::Read(asked, reply) => {
                let (caller, query) = *asked;
                self.group.read(now, caller, query, reply);
            }
            Event::Survey(query, reply) => {
                if let Some(answer) = self.group.shard().and_then(|shard| shard.survey(now, &query)) {
                    drop(reply.send(answer));
                }
            }
            Event::Pins(message) => self.group.handle(now, Input::Pins(message)),
            Event::Searched(conn, id, reply) => self.group.reply(conn, id, *reply),
            Event::ForKeeper(peer, body) => self.cluster.tell_keeper(peer, &body, &mut self.sockets),
            Event::Resolved { address, result } => self.cluster.peers.on_resolved(&address, result, now),
            Event::Handshakes(all) => {
                for finished in all {
                    if let Some(ended) = self.sockets.take_back(finished, now) {
                        self.cluster.on_handshake(ended, now, &mut self.sockets, &self.group);
                    }
                }
            }
            // It has ended the sleep. `close_lapsed` follows.
            Event::Withdrawn => {}
            Event::Stop => {
                tracing::info!("stopping");
                self.sockets.stop_listening();
                let is_linked = !self.cluster.peers.linked().is_empty();
                let begin = || Stopping::begin(now, &mut self.group, is_linked, self.context.election_min);
                self.stopping.get_or_insert_with(begin);
            }
        }
    }

    fn take_done(&mut self, Done { owner, id, result }: Done, now: Time) {
        match owner {
            Owner::Shard => self.group.handle(now, Input::Disk { id, result }),
            Owner::Boot => {
                self.cluster.on_boot_written(result, now, &mut self.sockets, &mut self.group);
                self.start_group_if_ready(now);
            }
        }
    }

    /// Stops the writes while the probe finds that files are lost.
    fn watch_files(&mut self, now: Time) {
        let snapshot = self.group.shard().and_then(|shard| shard.wal().snapshot());
        self.group.disk.keep_open(self.group.id, snapshot.map(|id| id.last));
        if now < self.followed_probe + FOLLOW_PROBE_EVERY {
            return;
        }
        self.followed_probe = now;
        let found = self.context.disk_probe.follow(self.group.shard().map(Shard::wal));
        if let Some((id, file)) = snapshot.zip(found.truncated) {
            let fault = DiskFault::Io { file, op: "checking the length", errno: libc::EIO };
            self.group.handle(now, Input::SnapshotDamaged { id: id.into(), fault: fault.into() });
        }
        self.group.disk.follow_probe(found.intact_at).into_iter().for_each(|done| self.take_done(done, now));
    }

    /// Serves what the sleep found ready. After a pause of this process it polls as often as it needs to read all that
    /// arrived, so that no renewal that is already here is taken for silence.
    fn serve_sockets(&mut self, now: Time) -> io::Result<()> {
        let polls = if now.since(self.polled) > PAUSE { POLLS_AFTER_PAUSE_MAX } else { 1 };
        for poll in 1..=polls {
            while let Some(arrival) = self.sockets.next_arrival(now, &mut self.news) {
                match arrival {
                    Arrival::Requests => self.take_news(now),
                    Arrival::Frames(id, chunk) => self.take_frames(id, chunk, now),
                    Arrival::Dialled(id, node, result) => {
                        self.cluster.on_dialled(id, node, result, now, &mut self.sockets, &self.group)
                    }
                }
            }
            let more = self.sockets.end_poll(now, &mut self.news);
            self.take_news(now);
            // What the sleep found may be older than the pause.
            if poll == polls || (poll > 1 && !more) {
                break;
            }
            self.sockets.poll(Duration::ZERO)?;
        }
        // What was written meanwhile is synced now, not after this turn.
        self.group.disk.reap();
        self.polled = clock::now();
        Ok(())
    }

    fn take_news(&mut self, now: Time) {
        self.clients.take(&mut self.news, now, &mut self.sockets, &mut self.group);
    }

    fn take_congestion(&mut self, now: Time) {
        self.sockets.report_congestion(&mut self.news);
        self.take_news(now);
    }

    /// Works through the whole frames of a peer, or of somebody who is not let in yet. Whatever breaks the protocol
    /// gets an answer that says so and a closed connection.
    fn take_frames(&mut self, id: ConnId, chunk: Chunk, now: Time) {
        let mut frames = Frames::new(chunk.bytes());
        let mut held_back = false;
        while let Some(role) = self.sockets.get(id).map(|conn| conn.role) {
            // One that waits is read on, so that its end is noticed, unless it sends more than its hello.
            if role == Role::Waiting && frames.consumed() < chunk.bytes().len() {
                held_back = true;
                break;
            }
            match frames.next_frame() {
                Ok(Some(frame)) => self.take_frame(id, &frame, now),
                Ok(None) => break,
                Err(error) => {
                    let text = if chunk.bytes().starts_with(b"HTTP/") {
                        IN_HTTP
                            .hint("in `peers`, use the port of `listen`, which is the admin port minus 100")
                    } else {
                        error.to_string().into()
                    };
                    if let Role::Dialled(node) = role {
                        self.cluster.peers.on_refused(node, &text, now);
                    }
                    self.sockets.protocol_error(id, text.to_string());
                    break;
                }
            }
        }
        let consumed = frames.consumed();
        if self.sockets.get(id).is_some_and(|conn| conn.role == Role::New) {
            self.sockets.bound_unfinished(id, chunk.bytes().len() - consumed);
        }
        self.sockets.give_back(id, chunk, consumed, held_back);
    }

    fn take_frame(&mut self, id: ConnId, frame: &Frame<'_>, now: Time) {
        let Node { sockets, clients, cluster, group, .. } = self;
        let Some(role) = sockets.get(id).filter(|conn| !conn.is_closing()).map(|conn| conn.role) else {
            return;
        };
        match (role, frame.kind) {
            (Role::PeerIn(node) | Role::PeerOut(node), Kind::Peer) => {
                cluster.receive(id, node, frame, now, sockets, group)
            }
            (Role::New, Kind::ClientHello) => {
                clients.on_hello(id, frame, cluster.followed(sockets, group), now, sockets)
            }
            (Role::New, Kind::PeerHello) => cluster.on_hello(id, frame, now, sockets, group),
            (Role::New, _) => {
                sockets.refuse(id, RefusedReason::Malformed, "the first frame must be a hello".to_owned())
            }
            (Role::Dialled(node), Kind::PeerHello) => {
                cluster.on_answer(id, node, frame, now, sockets, group);
                // At once, or the messages behind the answer would be lost.
                self.start_group_if_ready(now);
            }
            (Role::Dialled(node) | Role::PeerIn(node), Kind::HelloRefused) => {
                cluster.on_refused(id, node, frame, now, sockets)
            }
            (role, kind) => {
                sockets.protocol_error(id, format!("unexpected {kind:?} frame on this connection ({role:?})"))
            }
        }
    }

    /// Tells the parts what was closed during this turn.
    fn take_closed(&mut self, now: Time) {
        for (conn, role) in self.sockets.take_closed() {
            match role {
                Role::Client => {
                    self.clients.on_closed(conn);
                    self.group.handle(now, Input::ConnClosed { conn });
                }
                Role::Waiting => self.clients.on_closed(conn),
                Role::Relay(other) => self.sockets.end_relay(other),
                _ => self.cluster.on_closed(conn, role, now, &mut self.sockets, &mut self.group),
            }
        }
    }

    fn start_group_if_ready(&mut self, now: Time) {
        if !self.cluster.start_if_ready(now, &mut self.sockets, &mut self.group) {
            return;
        }
        let identity = self.cluster.members.cluster_identity();
        tracing::info!(cluster = %identity, "this node is participating in the cluster");
        self.clients.on_formed(identity);
        if let Some(key) = self.context.signing_key.take() {
            let signer = signing::signer(key, identity);
            self.sockets.signer.get_or_init(|| signer);
        }
        self.clients.identify_all(now, &self.sockets, &mut self.group);
        self.clients.follow_access(now, &mut self.sockets, &self.group);
        self.follow_members(now);
    }

    fn follow_members(&mut self, now: Time) {
        self.clients.follow_members(&self.group);
        if let Some(members) = self.cluster.follow_members(now, &mut self.sockets, &mut self.group)
            && let Some(own) = members.iter().find(|member| member.node == self.group.node())
        {
            let (node, address) = (own.node, node_address(&own.address, self.group.id));
            let address = address.unwrap_or_else(|| own.address.clone());
            self.sockets.guard().serve(Place { node, address, has_peers: members.len() > 1 });
        }
    }

    /// Renews the overview after a change of leader. The old overview could call a cluster down that already serves.
    fn follow_leader(&mut self, now: Time) {
        let leadership =
            self.group.shard().map_or((None, false), |shard| (shard.leader(), shard.is_serving()));
        self.cluster.kin.follow_leader(now, leadership.0);
        if std::mem::replace(&mut self.leadership, leadership) != leadership {
            self.next_report = now;
        }
    }

    /// States what others count, now and then: no turn pays for it.
    fn publish(&mut self, now: Time) {
        if now < self.published + PUBLISH_EVERY {
            return;
        }
        self.published = now;
        let metrics = &self.context.metrics;
        // A standby may be closed, and the queue not know it yet.
        metrics.connections.set(self.sockets.len().saturating_sub(self.clients.standbys()) as u64);
        metrics.standbys.set(self.clients.standbys() as u64);
        metrics.relays.set(self.sockets.relays() as u64);
        metrics.plain_clients.set(self.sockets.plain_clients() as u64);
        metrics.in_line.set(self.clients.queued() as u64);
        self.group.publish(now, metrics);
    }

    fn compare_settings(&mut self, now: Time) {
        let Node { sockets, clients, cluster, group, context, .. } = self;
        if context.settings.is_due(now, sockets.guard()) {
            clients.differences = context.settings.exchange(now, clients.capacity(), sockets, cluster, group);
            context.metrics.settings_differences.set(clients.differences.len() as u64);
        }
    }

    /// Sends this node's problems to all members. A leader also sends its overview.
    fn share_health(&mut self, now: Time) {
        if now < self.next_report && !self.group.shard().is_some_and(Shard::is_report_due) {
            return;
        }
        self.next_report = now + REPORT_SOON;
        self.cluster.peers.measure_loss(now, &self.sockets);
        let of_host = self.host_problems(now);
        let Some((report, meters)) = self.group.report_health(now, of_host) else { return };
        let followed = self.leadership.0.filter(|leader| *leader != self.group.node());
        self.cluster.tell_health(now, self.group.id, &report, followed, &mut self.sockets);
        self.cluster.tell_meters(self.group.id, &meters, &mut self.sockets);
        let is_current = report.problems.iter().all(|it| it.severity != Severity::NotReady);
        let current = self.group.shard().filter(|_| is_current);
        self.siblings.compare(now, self.group.id, current, &self.context.siblings);
        let address = |&peer| Some((peer, self.sockets.get(self.cluster.peers.conn(peer)?)?.remote));
        self.context.redial.follow(report.reaches.iter().filter_map(address));
        self.journal.note(now, report.problems, self.group.node(), self.group.dir());
        let Some(overview) = self.group.shard().and_then(Shard::overview) else { return };
        if overview.leader == Some(self.group.node()) {
            self.cluster.tell_overview(self.group.id, overview, &mut self.sockets);
        }
        if overview.verdict() == HealthStatus::Healthy && report.reaches.len() + 1 >= overview.members.len() {
            self.next_report = now + REPORT_EVERY;
        }
    }

    /// The problems that the shard cannot see.
    fn host_problems(&self, now: Time) -> Vec<Problem> {
        let (node, shard) = (self.group.node(), self.group.shard());
        let mut all = health::access_problems(node, shard, self.sockets.guard(), now);
        // New clients need the leader. They can do without any other node.
        let when_full =
            if shard.is_some_and(Shard::is_leading) { Severity::Refusing } else { Severity::Warning };
        let troubles = [
            self.context.pending.get().map(|why| (Severity::NotReady, Reason::Starting.because(why))),
            self.clients.limit_warning().map(|it| (when_full, it)),
        ];
        all.extend(troubles.into_iter().flatten().map(|(severity, it)| health::own(node, severity, it)));
        all.extend(self.clients.host_status(&self.sockets, &self.group).problems(node));
        all.extend(self.cluster.problems(now, &self.group));
        all.extend(self.context.disk_probe.problems(now, node, shard));
        all.extend(self.context.redial.problems(node));
        all.extend(crate::http::problem(node, &self.context.http_overflow));
        all.extend(self.siblings.problems(now, node, &self.context.siblings));
        let own = self.context.siblings.iter().find(|core| core.shard == self.group.id);
        if let Some((workload, core)) = shard.and_then(|it| it.workload(now)).zip(own) {
            all.extend(core.findings().complete(workload).problems());
        }
        if let Some(shard) = shard.filter(|it| it.is_leading()) {
            all.extend(health::successor_problems(shard, self.clients.count(), self.sockets.guard(), now));
        }
        all
    }

    fn health(&self, now: Time) -> Health {
        match self.group.shard() {
            Some(shard) => shard.health_with(now, self.host_problems(now)),
            None => {
                health::forming(self.group.node(), self.host_problems(now), &self.cluster.members.missing())
            }
        }
    }

    fn report(&self, now: Time) -> Report {
        Report {
            status: self.group.status(),
            health: self.health(now),
            overview: self.group.shard().and_then(Shard::overview).cloned(),
            date_ms: self.group.shard().and_then(|shard| shard.date_ms(now)),
            host: self.clients.host_status(&self.sockets, &self.group),
            missing: self.cluster.members.missing(),
            formed: self.cluster.members.is_formed(),
            serving: self.group.shard().is_some_and(Shard::is_serving),
            linked: self.cluster.peers.linked(),
        }
    }
}
