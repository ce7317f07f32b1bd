//! The works of `sustain`, as data.

use std::time::Duration;

use clap::ValueEnum;

use crate::driver::{Cohort, RenewalPlan, Scenario};
use crate::wire::Part;

/// The default of the clients, which renew three times in it.
const TTL: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Work {
    /// The sizing page's 100 clients, 1,000 held locks, 500 watches, and 17 cycles a second.
    Small,
    /// The sizing page's 10,000 clients, 100,000 held locks, 50,000 watches, and 1,700 cycles a second.
    Typical,
    /// The sizing page's 100,000 clients, a million held locks, 500,000 watches, and 17,000 cycles a second. The
    /// clients share 10,000 connections.
    Large,
    /// Five nodes 1 ms apart, 10,000 clients with a connection each, 100,000 held locks, 50,000 watches, and 10,000
    /// cycles a second.
    Design,
    /// Three nodes, 10,000 sessions, and 50,000 cycles a second.
    Rate,
    /// That rate twice: without history and snapshots, and then with both and a backup.
    Background,
    /// Ten million keys, as fast as three nodes grant them.
    Memory,
}

#[derive(Clone, Copy)]
pub(crate) struct Plan {
    pub(crate) nodes: usize,
    /// From one node to another, each way.
    pub(crate) delay: Option<Duration>,
    /// Lines for the nodes' configuration.
    pub(crate) settings: &'static str,
    pub(crate) sessions: u32,
    pub(crate) connections: u32,
    pub(crate) ttl: Duration,
    pub(crate) locks: u32,
    /// Each is of a held lock.
    pub(crate) watches: u32,
    /// Further watchers at all nodes, of one key that changes every second.
    pub(crate) observers: u32,
    pub(crate) rate: Option<u64>,
    /// The run ends after this time or so many cycles, whichever comes first.
    pub(crate) seconds: u32,
    pub(crate) cycles: u64,
    pub(crate) has_backup: bool,
}

const RATE: Plan = Plan {
    nodes: 3,
    delay: None,
    settings: "",
    // A session has one cycle under way at a time. With few of them, arrivals would queue inside the generator.
    sessions: 10_000,
    connections: 4,
    ttl: TTL,
    locks: 0,
    watches: 0,
    observers: 0,
    rate: Some(50_000),
    seconds: 300,
    cycles: u64::MAX,
    has_backup: false,
};

const TYPICAL: Plan =
    Plan { connections: 10_000, locks: 100_000, watches: 50_000, rate: Some(1_700), seconds: 60, ..RATE };

/// What [`Work::Background`] is compared with.
pub(super) const NO_BACKGROUND: Plan = Plan {
    settings: "history_bytes = 0\nsnapshot_bytes = 1099511627776\nlog_bytes_max = 1099511627776",
    seconds: 60,
    ..RATE
};

impl Plan {
    pub(super) fn of(work: Work) -> Plan {
        match work {
            Work::Small => Plan { rate: Some(17), ..TYPICAL.with_clients(100) },
            Work::Typical => TYPICAL,
            // One address does not have enough ports for a connection for each client.
            Work::Large => Plan { rate: Some(17_000), ttl: 2 * TTL, ..TYPICAL.with_clients(100_000) },
            Work::Design => Plan {
                nodes: 5,
                delay: Some(Duration::from_millis(1)),
                connections: 10_000,
                locks: 100_000,
                watches: 49_000,
                observers: 1_000,
                rate: Some(10_000),
                ..RATE
            },
            Work::Rate => RATE,
            Work::Background => Plan { settings: "", has_backup: true, ..NO_BACKGROUND },
            Work::Memory => Plan { sessions: 1_000, rate: None, seconds: 3_600, cycles: 10_000_000, ..RATE },
        }
    }

    /// Each client keeps its share of the locks and watches.
    pub(super) fn with_clients(self, sessions: u32) -> Plan {
        let [locks, watches, observers] = [self.locks, self.watches, self.observers]
            .map(|count| (u64::from(count) * u64::from(sessions) / u64::from(self.sessions)) as u32);
        Plan { sessions, connections: self.connections.min(sessions), locks, watches, observers, ..self }
    }

    pub(crate) fn length(&self) -> Duration {
        Duration::from_secs(self.seconds.into())
    }

    /// One shard's share.
    pub(super) fn scenario(&self, part: Part, key_bytes: usize, setup_rate: Option<u64>) -> Scenario {
        let renewal = Some(RenewalPlan::every(self.ttl / 3));
        let [sessions, connections] = [self.sessions, self.connections].map(|count| part.share(count).max(1));
        Scenario {
            workers: Cohort { ttl: self.ttl, renewal, ..Cohort::new(sessions, 0..connections) },
            keys: sessions,
            new_keys: true,
            key_bytes,
            fenced: true,
            locks: part.share(self.locks),
            part,
            setup_rate: setup_rate.map(|rate| part.rate(rate)),
            ..Scenario::default()
        }
    }
}
