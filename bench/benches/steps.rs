//! The longest single step of a node, in CPU time: no call into a shard may take longer because there is more in
//! its state. For each kind of state, at its usual size and at ten times that, it grows, is worked on, becomes a
//! snapshot, is received by a node that was away, changes its leader, renews all its sessions there for the first time,
//! loses the connection of all its sessions and tells all who watch. Prints a table of milliseconds. Arguments: the kinds
//! to measure (all), and `1` or `10`.

#[path = "steps/cluster.rs"]
mod cluster;

use std::time::{Duration, Instant};

use cluster::{AWAY, Cluster, Doing, LEADER};
use palisade_shard::Input;
use palisade_types::{
    Class, ClusterLimits, ConnId, Key, Mode, OnDeath, Reply, Selector, SessionId, SessionToken, Ticket,
};
use palisade_wire::{Request, Wait};

/// All sessions are of this connection.
const CONN: ConnId = ConnId(1);
/// Requests of a round.
const REQUESTS: usize = 512;
/// Keys of one session.
const KEYS: u64 = 900;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Keys,
    Idle,
    Sessions,
    Waiters,
    Watches,
    Values,
    Ended,
}

impl Kind {
    const ALL: [Kind; 7] =
        [Kind::Keys, Kind::Idle, Kind::Sessions, Kind::Waiters, Kind::Watches, Kind::Values, Kind::Ended];

    /// How many there are, at the usual size.
    fn count(self) -> u64 {
        match self {
            Kind::Keys | Kind::Idle | Kind::Values | Kind::Ended => 100_000,
            Kind::Sessions | Kind::Waiters => 10_000,
            Kind::Watches => 50_000,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Kind::Keys => "keys",
            Kind::Idle => "idle",
            Kind::Sessions => "sessions",
            Kind::Waiters => "waiters",
            Kind::Watches => "watches",
            Kind::Values => "values",
            Kind::Ended => "ended",
        }
    }
}

struct World {
    cluster: Cluster,
    sessions: Vec<(SessionId, SessionToken)>,
    /// The last ticket of all sessions.
    ticket: u64,
}

fn key(text: String) -> Key {
    Key::new(&text).expect("a name")
}

fn acquire(session: SessionId, ticket: u64, key: Key) -> Request {
    Request::Acquire {
        session,
        ticket: Ticket(ticket),
        key,
        class: Class::Advisory,
        resource: None,
        mode: Mode::Exclusive,
        wait: Wait::Forever,
        on_death: OnDeath::Release,
    }
}

/// A key for itself.
fn job(session: SessionId, ticket: u64, number: u64) -> Request {
    acquire(session, ticket, key(format!("jobs/{number}")))
}

impl World {
    fn new(kind: Kind, scale: u64) -> World {
        let count = kind.count() * scale;
        let limits = ClusterLimits {
            sessions: 2_000_000,
            claims: 10_000_000,
            waiters_per_key: 1_000_000,
            ended_sessions: count.max(100_000) as u32,
            state_bytes: 16 << 30,
            ..ClusterLimits::default()
        };
        let cluster = Cluster::new(limits, (2 << 20) * scale);
        let mut world = World { cluster, sessions: Vec::new(), ticket: 1 };
        world.cluster.doing = Doing::Growing;
        world.open(if kind == Kind::Sessions { count } else { count.div_ceil(KEYS).max(10) });
        match kind {
            Kind::Keys | Kind::Idle => world.each(count, job),
            Kind::Sessions => {}
            Kind::Waiters => {
                world.each(count, |session, ticket, _| acquire(session, ticket, key("one".to_string())))
            }
            Kind::Watches => world.watch(count),
            Kind::Values => world.each(count, |session, ticket, n| {
                let value = b"10.0.0.1:4711"[..].into();
                Request::Put { session, ticket: Ticket(ticket), key: key(format!("nodes/{n}")), value }
            }),
            Kind::Ended => world.open_and_close(count),
        }
        if kind == Kind::Idle {
            world.each(count, |session, ticket, _| Request::Release { session, ticket: Ticket(ticket) });
        }
        world.ticket = KEYS + 2;
        world
    }

    /// Sends these requests to the leader, so many a round, and returns the answers.
    fn ask(&mut self, requests: impl Iterator<Item = Request>) -> Vec<Reply> {
        let leader = self.cluster.leader().expect("a leader");
        let mut requests = requests.peekable();
        let (mut sent, mut replies) = (0, Vec::new());
        while requests.peek().is_some() || replies.len() < sent {
            for request in requests.by_ref().take(REQUESTS) {
                self.cluster.send(leader, CONN, request);
                sent += 1;
            }
            self.cluster.round(Duration::from_millis(1));
            replies.append(&mut self.cluster.replies);
        }
        let refused = replies.iter().find(|reply| matches!(reply, Reply::Refused(_) | Reply::Denied { .. }));
        assert!(refused.is_none(), "{refused:?}");
        replies
    }

    fn open(&mut self, count: u64) {
        let first = self.sessions.len() as u64;
        let token = |n: u64| SessionToken(u128::from(n.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
        let replies = self.ask((first..first + count).map(|n| Request::OpenSession {
            token: token(n),
            ttl_ms: 300_000,
            owner: None,
            incarnation: None,
        }));
        let opened = replies.iter().map(|reply| match reply {
            Reply::Opened { session, .. } => *session,
            other => panic!("{other:?}"),
        });
        // Answers come in the order of the requests.
        self.sessions.extend(opened.zip((first..).map(token)));
    }

    /// One request for each number, by sessions in turn.
    fn each(&mut self, count: u64, request: impl Fn(SessionId, u64, u64) -> Request) {
        let sessions = self.sessions.clone();
        let many = sessions.len() as u64;
        self.ask((0..count).map(|n| request(sessions[(n % many) as usize].0, n / many + 1, n)));
    }

    /// Half of them watch one key, and each of the others its own, at all nodes.
    fn watch(&mut self, count: u64) {
        for n in 0..count {
            let name = if n % 2 == 0 { "one".to_string() } else { format!("jobs/{n}") };
            for at in 0..3 {
                let selector = Selector::Key(key(name.clone()));
                let watch = Request::Watch { watch: n / 1_000, selector, present: false, cursor: None };
                self.cluster.send(at, ConnId(2 + n % 1_000), watch);
            }
            if n % REQUESTS as u64 == 0 {
                self.cluster.round(Duration::from_millis(1));
            }
        }
        self.cluster.pass(Duration::from_millis(100));
        self.cluster.replies.clear();
    }

    fn open_and_close(&mut self, count: u64) {
        let kept = self.sessions.len();
        while count > (self.sessions.len() - kept) as u64 {
            let from = self.sessions.len();
            self.open(10_000);
            let closing: Vec<SessionId> = self.sessions[from..].iter().map(|s| s.0).collect();
            self.ask(closing.into_iter().map(|session| Request::CloseSession { session }));
        }
        self.sessions.truncate(kept);
    }

    /// Some acquires and releases.
    fn work(&mut self, cycles: u64) {
        for _ in 0..cycles {
            let (sessions, ticket) = (self.sessions.clone(), self.ticket);
            let some = || sessions.iter().take(REQUESTS).map(|s| s.0);
            self.ask(
                some().enumerate().map(|(n, session)| acquire(session, ticket, key(format!("work/{n}")))),
            );
            self.ask(some().map(|session| Request::Release { session, ticket: Ticket(ticket) }));
            self.ticket += 1;
        }
    }

    fn measure(&mut self) {
        self.cluster.doing = Doing::Steady;
        self.cluster.until("no snapshot is taken", |c| !c.shard(LEADER).machine().is_frozen());
        self.work(20);
        // Everybody has the same state; then one is away until it needs a snapshot.
        self.cluster.until("all apply", |c| c.shard(AWAY).applied() == c.shard(LEADER).applied());
        self.cluster.cut(Some(AWAY));
        let last = self.cluster.shard(AWAY).applied();
        while self.cluster.shard(LEADER).snapshot().is_none_or(|id| id.last <= last) {
            match self.cluster.shard(LEADER).machine().is_frozen() {
                true => self.cluster.round(Duration::from_millis(1)),
                false => self.work(1),
            }
        }
        self.cluster.until("the log is cut", |c| c.shard(LEADER).raft().base().index > last);
        self.cluster.doing = Doing::Receiving;
        self.cluster.cut(None);
        self.cluster.until("a snapshot is installed", |c| c.shard(AWAY).counters().snapshots_installed == 1);
        self.cluster.until("the rest is applied", |c| {
            c.is_idle(AWAY) && c.shard(AWAY).applied() == c.shard(LEADER).applied()
        });
        self.cluster.pass(Duration::from_secs(5));
        self.tell();
        self.cluster.doing = Doing::Leading;
        self.cluster.cut(Some(LEADER));
        self.cluster.until("another leads", |c| c.leader().is_some_and(|leader| leader != LEADER));
        self.cluster.pass(Duration::from_secs(3));
        self.cluster.cut(None);
        self.cluster.pass(Duration::from_secs(3));
        self.cluster.doing = Doing::Attaching;
        let sessions = self.sessions.clone();
        self.ask(sessions.into_iter().map(|(session, token)| Request::Attach { token, session }));
        self.cluster.doing = Doing::Renewing;
        let sessions = self.sessions.clone();
        self.ask(sessions.into_iter().map(|(session, _)| Request::Renew { sessions: vec![session] }));
        self.cluster.doing = Doing::Closing;
        let leader = self.cluster.leader().expect("a leader");
        self.cluster.give(leader, Input::ConnClosed { conn: CONN });
        self.cluster.pass(Duration::from_secs(1));
    }

    /// A key changes that many may watch.
    fn tell(&mut self) {
        self.cluster.doing = Doing::Telling;
        let session = self.sessions[self.sessions.len() - 1].0;
        self.ask([acquire(session, self.ticket, key("one".to_string()))].into_iter());
        self.cluster.pass(Duration::from_secs(5));
    }
}

fn main() {
    // As a server does.
    palisade_tuning::free_at_once();
    let arguments: Vec<String> = std::env::args().skip(1).filter(|a| !a.starts_with('-')).collect();
    let is_asked = |name: &str, all: &[&str]| {
        arguments.iter().any(|a| a == name) || !arguments.iter().any(|a| all.contains(&a.as_str()))
    };
    let kinds = Kind::ALL.map(Kind::name);
    print!("{:<20}", "longest step, ms");
    Doing::ALL.iter().for_each(|doing| print!("{:>11}", format!("{doing:?}").to_lowercase()));
    println!();
    for kind in Kind::ALL.into_iter().filter(|kind| is_asked(kind.name(), &kinds)) {
        for scale in [1, 10].into_iter().filter(|scale| is_asked(&scale.to_string(), &["1", "10"])) {
            let begin = Instant::now();
            let mut world = World::new(kind, scale);
            world.measure();
            print!("{:<20}", format!("{} {}", kind.count() * scale, kind.name()));
            for doing in Doing::ALL {
                let longest = world.cluster.longest.get(&doing).copied().unwrap_or_default();
                print!("{:>11.2}", longest.as_secs_f64() * 1e3);
            }
            let renewing = world.cluster.spent.get(&Doing::Renewing).copied().unwrap_or_default();
            println!(
                "   ({} s; {:.0} ms of CPU for renewals)",
                begin.elapsed().as_secs(),
                renewing.as_secs_f64() * 1e3
            );
        }
    }
}
