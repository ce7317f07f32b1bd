//! A second world: two to four real shards of one node each, and clients and proxies that route among them. Shards
//! never talk to each other, so all that is new lies in the clients: sessions with parts, and what is merged from all shards.
//!
//! One shard of each run is *spared* all faults. A *loyal* client uses only that one, and must not notice the rest.

mod apps;
mod groups;
mod judge;
mod proxies;
mod ways;

use core::time::Duration;

use palisade_client_core::CoreConfig;
use palisade_types::{Key, Mutants, Rng, Selector, ShardId, Time, shard_of};

use crate::check::locks::LocksCheck;
use crate::check::sessions::SessionsCheck;
use crate::check::watches::Committed;
use crate::check::{Checked, Violation};
use crate::clients::subscriber::{Subscriber, WatchCounts};
use crate::environment::dates::Dates;
use crate::runs::report::Report;
use crate::runs::trace::{Story, Trace};
use crate::workloads::writers::Writers;
use apps::{App, Kind};
use groups::Group;
use proxies::{PROXIES, Proxies};
use ways::{Peer, Ways};

const STEP: Duration = Duration::from_millis(5);
/// Faults strike between these. Before that, only shard 0 may be down.
const STORM_BEGINS: Time = Time::from_millis(4_000);
const STORM_ENDS: Time = Time::from_millis(44_000);
/// From here on clients keep what they have …
const REST_BEGINS: Time = Time::from_millis(56_000);
/// … and from here on they have closed their sessions.
const CLOSE: Time = Time::from_millis(64_000);
const END: Time = Time::from_millis(76_000);
/// In some runs the cluster is replaced at the end, and all must have found the new one by this time.
const LAST: Time = Time::from_millis(100_000);
/// The loyal client's claims and the loyal caller's calls are answered within this.
const PROMPT: Duration = Duration::from_millis(100);
const KEYS_PER_SHARD: usize = 3;
const FIRST_PORT: u16 = 7_000;

pub(crate) struct Sharded {
    now: Time,
    rng: Rng,
    mutants: Mutants,
    groups: Vec<Group>,
    /// The wall clock of the one node.
    dates: Dates,
    spared: ShardId,
    /// Those of each shard. The first of the spared shard is the loyal client's alone.
    keys: Vec<Vec<Key>>,
    apps: Vec<App>,
    ways: Ways,
    proxies: Proxies,
    /// An application with one watch of all keys, and a proxy with several.
    watchers: [Subscriber; 2],
    watch_counts: WatchCounts,
    /// The committed log of each shard.
    logs: Vec<Committed>,
    /// Those of each shard, in the runs that have guarded writes.
    writers: Vec<Writers>,
    locks: LocksCheck,
    sessions: SessionsCheck,
    trace: Trace,
    report: Report,
}

fn config() -> CoreConfig {
    CoreConfig::new(vec![format!("node:{FIRST_PORT}")])
}

/// So many names of a shard that begin alike.
fn names(stem: &str, shard: ShardId, shards: u32) -> impl Iterator<Item = Key> {
    let all = (0..).map(move |n| Key::new(&format!("{stem}{n}")).expect("a name"));
    all.filter(move |key| shard_of(key, shards) == shard)
}

impl Sharded {
    pub(crate) fn run(seed: u64, mutants: Mutants, story: Story) -> Result<Report, (Violation, Vec<String>)> {
        let mut world = Sharded::new(seed, mutants, story);
        world.play(seed).map_err(|violation| (violation, world.trace.story()))?;
        let WatchCounts { told, told_lasting, anew, resets, .. } = world.watch_counts;
        Ok(Report {
            seed,
            hash: world.trace.hash(),
            events: world.trace.events(),
            told,
            told_lasting,
            anew,
            resets,
            simulated: world.now.since(Time::ZERO),
            committed: world.groups.iter().map(|group| group.machine().index().0).sum(),
            grants: world.report.grants + world.locks.granted,
            expired: world.report.expired + world.sessions.expired,
            ..world.report
        })
    }

    fn new(seed: u64, mutants: Mutants, story: Story) -> Sharded {
        let mut rng = Rng::new(seed);
        let kinds = [Kind::Loyal, Kind::Stray, Kind::Roving, Kind::Roving, Kind::Roving, Kind::Roving];
        let named = [Selector::key("k1"), Selector::key("k4"), Selector::prefix("k")];
        let shared = named.map(|selector| selector.expect("a name")).into_iter().chain([Selector::Sessions]);
        Sharded {
            now: Time::ZERO,
            mutants,
            groups: Vec::new(),
            dates: Dates::draw(seed, 1, STEP, STORM_ENDS.since(Time::ZERO)),
            spared: ShardId(0),
            keys: Vec::new(),
            apps: kinds.into_iter().map(|kind| App::new(kind, mutants, &mut rng, Time::ZERO)).collect(),
            ways: Ways::default(),
            proxies: Proxies::new(mutants, &mut rng),
            watchers: [vec![Selector::Keys], shared.collect()].map(|all| Subscriber::new(all, rng.fork())),
            watch_counts: WatchCounts::default(),
            logs: Vec::new(),
            writers: Vec::new(),
            locks: LocksCheck::default(),
            sessions: SessionsCheck::default(),
            trace: Trace::new(story),
            report: Report::default(),
            rng,
        }
    }

    fn play(&mut self, seed: u64) -> Checked {
        let shards = self.rng.between(2, 4) as u32;
        self.form(shards);
        if seed % 10 >= 5 {
            let writers = |(shard, keys): (_, &Vec<Key>)| {
                Writers::new(seed, ShardId(shard), &format!("{{{}}}", keys[0]))
            };
            self.writers = (0..).zip(&self.keys).map(writers).collect();
        }
        if self.spared != ShardId(0) && self.rng.per_mille(400) {
            self.report.probed += 1;
            let until = STORM_BEGINS + Duration::from_millis(self.rng.below(5_000));
            match self.rng.per_mille(500) {
                true => self.restart(ShardId(0), until),
                false => self.groups[0].stands_until = until,
            }
        }
        (0..self.watchers.len()).for_each(|at| self.restart_watcher(at));
        self.run_until(END)?;
        self.judge_end()?;
        if self.rng.per_mille(300) {
            self.replace();
            self.run_until(LAST)?;
            self.judge_replacement()?;
        }
        Ok(())
    }

    /// A new cluster listens at the ports.
    fn form(&mut self, shards: u32) {
        let all = || (0..shards).map(ShardId);
        let format = |shard| Group::format(shard, shards, self.mutants, self.rng.next_u64(), self.now);
        self.groups = all().map(format).collect();
        self.logs = self.groups.iter().map(Group::empty_log).collect();
        self.spared = ShardId(self.rng.below(shards.into()) as u32);
        self.keys = all().map(|shard| names("k", shard, shards).take(KEYS_PER_SHARD).collect()).collect();
        self.ways.shards = shards;
    }

    /// A cluster of one to four shards, but not as many, takes the place of the old one. All processes live on.
    fn replace(&mut self) {
        let shards = (self.shards() + self.rng.below(3) as u32) % 4 + 1;
        self.trace.line(|| format!("a cluster of {shards} shards replaces the old one"));
        self.ways.close(self.now, |_| true);
        self.form(shards);
        self.report.grants += std::mem::take(&mut self.locks).granted;
        self.report.expired += std::mem::take(&mut self.sessions).expired;
        for app in &mut self.apps {
            (app.was_served, app.kind) =
                if app.kind == Kind::Stray { (true, app.kind) } else { (false, Kind::Roving) };
        }
        self.proxies.all.iter_mut().for_each(|proxy| proxy.has_served = false);
        self.watchers.iter_mut().for_each(Subscriber::outdate);
    }

    fn shards(&self) -> u32 {
        self.groups.len() as u32
    }

    fn run_until(&mut self, end: Time) -> Checked {
        while self.now < end {
            self.now = self.now + STEP;
            self.trace.at(self.now);
            self.ways.tidy();
            match self.now {
                STORM_BEGINS => self.judge_start()?,
                CLOSE => self.judge_rest()?,
                now if (STORM_BEGINS..STORM_ENDS).contains(&now) && self.rng.per_mille(10) => self.strike(),
                _ => {}
            }
            (0..self.groups.len()).try_for_each(|shard| self.run_group(shard))?;
            (0..self.apps.len()).try_for_each(|app| self.run_app(app))?;
            (0..self.watchers.len()).try_for_each(|watcher| self.run_watcher(watcher))?;
            self.run_proxies()?;
        }
        Ok(())
    }

    /// One fault. Its length lies around the TTLs, so that sessions only just survive it, or only just do not.
    fn strike(&mut self) {
        let other = self.rng.between(1, u64::from(self.shards()) - 1) as u32;
        let shard = ShardId((self.spared.0 + other) % self.shards());
        let app = self.rng.between(1, self.apps.len() as u64 - 1) as usize;
        let peer = match self.rng.below(10) {
            0..3 => Peer::Watcher(self.rng.below(self.watchers.len() as u64) as usize),
            3..5 => Peer::Proxy(self.rng.below(PROXIES as u64) as usize),
            _ => Peer::App(app),
        };
        let length = Duration::from_millis(self.rng.between(100, 5_000));
        let until = (self.now + length).min(STORM_ENDS);
        let what = match self.rng.below(17) {
            0 => {
                self.restart(shard, until);
                "restarts the shard"
            }
            1 => {
                self.groups[shard.0 as usize].stands_until = until;
                "pauses the shard"
            }
            2 => {
                self.apps[app].stands_until = until;
                "pauses the client"
            }
            3 | 16 => {
                match peer {
                    Peer::App(_) if self.rng.per_mille(250) => self.restart_app(0),
                    Peer::App(at) => self.restart_app(at),
                    Peer::Watcher(at) => self.restart_watcher(at),
                    Peer::Proxy(at) => self.restart_proxy(at),
                }
                "kills that peer, or the loyal client"
            }
            4 | 5 => {
                self.evict(shard);
                "evicts a part"
            }
            6 => {
                self.ways.close(self.now, |conn| (conn.peer, conn.shard) == (peer, shard));
                "breaks the way"
            }
            7..=10 => {
                self.ways.slow(peer, shard, length / 5, until);
                "slows the way"
            }
            _ => {
                self.ways.cut(peer, shard, until);
                "cuts the way"
            }
        };
        self.report.strikes += 1;
        self.trace.line(|| format!("a fault {what} until {until}: shard {shard}, c{app}, {peer:?}"));
    }

    fn restart_app(&mut self, at: usize) {
        self.ways.close(self.now, |conn| conn.peer == Peer::App(at));
        self.writers.iter_mut().for_each(|writers| writers.forget(at));
        self.apps[at] = App::new(self.apps[at].kind, self.mutants, &mut self.rng, self.now);
    }

    fn restart_watcher(&mut self, at: usize) {
        self.ways.close(self.now, |conn| conn.peer == Peer::Watcher(at));
        self.watchers[at].kill();
        self.watchers[at].start(self.now, config(), self.mutants, &self.logs);
    }

    fn run_watcher(&mut self, at: usize) -> Checked {
        let (now, watcher) = (self.now, &mut self.watchers[at]);
        if watcher.is_proxy() && (STORM_BEGINS..STORM_ENDS).contains(&now) && watcher.rng.per_mille(4) {
            watcher.churn(now, &self.logs);
        }
        while let Some(event) = watcher.machine().and_then(|it| self.ways.drive(now, Peer::Watcher(at), it)) {
            self.trace.event(now, 4, &[at as u64, event.id.0]);
            self.trace.line(|| format!("w{at}/{} is told {:?}", event.id.0, event.news));
            watcher.on_event(&self.logs, event, &mut self.watch_counts)?;
        }
        // Watches that the new cluster has ended begin again. A single one needs a new process.
        match watcher.is_proxy() {
            true if now > END => watcher.resubscribe(now, &self.logs),
            false if !watcher.is_watching() => self.restart_watcher(at),
            _ => {}
        }
        Ok(())
    }
}
