//! Commands and snapshots of a state with 10,000 sessions, 100,000 held locks, and as many records of keys that were
//! locked once as the default limits keep.

use std::hint::black_box;
use std::time::{Duration, Instant};

use criterion::{BatchSize, Criterion, SamplingMode, Throughput};
use palisade_machine::{Applied, Command, Machine, Restore};
use palisade_types::{ClusterLimits, ClusterVersion, Mutants, SessionId, SessionToken, Ticket};

use crate::{FULL_BLOCK, SHARD, acquire, key};

const SESSIONS: u64 = 10_000;
const HELD: u64 = 100_000;
const REUSED_KEYS: u64 = 8_000;

struct State {
    machine: Machine,
    sessions: Vec<SessionId>,
    acquires: u64,
}

impl State {
    fn new() -> State {
        let machine = Machine::new(ClusterLimits::default(), SHARD, 1, Mutants::NONE);
        let mut state = State { machine, sessions: Vec::new(), acquires: 0 };
        state.apply(&[Command::RaiseVersion { version: ClusterVersion::NEWEST }]);
        for token in (1..=SESSIONS.into()).map(SessionToken) {
            state.apply(&[Command::OpenSession { token, ttl_ms: 30_000, owner: None, incarnation: None }]);
            state.sessions.push(SessionId { shard: SHARD, opened: state.machine.revision() });
        }
        for _ in 0..HELD {
            let (acquire, _) = state.next_cycle(|number| number);
            state.apply(&[acquire]);
        }
        // The floor rises when the first record is dropped.
        while state.machine.epoch_floor().0 == 0 {
            state.cycle_block(|number| number);
        }
        state
    }

    /// The acquire and the release of the next session. `pick` turns the number of the acquire into that of its key.
    fn next_cycle(&mut self, pick: fn(u64) -> u64) -> (Command, Command) {
        let number = self.acquires;
        self.acquires += 1;
        let (session, ticket) = (self.sessions[(number % SESSIONS) as usize], Ticket(number / SESSIONS + 1));
        (acquire(session, ticket, key(pick(number))), Command::Release { session, ticket })
    }

    /// Applies half a block of acquires, and then their releases.
    fn cycle_block(&mut self, pick: fn(u64) -> u64) -> Duration {
        let (acquires, releases): (Vec<_>, Vec<_>) =
            (0..FULL_BLOCK / 2).map(|_| self.next_cycle(pick)).unzip();
        let spent = self.apply(&acquires);
        assert_eq!(self.machine.counts().claims, HELD + FULL_BLOCK / 2, "every lock is granted");
        spent + self.apply(&releases)
    }

    /// Prefetches and applies commands as a shard does. The time does not include their encoding.
    fn apply(&mut self, commands: &[Command]) -> Duration {
        let mut encoded = vec![Vec::new(); commands.len()];
        commands.iter().zip(&mut encoded).for_each(|(command, out)| command.encode(out));
        let (mut ahead, mut warmed, mut effects) = (encoded.iter().map(Vec::as_slice), 0, Vec::new());
        let began = Instant::now();
        for (done, command) in encoded.iter().enumerate() {
            if done == warmed {
                warmed += self.machine.warm(&mut ahead);
            }
            let at = Applied { index: self.machine.index().next(), clock_ms: 0 };
            self.machine.apply(at, command, &mut effects).expect("a valid command");
            effects.clear();
        }
        began.elapsed()
    }

    fn snapshot(&mut self) -> impl Iterator<Item = Vec<u8>> {
        self.machine.freeze();
        std::iter::from_fn(|| self.machine.next_chunk())
    }
}

pub(crate) fn commands(c: &mut Criterion) {
    let mut group = c.benchmark_group("apply");
    group.throughput(Throughput::Elements(FULL_BLOCK));
    let mut measure = |name: &str, pick: fn(u64) -> u64| {
        let mut state = None;
        group.bench_function(name, |b| {
            let state = state.get_or_insert_with(State::new);
            b.iter_custom(|blocks| (0..blocks).map(|_| state.cycle_block(pick)).sum());
        });
    };
    measure("new_keys", |number| number);
    measure("reused_keys", |number| HELD + number % REUSED_KEYS);
}

pub(crate) fn snapshots(c: &mut Criterion) {
    let (mut group, mut state) = (c.benchmark_group("snapshot"), State::new());
    let chunks: Vec<_> = state.snapshot().collect();
    group.sampling_mode(SamplingMode::Flat).sample_size(10);
    group.throughput(Throughput::Bytes(chunks.iter().map(|chunk| chunk.len() as u64).sum()));
    group.bench_function("write", |b| b.iter(|| state.snapshot().for_each(|chunk| drop(black_box(chunk)))));
    let begin = || Restore::new(ClusterLimits::default(), SHARD, 1, Mutants::NONE);
    let load = |mut restore: Restore| {
        chunks.iter().for_each(|chunk| restore.push(chunk).expect("an intact chunk"));
        restore.finish().expect("a consistent state")
    };
    group.bench_function("load", |b| b.iter_batched(begin, load, BatchSize::PerIteration));
}
