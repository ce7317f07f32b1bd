//! `watch`: many watchers of a running cluster, beside whatever changes it (`load`, say): how many events they
//! get, and how long after the first watcher each of the others gets a revision.

pub(super) mod changes;

use std::collections::HashMap;
use std::ops::Range;

use clap::Args;
use palisade_types::{Event, RequestId, Selector};
use palisade_wire::{Frame, Kind, Push, Request, decode_reply};

use crate::clock::{Clock, SECOND};
use crate::cluster::DEFAULT_ENDPOINTS;
use crate::cluster::running::Access;
use crate::error::{BenchError, Result};
use crate::measure::{Histogram, histogram};
use crate::report::{Report, latency_ms, quantile_ms, report};
use crate::sys;
use crate::wire::{Handler, Outbox, Part, Poller, Turn, connect};

/// Revisions whose first arrival is remembered; older ones are forgotten together.
const REVISIONS_MAX: usize = 1 << 16;
/// The longest name of a key that the run makes up.
const KEY_BYTES: usize = 24;

const LAYOUT: &str = "\
{watchers} watchers on {connections} connections: {events} events in {pushes} pushes ({events_per_s} events/s), \
    {coalesced} pushes coalesced, {ended} watches ended
after the first watcher: p50 {p50_ms:.3} ms  p90 {p90_ms:.3} ms  p99 {p99_ms:.3} ms  max {max_ms:.3} ms";

#[derive(Args, Clone, Debug)]
#[command(mut_arg("prefix", |prefix| prefix.long("key-prefix")))]
pub(crate) struct Options {
    /// The nodes; watchers are spread over them.
    #[arg(long, env = "PALISADE_ENDPOINTS", value_delimiter = ',', default_value = DEFAULT_ENDPOINTS)]
    endpoints: Vec<String>,
    /// Watchers.
    #[arg(long, default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    watchers: u32,
    /// Connections they share, at most 1,000 watchers each.
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    connections: u32,
    /// One key to watch, or with `--prefix` all keys that begin so [default: all keys].
    #[arg(long, default_value = "")]
    key: String,
    /// Take the key as the beginning of keys.
    #[arg(long = "prefix")]
    is_prefix: bool,
    /// Seconds to watch for.
    #[arg(long, default_value_t = 10)]
    seconds: u64,
    /// Changes the watched key so often a second, by acquires and releases in turn, and counts delays from
    /// when each was due [default: whatever else changes it]. Without `--key`, a key of its own. With `--key`, it
    /// locks exactly that key, without `--key-prefix`, which makes the key advisory.
    #[arg(long, conflicts_with = "is_prefix", value_parser = clap::value_parser!(u64).range(1..=100_000))]
    changes: Option<u64>,
    /// Acquires and releases of other keys so often a second, first without the watchers and then beside
    /// them; both times say how long acquires took.
    #[arg(long, requires = "changes", value_parser = clap::value_parser!(u64).range(1..))]
    acquires: Option<u64>,
    /// The processes of the nodes, where they run on this machine: accounts for their CPU time.
    #[arg(long, value_delimiter = ',', requires = "changes")]
    pids: Vec<u32>,
    #[command(flatten)]
    access: Access,
}

pub(super) fn run(options: &Options) -> Result<()> {
    let visit = options.access.visit(&options.endpoints, KEY_BYTES, options.acquires)?;
    if let Some(per_second) = options.changes {
        return changes::run(options, &visit, per_second);
    }
    let is_prefix = options.is_prefix || options.key.is_empty();
    let selector = if is_prefix { Selector::prefix(&options.key) } else { Selector::key(&options.key) };
    let selector = selector.map_err(|e| BenchError::Usage(format!("--key: {e}")))?;
    visit.leader.must_lead(Part::WHOLE)?;
    if options.access.dry_run {
        eprintln!("during the run  {} watches, and no changes", options.watchers);
        return Ok(());
    }
    let clock = Clock::start();
    let mut poller = Poller::new(clock)?;
    let connections = 0..options.connections as usize;
    let watchers =
        Watchers::start(options.watchers, &selector, connections, &options.endpoints, &mut poller)?;
    let end = clock.now() + options.seconds * SECOND;
    let mut skew = Skew { watchers, end, first_arrival: HashMap::new(), delays: histogram([]) };
    poller.drive(&mut skew)?;
    let report = skew.watchers.figures(options).and(latency_ms(&skew.delays)).and(report! {
        "events": skew.watchers.events,
        "events_per_s": skew.watchers.events / options.seconds.max(1),
        "p90_ms": quantile_ms(&skew.delays, 0.9),
    });
    println!("{}", report.text(LAYOUT));
    Ok(())
}

/// Watches of one selector, and counts of what became of them.
#[derive(Default)]
struct Watchers {
    standing: u32,
    events: u64,
    pushes: u64,
    coalesced: u64,
    ended: u64,
}

impl Watchers {
    /// Makes the poller's next connections, to the nodes in turn, and asks for the watches on them in turn.
    fn start(
        watchers: u32,
        selector: &Selector,
        connections: Range<usize>,
        nodes: &[String],
        poller: &mut Poller,
    ) -> Result<Watchers> {
        for node in nodes.iter().cycle().take(connections.len()) {
            connect::add(poller, node)?;
        }
        for (watch, connection) in (0..u64::from(watchers)).zip(connections.cycle()) {
            let request = Request::Watch { watch, selector: selector.clone(), present: false, cursor: None };
            request.encode(RequestId(watch), poller.out.to(connection));
        }
        Ok(Watchers::default())
    }

    /// Takes a frame of one of their connections, and returns its events.
    fn receive(&mut self, frame: &Frame<'_>) -> Result<Vec<Event>> {
        match frame.kind {
            Kind::Watching => self.standing += 1,
            Kind::Refused => return Err(BenchError::unexpected(decode_reply(frame)?)),
            _ => match Push::decode(frame)? {
                Push::Events { events, coalesced, .. } => {
                    self.pushes += 1;
                    self.events += u64::from(events.count());
                    self.coalesced += u64::from(coalesced);
                    return Ok(events.decode()?);
                }
                Push::WatchEnded { .. } => self.ended += 1,
                _ => {}
            },
        }
        Ok(Vec::new())
    }

    fn figures(&self, options: &Options) -> Report {
        report! {
            "watchers": self.standing,
            "connections": options.connections,
            "pushes": self.pushes,
            "coalesced": self.coalesced,
            "ended": self.ended,
        }
    }
}

/// Measures how long after the first watcher each of the others gets a revision.
struct Skew {
    watchers: Watchers,
    end: u64,
    first_arrival: HashMap<u64, u64>,
    delays: Histogram,
}

impl Handler for Skew {
    fn on_frame(&mut self, _: usize, frame: &Frame<'_>, now: u64, _: &mut Outbox) -> Result<()> {
        for event in self.watchers.receive(frame)? {
            if self.first_arrival.len() >= REVISIONS_MAX {
                self.first_arrival.clear();
            }
            let first = *self.first_arrival.entry(event.revision.0).or_insert(now);
            self.delays.saturating_record((now - first) / 1_000);
        }
        Ok(())
    }

    fn on_turn(&mut self, now: u64, _: &mut Outbox) -> Result<Turn> {
        if sys::is_interrupted() {
            return Err(BenchError::Interrupted);
        }
        Ok(if now >= self.end { Turn::Done } else { Turn::Until(self.end.min(now + SECOND)) })
    }
}
