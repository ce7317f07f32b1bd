//! A relay between clients and proxies. It passes each request to a random proxy, unless a rule takes it. Whoever has
//! a [`Call`] decides whether and when the request reaches a proxy, and what the client gets.
//!
//! A rule is offered a batch as a whole, and each of its calls. So a case finds a call in the same way whether it
//! travels alone or not.

use std::collections::{HashMap, HashSet, VecDeque};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use palisade_types::Rng;
use serde_json::Value;

use super::http::{Answer, BATCH, Body, Request};
use crate::support::{PATIENCE, until};

pub(super) const ACQUIRE: &str = "/v1/locks/acquire";
pub(super) const CAMPAIGN: &str = "/v1/elections/campaign";
pub(super) const CLUSTER_ID: &str = "/v1/cluster/id";
pub(super) const EXPLAIN: &str = "/v1/waits/explain";
pub(super) const GET: &str = "/v1/keys/get";
pub(super) const NOTE: &str = "/v1/notes/set";
pub(super) const RELEASE: &str = "/v1/release";
pub(super) const RENEW: &str = "/v1/sessions/renew";
pub(super) const SHARD: &str = "/v1/keys/shard";
pub(super) const WAIT: &str = "/v1/wait";
pub(super) const WATCH: &str = "/v1/watch";
pub(super) const WRITE: &str = "/v1/keys/write";

/// The keys of a crowd begin so, because the narrow token may lock those too.
pub(super) const CROWD: &str = "narrow/crowd/";

/// The addresses that a client is given. They have the same port, so one name can stand for both.
const DOORS: [Ipv4Addr; 2] = [Ipv4Addr::LOCALHOST, Ipv4Addr::new(127, 0, 0, 2)];
/// Exchanges that are remembered, and how many of them a failed test shows.
const KEPT: usize = 2000;
const SHOWN: usize = 40;

/// A failed test goes on to tell what it saw.
pub(super) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Which calls a rule takes: those of a path that are not a crowd's, or those that a function picks.
pub(super) trait Filter: Send + Sync + 'static {
    fn takes(&self, call: &Call) -> bool;
}

impl Filter for &'static str {
    fn takes(&self, call: &Call) -> bool {
        call.request.path == *self && !call.is_crowds
    }
}

impl<F: Fn(&Call) -> bool + Send + Sync + 'static> Filter for F {
    fn takes(&self, call: &Call) -> bool {
        self(call)
    }
}

pub(super) fn opens(call: &Call) -> bool {
    call.request.opens()
}

/// All but the question that a new client asks each of its addresses.
pub(super) fn all(call: &Call) -> bool {
    call.request.path != CLUSTER_ID
}

/// The requests by which a client waits for a lock.
pub(super) fn waits(call: &Call) -> bool {
    ACQUIRE.takes(call) || WAIT.takes(call)
}

/// Names a ticket among those of all sessions.
fn ticket(session: &Value, number: &Value) -> String {
    format!("{number} of {session}")
}

/// Sees each request before the rules do, until it is dropped.
pub(super) trait Gate: Send + Sync {
    /// May change the request, and keep it for a while.
    fn admit(&self, call: &mut Call);
    /// A rule is about to get this call.
    fn notice_catch(&self, call: &Call);
}

/// In force until it is dropped. The newest rule that takes a call gets it.
pub(super) struct Rule {
    filter: Box<dyn Filter>,
    handle: Box<dyn Fn(Call) + Send + Sync>,
}

/// A rule that hands its calls to the test. Those that the test has not taken are lost when it is dropped.
pub(super) struct Trap {
    _rule: Arc<Rule>,
    calls: Receiver<Call>,
}

impl Trap {
    #[track_caller]
    pub(super) fn next(&self) -> Call {
        self.expect("a call for the trap")
    }

    #[track_caller]
    pub(super) fn expect(&self, what: &str) -> Call {
        self.calls.recv_timeout(PATIENCE).expect(what)
    }

    pub(super) fn try_next(&self) -> Option<Call> {
        self.calls.try_recv().ok()
    }
}

/// A call that is over.
#[derive(Clone)]
pub(super) struct Exchange {
    pub(super) request: Request,
    was_in_batch: bool,
    pub(super) arrived: Instant,
    ended: Instant,
    proxy: String,
    /// What the client was sent, if that was whole.
    pub(super) answer: Option<Answer>,
}

impl Exchange {
    fn is_done(&self) -> bool {
        self.answer.as_ref().is_some_and(|answer| answer.status == 200)
    }
}

/// How the claims, writes, releases and reads of a case have arrived.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Tally {
    pub(super) in_batches: usize,
    pub(super) alone: usize,
}

struct State {
    proxies: Vec<String>,
    random: Rng,
    last_proxy_of_path: HashMap<String, String>,
    gates: Vec<Weak<dyn Gate>>,
    rules: Vec<Weak<Rule>>,
    tickets_of_crowds: HashSet<String>,
    tally: Tally,
    connections: Vec<Weak<TcpStream>>,
    exchanges: VecDeque<Exchange>,
    is_over: bool,
}

impl State {
    /// An open or a shard lookup serves the case too, whichever key it names.
    fn is_crowds(&mut self, call: &Request) -> bool {
        let ticket = ticket(&call.body["session"], &call.body["ticket"]);
        let has_key = call.body["key"].as_str().is_some_and(|key| key.starts_with(CROWD));
        if has_key && call.path == ACQUIRE {
            self.tickets_of_crowds.insert(ticket.clone());
        }
        (has_key && !call.opens() && call.path != SHARD) || self.tickets_of_crowds.contains(&ticket)
    }

    /// Counts the calls of a request, and returns whether all are a crowd's.
    fn count(&mut self, request: &Request) -> bool {
        let mut calls = request.calls();
        calls.retain(|call| !self.is_crowds(call));
        let is_crowds = calls.is_empty();
        calls.retain(|call| !call.path.starts_with("/v1/sessions/"));
        calls.retain(|call| ![CLUSTER_ID, SHARD, WAIT, WATCH].contains(&call.path.as_str()));
        *(if request.path == BATCH { &mut self.tally.in_batches } else { &mut self.tally.alone }) +=
            calls.len();
        is_crowds
    }

    /// Never the same twice in a row, as for a client that goes through its list.
    fn proxy_for(&mut self, path: &str) -> String {
        let last = self.last_proxy_of_path.entry(path.to_owned()).or_default();
        let others: Vec<&String> = self.proxies.iter().filter(|proxy| *proxy != last).collect();
        if let Some(other) = others.get(self.random.below(others.len() as u64) as usize) {
            last.clone_from(other);
        }
        last.clone()
    }
}

pub(super) struct Meddler {
    name: String,
    pub(super) doors: [SocketAddr; 2],
    state: Arc<Mutex<State>>,
}

impl Meddler {
    pub(super) fn start(name: &str, proxies: Vec<String>, seed: u64) -> Meddler {
        let state = Arc::new(Mutex::new(State {
            proxies,
            random: Rng::new(seed),
            last_proxy_of_path: HashMap::new(),
            gates: Vec::new(),
            rules: Vec::new(),
            tickets_of_crowds: HashSet::new(),
            tally: Tally::default(),
            connections: Vec::new(),
            exchanges: VecDeque::new(),
            is_over: false,
        }));
        let listeners = until("a port that is free at both doors", || {
            let first = TcpListener::bind((DOORS[0], 0)).ok()?;
            let second = TcpListener::bind((DOORS[1], first.local_addr().ok()?.port())).ok()?;
            Some([(0, first), (1, second)])
        });
        let open = |(door, listener): (usize, TcpListener)| {
            let (address, state) = (listener.local_addr().expect("an address"), Arc::clone(&state));
            std::thread::spawn(move || {
                for client in listener.incoming().flatten().take_while(|_| !locked(&state).is_over) {
                    let state = Arc::clone(&state);
                    std::thread::spawn(move || serve(client, door, &state));
                }
            });
            address
        };
        Meddler { name: name.to_owned(), doors: listeners.map(open), state }
    }

    /// The value of `PALISADE_URL`.
    pub(super) fn urls(&self) -> String {
        format!("{},{}", self.url(0), self.url(1))
    }

    pub(super) fn url(&self, door: usize) -> String {
        format!("http://{}", self.doors[door])
    }

    /// How many connections it has accepted.
    pub(super) fn connections(&self) -> usize {
        locked(&self.state).connections.len()
    }

    pub(super) fn open_connections(&self) -> usize {
        locked(&self.state).connections.iter().filter(|client| client.strong_count() > 0).count()
    }

    pub(super) fn tally(&self) -> Tally {
        locked(&self.state).tally
    }

    pub(super) fn add_gate(&self, gate: Weak<dyn Gate>) {
        locked(&self.state).gates.push(gate);
    }

    /// Closes all connections, also those of waits and watches.
    pub(super) fn hang_up(&self) {
        for client in locked(&self.state).connections.iter().filter_map(Weak::upgrade) {
            let _ = client.shutdown(Shutdown::Both);
        }
    }

    pub(super) fn use_proxies(&self, proxies: Vec<String>) {
        locked(&self.state).proxies = proxies;
    }

    #[must_use]
    pub(super) fn rule(
        &self,
        filter: impl Filter,
        handle: impl Fn(Call) + Send + Sync + 'static,
    ) -> Arc<Rule> {
        let rule = Arc::new(Rule { filter: Box::new(filter), handle: Box::new(handle) });
        locked(&self.state).rules.push(Arc::downgrade(&rule));
        rule
    }

    pub(super) fn trap(&self, filter: impl Filter) -> Trap {
        let (caught, calls) = channel();
        Trap { _rule: self.rule(filter, move |call| drop(caught.send(call))), calls }
    }

    /// A claim of a held lock is answered as queued immediately, so that it goes on in the shared wait.
    #[must_use]
    pub(super) fn shorten_claims(&self) -> Arc<Rule> {
        self.rule(ACQUIRE, |mut call| {
            call.shorten_wait(Duration::from_millis(1));
            call.pass();
        })
    }

    /// Each call of a batch is an exchange of its own. Those of a crowd are left out.
    pub(super) fn exchanges(&self) -> Vec<Exchange> {
        locked(&self.state).exchanges.iter().cloned().collect()
    }

    /// The first request that was made under a ticket for this key.
    pub(super) fn claim_of(&self, key: &str) -> Option<Value> {
        let mut bodies = self.exchanges().into_iter().map(|seen| seen.request.body);
        bodies.find(|body| body["key"] == key && body["ticket"].is_u64())
    }

    /// When the first attempt to open a session arrived.
    pub(super) fn opened(&self) -> Instant {
        let opens = self.exchanges().into_iter().filter(|seen| seen.request.opens());
        opens.map(|seen| seen.arrived).min().expect("an open")
    }

    /// When the last request arrived that has given the client a lease.
    pub(super) fn renewed(&self) -> Option<Instant> {
        let renews =
            |seen: &&Exchange| seen.is_done() && (seen.request.path == RENEW || seen.request.opens());
        locked(&self.state).exchanges.iter().filter(renews).map(|seen| seen.arrived).max()
    }

    /// Waits until the client has been told that the ticket of this request is released.
    pub(super) fn until_released(&self, claim: &Value) {
        let releases = |seen: &Exchange| {
            let is_same = |field: &str| seen.request.body[field] == claim[field];
            seen.is_done() && seen.request.path == RELEASE && is_same("session") && is_same("ticket")
        };
        until("the ticket is released", || locked(&self.state).exchanges.iter().any(releases).then_some(()));
    }

    /// The last exchanges whose path begins so, for people.
    pub(super) fn story(&self, path: &str) -> String {
        let all: Vec<_> = self.exchanges().into_iter().filter(|e| e.request.path.starts_with(path)).collect();
        let line = |Exchange { request, was_in_batch, arrived, ended, proxy, answer }: &Exchange| {
            let proxy = format!("{}{proxy}", if *was_in_batch { "in a batch, " } else { "" });
            let answer = answer.as_ref().map_or("nothing".into(), |a| format!("{} {}", a.status, a.body));
            let (ago, took) = (arrived.elapsed(), *ended - *arrived);
            format!("{ago:.3?} ago, {proxy}{} {}; after {took:.3?} {answer}", request.path, request.body)
        };
        let lines: Vec<String> = all[all.len().saturating_sub(SHOWN)..].iter().map(line).collect();
        format!("--- the meddler of {}\n{}", self.name, lines.join("\n"))
    }
}

impl Drop for Meddler {
    fn drop(&mut self) {
        locked(&self.state).is_over = true;
        for door in &self.doors {
            // This wakes the thread that accepts.
            let _ = TcpStream::connect(door);
        }
    }
}

fn serve(client: TcpStream, door: usize, state: &Arc<Mutex<State>>) {
    let _ = client.set_nodelay(true);
    let client = Arc::new(client);
    let connection = {
        let connections = &mut locked(state).connections;
        connections.push(Arc::downgrade(&client));
        connections.len() - 1
    };
    let mut reader = BufReader::new(&*client);
    while let Ok(request) = Request::read(&mut reader) {
        let (arrived, proxy) = (Instant::now(), locked(state).proxy_for(&request.path));
        let is_crowds = locked(state).count(&request);
        let mut call = Call {
            request,
            is_crowds,
            door,
            connection,
            arrived,
            proxy,
            client: Arc::clone(&client),
            state: Arc::clone(state),
            batch: None,
            answer: None,
        };
        let gates: Vec<Arc<dyn Gate>> = locked(state).gates.iter().filter_map(Weak::upgrade).collect();
        gates.iter().for_each(|gate| gate.admit(&mut call));
        let (taken, free) = distribute(call);
        pass_together(free);
        for (rule, call) in taken {
            gates.iter().for_each(|gate| gate.notice_catch(&call));
            (rule.handle)(call);
        }
    }
}

/// The calls that rules take, and the others. A batch stays whole unless a newer rule takes one of its calls.
fn distribute(whole: Call) -> (Vec<(Arc<Rule>, Call)>, Vec<Call>) {
    let newest_first: Vec<Arc<Rule>> =
        locked(&whole.state).rules.iter().rev().filter_map(Weak::upgrade).collect();
    let taker = |call: &Call| newest_first.iter().position(|rule| rule.filter.takes(call));
    let (of_whole, batch) = (taker(&whole), Arc::default());
    let mut calls: Vec<_> = whole.parts(&batch).into_iter().map(|part| (taker(&part), part)).collect();
    if calls.iter().filter_map(|(taker, _)| *taker).any(|of_part| of_whole.is_none_or(|rule| of_part < rule))
    {
        *locked(&batch) = Batch { whole: Some(whole), answers: vec![None; calls.len()] };
    } else {
        calls = vec![(of_whole, whole)];
    }
    let (mut taken, mut free) = (Vec::new(), Vec::new());
    for (taker, call) in calls {
        match taker {
            Some(rule) => taken.push((Arc::clone(&newest_first[rule]), call)),
            None => free.push(call),
        }
    }
    (taken, free)
}

/// Passes a request, or calls of one batch.
fn pass_together(calls: Vec<Call>) {
    if calls.len() < 2 {
        return calls.into_iter().for_each(Call::pass);
    }
    let requests: Vec<Request> = calls.iter().map(|call| call.request.clone()).collect();
    if let Ok(answer) = Request::batch_of(&requests).send(&calls[0].proxy) {
        calls.into_iter().enumerate().for_each(|(index, call)| call.answer(answer.part(index)));
    }
}

/// A batch whose calls are handled one by one.
#[derive(Default)]
struct Batch {
    whole: Option<Call>,
    answers: Vec<Option<Answer>>,
}

impl Batch {
    /// The batch is answered with its last call, and gets the headers of that answer. So an answer that is not meant
    /// for this attempt makes the whole batch's answer such a one.
    fn answer(&mut self, index: usize, answer: Answer) {
        self.answers[index] = Some(answer.clone());
        let answer = match self.answers.iter().all(Option::is_some) {
            _ if answer.is_for_a_request() => answer,
            true => answer.around(&self.answers.iter().flatten().cloned().collect::<Vec<_>>()),
            false => return,
        };
        if let Some(whole) = self.whole.take() {
            whole.answer(answer);
        }
    }
}

/// A request, or one call of a batch, that waits for its answer. Its connection is silent while it is kept, and closed
/// when it is dropped.
pub(super) struct Call {
    pub(super) request: Request,
    /// It has nothing but calls of a crowd.
    pub(super) is_crowds: bool,
    pub(super) door: usize,
    /// How many connections the meddler had accepted before this one.
    pub(super) connection: usize,
    /// The client has sent it before this.
    pub(super) arrived: Instant,
    proxy: String,
    client: Arc<TcpStream>,
    state: Arc<Mutex<State>>,
    /// The batch that it is a call of, and its position there.
    batch: Option<(Arc<Mutex<Batch>>, usize)>,
    answer: Option<Answer>,
}

impl Call {
    /// None, unless it is a batch.
    fn parts(&self, batch: &Arc<Mutex<Batch>>) -> Vec<Call> {
        let part = |(index, request): (usize, Request)| {
            let is_crowds = locked(&self.state).is_crowds(&request);
            Call {
                request,
                is_crowds,
                proxy: self.proxy.clone(),
                client: Arc::clone(&self.client),
                state: Arc::clone(&self.state),
                batch: Some((Arc::clone(batch), index)),
                answer: None,
                ..*self
            }
        };
        let calls = if self.request.path == BATCH { self.request.calls() } else { Vec::new() };
        calls.into_iter().enumerate().map(part).collect()
    }

    /// The tickets of the case that it claims or waits for, each with its session.
    pub(super) fn claims(&self) -> Vec<String> {
        let mut claims = Vec::new();
        for Request { path, body, .. } in self.request.calls() {
            let own = [ACQUIRE, CAMPAIGN].contains(&path.as_str()).then_some(&body["ticket"]);
            let awaited = body["tickets"].as_array().into_iter().flatten();
            claims.extend(awaited.chain(own).map(|number| ticket(&body["session"], number)));
        }
        claims.retain(|claim| !locked(&self.state).tickets_of_crowds.contains(claim));
        claims
    }

    /// A call of a batch reaches the proxy in a batch too, because it has other rules there.
    fn outgoing(&self) -> Request {
        match self.batch {
            Some(_) => Request::batch_of(std::slice::from_ref(&self.request)),
            None => self.request.clone(),
        }
    }

    fn send(&self) -> Option<Answer> {
        let answer = self.outgoing().send(&self.proxy).ok()?;
        Some(if self.batch.is_some() { answer.part(0) } else { answer })
    }

    /// Sends the request to a proxy, and the next time to another one. The client is told nothing.
    pub(super) fn try_forward(&mut self) -> Option<Answer> {
        let answer = self.send();
        let state = locked(&self.state);
        let next = state.proxies.iter().position(|proxy| *proxy == self.proxy).map_or(0, |at| at + 1);
        if answer.is_some() {
            self.proxy.clone_from(&state.proxies[next % state.proxies.len()]);
        }
        answer
    }

    #[track_caller]
    pub(super) fn forward(&mut self) -> Answer {
        self.try_forward().expect("an answer of the proxy")
    }

    /// What sends a copy of the request, whenever it is called.
    pub(super) fn copy(&self) -> impl FnOnce() + Send + use<> {
        let (request, proxy) = (self.outgoing(), self.proxy.clone());
        move || drop(request.send(&proxy))
    }

    /// Has the proxy answer a wait after this time at the latest.
    pub(super) fn shorten_wait(&mut self, wait: Duration) {
        if let Some(asked) = self.request.body["wait_ms"].as_u64() {
            self.request.body["wait_ms"] = asked.min(wait.as_millis() as u64).into();
        }
    }

    /// The fault of a slow network.
    pub(super) fn delay(&self, time: Duration) {
        std::thread::sleep(time);
    }

    pub(super) fn answer(mut self, answer: Answer) {
        if let Some((batch, index)) = self.batch.clone() {
            self.answer = Some(answer.clone());
            return locked(&batch).answer(index, answer);
        }
        let (client, bytes) = (Arc::clone(&self.client), answer.bytes());
        self.answer = Some(answer);
        // It is on record before the client can act on it.
        drop(self);
        let _ = (&*client).write_all(&bytes);
    }

    /// Answers as a proxy would, or with the page of a web server.
    pub(super) fn answer_itself(self, answer: Answer) {
        let answer = answer.for_attempt(&self.request);
        self.answer(answer);
    }

    /// The connection breaks before the last byte.
    pub(super) fn answer_in_part(self, answer: &Answer) {
        let whole = self.batch.as_ref().map(|(batch, _)| vec![answer.clone(); locked(batch).answers.len()]);
        let bytes = whole.map_or_else(|| answer.bytes(), |parts| answer.clone().around(&parts).bytes());
        let _ = (&*self.client).write_all(&bytes[..bytes.len() - 1]);
    }

    pub(super) fn pass(self) {
        if self.request.path == WATCH {
            self.stream().pass();
        } else if let Some(answer) = self.send() {
            self.answer(answer);
        }
    }

    /// Forwards the request, and passes only the head of the answer on.
    pub(super) fn stream(self) -> Stream {
        let (head, events) = self.request.begin(&self.proxy).expect("an answer of the proxy");
        let _ = (&*self.client).write_all(head.head("transfer-encoding: chunked").as_bytes());
        Stream { call: self, events }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if let Some((batch, _)) = &self.batch {
            // A batch is lost with any of its calls, and is put on record as a whole.
            let lost = locked(batch).whole.take_if(|_| self.answer.is_none());
            return drop(lost);
        }
        if self.answer.is_none() {
            let _ = self.client.shutdown(Shutdown::Both);
        }
        let (was_in_batch, arrived, ended) = (self.request.path == BATCH, self.arrived, Instant::now());
        let mut state = locked(&self.state);
        for (index, request) in self.request.calls().into_iter().enumerate() {
            if !state.is_crowds(&request) {
                let (proxy, answer) = (self.proxy.clone(), self.answer.as_ref().map(|all| all.part(index)));
                state.exchanges.push_back(Exchange { request, was_in_batch, arrived, ended, proxy, answer });
            }
        }
        let excess = state.exchanges.len().saturating_sub(KEPT);
        state.exchanges.drain(..excess);
    }
}

/// The events of a watch. It is silent while it is kept, and cut when it is dropped.
pub(super) struct Stream {
    call: Call,
    events: Body,
}

impl Stream {
    pub(super) fn send(&self, bytes: &[u8]) -> bool {
        let chunk = [format!("{:x}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat();
        (&*self.call.client).write_all(&chunk).is_ok()
    }

    /// Reads the next event, and does not pass it on.
    pub(super) fn next_event(&mut self) -> String {
        let mut event = String::new();
        while !event.ends_with("\n\n") {
            assert!(self.events.read_line(&mut event).is_ok_and(|length| length > 0), "the stream has ended");
        }
        event
    }

    /// Passes all on up to the end of this text, each byte as a chunk of its own.
    pub(super) fn pass_through(&mut self, text: &str) {
        let (mut seen, began) = (Vec::new(), Instant::now());
        while !seen.ends_with(text.as_bytes()) {
            let mut byte = [0];
            let goes_on = self.events.read_exact(&mut byte).is_ok() && began.elapsed() < PATIENCE;
            assert!(goes_on, "{text:?} is not in: {}", String::from_utf8_lossy(&seen));
            self.send(&byte);
            seen.push(byte[0]);
        }
    }

    pub(super) fn pass(self) {
        self.pass_with_line_ends(b"\n");
    }

    pub(super) fn pass_with_line_ends(mut self, end: &[u8]) {
        while let Ok(bytes @ [_, ..]) = self.events.fill_buf().map(<[u8]>::to_vec).as_deref()
            && self.send(&bytes.split(|byte| *byte == b'\n').collect::<Vec<_>>().join(end))
        {
            self.events.consume(bytes.len());
        }
    }
}
