//! What `load` is asked to do.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Parser};
use palisade_types::limits::{TTL_MAX, TTL_MIN};
use palisade_types::shards::SHARDS_MAX;

use crate::cluster::Target;
use crate::cluster::running::Access;
use crate::commands::seconds;
use crate::driver::{Cohort, Generator, Mix, Pace, RenewalPlan, Scenario};
use crate::error::{BenchError, Result};
use crate::idlers::IDLE_SESSIONS;
use crate::keys::NEW_KEY_BYTES;
use crate::wire::Part;

#[derive(Args, Clone, Debug)]
pub(crate) struct Options {
    /// What the sessions do.
    #[arg(long, value_enum, default_value = "cycle")]
    pub(crate) mix: Mix,
    /// Sessions, spread over the connections; each has one operation under way [default: 1000, or as many
    /// as --rate needs in a running cluster].
    #[arg(long = "sessions", value_name = "SESSIONS")]
    pub(crate) asked_sessions: Option<u32>,
    #[arg(skip = 1000_u32)]
    pub(crate) sessions: u32,
    /// Connections to the leader.
    #[arg(long, default_value_t = 4)]
    pub(crate) connections: u32,
    /// The cluster of --nodes has so many shards [default: 1; a running cluster says how many it has].
    ///
    /// Each shard has a generator on a thread of its own, which uses only that shard's keys. They divide sessions, keys
    /// and the rate among them, and each has --connections.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=i64::from(SHARDS_MAX)))]
    pub(crate) shards: Option<u32>,
    /// Sessions beside the busy ones that only hold a lock and are renewed, on connections of their own; 0 for none.
    #[arg(long, default_value_t = IDLE_SESSIONS, value_parser = clap::value_parser!(u32).range(..=1_000_000))]
    pub(crate) idle: u32,
    /// Takes fenced locks instead of advisory ones. Each key protects a resource, which is claimed once.
    #[arg(long)]
    pub(crate) fenced: bool,
    /// Does cycles or writes through the client crate: a task for each session, all on one client and one thread.
    ///
    /// It does not go with --connections, --zipf, --rate, --hold-ms, --renew-every or --survive.
    #[arg(long, conflicts_with_all = ["connections", "zipf", "rate", "hold_ms", "renew_every", "survive", "setup_rate"])]
    pub(crate) client: bool,
    /// Different keys, all sessions together [default: 8 a session; 1 with `contend`].
    #[arg(long)]
    pub(crate) keys: Option<u32>,
    /// Picks among a session's keys with this exponent of Zipf's law; 0, all alike.
    #[arg(long, default_value_t = 0.0)]
    pub(crate) zipf: f64,
    /// Takes a key that was never used for each cycle: a common prefix and 16 random digits.
    ///
    /// Before the warm-up, such keys are taken until the nodes' records of free keys stop growing. With --rate,
    /// a running cluster is not filled.
    #[arg(long, conflicts_with_all = ["keys", "zipf"])]
    pub(crate) new_keys: bool,
    /// The caller has already filled the records of free keys.
    #[arg(skip)]
    pub(crate) is_filled: bool,
    /// The length of a key's name [default: 24; 44 with --new-keys].
    #[arg(long)]
    pub(crate) key_bytes: Option<usize>,
    /// Operations a second, all sessions together, begun when they are due whether or not others are
    /// done [default: each session begins the next when the last is done].
    #[arg(long)]
    pub(crate) rate: Option<u64>,
    /// Microseconds between looks at what is due, with --rate.
    #[arg(long, default_value_t = Pace::TICK_US)]
    pub(crate) tick_us: u64,
    /// Milliseconds a lock is held.
    #[arg(long, default_value_t = 0)]
    pub(crate) hold_ms: u64,
    /// Seconds before anything is counted.
    #[arg(long, default_value = "2", value_parser = seconds)]
    pub(crate) warmup: Duration,
    /// Seconds that are counted.
    #[arg(long, default_value = "10", value_parser = seconds)]
    pub(crate) duration: Duration,
    /// Seconds a session outlives its last renewal.
    #[arg(long, default_value = "30", value_parser = seconds)]
    pub(crate) ttl: Duration,
    /// Seconds between renewals of a session, in the background of any work [default: a third of --ttl].
    #[arg(long, value_parser = seconds)]
    pub(crate) renew_every: Option<Duration>,
    /// Goes on when the leader changes or connections break, and judges all grants at the end.
    #[arg(long)]
    pub(crate) survive: bool,
    /// Measures plain connections and mutual TLS by turns, and prints the medians and their ratios.
    #[arg(long, group = "turns", requires = "nodes", conflicts_with_all = ["tls_only", "histogram"])]
    pub(crate) tls: bool,
    /// Measures so many sessions and --sessions by turns, on the same keys, and prints the medians and their ratios.
    ///
    /// The N sessions share four connections at most.
    #[arg(long, value_name = "N", group = "turns", requires = "nodes", conflicts_with = "histogram")]
    pub(crate) against_sessions: Option<u32>,
    /// Measures this executable of the server and that of --palisade by turns, and prints the medians and their ratios.
    #[arg(long, value_name = "PATH", group = "turns", requires = "nodes", conflicts_with = "histogram")]
    pub(crate) against: Option<PathBuf>,
    /// How often --tls, --against and --against-sessions measure each.
    #[arg(long, default_value_t = 3, requires = "turns", value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) rounds: u32,
    /// Measures once, with mutual TLS on all links.
    #[arg(long, requires = "nodes")]
    pub(crate) tls_only: bool,
    #[command(flatten)]
    pub(crate) access: Access,
    #[command(flatten)]
    pub(crate) target: Target,
    /// Prints one line of JSON instead of a table.
    #[arg(long)]
    pub(crate) json: bool,
    /// Writes the distribution of latencies to this file.
    #[arg(long, value_name = "FILE")]
    pub(crate) histogram: Option<PathBuf>,
    /// Says every second how it goes, also where stderr is no terminal.
    #[arg(long)]
    pub(crate) progress: bool,
    /// Leaves out the scrapes that read the log's counters. The first of them falls into the measured time.
    #[arg(skip)]
    pub(crate) no_scrapes: bool,
}

/// What a run does, in terms that hold for Palisade and for its peers.
#[derive(Clone, Debug)]
pub(crate) struct Workload {
    pub(crate) mix: Mix,
    /// Each has one operation under way.
    pub(crate) sessions: u32,
    pub(crate) connections: u32,
    pub(crate) fenced: bool,
    /// The sessions are tasks that share one client of the system's own crate, and one thread.
    pub(crate) client: bool,
    /// Each cycle takes a key that was never used.
    pub(crate) new_keys: bool,
    /// Cycles a second that are due on a schedule. Without a rate the loop is closed.
    pub(crate) rate: Option<u64>,
    pub(crate) warmup: Duration,
    pub(crate) duration: Duration,
}

impl Workload {
    /// With advisory locks, and the cheapest generator that there is for a system.
    pub(crate) fn new(
        mix: Mix,
        sessions: u32,
        connections: u32,
        warmup: Duration,
        duration: Duration,
    ) -> Workload {
        Workload {
            mix,
            sessions,
            connections,
            fenced: false,
            client: false,
            new_keys: false,
            rate: None,
            warmup,
            duration,
        }
    }
}

/// The shortest name of a key: `bench-`, the run, the key's number.
const KEY_BYTES_MIN: usize = 23;
/// How many keys a session goes through unless the run says otherwise.
const KEYS_PER_SESSION: u32 = 8;
/// More idle sessions than this share their connections.
const IDLE_CONNECTIONS_MAX: u32 = 100;

#[derive(Parser)]
struct Defaults {
    #[command(flatten)]
    options: Options,
}

/// The options as a command line gives them.
pub(crate) fn parse(words: &[&str]) -> Options {
    Defaults::parse_from(std::iter::once(&"load").chain(words)).options.resolved()
}

impl Options {
    pub(super) fn resolved(self) -> Options {
        Options { sessions: self.asked_sessions.unwrap_or(self.sessions), ..self }
    }

    /// Keeps the whole run within its rate, for a cluster that others use.
    pub(crate) fn confine(&mut self, shards: u32) {
        let Some(rate) = self.rate else { return };
        self.access.setup_rate.get_or_insert(rate);
        self.is_filled = true;
        // Sessions open at the rate too. These are enough for operations that take half a second.
        let needed =
            (rate.saturating_mul(self.hold_ms.saturating_add(500)) / 1_000).min(self.sessions.into()) as u32;
        self.sessions = self.asked_sessions.unwrap_or(needed.max(self.connections.saturating_mul(shards)));
    }

    /// The most keys that the run uses, if that is known.
    pub(crate) fn keys_used(&self) -> Option<u64> {
        let seconds = (self.warmup + self.duration).as_secs_f64();
        let keys =
            if self.new_keys { (self.rate? as f64 * seconds).ceil() as u64 } else { self.keys().into() };
        Some(keys + u64::from(self.idle))
    }

    /// This workload, against a running cluster whose nodes are these processes; all else as by default.
    pub(crate) fn of(workload: &Workload, endpoints: &[String], pids: &[u32]) -> Options {
        let (
            Workload { mix, sessions, connections, fenced, client, new_keys, rate, warmup, duration },
            defaults,
        ) = (workload.clone(), parse(&[]));
        let target = Target { endpoints: endpoints.to_vec(), pids: pids.to_vec(), ..defaults.target };
        Options {
            mix,
            sessions,
            connections,
            fenced,
            client,
            new_keys,
            rate,
            warmup,
            duration,
            target,
            ..defaults
        }
    }

    /// The generator for one shard of these nodes.
    pub(crate) fn generator(&self, part: Part, nodes: &[String]) -> Generator {
        let pace = Pace::of(self.rate.map(|rate| part.rate(rate)), self.tick_us);
        Generator { scenario: self.scenario(part), endpoints: part.endpoints(nodes), pace, cpu: None }
    }

    fn scenario(&self, part: Part) -> Scenario {
        let plan = RenewalPlan::every(self.renew_every());
        let renewal = (self.mix != Mix::Session).then_some(plan);
        let (sessions, idle) = (part.share(self.sessions), part.share(self.idle));
        let own = self.connections..self.connections + idle.min(IDLE_CONNECTIONS_MAX);
        Scenario {
            workers: Cohort { ttl: self.ttl, renewal, ..Cohort::new(sessions, 0..self.connections) },
            holders: Cohort { ttl: self.ttl, renewal: Some(plan), ..Cohort::new(idle, own) },
            locks: idle,
            part,
            fenced: self.fenced,
            mix: self.mix,
            // Each worker has as many as with one shard. Those who contend have one at least.
            keys: (u64::from(self.keys()) * u64::from(sessions) / u64::from(self.sessions)).max(1) as u32,
            zipf: self.zipf,
            new_keys: self.new_keys,
            key_bytes: self.key_bytes(),
            hold: Duration::from_millis(self.hold_ms),
            survive: self.survive,
            setup_rate: self.access.setup_rate.map(|rate| part.rate(rate)),
        }
    }

    /// How many different keys there are.
    pub(super) fn keys(&self) -> u32 {
        let default = match self.mix {
            Mix::Cycle if self.new_keys => self.sessions,
            Mix::Cycle => self.sessions.saturating_mul(KEYS_PER_SESSION),
            Mix::Contend => 1,
            Mix::Read | Mix::Renew | Mix::Session | Mix::Write => self.sessions,
        };
        self.keys.unwrap_or(default)
    }

    pub(super) fn key_bytes(&self) -> usize {
        self.key_bytes.unwrap_or(if self.new_keys { NEW_KEY_BYTES } else { 24 })
    }

    fn renew_every(&self) -> Duration {
        self.renew_every.unwrap_or(self.ttl / 3)
    }

    /// Says what is wrong with the options together.
    pub(crate) fn check(&self) -> Result<()> {
        let shards = self.shards.unwrap_or(1);
        let own_keys = matches!(self.mix, Mix::Cycle | Mix::Read | Mix::Write);
        let wrong = if self.sessions == 0 || self.connections == 0 {
            "there must be sessions and connections"
        } else if self.mix != Mix::Cycle && self.client != (self.mix == Mix::Write) {
            "--mix write needs --client, and --client does only cycles and writes"
        } else if self.new_keys && self.mix != Mix::Cycle {
            "--new-keys needs --mix cycle"
        } else if self.sessions / shards < self.connections && !self.client {
            "there are more connections than sessions, in a shard at least"
        } else if self.rate.is_some_and(|rate| (1..shards.into()).contains(&rate)) {
            "every shard needs one operation a second at least: raise --rate"
        } else if self.keys() == 0 || (own_keys && self.keys() < self.sessions) {
            "every session needs a key of its own: raise --keys"
        } else if !(KEY_BYTES_MIN..=palisade_types::name::NAME_BYTES_MAX).contains(&self.key_bytes()) {
            "a key has 23 to 512 bytes here"
        } else if self.target.launch.sign && !(self.fenced && self.target.nodes.is_some()) {
            "--sign needs --fenced and --nodes: only fenced locks are signed, and the nodes are given the key"
        } else if self.target.launch.socket_cores.is_some() && self.target.nodes.is_none() {
            "--socket-cores needs --nodes: a running cluster has its own setting"
        } else if self.rate == Some(0) || self.tick_us == 0 {
            "the rate and the tick must be above 0"
        } else if !(TTL_MIN..=TTL_MAX).contains(&self.ttl) {
            "a TTL lies between 0.5 s and an hour"
        } else if self.renew_every().is_zero() || self.renew_every() >= self.ttl {
            "sessions must be renewed more often than they expire"
        } else if self.duration.is_zero() {
            "nothing is counted in no time: raise --duration"
        } else if !(self.zipf.is_finite() && self.zipf >= 0.0) {
            "the exponent of Zipf's law is 0 or more"
        } else {
            return Ok(());
        };
        Err(BenchError::Usage(wrong.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_sound_for_every_mix() {
        for mix in ["cycle", "contend", "read", "renew", "session"] {
            parse(&["--mix", mix]).check().unwrap();
        }
    }

    #[test]
    fn keys_are_per_session_unless_they_are_contended_for() {
        assert_eq!(parse(&["--sessions", "10"]).keys(), 80);
        assert_eq!(parse(&["--sessions", "10", "--mix", "contend"]).keys(), 1);
        assert_eq!(parse(&["--sessions", "10", "--mix", "contend", "--keys", "3"]).keys(), 3);
        assert_eq!(parse(&["--sessions", "10", "--mix", "read"]).keys(), 10);
    }

    #[test]
    fn every_mix_has_idle_sessions_with_a_lock_and_a_connection_each_unless_it_is_told_otherwise() {
        for mix in ["cycle", "contend", "read", "renew", "session"] {
            let Scenario { holders, locks, .. } = parse(&["--mix", mix]).scenario(Part::WHOLE);
            assert_eq!((holders.sessions, locks, holders.connections), (16, 16, 4..20));
            assert!(holders.renewal.is_some());
        }
        let none = parse(&["--idle", "0"]).scenario(Part::WHOLE).holders;
        assert_eq!((none.sessions, none.connections), (0, 4..4));
    }

    #[test]
    fn shards_divide_sessions_and_keys_and_each_has_all_connections() {
        let options = parse(&["--sessions", "14", "--shards", "3"]);
        let shares = Part::all(3).map(|part| options.scenario(part));
        let shares: Vec<_> =
            shares.map(|s| (s.workers.sessions, s.keys, s.locks, s.workers.connections.end)).collect();
        assert_eq!(shares, [(5, 40, 6, 4), (5, 40, 5, 4), (4, 32, 5, 4)]);
    }

    #[test]
    fn options_that_make_no_sense_together_are_refused() {
        for words in [
            &["--sessions", "3", "--connections", "4"][..],
            &["--sessions", "10", "--keys", "9"],
            &["--key-bytes", "22"],
            &["--mix", "write"],
            &["--mix", "read", "--client"],
            &["--mix", "read", "--new-keys"],
            &["--rate", "0"],
            &["--rate", "3", "--shards", "4"],
            &["--sessions", "15", "--shards", "4"],
            &["--sign", "--nodes", "3"],
            &["--sign", "--fenced"],
            &["--ttl", "0.1"],
            &["--ttl", "10", "--renew-every", "10"],
            &["--duration", "0"],
            &["--zipf=-1"],
        ] {
            assert!(matches!(parse(words).check(), Err(BenchError::Usage(_))), "{words:?}");
        }
    }

    #[test]
    fn another_command_can_ask_for_a_workload() {
        let second = Duration::from_secs(1);
        let workload = Workload::new(Mix::Read, 7, 2, second, second);
        let options = Options::of(&workload, &["127.0.0.1:1".to_owned()], &[42]);
        assert_eq!((options.mix, options.sessions, options.connections), (Mix::Read, 7, 2));
        assert_eq!((options.target.pids.as_slice(), options.target.endpoints.len()), (&[42][..], 1));
        options.check().unwrap();
    }
}
