//! `watch --changes`: this run changes the watched key itself, at a fixed rate, and says how long it is from the
//! time a change was due until each watcher has it, and until the last one has; with `--acquires`, also what
//! acquires beside it take, without the watchers and with them.

use std::time::Duration;

use palisade_types::{Happened, Key, Refusal, Reply, RequestId, Selector, SessionId, SessionToken, Ticket};
use palisade_wire::{Frame, Group, Request, Wait, decode_reply};

use super::{Options, Watchers};
use crate::clock::{Clock, MILLISECOND, SECOND, Schedule, nanos};
use crate::cluster::running::Visit;
use crate::commands::load::{self, Workload};
use crate::driver::Mix;
use crate::error::{BenchError, Result};
use crate::measure::cpu::{Sampler, Usage};
use crate::measure::delivery::{Deliveries, WatchLoad, changes_in};
use crate::measure::{Histogram, Monitor};
use crate::report::{latency_ms, report};
use crate::sys;
use crate::wire::Part;
use crate::wire::connect::{self, FIND_TIME};
use crate::wire::{self, Handler, Outbox, Poller, Turn, template};

/// The connection that changes the key; the watchers' come behind it.
const WRITER: usize = 0;
/// The other requests have the numbers of their tickets.
const RENEWAL: RequestId = RequestId(u64::MAX);
/// How long an answer may take, the watches to stand, and the last changes to arrive.
const TIMEOUT: u64 = 60 * SECOND;
/// The TTL of the writer's session, whatever the length of the run: a cluster limits TTLs.
const TTL: u64 = 30 * SECOND;

const LAYOUT: &str = "{watchers} watchers of one key on {connections} connections: {changes} changes, \
    {complete} of them told to everybody; {events} events ({events_per_s:.0} events/s), \
    {coalesced} pushes coalesced, {ended} watches ended";

pub(super) fn run(options: &Options, visit: &Visit, changes_per_second: u64) -> Result<()> {
    let Options { watchers, connections, .. } = *options;
    let duration = Duration::from_secs(options.seconds);
    let load = WatchLoad { watchers, connections, changes_per_second, warmup: Duration::ZERO, duration };
    let others = options.acquires.map(|rate| acquires(options, rate, visit.leader.part.shards));
    visit.announce(Some(1 + 2 * others.as_ref().and_then(load::Options::keys_used).unwrap_or(0)));
    eprintln!(
        "during the run  {watchers} watches of one key, which changes {changes_per_second} times a second"
    );
    if !options.key.is_empty() {
        eprintln!("warning         `{}` is locked without the prefix, and becomes advisory", options.key);
    }
    if options.access.dry_run {
        return Ok(());
    }
    let spawn = || others.clone().map(|load| Monitor::spawn(move |_| Ok(load::measure(&load)?.0.latency)));
    let without = spawn().map(Monitor::join).transpose()?;
    let (mut poller, mut writer) = Writer::start(&load, &options.key, false, &options.endpoints)?;
    let beside = spawn();
    let usage = writer.measure(&mut poller, duration, &options.pids).inspect_err(|_| sys::interrupt());
    // All sessions are closed before any error is reported.
    let (closed, beside) = (writer.close(&mut poller), beside.map(Monitor::join).transpose());
    let (usage, beside, ()) = (usage?, beside?, closed?);
    if sys::is_interrupted() {
        return Err(BenchError::Interrupted);
    }

    let Writer { watchers, deliveries, .. } = writer;
    let events = deliveries.to_each.len();
    let report = watchers.figures(options).and(report! {
        "changes": deliveries.changes(),
        "complete": deliveries.complete(),
        "events": events,
        "events_per_s": events as f64 / usage.seconds,
    });
    println!("{}", report.text(LAYOUT));
    let print = |name: &str, latency: &Histogram| {
        println!(
            "{name}: {}",
            latency_ms(latency).text("p50 {p50_ms:.3} ms  p99 {p99_ms:.3} ms  max {max_ms:.3} ms")
        );
    };
    print("from the change to a watcher", &deliveries.to_each);
    print("from the change to the last watcher", &deliveries.to_last);
    if let Some(servers) = usage.servers {
        println!("server CPU, acquires included: {:.3} us an event", servers * 1e6 / events.max(1) as f64);
    }
    if let Some((without, beside)) = without.zip(beside) {
        print("acquires without the watchers", &without);
        print("acquires beside them", &beside);
    }
    Ok(())
}

/// The same for `compare`, with a key of its own, watched at the leader or at all nodes.
pub(crate) fn measure(
    load: &WatchLoad,
    at_leader: bool,
    endpoints: &[String],
    pids: &[u32],
) -> Result<(Deliveries, Usage)> {
    let (mut poller, mut writer) = Writer::start(load, "", at_leader, endpoints)?;
    writer.measure(&mut poller, load.warmup, &[])?;
    let usage = writer.measure(&mut poller, load.duration, pids)?;
    writer.close(&mut poller)?;
    Ok((writer.deliveries, usage))
}

/// The default `load` at this rate, for as long as the run watches.
fn acquires(options: &Options, rate: u64, shards: u32) -> load::Options {
    let tenth = Duration::from_secs(options.seconds) / 10;
    let workload = Workload::new(Mix::Cycle, 1_000, 4, tenth, 8 * tenth);
    let mut load = load::Options::of(&workload, &options.endpoints, &options.pids);
    (load.rate, load.access) = (Some(rate), options.access.clone());
    load.confine(shards);
    load
}

/// What the poller is driven until.
#[derive(Clone, Copy)]
enum Goal {
    Answer,
    WatchesStand(u32),
    /// So many changes have reached all watchers, and the time is up.
    Delivered {
        changes: u64,
        end: u64,
    },
}

/// The session that takes and leaves the key, with the watchers of that.
struct Writer {
    key: Key,
    session: SessionId,
    /// When to renew the session, while it is open.
    renew_at: Option<u64>,
    ticket: Ticket,
    unanswered: Option<Request>,
    /// When to send that request again, after `Busy`.
    retry_at: Option<u64>,
    /// The epoch of the first change.
    first_epoch: u64,
    schedule: Schedule,
    watchers: Watchers,
    deliveries: Deliveries,
    goal: Goal,
    deadline: u64,
    clock: Clock,
}

impl Writer {
    fn new(load: &WatchLoad, key: Key, watchers: Watchers, clock: Clock) -> Writer {
        Writer {
            watchers,
            key,
            session: SessionId::default(),
            renew_at: None,
            ticket: Ticket(0),
            unanswered: None,
            retry_at: None,
            first_epoch: u64::MAX,
            schedule: Schedule { start: 0, per_second: load.changes_per_second },
            deliveries: Deliveries::new(load.watchers, 0),
            goal: Goal::Answer,
            deadline: 0,
            clock,
        }
    }

    /// Connects, and waits until all watches stand. Without a name the key is one of its own.
    fn start(
        load: &WatchLoad,
        name: &str,
        at_leader: bool,
        endpoints: &[String],
    ) -> Result<(Poller, Writer)> {
        let token = wire::random()?;
        let part = if name.is_empty() { connect::await_leader(endpoints)?.part } else { Part::WHOLE };
        let own = format!("{}{}-watch-{:08x}", wire::key_prefix(), part.prefix(), (token >> 96) as u32);
        let name = if name.is_empty() { &own } else { name };
        let key = Key::new(name).map_err(|e| BenchError::Usage(format!("--key: {e}")))?;
        let clock = Clock::start();
        let (mut poller, leader) = connect::to_leader(endpoints, part, 1, clock, FIND_TIME)?;
        let nodes = if at_leader { vec![leader.address] } else { leader.members };
        let connections = WRITER + 1..WRITER + 1 + load.connections as usize;
        let selector = Selector::Key(key.clone());
        let watchers = Watchers::start(load.watchers, &selector, connections, &nodes, &mut poller)?;
        let mut writer = Writer::new(load, key, watchers, clock);
        // First, so that a refused watch leaves no session behind.
        writer.drive(&mut poller, Goal::WatchesStand(load.watchers), clock.now())?;
        let (token, ttl_ms) = (SessionToken(token), (TTL / MILLISECOND) as u32);
        // The key is taken and left once, so that its epochs are known.
        writer.call(&mut poller, Request::OpenSession { token, ttl_ms, owner: None, incarnation: None })?;
        for number in 0..2 {
            let change = writer.change(number);
            writer.call(&mut poller, change).inspect_err(|_| _ = writer.close(&mut poller))?;
        }
        Ok((poller, writer))
    }

    /// Changes the key for so long. Returns what the machine did until the last change had reached everybody.
    fn measure(&mut self, poller: &mut Poller, length: Duration, pids: &[u32]) -> Result<Usage> {
        let sampler = Sampler::new(pids);
        let before = sampler.sample()?;
        self.deliveries.next_window();
        self.schedule.start = self.clock.now();
        let (changes, end) =
            (changes_in(self.schedule.per_second, length), self.schedule.start + nanos(length));
        self.drive(poller, Goal::Delivered { changes, end }, end)?;
        Ok(before.until(&sampler.sample()?))
    }

    fn close(&mut self, poller: &mut Poller) -> Result<()> {
        self.renew_at = None;
        self.call(poller, Request::CloseSession { session: self.session })
    }

    fn call(&mut self, poller: &mut Poller, request: Request) -> Result<()> {
        self.send(request, &mut poller.out);
        self.drive(poller, Goal::Answer, self.clock.now())
    }

    fn drive(&mut self, poller: &mut Poller, goal: Goal, expected: u64) -> Result<()> {
        (self.goal, self.deadline) = (goal, expected + TIMEOUT);
        poller.drive(self)
    }

    fn send(&mut self, request: Request, out: &mut Outbox) {
        request.encode(RequestId(self.ticket.0), out.to(WRITER));
        (self.unanswered, self.retry_at) = (Some(request), None);
    }

    /// Even changes take the key, odd ones leave it.
    fn change(&mut self, number: u64) -> Request {
        if !number.is_multiple_of(2) {
            return Request::Release { session: self.session, ticket: self.ticket };
        }
        self.ticket.0 += 1;
        template::acquire(self.session, self.ticket, self.key.clone(), Wait::No)
    }

    /// Takes the next step towards the goal.
    fn pursue(&mut self, now: u64, out: &mut Outbox) -> Result<Turn> {
        if let Some(request) = self.unanswered.take_if(|_| self.retry_at.is_some_and(|at| at <= now)) {
            self.send(request, out);
        }
        let is_late = now >= self.deadline;
        let (made, is_waiting) = (self.deliveries.changes(), self.unanswered.is_some());
        Ok(match self.goal {
            // The figures say what has not arrived.
            Goal::Delivered { .. } if is_late || (sys::is_interrupted() && !is_waiting) => Turn::Done,
            _ if is_late => {
                let standing = self.watchers.standing;
                return Err(BenchError::Lost(format!(
                    "no answer for a minute, with {standing} watches standing"
                )));
            }
            _ if is_waiting => Turn::Until(self.retry_at.unwrap_or(self.deadline)),
            Goal::Answer => Turn::Done,
            Goal::WatchesStand(all) if self.watchers.standing == all => Turn::Done,
            Goal::Delivered { changes, .. } if made < changes => {
                let due = self.schedule.at(made);
                if now < due {
                    return Ok(Turn::Until(due));
                }
                // One that comes late because the last was slow is late from the time it was due.
                self.deliveries.add(due);
                let change = self.change(made);
                self.send(change, out);
                Turn::Until(self.deadline)
            }
            Goal::Delivered { end, .. } if now < end => Turn::Until(end),
            Goal::Delivered { changes, .. } if self.deliveries.complete() == changes => Turn::Done,
            Goal::Delivered { .. } | Goal::WatchesStand(_) => Turn::Until(self.deadline),
        })
    }
}

/// The number of the change that an event is of; those of the preparation have none.
fn number_of(what: &Happened, first_epoch: u64) -> Option<u64> {
    match what {
        Happened::Granted { epoch, .. } => Some(2 * epoch.0.checked_sub(first_epoch)?),
        Happened::Released { epoch, .. } => Some(2 * epoch.0.checked_sub(first_epoch)? + 1),
        _ => None,
    }
}

impl Handler for Writer {
    fn on_frame(&mut self, connection: usize, frame: &Frame<'_>, now: u64, _: &mut Outbox) -> Result<()> {
        if connection != WRITER {
            let events = self.watchers.receive(frame)?;
            // An event has arrived when it is decoded: a peer's client says no earlier.
            let now = self.clock.now();
            for number in events.iter().filter_map(|event| number_of(&event.what, self.first_epoch)) {
                self.deliveries.record(number, now);
            }
        } else if frame.kind.group() == Group::Reply {
            match decode_reply(frame)? {
                Reply::Opened { session, .. } => {
                    (self.session, self.renew_at) = (session, Some(now + TTL / 3))
                }
                Reply::Renewed { refused } => {
                    let refusal = refused.into_iter().next();
                    return refusal.map_or(Ok(()), |it| Err(BenchError::unexpected(Reply::Refused(it))));
                }
                Reply::Granted { fence, .. } => self.first_epoch = self.first_epoch.min(fence.epoch().0 + 1),
                Reply::Finished { .. } | Reply::SessionClosed { .. } => {}
                Reply::Refused(Refusal::Busy { retry_after_ms }) => {
                    self.retry_at = Some(now + u64::from(retry_after_ms) * MILLISECOND);
                    return Ok(());
                }
                other => return Err(BenchError::unexpected(other)),
            }
            self.unanswered = None;
        }
        Ok(())
    }

    fn on_turn(&mut self, now: u64, out: &mut Outbox) -> Result<Turn> {
        let turn = self.pursue(now, out)?;
        let (Turn::Until(next), Some(renew_at)) = (turn, &mut self.renew_at) else { return Ok(turn) };
        // Nothing waits for the reply, so that a renewal delays no change.
        if now >= *renew_at {
            Request::Renew { sessions: vec![self.session] }.encode(RENEWAL, out.to(WRITER));
            *renew_at = now + TTL / 3;
        }
        Ok(Turn::Until(next.min(*renew_at)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use palisade_types::{Epoch, TransitionKind};
    use palisade_wire::{Frames, encode_reply};

    #[test]
    fn the_session_is_renewed_three_times_in_each_ttl_and_a_renewal_does_not_answer_a_change() {
        let (warmup, duration) = (Duration::ZERO, Duration::from_secs(3_600));
        let load = WatchLoad { watchers: 1, connections: 1, changes_per_second: 1, warmup, duration };
        let mut writer = Writer::new(&load, Key::new("k").unwrap(), Watchers::default(), Clock::start());
        let (mut out, session) = (Outbox::without_sockets(1), writer.session);
        let receive = |writer: &mut Writer, reply: Reply| {
            let mut bytes = Vec::new();
            encode_reply(&reply, RENEWAL, &mut bytes);
            let frame = Frames::new(&bytes).next_frame().unwrap().unwrap();
            writer.on_frame(WRITER, &frame, 0, &mut Outbox::default())
        };
        let opened = Reply::Opened { session, ttl_ms: 30_000, gone_within_ms: 30_000, short_ttl: false };
        receive(&mut writer, opened).unwrap();
        (writer.goal, writer.deadline) = (Goal::Delivered { changes: 2, end: u64::MAX }, u64::MAX);
        assert_eq!(writer.on_turn(0, &mut out).unwrap(), Turn::Until(TTL / 3));
        out.take(WRITER);

        let mut renewal = Vec::new();
        Request::Renew { sessions: vec![session] }.encode(RENEWAL, &mut renewal);
        for time in (1..=360).map(|third| third * (TTL / 3)) {
            assert_eq!(writer.on_turn(time, &mut out).unwrap(), Turn::Until(time + TTL / 3));
            assert_eq!(out.take(WRITER), renewal);
            receive(&mut writer, Reply::Renewed { refused: Vec::new() }).unwrap();
        }
        let refused = vec![Refusal::NotAttached { session }];
        assert!(receive(&mut writer, Reply::Renewed { refused }).is_err());
    }

    #[test]
    fn a_grant_and_its_release_are_two_changes_and_earlier_grants_are_none() {
        let numbers = [7, 8, 9].map(Epoch).map(|epoch| {
            let released = Happened::Released { epoch, barrier: epoch, how: TransitionKind::Released };
            [Happened::Granted { epoch, barrier: epoch }, released].map(|what| number_of(&what, 8))
        });
        assert_eq!(numbers, [[None, None], [Some(0), Some(1)], [Some(2), Some(3)]]);
    }
}
