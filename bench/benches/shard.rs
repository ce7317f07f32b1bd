//! What a whole turn of a shard costs: 256 requests of clients go in, the disk (which takes no time) is
//! done, 256 replies come out. One voter: there is nobody to send to. The figures are of one request.
//!
//! With `--fixed` it runs 100,000 cycles and times nothing. That is for counting instructions, which shows changes far
//! below the noise of a clock:
//!
//!     valgrind --tool=callgrind --toggle-collect='*Server*::turn' --zero-before='*::fixed_cycles' BINARY --fixed
//!
//! With `--named` as well, the client has a certificate's name. With `--rights`, a document of 100 rules is also in force.
//! With `--quotas`, that document also sets every quota, for the name and for each of 100 prefixes.
//!
//! With `--accounts` it prints what the accounts of many names cost in memory, and how long it takes to read them all.

use std::hint::black_box;
use std::sync::Arc;
use std::time::{Duration, Instant};

use criterion::{Criterion, Throughput};
use palisade_raft::Config;
use palisade_shard::{Actions, Input, Shard, ShardConfig};
use palisade_types::access::{Document, Limit, Rule, Verb};
use palisade_types::reply::Consistency;
use palisade_types::{
    Caller, Class, ClusterId, ClusterLimits, ConnId, Incarnation, Key, Mode, Name, NodeId, OnDeath, Reply,
    RequestId, Rng, SessionId, SessionToken, ShardId, Ticket, Time,
};
use palisade_wal::{Identity, SimDisk, WalConfig, hard_state_file, initial_hard_state, recover_shard};
use palisade_wire::{Query, Request, Wait};

const SHARD: ShardId = ShardId(0);
const CONN: ConnId = ConnId(1);
/// Commands in a block: what a leader gathers between two syncs under load.
const BLOCK_COMMANDS: u64 = 256;
const SESSIONS: usize = 1_000;
const KEYS: usize = 8;
/// After so many turns a shard starts anew: its log stays in memory.
const TURNS_MAX: u32 = 2_000;

/// Longer than a leader under load keeps a block open, so every turn seals one.
const BETWEEN_TURNS: Duration = Duration::from_millis(10);

/// Sessions that each acquire and release their own keys in turn. The order of the sessions changes in every round, so
/// that no cache or prefetcher sees a pattern that real clients lack.
struct Cycle {
    sessions: Vec<SessionId>,
    keys: Vec<Vec<Key>>,
    order: Vec<usize>,
    /// The next position in the order.
    at: usize,
    /// The number of completed rounds. Even rounds acquire, and odd rounds release.
    round: u64,
    rng: Rng,
}

impl Cycle {
    fn of(sessions: Vec<SessionId>) -> Cycle {
        let key = |s: usize, k: usize| Key::new(&format!("bench-0123abcd-0-{s}-{k}")).expect("a name");
        let keys = (0..sessions.len()).map(|s| (0..KEYS).map(|k| key(s, k)).collect()).collect();
        Cycle { keys, order: (0..sessions.len()).collect(), sessions, at: 0, round: 0, rng: Rng::new(1) }
    }

    fn request(&mut self) -> Request {
        if self.at == self.order.len() {
            self.at = 0;
            self.round += 1;
            for n in (1..self.order.len()).rev() {
                self.order.swap(n, self.rng.below(n as u64 + 1) as usize);
            }
        }
        let n = self.order[self.at];
        self.at += 1;
        let (session, ticket) = (self.sessions[n], Ticket(self.round / 2 + 1));
        if self.round % 2 == 1 {
            return Request::Release { session, ticket };
        }
        Request::Acquire {
            session,
            ticket,
            key: self.keys[n][(self.round / 2) as usize % KEYS].clone(),
            class: Class::Advisory,
            resource: None,
            mode: Mode::Exclusive,
            wait: Wait::No,
            on_death: OnDeath::Release,
        }
    }
}

struct Server {
    shard: Shard,
    now: Time,
    cycle: Cycle,
    turns: u32,
    /// Where requests come from.
    conn: ConnId,
}

fn is_asked(flag: &str) -> bool {
    std::env::args().any(|word| word == flag)
}

/// The quotas are so high that the load reaches none.
fn all_quotas(name: String) -> Vec<Limit> {
    let (mut of_prefix, most) = (Limit::default(), Some(10_000_000));
    let bounds = &mut of_prefix.bounds;
    (bounds.keys, bounds.waiters, bounds.watches, bounds.requests_per_second) = (most, most, most, most);
    bounds.bytes = Some(1 << 30);
    let mut all = vec![of_prefix; 101];
    (all[100].who, all[100].bounds.sessions, all[100].bounds.connections) = (vec![name], most, most);
    (0..100).for_each(|team| all[team].prefix = Some(format!("bench-0123abcd-{team}-")));
    all
}

fn boot(now: Time) -> Shard {
    let identity = Identity {
        cluster: ClusterId(7),
        cluster_name: Name::new("bench").expect("a name"),
        node: NodeId(1),
        incarnation: Incarnation(9),
        shards: 1,
        voters: vec![NodeId(1)],
        limits: ClusterLimits::default(),
    };
    let mut disk = SimDisk::new();
    disk.put(&hard_state_file(SHARD), &initial_hard_state(&identity, SHARD));
    let recovered = recover_shard(&disk, &identity, SHARD).expect("an empty log");
    let raft = Config::new(identity.node, SHARD, identity.voters.clone());
    let wal = WalConfig::new(&identity, SHARD, 1);
    let config = ShardConfig::new(identity.node, raft, wal, identity.limits);
    let mut shard = Shard::new(config, recovered, None, 1, now).expect("a configuration");
    // A leader serves only once it knows the date.
    shard.handle(now, Input::Date { ms: 1_800_000_000_000 }, &mut Actions::default());
    shard
}

impl Server {
    /// A shard that leads, with all sessions open and all keys known.
    fn new() -> Server {
        let now = Time::from_millis(1);
        let mut server = Server { shard: boot(now), now, cycle: Cycle::of(Vec::new()), turns: 0, conn: CONN };
        while !server.shard.is_serving() {
            assert!(server.now < Time::from_millis(60_000), "the shard does not lead");
            server.turn(Vec::new(), Duration::from_millis(100));
        }
        server.introduce();
        let open = |n| Request::OpenSession {
            token: SessionToken(n as u128),
            ttl_ms: 300_000,
            owner: None,
            incarnation: None,
        };
        let opened = |reply: &Reply| match reply {
            Reply::Opened { session, .. } => *session,
            other => panic!("expected a session, not {other:?}"),
        };
        let (_, replies) = server.turn((0..SESSIONS).map(open).collect(), BETWEEN_TURNS);
        let sessions: Vec<SessionId> = replies.iter().map(opened).collect();
        assert_eq!(sessions.len(), SESSIONS);
        server.cycle = Cycle::of(sessions);
        for _ in 0..(2 * SESSIONS * KEYS).div_ceil(BLOCK_COMMANDS as usize) {
            server.requests();
        }
        server.turns = 0;
        server
    }

    /// Names the client and applies a document, as far as the arguments ask for it.
    fn introduce(&mut self) {
        let who = |team| format!("uri:spiffe://prod/team-{team}");
        let has_document = is_asked("--rights") || is_asked("--quotas");
        if is_asked("--named") || has_document {
            let caller =
                Caller::new(Name::new(&who(0)).into_iter().collect(), Name::new("10.0.0.1:40000").ok());
            let input = Input::Identified { conn: CONN, caller: Arc::new(caller.expect("one name")) };
            self.shard.handle(self.now, input, &mut Actions::default());
            // The cluster's version rises.
            self.turn(Vec::new(), BETWEEN_TURNS);
        }
        if has_document {
            let rule = |team| {
                Rule::new(&[who(team)], &[Verb::Lock, Verb::Read], &[format!("bench-0123abcd-{team}-")])
            };
            let limits = if is_asked("--quotas") { all_quotas(who(0)) } else { Vec::new() };
            let document = Document::new((0..100).rev().map(rule).collect(), limits).expect("a document");
            self.turn(
                vec![Request::SetAccess { document: Arc::new(document), if_revision: None }],
                BETWEEN_TURNS,
            );
            assert!(self.shard.machine().access().is_some());
        }
    }

    /// A turn with the next requests of the clients.
    fn requests(&mut self) -> Duration {
        let requests = (0..BLOCK_COMMANDS).map(|_| self.cycle.request()).collect();
        let (spent, replies) = self.turn(requests, BETWEEN_TURNS);
        let is_done = |reply: &Reply| matches!(reply, Reply::Granted { .. } | Reply::Finished { .. });
        assert!(replies.len() == BLOCK_COMMANDS as usize && replies.iter().all(is_done), "{replies:?}");
        self.turns += 1;
        spent
    }

    #[inline(never)]
    fn turn(&mut self, requests: Vec<Request>, pass: Duration) -> (Duration, Vec<Reply>) {
        self.now = self.now + pass;
        let mut out = Actions::default();
        let mut replies = Vec::new();
        let begin = Instant::now();
        for (n, request) in requests.into_iter().enumerate() {
            let input = Input::Request { conn: self.conn, id: RequestId(n as u64), request };
            self.shard.handle(self.now, input, &mut out);
        }
        loop {
            self.shard.finish_turn(self.now, &mut out);
            self.shard.apply_turn(self.now, &mut out);
            replies.append(&mut out.replies);
            let ops = std::mem::take(&mut out.disk);
            if ops.is_empty() {
                break;
            }
            for op in ops {
                self.shard.handle(
                    self.now,
                    Input::Disk { id: op.id(), result: Ok(Default::default()) },
                    &mut out,
                );
            }
        }
        let spent = begin.elapsed();
        assert!(out.stop.is_none(), "{:?}", out.stop);
        (spent, black_box(replies).into_iter().map(|(_, _, reply)| reply).collect())
    }
}

fn turn(c: &mut Criterion) {
    let mut group = c.benchmark_group("shard");
    group.throughput(Throughput::Elements(1));
    let mut server = Server::new();
    group.bench_function("turn of 256 requests", |b| {
        b.iter_custom(|count| {
            let turns = count.div_ceil(BLOCK_COMMANDS);
            let mut spent = Duration::ZERO;
            for _ in 0..turns {
                if server.turns == TURNS_MAX {
                    server = Server::new();
                }
                spent += server.requests();
            }
            spent.mul_f64(count as f64 / (turns * BLOCK_COMMANDS) as f64)
        });
    });
}

/// A cycle is two requests.
#[inline(never)]
fn fixed_cycles(server: &mut Server) {
    for _ in 0..200_000_u64.div_ceil(BLOCK_COMMANDS) {
        server.requests();
    }
}

fn resident_bytes() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).expect("a size");
    line.trim_end_matches("kB").trim().parse::<u64>().expect("a number") * 1_024
}

/// Each name has a connection, a session, and a lock under a limited prefix of its own.
fn accounts(names: u64) -> Server {
    let (mut server, mut limits) = (Server::new(), [Limit::default(), Limit::default()]);
    (limits[0].who, limits[0].bounds.sessions) = (vec!["cn:*".into()], Some(9));
    (limits[1].prefix, limits[1].bounds.keys) = (Some("{team}/".into()), Some(9));
    let rules = vec![
        Rule::new(&["anonymous"], Verb::ALL, &[""]),
        Rule::new(&["cn:{team}"], &[Verb::Lock], &["{team}/"]),
    ];
    let document = Arc::new(Document::new(rules, limits.into()).expect("a document"));
    server.turn(vec![Request::SetAccess { document, if_revision: None }], BETWEEN_TURNS);
    let before = resident_bytes();
    for n in 0..names {
        let caller =
            Caller::new(Name::new(&format!("cn:team-{n}")).into_iter().collect(), None).expect("one name");
        server.conn = ConnId(CONN.0 + 1 + n);
        let input = Input::Identified { conn: server.conn, caller: Arc::new(caller) };
        server.shard.handle(server.now, input, &mut Actions::default());
        let token = SessionToken(u128::MAX - u128::from(n));
        let open = Request::OpenSession { token, ttl_ms: 300_000, owner: None, incarnation: None };
        let [Reply::Opened { session, .. }] = server.turn(vec![open], BETWEEN_TURNS).1[..] else {
            panic!("no session")
        };
        let (key, value) = (Key::new(&format!("team-{n}/leader")).expect("a key"), Default::default());
        server.turn(
            vec![Request::Campaign { session, ticket: Ticket(1), key, value, wait: Wait::No }],
            BETWEEN_TURNS,
        );
    }
    let (bytes, mut after, mut pages, mut rows) = (resident_bytes() - before, None, Vec::new(), 0);
    server.conn = CONN;
    while pages.is_empty() || after.is_some() {
        let query = Query::Usage { own: false, after, rows: u32::MAX };
        let (spent, replies) =
            server.turn(vec![Request::Read { consistency: Consistency::Stale, query }], Duration::ZERO);
        let [Reply::Usage { page, .. }] = &replies[..] else { panic!("{replies:?}") };
        after = page.rows.last().filter(|_| page.more).map(|row| row.account.clone());
        rows += page.rows.len();
        pages.push(spent);
    }
    let (all, longest) = (pages.iter().sum::<Duration>(), pages.iter().max().expect("a page"));
    println!(
        "{names} names: {} bytes each; {rows} accounts read in {all:.1?}, the longest page in {longest:.1?}",
        bytes / names
    );
    server
}

fn main() {
    if is_asked("--accounts") {
        // All three stay alive, so that none reuses the memory of another.
        return drop([1_000, 10_000, 100_000].map(accounts));
    }
    if is_asked("--fixed") {
        return fixed_cycles(&mut Server::new());
    }
    turn(&mut Criterion::default().configure_from_args());
}
