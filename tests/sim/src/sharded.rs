//! A second world: two to four real shards of one node each, and clients that route among them. Shards never talk to each
//! other, so all that is new lies in the clients: sessions with parts, and what is merged from all shards.
//!
//! One shard of each run is *spared* all faults. A *loyal* client uses only that one, and must not notice the rest.

mod apps;
mod groups;
mod judge;
mod ways;

use core::time::Duration;

use palisade_client_core::{CoreConfig, Watch, WatchAction, WatchFrom, WatchItem};
use palisade_types::{AnyEvent, Key, Mutants, Rng, Selector, ShardId, Time, shard_of};

use crate::check::locks::LocksCheck;
use crate::check::sessions::SessionsCheck;
use crate::check::view::View;
use crate::check::{Checked, Violation};
use crate::report::Report;
use crate::trace::{Story, Trace};
use apps::{App, Kind};
use groups::Group;
use ways::{Peer, Ways};

const STEP: Duration = Duration::from_millis(5);
/// Faults strike between these. The loyal client has met the cluster before, for which it needs shard 0.
const STORM_BEGINS: Time = Time::from_millis(4_000);
const STORM_ENDS: Time = Time::from_millis(44_000);
/// From here on clients keep what they have …
const REST_BEGINS: Time = Time::from_millis(56_000);
/// … and from here on they have closed their sessions.
const CLOSE: Time = Time::from_millis(64_000);
const END: Time = Time::from_millis(76_000);
const KEYS_PER_SHARD: usize = 3;
const FIRST_PORT: u16 = 7_000;

pub(crate) struct Sharded {
    now: Time,
    rng: Rng,
    mutants: Mutants,
    groups: Vec<Group>,
    spared: ShardId,
    /// Those of each shard. The first of the spared shard is the loyal client's alone.
    keys: Vec<Vec<Key>>,
    apps: Vec<App>,
    ways: Ways,
    /// One watch of all keys, and what it has been told.
    watch: Watch,
    view: View,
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
        while world.now < END {
            world.step().map_err(|violation| (violation, world.trace.story()))?;
        }
        Ok(Report {
            seed,
            hash: world.trace.hash(),
            events: world.trace.events(),
            simulated: END.since(Time::ZERO),
            committed: world.groups.iter().map(|group| group.machine().applied().0).sum(),
            grants: world.locks.granted,
            expired: world.sessions.expired,
            ..world.report
        })
    }

    fn new(seed: u64, mutants: Mutants, story: Story) -> Sharded {
        let mut rng = Rng::new(seed);
        let shards = rng.between(2, 4) as u32;
        let all = || (0..shards).map(ShardId);
        let mut watch = Watch::new(config(), Selector::Keys, WatchFrom::Present, rng.next_u64(), Time::ZERO)
            .expect("an endpoint");
        watch.set_mutants(mutants);
        let kinds = [Kind::Loyal, Kind::Stray, Kind::Roving, Kind::Roving, Kind::Roving, Kind::Roving];
        Sharded {
            now: Time::ZERO,
            mutants,
            groups: all().map(|shard| Group::format(shard, shards, mutants, rng.next_u64())).collect(),
            spared: ShardId(rng.below(shards.into()) as u32),
            keys: all().map(|shard| names("k", shard, shards).take(KEYS_PER_SHARD).collect()).collect(),
            apps: kinds.into_iter().map(|kind| App::new(kind, mutants, &mut rng, Time::ZERO)).collect(),
            ways: Ways::default(),
            watch,
            view: View::default(),
            locks: LocksCheck::default(),
            sessions: SessionsCheck::default(),
            trace: Trace::new(story),
            report: Report::default(),
            rng,
        }
    }

    fn shards(&self) -> u32 {
        self.groups.len() as u32
    }

    fn step(&mut self) -> Checked {
        self.now = self.now + STEP;
        self.trace.at(self.now);
        if (STORM_BEGINS..STORM_ENDS).contains(&self.now) && self.rng.per_mille(8) {
            self.strike();
        }
        (0..self.groups.len()).try_for_each(|shard| self.run_group(shard))?;
        (0..self.apps.len()).try_for_each(|app| self.run_app(app))?;
        self.run_watch()?;
        match self.now {
            CLOSE => self.judge_rest(),
            END => self.judge_end(),
            _ => Ok(()),
        }
    }

    /// One fault. Its length lies around the TTLs, so that sessions only just survive it, or only just do not.
    fn strike(&mut self) {
        let other = self.rng.between(1, u64::from(self.shards()) - 1) as u32;
        let shard = ShardId((self.spared.0 + other) % self.shards());
        let app = self.rng.between(1, self.apps.len() as u64 - 1) as usize;
        let peer = if self.rng.per_mille(250) { Peer::Watch } else { Peer::App(app) };
        let length = Duration::from_millis(self.rng.between(100, 5_000));
        let until = (self.now + length).min(STORM_ENDS);
        let what = match self.rng.below(16) {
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
            3 => {
                self.ways.close(self.now, |conn| conn.peer == Peer::App(app));
                self.apps[app] = App::new(self.apps[app].kind, self.mutants, &mut self.rng, self.now);
                "kills the client"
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

    fn run_watch(&mut self) -> Checked {
        while let Some(arrival) = self.ways.for_client(self.now, Peer::Watch) {
            self.watch.handle(self.now, arrival.input());
        }
        if self.watch.next_deadline() <= self.now {
            self.watch.handle(self.now, palisade_client_core::Input::Tick);
        }
        while let Some(action) = self.watch.poll_action() {
            match action {
                WatchAction::Dial { link, endpoint } => {
                    self.ways.dial(self.now, Peer::Watch, link, &endpoint)
                }
                WatchAction::Hangup { link } => self.ways.hang_up(self.now, Peer::Watch, link),
                WatchAction::Send { link, bytes } => self.ways.send(self.now, Peer::Watch, link, bytes),
                WatchAction::Item(WatchItem::Listing(why)) => {
                    self.trace.line(|| format!("the watch lists anew: {why:?}"));
                    self.report.anew += 1;
                    self.view = View::default();
                }
                WatchAction::Item(WatchItem::Row(event) | WatchItem::Change { event, .. }) => {
                    self.report.told += 1;
                    self.view.learn(&AnyEvent::Plain(event));
                }
                WatchAction::Failed(error) => return Err(Violation::new("W6", error.to_string())),
                WatchAction::Item(_) | WatchAction::Note(_) | WatchAction::LinkDown { .. } => {}
            }
        }
        Ok(())
    }
}
