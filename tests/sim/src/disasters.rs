//! Disasters: a cluster loses all volumes, is rolled back, resumes from a copy of its memory, or is restored, and no
//! number may repeat. The checkers of whole clusters assume one history, so this is a small world of its own.
//!
//! The clocks are as wrong as the guarantee allows (`docs/internals/leaps.md`).

mod client;
mod numbers;
mod recoveries;
mod replica;

use core::time::Duration;

use palisade_shard::Actions;
use palisade_types::time::millis;
use palisade_types::{Mutants, NodeId, Rng, Time};

use self::client::Client;
use self::numbers::Numbers;
use self::recoveries::{Backup, Capture};
use self::replica::{Arrival, Replica};
use crate::check::{Checked, Violation};
use crate::environment::dates::{DATE_MS, far_off};
use crate::runs::report::Report;
use crate::runs::trace::{Story, Trace};

const STEP: Duration = Duration::from_millis(5);
const DISASTERS: usize = 6;
const SHARDS_MAX: u32 = 4;
/// A right clock is off by at most this.
const ERROR_MS: u64 = 400;
/// After a disaster or a fault, every client gets every kind of number within this.
const SERVED_WITHIN: Duration = Duration::from_secs(20);

/// What has happened in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DisasterCounts {
    pub losses: u64,
    pub rollbacks: u64,
    pub resumes: u64,
    pub resumed_in_transfer: u64,
    pub restores: u64,
    pub restores_into_more_shards: u64,
    /// Of a backup that was taken after the majority's clocks had been ahead.
    pub restores_ahead: u64,
    /// Watches that started again because their cursor was exactly one revision ahead of the copy.
    pub cursors_one_ahead: u64,
    /// Watches that continued at another node.
    pub moved_watches: u64,
}

/// Whether the numbers are ahead of the date, because a majority's clocks have been.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lead {
    None,
    /// Only a restore keeps them rising.
    Unrecorded,
    /// A restore has recorded the lead. Only empty volumes lose it.
    Recorded,
}

pub(crate) struct Disasters {
    now: Time,
    rng: Rng,
    mutants: Mutants,
    /// For each shard, the replica of each node.
    groups: Vec<Vec<Replica>>,
    /// One for each shard.
    clients: Vec<Client>,
    /// How far each node's wall clock is ahead.
    errors_ms: Vec<i64>,
    /// The one node whose clock may be far off.
    odd: Option<usize>,
    /// Each node does nothing until then.
    stands_until: Vec<Time>,
    lead: Lead,
    copies: Vec<Capture>,
    backups: Vec<Backup>,
    numbers: Numbers,
    last_unique: u64,
    trace: Trace,
    report: Report,
}

impl Disasters {
    pub(crate) fn run(seed: u64, mutants: Mutants, story: Story) -> Result<Report, (Violation, Vec<String>)> {
        let mut rng = Rng::new(seed);
        let nodes = [1, 3, 3, 3, 3, 5][rng.below(6) as usize];
        let mut world = Disasters {
            now: Time::ZERO,
            mutants,
            groups: Vec::new(),
            clients: Vec::new(),
            errors_ms: vec![0; nodes],
            odd: (nodes > 1).then(|| rng.below(nodes as u64) as usize),
            stands_until: vec![Time::ZERO; nodes],
            lead: Lead::None,
            copies: Vec::new(),
            backups: Vec::new(),
            numbers: Numbers::new(),
            last_unique: 0,
            trace: Trace::new(story),
            report: Report::default(),
            rng,
        };
        world.play().map_err(|violation| (violation, world.trace.story()))?;
        let (hash, events, simulated) =
            (world.trace.hash(), world.trace.events(), world.now.since(Time::ZERO));
        Ok(Report { seed, hash, events, simulated, ..world.report })
    }

    fn play(&mut self) -> Checked {
        self.set_clocks();
        let shards = self.rng.between(1, 3) as u32;
        self.format(shards);
        for _ in 0..DISASTERS {
            self.serve()?;
            if self.lead == Lead::None && self.rng.per_mille(80) {
                self.run_ahead()?;
            }
            for _ in 0..self.rng.between(1, 3) {
                self.disturb()?;
                self.save()?;
                self.pass_up_to(1_000)?;
            }
            self.strike();
        }
        self.serve()
    }

    /// A number that no start, connection, request or ticket has had.
    fn unique(&mut self) -> u64 {
        self.last_unique += 1;
        self.last_unique
    }

    fn date_ms(&self) -> u64 {
        DATE_MS + millis(self.now.since(Time::ZERO))
    }

    fn set_clocks(&mut self) {
        for node in 0..self.errors_ms.len() {
            self.errors_ms[node] = match self.odd == Some(node) && self.rng.per_mille(700) {
                true => far_off(&mut self.rng),
                false => self.rng.below(2 * ERROR_MS) as i64 - ERROR_MS as i64,
            };
        }
        self.trace.line(|| format!("the clocks are ahead by {:?} ms", self.errors_ms));
    }

    fn runs(&self, node: usize) -> bool {
        self.now >= self.stands_until[node]
    }

    fn any_node(&mut self) -> usize {
        self.rng.below(self.errors_ms.len() as u64) as usize
    }

    /// The nodes that take themselves for the leader.
    fn leaders(&self, shard: usize) -> Vec<usize> {
        (0..self.errors_ms.len()).filter(|node| self.groups[shard][*node].shard.is_leading()).collect()
    }

    fn turn(&mut self, shard: usize, node: usize) -> Result<Actions, Violation> {
        let date_ms = self.date_ms().saturating_add_signed(self.errors_ms[node]);
        let (out, sent) = self.groups[shard][node].turn(date_ms);
        if let Some(stop) = &out.stop {
            return Err(Violation::new("R4", format!("shard {shard} of node {} stops: {stop}", node + 1)));
        }
        out.notes.iter().for_each(|note| self.trace.line(|| format!("n{} shard {shard} {note:?}", node + 1)));
        let from = NodeId(node as u32 + 1);
        for (other, replica) in (1..).map(NodeId).zip(&mut self.groups[shard]).filter(|(id, _)| *id != from) {
            let own = sent.iter().filter(|(to, _)| to.is_none_or(|to| to == other));
            replica.image.inbox.extend(own.map(|(_, bytes)| Arrival::Peer(from, bytes.clone())));
        }
        self.hear(shard, &out)?;
        Ok(out)
    }

    fn step(&mut self) -> Checked {
        self.now = self.now + STEP;
        self.trace.at(self.now);
        for shard in 0..self.groups.len() {
            if self.rng.per_mille(100) {
                self.leaders(shard).into_iter().for_each(|node| self.ask(shard, node));
            }
            if self.rng.per_mille(15) {
                let node = self.any_node();
                self.watch(shard, node);
            }
            for node in 0..self.errors_ms.len() {
                if !self.runs(node) {
                    continue;
                }
                let replica = &mut self.groups[shard][node];
                replica.image.now = replica.image.now + STEP;
                // A turn that is left out delays the messages.
                if replica.has_work() && self.rng.per_mille(700) {
                    self.turn(shard, node)?;
                }
            }
        }
        Ok(())
    }

    fn pass(&mut self, time: Duration) -> Checked {
        let until = self.now + time;
        while self.now < until {
            self.step()?;
        }
        Ok(())
    }

    fn pass_up_to(&mut self, ms: u64) -> Checked {
        let time = Duration::from_millis(self.rng.below(ms));
        self.pass(time)
    }

    /// Goes on until every client has got every kind of number since the disaster.
    fn serve(&mut self) -> Checked {
        let deadline = self.now + SERVED_WITHIN;
        while let Some(lack) = self.clients.iter().find_map(Client::lack) {
            if self.now >= deadline {
                return Err(Violation::new("L2", format!("a client has not got {lack} since the disaster")));
            }
            self.step()?;
        }
        Ok(())
    }

    /// An ordinary fault, which loses nothing.
    fn disturb(&mut self) -> Checked {
        match self.rng.below(5) {
            0 => self.restart(),
            1 => self.set_clocks(),
            2 => {
                self.trace.line(|| "the leaders hand over".into());
                let leaders = self.groups.iter_mut().flatten().filter(|it| it.shard.is_leading());
                leaders.for_each(|it| it.image.inbox.push(Arrival::HandOver));
                // So that a copy finds the transfer under way.
                return self.pass_up_to(40);
            }
            _ => return Ok(()),
        }
        self.pass_up_to(3_000)
    }

    fn restart(&mut self) {
        let node = self.any_node();
        self.trace.line(|| format!("n{} loses power", node + 1));
        self.stands_until[node] = self.now + Duration::from_millis(self.rng.below(3_000));
        for shard in 0..self.groups.len() {
            let (boot, group) = (self.unique(), &mut self.groups[shard]);
            group.iter_mut().for_each(|it| it.image.inbox.push(Arrival::Unlinked(NodeId(node as u32 + 1))));
            group[node] = group[node].image.reboot(boot, &mut self.rng);
            group[node].image.inbox.clear();
            self.clients[shard].on_restart(node);
        }
    }

    fn save(&mut self) -> Checked {
        self.trace.line(|| format!("copy {} and backup {} are taken", self.copies.len(), self.backups.len()));
        if self.lead != Lead::Unrecorded {
            self.copies.push(self.copy());
        }
        let backup = self.back_up()?;
        self.backups.extend(backup);
        Ok(())
    }

    /// All clocks jump ahead, and are corrected. Nothing that was saved before can help after that.
    fn run_ahead(&mut self) -> Checked {
        let ms = 60_000 + far_off(&mut self.rng).abs();
        for by in [ms, -ms] {
            self.trace.line(|| format!("all clocks jump by {by} ms"));
            self.errors_ms.iter_mut().for_each(|error| *error += by);
            self.pass(Duration::from_secs(4))?;
        }
        (self.lead, self.copies) = (Lead::Unrecorded, Vec::new());
        self.backups = self.back_up()?.into_iter().collect();
        Ok(())
    }

    /// One of the latest few, or any.
    fn pick(&mut self, count: usize) -> usize {
        let among = if self.rng.per_mille(500) { count.min(2) } else { count };
        count - 1 - self.rng.below(among as u64) as usize
    }

    /// A disaster, an outage and a recovery.
    fn strike(&mut self) {
        // The shortest outage is more than twice the error of a right clock, and more than a gap.
        let most = [3_000, 60_000, 30 * 86_400_000][self.rng.below(3) as usize];
        self.now = self.now + Duration::from_millis(self.rng.between(2_200, most));
        self.trace.at(self.now);
        self.set_clocks();
        let (way, has_copy) = (self.rng.below(10), !self.copies.is_empty());
        let is_new = if has_copy && (way < 6 || self.backups.is_empty()) {
            let at = self.pick(self.copies.len());
            self.return_to(at, way.is_multiple_of(2));
            false
        } else if way == 6 && self.lead == Lead::None {
            self.trace.line(|| "all volumes are lost".into());
            self.report.disasters.losses += 1;
            let shards = self.rng.between(1, 3) as u32;
            self.format(shards);
            true
        } else {
            self.restore_any();
            true
        };
        // A cluster with data does not wait for all voters. It needs them all only to outvote a clock that is behind.
        let needs_all = !is_new && self.errors_ms.iter().any(|error| *error < -(ERROR_MS as i64));
        self.stands_until.fill(self.now);
        if !needs_all && self.rng.per_mille(500) {
            let node = self.any_node();
            self.trace.line(|| format!("n{} is late", node + 1));
            self.stands_until[node] = self.now + Duration::from_millis(self.rng.below(4_000));
        }
    }

    fn return_to(&mut self, at: usize, has_memory: bool) {
        self.trace.line(|| format!("all nodes return to copy {at}, with memory: {has_memory}"));
        let copy = self.copies[at].clone();
        if has_memory {
            self.report.disasters.resumes += 1;
            self.resume(&copy);
        } else {
            self.report.disasters.rollbacks += 1;
            self.roll_back(&copy);
        }
    }

    fn restore_any(&mut self) {
        let at = self.pick(self.backups.len());
        let backup = self.backups[at].clone();
        let old = backup.len() as u32;
        let shards = if 2 * old <= SHARDS_MAX && self.rng.per_mille(300) { 2 * old } else { old };
        self.trace.line(|| format!("backup {at} is restored into {shards} shards"));
        let counts = &mut self.report.disasters;
        counts.restores += 1;
        counts.restores_into_more_shards += u64::from(shards > old);
        if self.lead == Lead::Unrecorded {
            counts.restores_ahead += 1;
            // A restore rounds the lead up, so it can jump ahead of a restore from a later backup.
            (self.lead, self.backups) = (Lead::Recorded, vec![backup.clone()]);
        }
        self.restore(&backup, shards);
    }
}
