//! A proxy's connection, against scripted nodes.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use palisade_client_core::upstream::{
    Action, Answer, Awaited, CallId, Failure, PATIENCE, PATIENCE_MAX, Renewal, Upstream,
};
use palisade_client_core::{CoreConfig, Driven, Input, LinkId, Output};
use palisade_types::write::{Change, Write};
use palisade_types::{
    Cause, NodeId, Outcome, Refusal, Reply, RequestId, Rng, SessionId, SessionToken, Term, Ticket, Time,
};
use palisade_wire::{Frames, Kind, Push, Request, Wait, encode_reply};

use crate::kit::cluster::{ALLOWED, Cluster, START, State};
use crate::kit::{World, acquire_of, blind_refusals, endpoint, fence, holder, key, session_id};

#[path = "upstream/turns.rs"]
mod turns;

const POLL: Duration = Duration::from_secs(10);

/// An upstream whose every dial is accepted and greeted, while there are nodes.
struct Proxy {
    upstream: Upstream,
    now: Time,
    /// `None`: no node accepts.
    leader: Option<u32>,
    link: Option<LinkId>,
    requests: VecDeque<(RequestId, Request)>,
    answers: BTreeMap<u64, Result<Reply, Failure>>,
    awaits: BTreeMap<u64, Result<Awaited, Failure>>,
    renewals: BTreeMap<u64, Result<Renewal, Failure>>,
    /// The number of shards.
    greetings: BTreeMap<u64, Result<u32, Failure>>,
}

impl Proxy {
    fn new() -> Proxy {
        let now = Time::from_millis(1_000_000);
        Proxy {
            upstream: Upstream::new(CoreConfig::new((1..=3).map(endpoint).collect()), 1, now).unwrap(),
            now,
            leader: Some(1),
            link: None,
            requests: VecDeque::new(),
            answers: BTreeMap::new(),
            awaits: BTreeMap::new(),
            renewals: BTreeMap::new(),
            greetings: BTreeMap::new(),
        }
    }

    fn run(&mut self) {
        while let Some(output) = self.upstream.poll(self.now) {
            match output {
                Output::Dial { link, .. } if self.leader.is_none() => {
                    self.input(Input::Disconnected { link })
                }
                Output::Dial { link, endpoint } => {
                    let (hello, mut bytes) =
                        (World::hello(endpoint[4..5].parse().unwrap(), self.leader), vec![]);
                    hello.encode(&mut bytes);
                    self.link = Some(link);
                    self.input(Input::Connected { link });
                    self.input(Input::Received { link, bytes: &bytes });
                }
                Output::Hangup { .. } | Output::Down { .. } => self.requests.clear(),
                Output::Send { bytes, .. } => {
                    let mut frames = Frames::new(&bytes);
                    while let Some(frame) = frames.next_frame().unwrap() {
                        if frame.kind != Kind::ClientHello {
                            self.requests.push_back((frame.id, Request::decode(&frame).unwrap()));
                        }
                    }
                }
                Output::Up { .. } => {}
                Output::Event(Action::Answered { call, result }) => {
                    assert!(self.answers.insert(call.0, result.map(|Answer { reply, .. }| reply)).is_none());
                }
                Output::Event(Action::Awaited { call, result }) => {
                    assert!(self.awaits.insert(call.0, result).is_none())
                }
                Output::Event(Action::Renewed { call, result }) => {
                    assert!(self.renewals.insert(call.0, result).is_none())
                }
                Output::Event(Action::Greeted { call, result }) => {
                    assert!(self.greetings.insert(call.0, result.map(|layout| layout.shards)).is_none());
                }
            }
        }
    }

    fn input(&mut self, input: Input<'_>) {
        self.upstream.handle(self.now, input);
    }

    fn advance(&mut self, time: Duration) {
        let until = self.now + time;
        self.run();
        while self.upstream.next_deadline() <= until {
            self.now = self.now.max(self.upstream.next_deadline());
            self.input(Input::Tick);
            self.run();
        }
        self.now = until;
    }

    fn bytes(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = Vec::new();
        write(&mut bytes);
        self.input(Input::Received { link: self.link.unwrap(), bytes: &bytes });
        self.run();
    }

    /// Answers the oldest request, and returns it.
    fn answer(&mut self, reply: &Reply) -> Request {
        self.run();
        let (id, request) = self.requests.pop_front().expect("something was asked");
        self.bytes(|out| encode_reply(reply, id, out));
        request
    }

    fn push(&mut self, push: &Push) {
        self.bytes(|out| push.encode(out));
    }

    fn cut(&mut self) {
        self.input(Input::Disconnected { link: self.link.unwrap() });
        self.advance(Duration::from_millis(100));
    }

    fn acquire(&mut self, call: u64, token: u128) {
        self.upstream.call(self.now, CallId(call), acquire(token), POLL);
    }

    fn renew(&mut self, call: u64, sessions: impl IntoIterator<Item = u64>) {
        self.upstream.renew(self.now, CallId(call), sessions.into_iter().map(with_token).collect());
    }

    /// How many sessions each request on its way renews.
    fn frames(&mut self) -> Vec<usize> {
        self.run();
        self.requests.iter().map(|(_, request)| sessions_of(request).len()).collect()
    }
}

fn sessions_of(request: &Request) -> &[(SessionToken, SessionId)] {
    let Request::RenewWithTokens { sessions } = request else { panic!("{request:?}") };
    sessions
}

fn with_token(n: u64) -> (SessionToken, SessionId) {
    (SessionToken(n.into()), session_id(n))
}

fn acquire(token: u128) -> Request {
    Request::WithToken { token: SessionToken(token), request: Box::new(acquire_of(session_id(7))) }
}

fn queued() -> Reply {
    Reply::Queued { session: session_id(7), ticket: Ticket(1), place: 0, holder: holder() }
}

fn granted() -> (Push, Reply) {
    let (session, ticket) = (session_id(7), Ticket(1));
    (Push::Granted { session, ticket, fence: fence(2) }, Reply::Granted { session, ticket, fence: fence(2) })
}

fn ended(n: u64) -> Refusal {
    Refusal::SessionEnded { session: session_id(n), cause: Cause::Forgotten }
}

fn all_renewed() -> Reply {
    Reply::RenewedWithTokens { refused: vec![], lost: vec![] }
}

#[test]
fn a_queued_claim_waits_for_its_push_and_else_says_that_it_is_queued() {
    let mut p = Proxy::new();
    p.acquire(1, 7);
    p.answer(&queued());
    p.advance(POLL - Duration::from_millis(1));
    assert!(p.answers.is_empty());
    p.advance(Duration::from_millis(1));
    assert_eq!(p.answers[&1], Ok(queued()));

    p.acquire(2, 7);
    p.answer(&queued());
    p.push(&granted().0);
    assert_eq!(p.answers[&2], Ok(granted().1));
}

#[test]
fn a_push_ahead_of_the_answer_goes_only_to_a_caller_whose_token_was_right() {
    let mut p = Proxy::new();
    p.acquire(1, 7);
    p.acquire(2, 666);
    p.run();
    p.push(&granted().0);
    assert!(p.answers.is_empty());
    p.answer(&queued());
    p.answer(&Reply::Refused(ended(7)));
    assert_eq!((&p.answers[&1], &p.answers[&2]), (&Ok(granted().1), &Err(Failure::Refused(ended(7)))));
}

#[test]
fn a_wait_ends_with_its_session_and_with_its_release() {
    let (session, ticket, outcome) = (session_id(7), Ticket(1), Outcome::Cancelled);
    let mut p = Proxy::new();
    p.acquire(1, 7);
    p.answer(&queued());
    p.push(&Push::Finished { session, ticket, outcome });
    assert_eq!(p.answers[&1], Err(Failure::Refused(Refusal::TicketFinished { ticket, outcome })));

    p.acquire(3, 7);
    p.answer(&queued());
    p.push(&Push::SessionEnded { session, cause: Cause::Forgotten });
    assert_eq!(p.answers[&3], Err(Failure::Refused(ended(7))));
}

#[test]
fn what_is_unanswered_or_queued_is_asked_again_whichever_way_the_leader_is_lost() {
    let ways: [fn(&mut Proxy); 4] = [
        Proxy::cut,
        |p| {
            p.leader = Some(2);
            p.push(&Push::LeaderChanged { leader: Some(NodeId(2)), term: Term(0) });
        },
        |p| {
            p.leader = Some(2);
            p.answer(&Reply::Refused(Refusal::Interrupted { leader: Some(NodeId(2)) }));
        },
        |p| {
            p.leader = Some(2);
            p.advance(Duration::from_millis(2_500));
        },
    ];
    for lose in ways {
        let mut p = Proxy::new();
        p.acquire(1, 7);
        p.answer(&queued());
        p.renew(2, [7]);
        p.run();
        lose(&mut p);
        assert!(p.answers.is_empty() && p.renewals.is_empty());
        assert_eq!(sessions_of(&p.answer(&all_renewed())), [with_token(7)]);
        assert_eq!(p.answer(&granted().1), acquire(7));
        assert_eq!((&p.answers[&1], &p.renewals[&2]), (&Ok(granted().1), &Ok(Renewal::default())));
    }
}

#[test]
fn without_a_leader_every_call_fails_after_its_patience_and_nothing_is_kept() {
    let mut p = Proxy::new();
    p.acquire(1, 7);
    p.answer(&queued());
    p.leader = None;
    p.renew(2, 0..2_000);
    p.cut();
    p.advance(PATIENCE);
    assert_eq!((&p.answers[&1], &p.renewals[&2]), (&Err(Failure::Unavailable), &Err(Failure::Unavailable)));
    assert_eq!(p.upstream.next_deadline(), Time::FAR);
    p.leader = Some(1);
    p.renew(3, [7]);
    p.advance(Duration::from_secs(1));
    assert_eq!(p.frames(), [1]);
}

#[test]
fn a_withdrawn_call_is_neither_sent_nor_answered() {
    let mut p = Proxy::new();
    p.acquire(1, 7);
    p.renew(2, [7]);
    [1, 2].into_iter().for_each(|call| p.upstream.withdraw(CallId(call)));
    p.advance(2 * POLL);
    assert!(p.requests.is_empty() && p.answers.is_empty() && p.renewals.is_empty());
}

#[test]
fn a_busy_node_is_asked_three_times_and_then_the_caller_is_told() {
    let busy = Refusal::Busy { retry_after_ms: 10 };
    let mut p = Proxy::new();
    p.acquire(1, 7);
    for _ in 0..3 {
        assert!(p.answers.is_empty());
        p.answer(&Reply::Refused(busy.clone()));
        p.advance(Duration::from_millis(100));
    }
    assert_eq!(p.answers[&1], Err(Failure::Refused(busy)));
}

#[test]
fn renewals_share_frames_but_never_one_that_has_left() {
    let mut p = Proxy::new();
    p.renew(0, [0]);
    assert_eq!(p.frames(), [1]);
    (1..=100).for_each(|call| p.renew(call, [call / 2]));
    assert_eq!(p.frames(), [1]);
    p.answer(&all_renewed());
    assert_eq!((p.renewals.len(), p.frames()), (1, vec![51]));
    p.answer(&all_renewed());
    assert_eq!(p.renewals.len(), 101);
}

#[test]
fn a_single_renewal_goes_ahead_of_a_flood_of_lists() {
    let mut p = Proxy::new();
    (0..100).for_each(|call| p.renew(call, call * 1_000..(call + 1) * 1_000));
    let flying = p.frames().len();
    p.renew(100, [1_000_000]);
    (0..=flying).for_each(|_| drop(p.answer(&all_renewed())));
    assert!(p.renewals.contains_key(&100) && p.renewals.len() < 20, "{:?}", p.renewals.keys());
}

/// Whatever is batched, lost and put off, each caller hears the truth about his own sessions and tokens.
#[test]
fn each_caller_gets_the_leaders_word_on_each_of_his_sessions() {
    let is_wrong = |(token, session): &(SessionToken, SessionId)| *token != with_token(session.opened.0).0;
    let has_lost = |session: &SessionId| session.opened.0.is_multiple_of(7);
    for seed in 0..30 {
        let (mut p, mut rng, mut asked) = (Proxy::new(), Rng::new(seed), Vec::new());
        while asked.len() < 40 || p.renewals.len() < asked.len() {
            if asked.len() < 40 && rng.below(2) == 0 {
                let (first, count) = (rng.below(20), [1, 1, 3, 700][rng.below(4) as usize]);
                let mut sessions: Vec<_> = (first..first + count).map(with_token).collect();
                sessions[0].0.0 += u128::from(rng.below(2)) << 64;
                p.upstream.renew(p.now, CallId(asked.len() as u64), sessions.clone());
                asked.push(sessions);
            }
            p.advance(Duration::from_millis(2));
            let Some((_, request)) = p.requests.front() else { continue };
            let (mut refused, mut lost) = (Vec::new(), Vec::new());
            let is_busy = rng.below(10) == 0;
            for (at, entry @ (_, session)) in sessions_of(request).iter().enumerate().rev() {
                match (is_wrong(entry), is_busy && at == 0) {
                    (_, true) => refused.push((*session, Refusal::Busy { retry_after_ms: 1 })),
                    (true, _) => refused.push((*session, ended(session.opened.0))),
                    _ => lost.extend(has_lost(session).then_some((*session, Ticket(3)))),
                }
            }
            match rng.below(30) {
                0 => p.cut(),
                _ => drop(p.answer(&Reply::RenewedWithTokens { refused, lost })),
            }
        }
        for (call, sessions) in asked.into_iter().enumerate() {
            let (wrong, right): (Vec<_>, Vec<_>) = sessions.into_iter().partition(is_wrong);
            let mut got = p.renewals[&(call as u64)].clone().unwrap();
            got.lost.sort_unstable();
            let refused = wrong.iter().map(|(_, session)| (*session, ended(session.opened.0))).collect();
            let lost = right.iter().map(|(_, session)| *session).filter(has_lost).map(|s| (s, Ticket(3)));
            assert_eq!(got, Renewal { refused, lost: lost.collect() }, "seed {seed}, call {call}");
        }
    }
}

#[test]
fn an_offer_ends_the_wait_and_only_the_caller_takes_it() {
    let (session, ticket, tries) = (session_id(7), Ticket(1), 2.try_into().unwrap());
    let once =
        Request::OnceOnOffer { session, ticket, key: key("k"), slot: key("mon"), tries, wait: Wait::Forever };
    let request = Request::WithToken { token: SessionToken(7), request: Box::new(once) };
    for overtakes in [false, true] {
        let mut p = Proxy::new();
        p.upstream.call(p.now, CallId(1), request.clone(), POLL);
        p.run();
        if overtakes {
            p.push(&Push::Offered { session, ticket });
        }
        p.answer(&queued());
        if !overtakes {
            p.push(&Push::Offered { session, ticket });
        }
        p.advance(Duration::ZERO);
        assert_eq!((&p.answers[&1], p.requests.len()), (&Ok(queued()), 0));
        p.upstream.call(p.now, CallId(2), request.clone(), POLL);
        assert_eq!(p.answer(&granted().1), request);
        assert_eq!(p.answers[&2], Ok(granted().1));
    }
}

#[test]
fn a_greeting_ends_with_a_hello_or_with_the_patience_and_asks_nothing() {
    let mut proxy = Proxy { leader: None, ..Proxy::new() };
    proxy.upstream.greet(proxy.now, CallId(1));
    proxy.advance(PATIENCE);
    assert_eq!(proxy.greetings[&1], Err(Failure::Unavailable));

    proxy.leader = Some(1);
    proxy.upstream.greet(proxy.now, CallId(2));
    proxy.advance(PATIENCE);
    proxy.upstream.greet(proxy.now, CallId(3));
    proxy.advance(PATIENCE);
    assert_eq!((&proxy.greetings[&2], &proxy.greetings[&3]), (&Ok(1), &Ok(1)));
    assert!(proxy.requests.is_empty());
}

/// A proxy whose leader answers pings, and nothing that needs its disk.
fn with_slow_disk() -> Cluster<Upstream> {
    let mut upstream = Upstream::new(CoreConfig::new((1..=3).map(endpoint).collect()), 1, START).unwrap();
    upstream.allow_side_links(ALLOWED);
    let mut c = Cluster::new(upstream);
    c.node(1).state = State::Syncing;
    c.client.call(c.now, CallId(1), acquire(7), POLL);
    c.client.renew(c.now, CallId(2), vec![with_token(7)]);
    c
}

fn failures(c: &Cluster<Upstream>) -> usize {
    let has_failed = |told: &&Action| {
        matches!(told, Action::Answered { result: Err(_), .. } | Action::Renewed { result: Err(_), .. })
    };
    c.told.iter().filter(has_failed).count()
}

#[test]
fn calls_and_renewals_wait_for_a_live_leader_up_to_their_bound_and_are_sent_once() {
    let mut c = with_slow_disk();
    c.advance(PATIENCE_MAX.as_millis() as u64 - 1);
    assert_eq!(failures(&c), 0);
    c.advance(1);
    assert_eq!(failures(&c), 2);
    assert_eq!([Kind::Acquire, Kind::RenewWithTokens].map(|kind| c.times(1, kind).len()), [1, 1]);
}

#[test]
fn calls_fail_within_the_patience_after_the_last_sign_of_life_of_their_leader() {
    for lives_ms in (0..8_000).step_by(250) {
        let mut c = with_slow_disk();
        c.advance(lives_ms);
        c.node(1).state = State::Stopped;
        c.advance(PATIENCE.as_millis() as u64);
        assert_eq!(failures(&c), 2, "after {lives_ms} ms");
    }
}

#[test]
fn a_frame_that_waits_for_the_disk_does_not_hold_up_later_renewals() {
    let mut p = Proxy::new();
    p.renew(1, [1]);
    p.run();
    p.renew(2, [2]);
    p.advance(Duration::from_millis(100));
    assert_eq!(p.frames(), [1, 1]);
    p.requests.swap(0, 1);
    p.answer(&all_renewed());
    assert_eq!(Vec::from_iter(p.renewals.keys()), [&2]);
}

#[test]
fn a_retry_gets_the_answer_to_the_equal_command_of_a_caller_that_has_hung_up() {
    let mut p = Proxy::new();
    for call in 1..=3 {
        p.acquire(call, 7);
        p.run();
        p.upstream.withdraw(CallId(call));
    }
    p.push(&granted().0);
    p.acquire(4, 666);
    p.acquire(5, 7);
    assert_eq!(p.answer(&queued()), acquire(7));
    assert_eq!(p.answer(&Reply::Refused(ended(7))), acquire(666));
    assert!(p.requests.is_empty());
    assert_eq!(p.answers, [(4, Err(Failure::Refused(ended(7)))), (5, Ok(granted().1))].into());
}

#[test]
fn no_read_or_renewal_gets_the_answer_to_an_earlier_one_and_no_command_is_retried_for_nobody() {
    let mut p = Proxy::new();
    for call in [1, 3] {
        p.upstream.call(p.now, CallId(call), Request::Status, POLL);
        p.renew(call + 1, [7]);
        p.advance(Duration::from_millis(100));
        (call..=call + 1).for_each(|call| p.upstream.withdraw(CallId(call)));
    }
    assert_eq!(p.requests.len(), 4);
    p.acquire(5, 7);
    p.run();
    p.upstream.withdraw(CallId(5));
    p.cut();
    assert!(p.requests.is_empty() && p.upstream.next_deadline() == Time::FAR);
}

#[test]
fn a_renewal_leaves_a_silent_leader_for_a_relay_within_a_second_and_a_slow_one_never() {
    for (is_cut, is_renewing) in [(true, true), (true, false), (false, true)] {
        let config = CoreConfig { uses_relays: true, ..CoreConfig::new((1..=3).map(endpoint).collect()) };
        let mut upstream = Upstream::new(config, 1, START).unwrap();
        upstream.allow_side_links(ALLOWED);
        let mut c = Cluster::new(upstream);
        c.client.call(c.now, CallId(1), acquire(7), POLL);
        c.advance(5_000);
        c.node(1).state = State::Syncing;
        if is_cut {
            c.cut(1);
        }
        match is_renewing {
            true => c.client.renew(c.now, CallId(2), vec![with_token(7)]),
            false => c.client.call(c.now, CallId(2), acquire(7), POLL),
        }
        c.advance(900);
        let is_relayed = c.links_at(1).into_iter().any(|link| c.client.relay(link).is_some());
        assert_eq!(is_relayed, is_cut && is_renewing, "cut: {is_cut}, renewing: {is_renewing}");
    }
}

fn awaiting(ask_again: &[u64]) -> Reply {
    Reply::Awaiting { ask_again: ask_again.iter().copied().map(Ticket).collect() }
}

fn grant_of(ticket: u64) -> Push {
    Push::Granted { session: session_id(7), ticket: Ticket(ticket), fence: fence(ticket) }
}

impl Proxy {
    /// Awaits the tickets 1 to 3.
    fn await_three(&mut self, call: u64) {
        self.await_up_to(call, 3);
    }

    fn await_up_to(&mut self, call: u64, last: u64) {
        let request = Request::Await { session: session_id(7), tickets: (1..=last).map(Ticket).collect() };
        let request = Request::WithToken { token: SessionToken(7), request: Box::new(request) };
        self.upstream.call(self.now, CallId(call), request, POLL);
        self.run();
    }

    /// The granted tickets and those to ask for again, if the await has ended by now.
    fn awaited(&mut self, call: u64) -> Option<(Vec<u64>, Vec<u64>)> {
        self.advance(Duration::ZERO);
        let Awaited { granted, ask_again } = self.awaits.get(&call)?.as_ref().unwrap();
        Some((granted.keys().map(|it| it.0).collect(), ask_again.iter().map(|it| it.0).collect()))
    }
}

#[test]
fn an_await_ends_with_all_news_of_its_own_tickets_that_has_arrived_together() {
    let mut p = Proxy::new();
    p.await_three(1);
    p.answer(&awaiting(&[]));
    p.push(&grant_of(4));
    assert_eq!(p.awaited(1), None);
    let offer = Push::Offered { session: session_id(7), ticket: Ticket(2) };
    p.bytes(|out| [grant_of(3), offer, grant_of(1), grant_of(3)].iter().for_each(|push| push.encode(out)));
    assert_eq!(p.awaited(1), Some((vec![1, 3], vec![2])));

    p.await_three(2);
    p.answer(&awaiting(&[2]));
    assert_eq!(p.awaited(2), Some((vec![], vec![2])));
}

#[test]
fn an_await_with_a_wrong_token_learns_of_no_grant() {
    let mut p = Proxy::new();
    p.await_three(1);
    p.push(&grant_of(1));
    assert_eq!(p.awaited(1), None);
    let ended = Refusal::SessionEnded { session: session_id(7), cause: Cause::Forgotten };
    p.answer(&Reply::Refused(ended.clone()));
    assert_eq!(p.awaits[&1], Err(Failure::Refused(ended)));
}

#[test]
fn an_await_ends_at_its_time_or_when_a_later_one_is_accepted_here_or_elsewhere() {
    let (mut p, nothing) = (Proxy::new(), Some((vec![], vec![])));
    p.await_three(1);
    p.answer(&awaiting(&[]));
    p.await_three(2);
    // This concerns the first, because the leader has not yet answered the second.
    p.push(&Push::AwaitedElsewhere { session: session_id(7) });
    assert_eq!((p.awaited(1), p.awaited(2)), (nothing.clone(), None));
    p.answer(&awaiting(&[]));
    p.await_three(3);
    assert_eq!(p.awaited(2), None);
    p.answer(&awaiting(&[]));
    assert_eq!((p.awaited(2), p.awaited(3)), (nothing.clone(), None));
    p.advance(POLL);
    assert_eq!(p.awaited(3), nothing);
}

/// Answers the next request, which must be an await, and returns its first and last ticket.
fn answer_part(p: &mut Proxy, ask_again: &[u64]) -> (u64, u64) {
    let request = p.answer(&awaiting(ask_again));
    let Request::Await { tickets, .. } = request.inner() else { panic!("{request:?}") };
    (tickets[0].0, tickets[tickets.len() - 1].0)
}

#[test]
fn a_long_await_is_sent_in_parts_and_hears_of_all_its_tickets() {
    let parts = [(1, 1_000), (1_001, 2_000), (2_001, 2_001)];
    let mut p = Proxy::new();
    p.await_up_to(1, 2_001);
    assert_eq!([(); 3].map(|()| answer_part(&mut p, &[])), parts);
    p.cut();
    assert_eq!([(); 3].map(|()| answer_part(&mut p, &[])), parts);
    assert_eq!(p.awaited(1), None);
    p.push(&grant_of(5));
    assert_eq!(p.awaited(1), Some((vec![5], vec![])));

    p.await_up_to(2, 2_001);
    answer_part(&mut p, &[6]);
    p.push(&grant_of(7));
    answer_part(&mut p, &[]);
    assert_eq!(p.awaited(2), None);
    answer_part(&mut p, &[2_001]);
    assert_eq!(p.awaited(2), Some((vec![7], vec![6, 2_001])));
}

#[test]
fn a_long_await_that_may_have_missed_a_push_between_its_parts_does_not_wait() {
    let gaps: [fn(&mut Proxy); 2] =
        [|p| p.cut(), |p| p.push(&Push::AwaitedElsewhere { session: session_id(7) })];
    for gap in gaps {
        let mut p = Proxy::new();
        p.await_up_to(1, 2_000);
        answer_part(&mut p, &[]);
        gap(&mut p);
        answer_part(&mut p, &[]);
        assert_eq!(p.awaited(1), Some((vec![], vec![])));
    }
}

#[test]
fn an_await_is_sent_again_on_the_next_link() {
    let mut p = Proxy::new();
    p.await_three(1);
    let request = p.answer(&awaiting(&[]));
    p.cut();
    assert_eq!(p.answer(&awaiting(&[])), request);
}

#[test]
fn after_a_lost_answer_only_a_refusal_that_has_finished_the_ticket_of_a_write_is_passed_on() {
    let (session, ticket, holds, value) = (session_id(7), Ticket(2), Ticket(1), || [1].into());
    let writes = [
        Request::Write { session, ticket, write: Write::new(&[], &[Change::Delete { key: "k" }]).unwrap() },
        Request::Put { session, ticket, key: key("k"), value: value() },
        Request::Delete { session, ticket, key: key("k") },
        Request::Proclaim { session, ticket, leads: holds, value: value() },
        Request::SetNote { session, ticket, holds, value: value(), release: false },
        Request::FinishRun { session, ticket, holds, status: 0 },
        Request::StopRun { session, ticket, holds, status: 1 },
    ];
    let blind = [&blind_refusals()[..], &[ended(7), Refusal::Busy { retry_after_ms: 60_000 }]].concat();
    let proofs = [
        Refusal::TicketFinished { ticket, outcome: Outcome::Refused },
        Refusal::OwnedByOther { session, owner: None },
        Refusal::other_kind("k", true),
    ];
    for (write, is_cut) in writes.iter().flat_map(|write| [(write, false), (write, true)]) {
        for refusal in blind.iter().chain(&proofs) {
            let mut p = Proxy::new();
            let request = Request::WithToken { token: SessionToken(7), request: Box::new(write.clone()) };
            p.upstream.call(p.now, CallId(1), request, Duration::ZERO);
            assert!(!p.upstream.may_have_written(CallId(1)));
            p.run();
            if is_cut {
                p.cut();
            }
            assert!(p.upstream.may_have_written(CallId(1)));
            p.answer(&Reply::Refused(refusal.clone()));
            let is_unknown = is_cut && blind.contains(refusal);
            let failure = if is_unknown { Failure::Unavailable } else { Failure::Refused(refusal.clone()) };
            assert_eq!(p.answers[&1], Err(failure), "{write:?}");
        }
    }
}
