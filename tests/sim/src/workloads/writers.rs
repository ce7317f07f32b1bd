//! The profile `writes`: besides the work of some other profile, clients and callers make guarded writes, and read the
//! keys. `check/writes.rs` says what the keys are for. All of this draws from a generator of its own.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use palisade_client_core::{CallId, Event, Query, Router, SessionHandle, WriteId, WriteSpec};
use palisade_machine::Machine;
use palisade_types::write::{Change, Guard, Write};
use palisade_types::{ConnId, Fence, Refusal, Reply, Revision, Rng, SessionId, ShardId, Time, ValueRow};

use crate::check::Checked;
use crate::check::watches::Committed;
use crate::check::writes::{
    ACCOUNTS, CHECKPOINT, COUNTERS, End, SIGNATURE, TWINS, WritesCheck, names, number,
};
use crate::runs::options::{Options, Profile};
use crate::workloads::kept::{draw_consistency, name};
use crate::world::{self, ClientInput, NodeInput, Phase, World};

/// Seeds take these in turn. Their number is prime, because profiles choose by the remainders of a seed too.
const BASES: [Profile; 13] = [
    Profile::Watches,
    Profile::Tokens,
    Profile::Elections,
    Profile::Rights,
    Profile::Pauses,
    Profile::Proxies,
    Profile::Rough,
    Profile::Tokens,
    Profile::SlowDisk,
    Profile::Leases,
    Profile::Replays,
    Profile::Rot,
    Profile::Swarm,
];
/// A client waits for at most so many writes, and as many reads.
const OPEN_MAX: usize = 4;
/// So many of the last grants are remembered, whatever has become of them.
const FENCES: usize = 12;
/// A delayed write that has not arrived after this time is lost.
const DELAY_MAX: Duration = Duration::from_secs(4);

/// The run of another profile, with writes.
pub(crate) fn draw(seed: u64) -> Options {
    let mut options = Options::draw(seed, BASES[seed as usize % BASES.len()]);
    options.workload.writes = true;
    options.workload.gap /= 2;
    options.limits.state_bytes += 4_000;
    options.upgrades.iter_mut().for_each(|after| *after /= 2);
    options
}

/// All who write to the keys of one shard.
pub(crate) struct Writers {
    shard: ShardId,
    /// Every key begins with it.
    stem: String,
    pub(crate) rng: Rng,
    /// The revision and the number of each key, as the last answer to any client has shown them. It may be outdated.
    known: BTreeMap<String, (Revision, i64)>,
    fences: VecDeque<Fence>,
    drawn: u64,
    /// What each client waits for. A read has its keys, and the newest revision that was told when it began.
    writes: BTreeMap<(usize, WriteId), Write>,
    reads: BTreeMap<(usize, CallId), (Vec<String>, Revision)>,
    /// The connection of each client on which a write is delayed.
    delayed: BTreeMap<usize, ConnId>,
    pub(crate) check: WritesCheck,
}

impl Writers {
    pub(crate) fn new(seed: u64, shard: ShardId, stem: &str) -> Writers {
        let (known, fences, drawn, writes, reads, delayed, check) = Default::default();
        let rng = Rng::new(seed ^ 0x7772_6974_6573 ^ u64::from(shard.0) << 56);
        Writers { shard, stem: stem.into(), rng, known, fences, drawn, writes, reads, delayed, check }
    }

    /// A key that the rules of writes judge. Some access documents give only these, and not the members.
    fn key(&self, name: &str) -> String {
        format!("{}1/{name}", self.stem)
    }

    fn known(&self, key: &str) -> (Revision, i64) {
        self.known.get(key).copied().unwrap_or_default()
    }

    /// Anybody may write under this fence from now on.
    pub(crate) fn on_grant(&mut self, fence: &Fence) {
        self.fences.truncate(FENCES - 1);
        self.fences.push_front(fence.clone());
    }

    /// Begins a write for a client that believes in this grant.
    pub(crate) fn begin(&mut self, held: Option<&Fence>) -> Write {
        self.drawn += 1;
        let any = self.fences.get(self.rng.below(FENCES as u64) as usize);
        let fence = held.filter(|_| self.rng.per_mille(700)).or(any).cloned();
        let (kind, turn) = (self.rng.below(20), self.rng.below(6) as usize);
        // Each key, with its number or without for a delete, and whether it is guarded by its revision.
        let add = |name, amount| (self.key(name), Some(self.known(&self.key(name)).1 + amount), true);
        let blind = |name, number| (self.key(name), number, false);
        let member = format!("{}member-{}", self.stem, turn % 2);
        let keys = match kind {
            0..=5 => vec![add(COUNTERS[turn % 2], 1)],
            6..=9 => vec![add(ACCOUNTS[turn % 3], -7), add(ACCOUNTS[(turn + 1 + turn / 3) % 3], 7)],
            10..=11 => TWINS.map(|twin| blind(twin, Some(self.drawn as i64))).into(),
            12 => TWINS.iter().map(|twin| blind(twin, None)).chain([blind(SIGNATURE, Some(0))]).collect(),
            13..=14 => vec![blind(SIGNATURE, Some(0)), (member.clone(), (turn > 1).then_some(0), kind == 13)],
            _ => vec![blind(CHECKPOINT, Some(0))],
        };
        // A few are too large for the quota.
        let width = if self.rng.per_mille(30) { self.rng.below(5_000) as usize } else { 0 };
        let values: Vec<_> =
            keys.iter().map(|it| it.1.map(|number| format!("{number} {:width$}", self.drawn))).collect();
        let fence = fence.filter(|_| kind >= 15 || self.rng.per_mille(100));
        let mut guards =
            Vec::from_iter(fence.iter().map(|it| Guard::Held { key: it.key(), epoch: it.epoch() }));
        let mut changes = Vec::new();
        for ((key, _, is_guarded), value) in keys.iter().zip(&values) {
            guards.extend(is_guarded.then(|| Guard::Revision { key, modified: self.known(key).0 }));
            changes.push(match value.as_ref().map(String::as_bytes) {
                None => Change::Delete { key },
                Some(value) if *key == member && self.rng.per_mille(850) => Change::Ephemeral { key, value },
                Some(value) => Change::Lasting { key, value },
            });
        }
        let write = Write::new(&guards, &changes).expect("a valid write");
        self.check.on_begun(&write);
        write
    }

    /// A client is told how its write has ended.
    pub(crate) fn end(&mut self, log: &Committed, write: &Write, end: End) -> Checked {
        match end {
            End::Written(revision) => {
                for change in write.as_ref().changes() {
                    let now = change.value().map(|value| (revision, number(value)));
                    self.known.insert(change.key().into(), now.unwrap_or_default());
                }
            }
            // Nobody reads the members, and their numbers do not matter.
            End::GuardFailed(failed) => {
                let key = write.as_ref().guards().nth(failed.guard.into()).map(Guard::key);
                self.known.extend(
                    key.filter(|key| key.contains("member-")).map(|key| (key.into(), (failed.modified, 0))),
                );
            }
            End::Refused => {}
        }
        self.check.on_end(log, write, end)
    }

    /// A client writes or reads. It does not wait for the answer to some writes.
    pub(crate) fn step(
        &mut self,
        client: usize,
        core: &mut Router,
        now: Time,
        session: SessionHandle,
        held: Option<&Fence>,
    ) {
        if self.rng.per_mille(350) {
            return self.read(client, core, now);
        }
        if self.writes.keys().filter(|(of, _)| *of == client).count() < OPEN_MAX {
            self.write(client, core, now, session, held);
        } else if self.rng.per_mille(100)
            && let Some(((_, oldest), write)) = self.writes.extract_if(.., |(of, _), _| *of == client).next()
        {
            core.drop_write(now, oldest);
            self.check.doubts.on_abandoned(client, write);
        }
    }

    fn write(
        &mut self,
        client: usize,
        core: &mut Router,
        now: Time,
        session: SessionHandle,
        held: Option<&Fence>,
    ) {
        let write = self.begin(held);
        self.check.doubts.on_begun(client, &write);
        self.writes.insert((client, core.write(now, session, WriteSpec::Guarded(write.clone()))), write);
    }

    fn read(&mut self, client: usize, core: &mut Router, now: Time) {
        if self.reads.keys().filter(|(of, _)| *of == client).count() >= OPEN_MAX {
            return;
        }
        let mut keys: Vec<String> = names().map(|name| self.key(name)).collect();
        let query = if self.rng.per_mille(300) {
            keys = vec![keys.swap_remove(self.rng.below(keys.len() as u64) as usize)];
            Query::Get { key: name(&keys[0]) }
        } else {
            Query::ListValues { prefix: Some(name(&self.key(""))), after: None, rows: 20 }
        };
        let call = core.call_at(now, Some(self.shard), draw_consistency(&mut self.rng, query));
        self.reads.insert((client, call), (keys, self.check.newest));
    }

    /// A client's core tells it something.
    pub(crate) fn on_event(&mut self, log: &Committed, client: usize, event: &Event) -> Checked {
        let (id, end) = match event {
            Event::Written { write, result } => {
                (write, Some(result.map_or_else(End::GuardFailed, End::Written)))
            }
            // The write may have been applied.
            Event::WriteDone {
                write,
                result: Err(Refusal::TicketFinished { .. } | Refusal::NotLeader { .. }),
            }
            | Event::WriteLost { write, .. } => (write, None),
            Event::WriteDone { write, .. } => (write, Some(End::Refused)),
            Event::CallDone { call, result } => {
                return self.on_answer((client, *call), result.as_deref().ok());
            }
            _ => return Ok(()),
        };
        let Some(write) = self.writes.remove(&(client, *id)) else { return Ok(()) };
        match end {
            None => self.check.doubts.on_abandoned(client, write.clone()),
            Some(End::Written(revision)) => self.check.doubts.on_confirmed(client, &write, revision),
            Some(_) => {}
        }
        end.map_or(Ok(()), |end| self.end(log, &write, end))
    }

    fn on_answer(&mut self, call: (usize, CallId), reply: Option<&Reply>) -> Checked {
        let Some((keys, begun)) = self.reads.remove(&call) else { return Ok(()) };
        let (read, rows): (_, Vec<ValueRow>) = match reply {
            Some(Reply::Value { read, row }) => (read, row.as_deref().cloned().into_iter().collect()),
            Some(Reply::Values { read, rows, .. }) => (read, rows.clone()),
            _ => return Ok(()),
        };
        self.known.extend(rows.iter().map(|row| (row.key.to_string(), (row.modified, number(&row.value)))));
        self.check.on_read(begun, *read, &keys, &rows)
    }

    /// The process of a client has died. The next one uses the same numbers for its writes and calls.
    pub(crate) fn forget(&mut self, client: usize) {
        self.writes.retain(|(of, _), _| *of != client);
        self.check.doubts.on_client_died(client);
        self.reads.retain(|(of, _), _| *of != client);
    }

    /// The run is over, and has left this state.
    pub(crate) fn finish(&mut self, log: &Committed, machine: &Machine) -> Checked {
        self.check.finish(log, &machine.list_values(&self.key(""), None, 1_000).0)
    }
}

impl World {
    /// A client writes or reads, mostly under a grant if it has one.
    pub(crate) fn writer_step(&mut self, client: usize) -> Checked {
        let Some(session) = self.draw_session(client) else { return Ok(()) };
        if self.phase == Phase::Storm && self.writers.rng.per_mille(5) {
            return self.delay_write(client, session);
        }
        let c = &mut self.clients[client];
        let held = c.held().last().map(|(.., fence)| fence.clone());
        if let Some(core) = &mut c.core {
            self.writers.step(client, core, c.clock.local(self.now), session, held.as_ref());
        }
        Ok(())
    }

    /// A write is delayed in the network. Its client gives up the connection and the session, and the node keeps both.
    fn delay_write(&mut self, client: usize, session: SessionHandle) -> Checked {
        let c = &mut self.clients[client];
        let (life, local, Some(core)) = (c.life, c.clock.local(self.now), &mut c.core) else { return Ok(()) };
        let Some(conn) = self.links.main_links(client, core).find(|conn| self.links.stands(*conn)) else {
            return Ok(());
        };
        self.trace.line(|| format!("c{client} gives up {session:?} and {conn}, where a write is delayed"));
        let link = self.links.get_mut(conn);
        link.delayed = Some(Vec::new());
        let closed = world::Event::Node { node: link.node, life: 0, input: NodeInput::Closed { conn } };
        self.queue.push(self.now + DELAY_MAX, closed);
        self.writers.delayed.insert(client, conn);
        self.writers.write(client, core, local, session, None);
        core.forget_session(local, session);
        c.sessions.remove(&session);
        self.after_client(client)?;
        self.client_input(client, life, ClientInput::Closed { conn })
    }

    /// A delayed write arrives at the worst time: when a later write of its client has been confirmed.
    pub(crate) fn end_delay(&mut self, client: usize) {
        let Some(conn) = self.writers.delayed.remove(&client) else { return };
        for input in self.links.get_mut(conn).delayed.take().unwrap_or_default() {
            self.send_to_node(conn, input);
        }
    }

    /// Sometimes a proxy's connection breaks in place of the answer to a write, and the write's caller closes its session.
    pub(crate) fn disturb_answer(&mut self, conn: ConnId, session: SessionId) {
        if self.phase == Phase::Storm
            && self.is_proxy(self.links.get(conn).client)
            && self.writers.rng.per_mille(10)
        {
            self.lose_answers(conn);
            self.close_callers_session(session);
        }
    }

    pub(crate) fn finish_writers(&mut self) -> Checked {
        let shard = self.nodes.iter().find_map(|node| node.shard.as_ref());
        shard.map_or(Ok(()), |shard| self.writers.finish(&self.watched, shard.machine()))
    }

    /// The pause strikes after the core has accepted a write for each grant, and before their bytes are sent.
    pub(crate) fn write_before_pause(&mut self, client: usize) {
        let c = &mut self.clients[client];
        let held: Vec<_> = c.held().map(|(_, claim, fence)| (claim.session, fence.clone())).collect();
        let Some(core) = &mut c.core else { return };
        for (session, fence) in held {
            self.writers.write(client, core, c.clock.local(self.now), session, Some(&fence));
        }
    }
}
