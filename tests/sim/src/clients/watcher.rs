//! A [`Subscriber`] in the world of whole clusters: behind simulated connections, with a clock of its own.

use core::slice::from_ref;
use core::time::Duration;

use palisade_client_core::{Input, WatchError, WatchNews};
use palisade_types::{ConnId, Rng, Selector, Time};

use crate::check::Checked;
use crate::clients::subscriber::Subscriber;
use crate::environment::clock::{Clock, HolderClock};
use crate::runs::options::Options;
use crate::world::{ClientInput, Event, NodeInput, Phase, World};

/// The mean time between two deaths of a watcher.
const LIFE: Duration = Duration::from_secs(8);
/// So many of a proxy's watches come or go in that time.
const CHURN: u32 = 12;

/// A machine whose process watches. Seen from the network it is one more client.
pub struct Watcher {
    subscriber: Subscriber,
    life: u64,
    clock: HolderClock,
    wake: Time,
}

fn draw_selector(rng: &mut Rng) -> Selector {
    let named = |selector: Result<Selector, _>| selector.expect("a name");
    match rng.below(6) {
        0 => Selector::Sessions,
        1 => named(Selector::key("hot-0")),
        2 => named(Selector::prefix("hot-")),
        3 => named(Selector::prefix("cold-1")),
        _ => Selector::Keys,
    }
}

/// Some watch elections and ephemeral keys alone. Drawn apart from all else, so that a seed keeps its course
/// otherwise.
fn draw_other_selector(rng: &mut Rng) -> Option<Selector> {
    let named = |selector: Result<Selector, _>| Some(selector.expect("a name"));
    match rng.below(12) {
        0 | 1 => named(Selector::key(&format!("election-{}", rng.below(3)))),
        2 => named(Selector::prefix("election-")),
        3 => named(Selector::prefix("value-")),
        4 => named(Selector::key("value-0")),
        _ => None,
    }
}

impl Watcher {
    /// `others` is drawn from for what was added to the first kinds of watchers.
    pub(crate) fn new(index: usize, options: &Options, rng: &mut Rng, others: &mut Rng) -> Watcher {
        let mut rng = rng.fork();
        let watches = if index == 0 { options.workload.shared_watches.max(1) } else { 1 };
        let draw = |_| draw_other_selector(others).unwrap_or(draw_selector(&mut rng));
        let selectors = (0..watches).map(draw).collect();
        let clock = HolderClock::new(Clock::draw(&mut rng, options.client_clocks()));
        Watcher { subscriber: Subscriber::new(selectors, rng), life: 0, clock, wake: Time::FAR }
    }
}

/// Makes the first watcher a proxy, whose watches do not fit on one connection.
pub(crate) fn aim_at_sharing(options: &mut Options, rng: &mut Rng) {
    options.workload.watchers = options.workload.watchers.clamp(1, 3);
    options.workload.shared_watches = rng.between(3, 5) as usize;
    options.shard.watches_per_connection = rng.between(1, 4) as usize;
}

impl World {
    /// The place of a watcher among the clients' ends of the network, and the reverse.
    fn watcher_end(&self, watcher: usize) -> usize {
        self.clients.len() + watcher
    }

    pub(crate) fn as_watcher(&self, client: usize) -> Option<usize> {
        client.checked_sub(self.clients.len()).filter(|watcher| *watcher < self.watchers.len())
    }

    /// Starts a watcher's process.
    pub(crate) fn start_watcher(&mut self, watcher: usize) -> Checked {
        let (end, config) = (self.watcher_end(watcher), self.core_config());
        let w = &mut self.watchers[watcher];
        (w.life, w.wake) = (w.life + 1, Time::FAR);
        w.subscriber.start(w.clock.local(self.now), config, self.options.mutants, from_ref(&self.watched));
        self.trace.event(self.now, 20, &[end as u64, w.life]);
        self.trace.line(|| format!("w{watcher} starts as c{end}"));
        self.plan_watcher_step(watcher);
        self.after_watcher(watcher)
    }

    /// Restarts a watcher's process, if it runs.
    pub(crate) fn restart_watcher(&mut self, watcher: usize) -> Checked {
        let subscriber = &mut self.watchers[watcher].subscriber;
        if subscriber.machine().is_none() {
            return Ok(());
        }
        subscriber.kill();
        self.hang_up_all(self.watcher_end(watcher), false);
        self.start_watcher(watcher)
    }

    fn plan_watcher_step(&mut self, watcher: usize) {
        let (client, w) = (self.watcher_end(watcher), &mut self.watchers[watcher]);
        let mean = if w.subscriber.is_proxy() { LIFE / CHURN } else { LIFE };
        let gap = Duration::from_nanos(w.subscriber.rng.between(1, 2 * mean.as_nanos() as u64));
        self.queue.push(self.now + gap, Event::Step { client, life: w.life });
    }

    /// The process dies, or one of a proxy's watches comes or goes. In the calm all stay.
    pub(crate) fn watcher_step(&mut self, watcher: usize, life: u64) -> Checked {
        let (end, w) = (self.watcher_end(watcher), &mut self.watchers[watcher]);
        if self.phase != Phase::Storm || w.life != life {
            return Ok(());
        }
        if w.subscriber.is_proxy() && w.subscriber.rng.below(CHURN.into()) > 0 {
            w.subscriber.churn(w.clock.local(self.now), from_ref(&self.watched));
            self.plan_watcher_step(watcher);
            return self.after_watcher(watcher);
        }
        w.subscriber.kill();
        w.life += 1;
        let down = Duration::from_millis(w.subscriber.rng.between(10, 6_000));
        let silent = w.subscriber.rng.per_mille(300);
        self.trace.line(|| format!("w{watcher} dies"));
        self.queue.push(self.now + down, Event::StartClient { client: end });
        self.hang_up_all(end, silent);
        Ok(())
    }

    pub(crate) fn watcher_wake(&mut self, watcher: usize, life: u64) -> Checked {
        let w = &mut self.watchers[watcher];
        let is_due = w.life == life && w.wake <= self.now;
        let Some(machine) = w.subscriber.machine().filter(|_| is_due) else { return Ok(()) };
        w.wake = Time::FAR;
        machine.handle(w.clock.local(self.now), Input::Tick);
        self.after_watcher(watcher)
    }

    pub(crate) fn watcher_input(&mut self, watcher: usize, input: ClientInput) -> Checked {
        let w = &mut self.watchers[watcher];
        let Some(machine) = w.subscriber.machine() else { return Ok(()) };
        self.links.deliver(machine, w.clock.local(self.now), input);
        self.after_watcher(watcher)
    }

    fn after_watcher(&mut self, watcher: usize) -> Checked {
        let w = &self.watchers[watcher];
        let (process, local) = ((self.watcher_end(watcher), w.life), w.clock.local(self.now));
        while let Some(event) =
            self.next_event(process, local, |world| world.watchers[watcher].subscriber.machine())?
        {
            self.trace.line(|| format!("w{watcher}/{} is told {:?}", event.id.0, event.news));
            match &event.news {
                // What a tenant may see keeps changing. Its pushes are judged where the node sends them.
                WatchNews::Item(_) | WatchNews::Note(_) if self.is_tenant_watcher(watcher) => continue,
                WatchNews::Failed(WatchError::Refused(refusal))
                    if refusal.is_not_allowed() && self.is_tenant_watcher(watcher) =>
                {
                    return self.watcher_step(watcher, process.1);
                }
                WatchNews::Note(item) => {
                    self.note_counts.listed += u64::from(item.event.is_present);
                    self.note_counts.told += u64::from(!item.event.is_present);
                    self.note_counts.coalesced += u64::from(item.coalesced);
                }
                _ => {}
            }
            self.watchers[watcher].subscriber.on_event(
                from_ref(&self.watched),
                event,
                &mut self.watch_counts,
            )?;
        }
        let w = &mut self.watchers[watcher];
        if let Some(next) =
            w.subscriber.machine().map(|it| it.next_deadline()).filter(|next| *next < Time::FAR)
        {
            let (at, due) = (w.clock.wakes(self.now, next), w.wake);
            self.watchers[watcher].wake = self.wake_at(process, at, due);
        }
        Ok(())
    }

    /// Now and then a watcher's connection takes no more for a while.
    pub(crate) fn congest(&mut self, node: usize, conn: ConnId) {
        let client = self.links.get(conn).client;
        let Some(watcher) = self.as_watcher(client).filter(|_| self.phase == Phase::Storm) else { return };
        let rng = &mut self.watchers[watcher].subscriber.rng;
        if !rng.per_mille(20) {
            return;
        }
        let length = Duration::from_millis(rng.between(10, 8_000));
        let input = |on| NodeInput::Congested { conn, on };
        self.queue.push(self.now, Event::Node { node, life: 0, input: input(true) });
        self.queue.push(self.now + length, Event::Node { node, life: 0, input: input(false) });
    }

    /// The run is over: everybody was told everything.
    pub(crate) fn finish_watchers(&self) -> Checked {
        (0..self.watchers.len())
            .filter(|w| !self.is_tenant_watcher(*w))
            .try_for_each(|w| self.watchers[w].subscriber.finish(from_ref(&self.watched)))
    }
}
