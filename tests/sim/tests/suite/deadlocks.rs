//! An hour of contention on four shards, with a search for deadlocks every five seconds.
//!
//! The state machines and the search are real. The clients are scripted: their threads share a session, take up to three
//! keys in one order, hold them for up to a minute, and explain their long waits as the real clients do. Raft and the
//! network are left out, as in `year.rs`.

use palisade_client_core::waits::WaitGraph;
use palisade_machine::{Applied, Command, Deed, Effect, Machine, Named};
use palisade_types::waits::{ClaimState, GrantId, HeldGrants, WaitRow};
use palisade_types::{
    Caller, Class, ClusterLimits, ClusterVersion, Key, Mode, Mutants, OnDeath, PoolSize, Reply, Rng,
    SessionId, SessionToken, ShardId, Ticket, shard_of,
};

const SHARDS: u32 = 4;
const TICK_MS: u64 = 250;
const KEYS: u64 = 40;

#[derive(Default)]
struct Thread {
    /// The parts of its session, by shard.
    parts: Vec<SessionId>,
    /// Whether its client explains waits. Those that do not have one thread.
    explains: bool,
    /// The keys that it still wants, the next one last.
    wants: Vec<u64>,
    holds: Vec<(SessionId, Ticket, GrantId)>,
    /// Its claim in a queue, and since when.
    waits: Option<(SessionId, Ticket, u64)>,
    busy_until: u64,
}

struct World {
    shards: Vec<Machine>,
    threads: Vec<Thread>,
    rng: Rng,
    now: u64,
    last_ticket: u64,
    grants: u64,
}

impl World {
    fn new(seed: u64) -> World {
        let machine = |shard| Machine::new(ClusterLimits::default(), ShardId(shard), seed, Mutants::NONE);
        let (shards, rng) = ((0..SHARDS).map(machine).collect(), Rng::new(seed));
        let mut world = World { shards, threads: Vec::new(), rng, now: 0, last_ticket: 0, grants: 0 };
        for shard in (0..SHARDS).map(ShardId) {
            world.commit(shard, &Command::RaiseVersion { version: ClusterVersion::NEWEST });
        }
        world
    }

    fn add_client(&mut self, threads: usize, explains: bool) {
        let token = SessionToken(self.rng.next_u64().into());
        let open = Command::OpenSession { token, ttl_ms: 30_000, owner: None, incarnation: None };
        let part = |shard| match self.commit(ShardId(shard), &open)[0] {
            Effect::Reply(Reply::Opened { session, .. }) => session,
            ref other => panic!("{other:?}"),
        };
        let parts: Vec<SessionId> = (0..SHARDS).map(part).collect();
        self.threads.extend((0..threads).map(|_| Thread {
            parts: parts.clone(),
            explains,
            ..Thread::default()
        }));
    }

    fn commit(&mut self, shard: ShardId, command: &Command) -> Vec<Effect> {
        let (machine, mut bytes, mut effects) = (&mut self.shards[shard.0 as usize], Vec::new(), Vec::new());
        command.encode(&mut bytes);
        machine
            .apply(Applied { index: machine.index().next(), clock_ms: self.now }, &bytes, &mut effects)
            .unwrap();
        for effect in &effects {
            let (Effect::Granted { session, ticket, fence }
            | Effect::Reply(Reply::Granted { session, ticket, fence })) = effect
            else {
                continue;
            };
            let is_waiter = |thread: &&mut Thread| thread.waits.is_some_and(|(_, waits, _)| waits == *ticket);
            let thread = self.threads.iter_mut().find(is_waiter).expect("somebody asked");
            thread.waits = None;
            thread.holds.push((*session, *ticket, fence.into()));
            thread.busy_until = self.now + if self.rng.per_mille(60) { self.rng.below(60_000) } else { 0 };
            self.grants += 1;
        }
        effects
    }

    /// Every eighth key is a pool of two places, and a fifth of the other claims are shared.
    fn ask(&mut self, thread: usize, number: u64) {
        let key = Key::new(&format!("key-{number}")).unwrap();
        let session = self.threads[thread].parts[shard_of(&key, SHARDS).0 as usize];
        self.last_ticket += 1;
        let (ticket, class, on_death) = (Ticket(self.last_ticket), Class::Advisory, OnDeath::Release);
        self.threads[thread].waits = Some((session, ticket, self.now));
        let mode = if number < KEYS && self.rng.per_mille(200) { Mode::Shared } else { Mode::Exclusive };
        let command = match PoolSize::new(2).filter(|_| number < KEYS && number.is_multiple_of(8)) {
            Some(size) => Command::AcquirePlace {
                session,
                ticket,
                key,
                class,
                resource: None,
                size,
                wait: true,
                on_death,
            },
            None => Command::Acquire {
                session,
                ticket,
                key,
                class,
                resource: None,
                mode,
                wait: true,
                on_death,
                registers: true,
            },
        };
        let effects = self.commit(session.shard, &command);
        assert!(!matches!(effects[0], Effect::Reply(Reply::Refused(_))), "{effects:?}");
    }

    fn step(&mut self, at: usize) {
        let thread = &mut self.threads[at];
        if let Some((session, ticket, since)) = thread.waits {
            if thread.explains && self.now == since + 1_000 {
                let holding = HeldGrants::new(thread.holds.iter().map(|(.., grant)| *grant));
                let named = Named {
                    caller: Caller::anonymous().into(),
                    deed: Deed::ExplainWait { session, ticket, holding },
                };
                self.commit(session.shard, &Command::Named { bytes: named.to_bytes() });
            }
        } else if self.now < thread.busy_until {
        } else if let Some(number) = thread.wants.pop() {
            self.ask(at, number);
        } else {
            thread.wants = (0..=self.rng.below(3)).map(|_| self.rng.below(KEYS)).collect();
            thread.wants.sort_unstable_by(|a, b| b.cmp(a));
            thread.wants.dedup();
            for (session, ticket, _) in std::mem::take(&mut thread.holds) {
                self.commit(session.shard, &Command::Release { session, ticket });
            }
        }
    }

    /// Lets five seconds pass. The shards are read one after the other meanwhile, so the rows are of different moments.
    fn look(&mut self) -> Vec<WaitRow> {
        let mut all = Vec::new();
        for tick in 0..5_000 / TICK_MS {
            self.now += TICK_MS;
            (0..self.threads.len()).for_each(|thread| self.step(thread));
            if let Some(machine) = self.shards.get(tick as usize) {
                let (rows, next) = machine.list_waits(None, |_| true, 0, self.now);
                assert_eq!(next, None);
                all.extend(rows);
            }
        }
        all
    }
}

fn sizes(rows: Vec<WaitRow>) -> Vec<usize> {
    WaitGraph::new(rows, false).deadlocks().iter().map(|deadlock| deadlock.links.len()).collect()
}

/// The rows as a search would take them that knows only sessions: each wait blocks its session's grants of other keys.
fn as_if_one_thread(rows: &[WaitRow]) -> Vec<WaitRow> {
    let grant = |wait: &WaitRow, row: &WaitRow| match row.state {
        ClaimState::Holds(held) if row.group == wait.group && row.key != wait.key => {
            Some(GrantId::new(&row.key, held.epoch))
        }
        _ => None,
    };
    let mut all = rows.to_vec();
    for wait in all.iter_mut().filter(|row| matches!(row.state, ClaimState::Waits { .. })) {
        let holding = Some(HeldGrants::new(rows.iter().filter_map(|row| grant(wait, row))));
        wait.state = ClaimState::Waits { holding };
    }
    all
}

#[test]
fn an_hour_of_contention_has_no_deadlock_and_real_ones_are_then_found_within_ten_seconds() {
    let mut world = World::new(55);
    (0..24).for_each(|client| world.add_client(1 + client % 3, client % 6 != 0));
    let (mut long_waits, mut cycles_of_sessions) = (0, 0);
    while world.now < 3_600_000 {
        let rows = world.look();
        long_waits += rows
            .iter()
            .filter(|row| row.for_ms > 10_000 && !matches!(row.state, ClaimState::Holds(_)))
            .count();
        assert_eq!(sizes(rows.clone()), [0_usize; 0], "at {} ms", world.now);
        cycles_of_sessions += sizes(as_if_one_thread(&rows)).len();
    }
    let counts = [world.grants as usize, long_waits, cycles_of_sessions];
    assert!(counts[0] > 5_000 && counts[1] > 5_000 && counts[2] > 20, "the hour was too quiet: {counts:?}");

    for (first, size) in [(100, 2), (200, 5)] {
        for n in 0..size {
            world.add_client(1, true);
            let thread = world.threads.len() - 1;
            world.ask(thread, first + n);
            (world.threads[thread].wants, world.threads[thread].busy_until) =
                (vec![first + (n + 1) % size], 0);
        }
    }
    world.look();
    let mut found = sizes(world.look());
    found.sort_unstable();
    assert_eq!(found, [2, 5]);
}
