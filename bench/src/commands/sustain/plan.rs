//! The works of `sustain`, as data.

use std::time::Duration;

use clap::ValueEnum;

use crate::driver::{Cohort, RenewalPlan, Scenario};

/// The default of the clients, which renew three times in it.
const TTL: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Work {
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
pub(super) struct Plan {
    pub(super) nodes: usize,
    /// From one node to another, each way.
    pub(super) delay: Option<Duration>,
    /// Lines for the nodes' configuration.
    pub(super) settings: &'static str,
    sessions: u32,
    connections: u32,
    locks: u32,
    /// Each is of a held lock.
    pub(super) watches: u32,
    /// Further watchers at all nodes, of one key that changes every second.
    pub(super) observers: u32,
    pub(super) rate: Option<u64>,
    /// The run ends after this time or so many cycles, whichever comes first.
    pub(super) seconds: u32,
    pub(super) cycles: u64,
    pub(super) has_backup: bool,
}

const RATE: Plan = Plan {
    nodes: 3,
    delay: None,
    settings: "",
    // A session has one cycle under way at a time. With few of them, arrivals would queue inside the generator.
    sessions: 10_000,
    connections: 4,
    locks: 0,
    watches: 0,
    observers: 0,
    rate: Some(50_000),
    seconds: 300,
    cycles: u64::MAX,
    has_backup: false,
};

/// What [`Work::Background`] is compared with.
pub(super) const NO_BACKGROUND: Plan = Plan {
    settings: "history_bytes = 0\nsnapshot_bytes = 1099511627776\nlog_bytes_max = 1099511627776",
    seconds: 60,
    ..RATE
};

impl Plan {
    pub(super) fn of(work: Work) -> Plan {
        match work {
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

    pub(super) fn scenario(&self, key_bytes: usize) -> Scenario {
        let renewal = Some(RenewalPlan::every(TTL / 3));
        Scenario {
            workers: Cohort { ttl: TTL, renewal, ..Cohort::new(self.sessions, 0..self.connections) },
            keys: self.sessions,
            new_keys: true,
            key_bytes,
            fenced: true,
            locks: self.locks,
            ..Scenario::default()
        }
    }
}
