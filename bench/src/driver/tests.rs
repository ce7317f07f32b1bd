//! The sessions against answers made by hand: no sockets, no clock.

use std::collections::VecDeque;

use palisade_types::{
    Cause, Epoch, Fence, Key, OperatorAct, Outcome as End, Refusal, Reply, RequestId, Revision, SessionId,
    ShardId, Term, Ticket,
};
use palisade_wire::{Frames, Push, Request, Wait, encode_reply};

use super::*;

/// Sessions, and everything they have asked that has not been looked at.
struct World {
    sessions: Sessions,
    out: Outbox,
    asked: VecDeque<(RequestId, Request)>,
    now: u64,
    opened: u64,
}

/// Two workers with a key each on one connection, unless the test changes that.
fn world(change: impl Fn(&mut Scenario)) -> World {
    let renewal = Some(RenewalPlan::every(Duration::from_secs(10)));
    let workers = Cohort { ttl: Duration::from_secs(30), renewal, ..Cohort::new(2, 0..1) };
    let mut scenario = Scenario { workers, keys: 2, ..Scenario::default() };
    change(&mut scenario);
    let mut out = Outbox::without_sockets(scenario.connections());
    let sessions = Sessions::open(scenario, 42, 0, &mut out);
    World { sessions, out, asked: VecDeque::new(), now: 1, opened: 100 }
}

impl World {
    /// Opens the sessions, and returns the acquires that they needed to be ready.
    fn open(&mut self) -> Vec<(SessionId, Key)> {
        let mut locks = Vec::new();
        while let Some((id, request)) = self.next() {
            assert!(self.sessions.unready() > 0);
            let reply = match request {
                Request::OpenSession { .. } => self.opens(),
                Request::Acquire { session, ticket, key, .. } => {
                    locks.push((session, key.clone()));
                    Reply::Granted { session, ticket, fence: fence(&key, 1) }
                }
                other => panic!("{other:?}"),
            };
            self.answer(id, &reply).unwrap();
        }
        assert_eq!(self.sessions.unready(), 0);
        locks
    }

    /// Opens the sessions and begins a closed loop.
    fn begun(mut self) -> World {
        self.open();
        self.sessions.meter = Meter::new(0..NEVER);
        self.sessions.set_pace(Pace::Closed, self.now, &mut self.out);
        self
    }

    fn tick(&mut self) -> u64 {
        self.sessions.tick(self.now, &mut self.out).unwrap()
    }

    /// The sessions of each renewal that is due by this time.
    fn renewals_at(&mut self, now: u64) -> Vec<(RequestId, Vec<SessionId>)> {
        self.now = now;
        self.tick();
        let renewal = |(id, request)| match request {
            Request::Renew { sessions } => (id, sessions),
            other => panic!("{other:?} is no renewal"),
        };
        std::iter::from_fn(|| self.next()).map(renewal).collect()
    }

    fn opens(&mut self) -> Reply {
        self.opened += 1;
        let session = SessionId { shard: ShardId(0), opened: Revision(self.opened) };
        Reply::Opened { session, ttl_ms: 30_000, gone_within_ms: 30_000, short_ttl: false }
    }

    /// What was asked, in order.
    fn next(&mut self) -> Option<(RequestId, Request)> {
        for connection in 0..self.sessions.scenario.connections() as usize {
            let bytes = self.out.take(connection);
            let mut frames = Frames::new(&bytes);
            while let Some(frame) = frames.next_frame().unwrap() {
                self.asked.push_back((frame.id, Request::decode(&frame).unwrap()));
            }
            assert_eq!(frames.consumed(), bytes.len());
        }
        self.asked.pop_front()
    }

    fn answer(&mut self, id: RequestId, reply: &Reply) -> Result<(), BenchError> {
        let mut bytes = Vec::new();
        encode_reply(reply, id, &mut bytes);
        self.say(&bytes)
    }

    fn push(&mut self, push: &Push) -> Result<(), BenchError> {
        let mut bytes = Vec::new();
        push.encode(&mut bytes);
        self.say(&bytes)
    }

    fn say(&mut self, bytes: &[u8]) -> Result<(), BenchError> {
        self.now += 1_000;
        let frame = Frames::new(bytes).next_frame().unwrap().unwrap();
        self.sessions.receive(&frame, self.now, &mut self.out)
    }

    /// The next request, which must be an acquire.
    fn acquire(&mut self) -> Asked {
        match self.next() {
            Some((id, Request::Acquire { session, ticket, key, wait, .. })) => {
                Asked { id, session, ticket, key, wait }
            }
            other => panic!("{other:?} is no acquire"),
        }
    }

    fn grant(&mut self, asked: &Asked, epoch: u64) -> Result<(), BenchError> {
        let fence = fence(&asked.key, epoch);
        self.answer(asked.id, &Reply::Granted { session: asked.session, ticket: asked.ticket, fence })
    }

    /// The next request, which must be the release of this.
    fn release(&mut self, of: &Asked) {
        let (id, request) = self.next().unwrap();
        assert_eq!(request, Request::Release { session: of.session, ticket: of.ticket });
        let finished = Reply::Finished { session: of.session, ticket: of.ticket, outcome: End::Released };
        self.answer(id, &finished).unwrap();
    }
}

#[derive(Clone, Debug, PartialEq)]
struct Asked {
    id: RequestId,
    session: SessionId,
    ticket: Ticket,
    key: Key,
    wait: Wait,
}

fn fence(key: &Key, epoch: u64) -> Fence {
    Fence::new(key.clone(), Epoch(epoch), Epoch(1)).unwrap()
}

fn contend(scenario: &mut Scenario) {
    (scenario.mix, scenario.keys, scenario.survive) = (Mix::Contend, 1, true);
}

fn hold(scenario: &mut Scenario) {
    contend(scenario);
    scenario.hold = Duration::from_millis(5);
}

/// No workers, and holders on two connections that are renewed every second.
fn holders(sessions: u32, renewal: impl Fn(RenewalPlan) -> RenewalPlan) -> World {
    let renewal = Some(renewal(RenewalPlan::every(Duration::from_secs(1))));
    let holders = Cohort { renewal, ..Cohort::new(sessions, 0..2) };
    let mut world = world(|s| *s = Scenario { holders: holders.clone(), ..Scenario::default() });
    world.open();
    world
}

#[test]
fn a_session_acquires_releases_and_begins_anew() {
    let mut world = world(|_| ()).begun();
    let (first, second) = (world.acquire(), world.acquire());
    assert_eq!((first.ticket, first.wait, second.ticket), (Ticket(1), Wait::No, Ticket(1)));
    assert_ne!((first.session, &first.key), (second.session, &second.key));
    world.grant(&first, 1).unwrap();
    world.release(&first);
    let again = world.acquire();
    assert_eq!((again.session, again.ticket, &again.key), (first.session, Ticket(2), &first.key));
    assert_eq!(world.next(), None);
    let totals = world.sessions.totals();
    assert_eq!((world.sessions.meter.operations(), totals.grants, totals.retries), (1, 1, 0));
}

#[test]
fn every_new_key_has_its_own_epochs_and_needs_no_claim() {
    let world = world(|s| (s.workers.sessions, s.keys, s.fenced, s.new_keys) = (1, 1, true, true));
    let (mut world, mut seen) = (world.begun(), Vec::new());
    for _ in 0..3 {
        let asked = world.acquire();
        assert_eq!(world.next(), None);
        world.grant(&asked, 1).unwrap();
        world.release(&asked);
        assert!(!seen.contains(&asked.key));
        seen.push(asked.key);
    }
}

#[test]
fn without_holders_the_workers_keep_the_locks_and_watches_name_those() {
    let mut world = world(|s| (s.locks, s.new_keys) = (4, true));
    let locks = world.open();
    assert_eq!((locks.len(), locks.iter().filter(|lock| lock.0 == locks[0].0).count()), (4, 2));
    world.sessions.watch_locks(0, 4, &mut world.out).unwrap();
    for (_, key) in locks {
        let Some((id, Request::Watch { selector, .. })) = world.next() else { panic!("no watch") };
        assert_eq!(selector, palisade_types::Selector::Key(key));
        assert!(world.answer(id, &Reply::Refused(Refusal::Busy { retry_after_ms: 1 })).is_err());
    }
}

#[test]
fn grants_to_sessions_that_are_being_closed_may_arrive_in_any_order() {
    let mut world = world(contend).begun();
    let (first, second) = (world.acquire(), world.acquire());
    world.sessions.close(world.now, &mut world.out);
    assert!(world.grant(&second, 8).and_then(|()| world.grant(&first, 7)).is_ok());
}

#[test]
fn an_epoch_granted_twice_and_a_key_not_asked_for_are_violations() {
    let mut world = world(|_| ()).begun();
    let (first, second) = (world.acquire(), world.acquire());
    world.grant(&first, 7).unwrap();
    world.release(&first);
    let again = world.acquire();
    let judged = world.grant(&again, 7);
    assert!(matches!(judged, Err(BenchError::Violation(_))), "{judged:?}");
    let other = Asked { key: first.key.clone(), ..second };
    let judged = world.grant(&other, 8);
    assert!(matches!(judged, Err(BenchError::Violation(_))), "{judged:?}");
}

#[test]
fn a_second_holder_is_a_violation() {
    let mut world = world(hold).begun();
    let (first, second) = (world.acquire(), world.acquire());
    assert_eq!(first.key, second.key);
    world.grant(&first, 1).unwrap();
    assert_eq!(world.next(), None, "the lock is held");
    let judged = world.grant(&second, 2);
    assert!(matches!(judged, Err(BenchError::Violation(_))), "{judged:?}");
}

#[test]
fn a_lock_is_held_for_as_long_as_was_asked_and_then_handed_over() {
    let mut world = world(hold).begun();
    let (first, second) = (world.acquire(), world.acquire());
    assert_eq!(first.wait, Wait::Forever);
    world.grant(&first, 1).unwrap();
    world.now += 5_000_000;
    world.tick();
    world.release(&first);
    let fence = fence(&second.key, 2);
    let push = Push::Granted { session: second.session, ticket: second.ticket, fence };
    world.push(&push).unwrap();
    // The answer to a repeated acquire says the same again, and counts once.
    world.push(&push).unwrap();
    assert_eq!(world.sessions.meter.operations(), 2);
}

#[test]
fn a_request_that_was_put_off_is_repeated_when_the_server_said() {
    let mut world = world(|s| s.workers.sessions = 1).begun();
    let asked = world.acquire();
    world.answer(asked.id, &Reply::Refused(Refusal::Busy { retry_after_ms: 20 })).unwrap();
    world.tick();
    assert_eq!(world.next(), None);
    world.now += 20_000_000;
    world.tick();
    assert_eq!(world.acquire(), asked);
    assert_eq!(world.sessions.totals().retries, 1);
}

#[test]
fn on_a_new_connection_sessions_are_shown_and_what_was_unanswered_is_repeated() {
    let mut world = world(contend).begun();
    let (first, second) = (world.acquire(), world.acquire());
    world.grant(&first, 1).unwrap();
    // The release is under way, the other waits, and the connection breaks.
    assert!(world.next().is_some());
    let lost = world.answer(second.id, &Reply::Refused(Refusal::Interrupted { leader: None }));
    assert!(matches!(lost, Err(BenchError::Lost(_))));
    world.sessions.reconnected(world.now, &mut world.out);
    let shown = [world.next().unwrap(), world.next().unwrap()];
    assert_eq!(world.next(), None, "nothing is asked before the sessions are known");
    for (id, request) in shown {
        let Request::Attach { session, .. } = request else { panic!("{request:?}") };
        world.answer(id, &Reply::Attached { session, ttl_ms: 30_000 }).unwrap();
    }
    world.release(&first);
    assert_eq!(world.acquire(), second);
    // A new leader hears of all sessions at once.
    let renewal = world.next().unwrap().1;
    assert_eq!(renewal, Request::Renew { sessions: vec![first.session, second.session] });
    assert_eq!(world.sessions.totals().recoveries, 1);
}

#[test]
fn a_session_that_ended_is_replaced_and_its_lock_forgotten() {
    let mut world = world(hold).begun();
    let (first, second) = (world.acquire(), world.acquire());
    world.grant(&first, 1).unwrap();
    let cause = Cause::Expired { silent_ms: 30_000 };
    world.push(&Push::SessionEnded { session: first.session, cause }).unwrap();
    world.grant(&second, 2).unwrap();
    let (id, request) = world.next().unwrap();
    assert!(matches!(request, Request::OpenSession { .. }));
    let reply = world.opens();
    world.answer(id, &reply).unwrap();
    let anew = world.acquire();
    assert_ne!(anew.session, first.session);
    assert_eq!(anew.ticket, Ticket(1));
}

#[test]
fn a_grant_that_comes_after_the_lease_ran_out_is_not_judged() {
    let mut world = world(contend).begun();
    let (first, second) = (world.acquire(), world.acquire());
    world.grant(&second, 2).unwrap();
    world.now += 31 * SECOND;
    world.grant(&first, 1).unwrap();
    assert_eq!(world.sessions.totals().grants, 1);
}

#[test]
fn without_survive_a_change_of_leader_ends_the_run() {
    let mut world = world(|_| ()).begun();
    let lost = world.push(&Push::LeaderChanged { leader: None, term: Term(0) });
    assert!(matches!(lost, Err(BenchError::Lost(_))));
}

#[test]
fn sessions_are_opened_and_closed_as_operations() {
    let mut world = world(|s| (s.mix, s.workers.sessions) = (Mix::Session, 1)).begun();
    let (id, request) = world.next().unwrap();
    let Request::OpenSession { token, .. } = request else { panic!("{request:?}") };
    let reply = world.opens();
    world.answer(id, &reply).unwrap();
    let (id, request) = world.next().unwrap();
    let Request::CloseSession { session } = request else { panic!("{request:?}") };
    world.answer(id, &Reply::SessionClosed { session }).unwrap();
    world.push(&Push::SessionEnded { session, cause: Cause::Closed }).unwrap();
    let Some((_, Request::OpenSession { token: next, .. })) = world.next() else { panic!("no open") };
    assert_ne!(token, next);
    assert_eq!(world.sessions.meter.operations(), 1);
}

#[test]
fn at_the_end_nothing_begins_and_sessions_are_closed() {
    let mut world = world(|s| s.workers.sessions = 1).begun();
    let asked = world.acquire();
    world.sessions.close(world.now, &mut world.out);
    let (id, request) = world.next().unwrap();
    assert_eq!(request, Request::CloseSession { session: asked.session });
    world.grant(&asked, 1).unwrap();
    world.release(&asked);
    assert_eq!(world.next(), None);
    world.answer(id, &Reply::SessionClosed { session: asked.session }).unwrap();
    assert!(world.sessions.are_all_ended());
}

#[test]
fn holders_share_out_their_locks_and_no_worker_uses_their_keys() {
    let mut world = world(|s| (s.holders, s.locks) = (Cohort::new(3, 1..2), 7));
    let locks = world.open();
    let of = |holder| locks.iter().filter(|(session, _)| session.opened.0 == holder).count();
    assert_eq!([103, 104, 105].map(of), [3, 2, 2]);
    world.sessions.set_pace(Pace::Closed, world.now, &mut world.out);
    assert!(world.out.take(1).is_empty(), "holders do no operations");
    let keys = locks.into_iter().map(|(_, key)| key).chain([world.acquire().key, world.acquire().key]);
    assert_eq!(keys.collect::<std::collections::BTreeSet<_>>().len(), 9);
}

#[test]
fn a_paused_worker_finishes_its_operation_and_begins_no_other() {
    let mut world = world(|s| s.workers.sessions = 1).begun();
    let asked = world.acquire();
    world.sessions.set_pace(Pace::Paused, world.now, &mut world.out);
    world.grant(&asked, 1).unwrap();
    world.release(&asked);
    assert!(world.next().is_none());
}

#[test]
fn every_session_is_renewed_once_a_period_in_batches_that_are_spread_or_leave_at_once() {
    for (spread, expected) in [(true, [&[3][..], &[1], &[3], &[1]]), (false, [&[], &[], &[], &[3, 1, 3, 1]])]
    {
        let mut world = holders(8, |renewal| RenewalPlan { batch: 3, spread, ..renewal });
        for period in [0, SECOND] {
            let sent = [1, 2, 3, 4].map(|quarter| world.renewals_at(period + quarter * SECOND / 4));
            let sizes = sent.each_ref().map(|at| at.iter().map(|(_, batch)| batch.len()).collect::<Vec<_>>());
            assert_eq!(sizes, expected);
            let mut all: Vec<u64> =
                sent.iter().flatten().flat_map(|(_, batch)| batch).map(|s| s.opened.0).collect();
            all.sort_unstable();
            assert_eq!(all, Vec::from_iter(101..=108));
        }
    }
}

#[test]
fn a_holder_that_has_expired_is_counted_and_the_run_goes_on() {
    let mut world = holders(4, |renewal| renewal);
    let (id, batch) = world.renewals_at(SECOND / 2).remove(0);
    let cause = Cause::Expired { silent_ms: 1 };
    world
        .answer(id, &Reply::Renewed { refused: vec![Refusal::SessionEnded { session: batch[0], cause }] })
        .unwrap();
    let totals = world.sessions.totals();
    assert_eq!((totals.renewed, totals.renewals_refused, totals.ended), (1, 1, 1));
}

#[test]
fn silenced_holders_are_renewed_once_more_and_never_again() {
    let mut world = holders(4, |renewal| renewal);
    world.sessions.silence_holders(world.now, &mut world.out);
    assert_eq!((world.renewals_at(world.now).len(), world.tick()), (2, NEVER));
}

#[test]
fn the_report_of_a_death_is_repeated_after_busy_and_the_death_counts_once() {
    let mut world = holders(1, |renewal| renewal);
    world.sessions.report_holders_dead(&mut world.out);
    let (id, report) = world.next().unwrap();
    let Request::Operate { act: OperatorAct::ReportDead { session }, .. } = report else {
        panic!("{report:?}")
    };
    world.answer(id, &Reply::Refused(Refusal::Busy { retry_after_ms: 1 })).unwrap();
    world.now += MILLISECOND;
    world.tick();
    assert_eq!(world.next(), Some((id, report)));
    for _ in 0..2 {
        world.push(&Push::SessionEnded { session, cause: Cause::Closed }).unwrap();
    }
    assert_eq!((world.sessions.totals().ended, world.sessions.totals().retries), (1, 0));
}

#[test]
fn the_set_up_keeps_to_its_rate_and_an_interrupted_one_closes_what_it_has_opened() {
    let mut w = world(|s| (s.setup_rate, s.locks, s.workers.sessions) = (Some(1), 3, 3));
    let only_request_in = |w: &mut World, second| {
        assert!(w.next().is_none());
        w.now = w.now.max(second * SECOND + second * MILLISECOND);
        w.tick();
        w.next().unwrap()
    };
    let (first, opened) = (only_request_in(&mut w, 0).0, w.opens());
    w.answer(first, &opened).unwrap();
    let (second, opened) = (only_request_in(&mut w, 1).0, w.opens());
    w.sessions.close(w.now, &mut w.out);
    w.answer(second, &opened).unwrap();
    for second in [2, 3] {
        assert!(matches!(only_request_in(&mut w, second).1, Request::CloseSession { .. }));
    }
    assert_eq!((w.next(), w.sessions.totals().ended), (None, 1));
}
