//! The way of one request through the gate.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::Request;
use axum::http::header;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use palisade_fence::{Failed, Fence, FenceError, Key, Ledger, RedbLedger, SignedFence, Unverified};
use palisade_types::{Diagnostic, Explain};
use tokio::sync::{Mutex, Notify, OwnedSemaphorePermit, Semaphore, oneshot};

use crate::GateError;
use crate::answers::{self, CLUSTER_HEADER, FENCE_HEADER, SIGNATURE_HEADER};
use crate::body::Passage;
use crate::buffer::{self, Unfinished};
use crate::config::Config;
use crate::links::{Front, Links};
use crate::metrics::Metrics;
use crate::outcome::Outcome;
use crate::paths::canonical;
use crate::relay::{Patience, Relay};
use crate::resource::{NoAnswer, Resource};
use crate::routes::Routes;
use crate::signatures::Signatures;
use crate::tls::Tls;
use crate::turns::{Turn, Turns};

/// How long the ledger may take to show that it can be written.
const LOOK_WITHIN: Duration = Duration::from_secs(5);
/// The ends of the writes within this time share one sync.
const FLUSH_AFTER: Duration = Duration::from_millis(10);
const SWEEP_EVERY: Duration = Duration::from_secs(1);

/// A gate at work.
pub(crate) struct Proxy {
    config: Config,
    routes: Routes,
    ledger: Arc<RedbLedger>,
    /// Held by whoever looks whether the ledger can be written: where a disk hangs, one thread waits and not one for each look.
    look: Arc<Mutex<()>>,
    turns: Turns,
    resource: Resource,
    room: Arc<Semaphore>,
    /// The bytes that are free for receiving bodies.
    pub(crate) memory: Arc<Semaphore>,
    /// The end of a write is in the ledger, and is not yet durable.
    unflushed: Notify,
    pub(crate) metrics: Arc<Metrics>,
}

impl Proxy {
    /// What was on its way when the last gate of this ledger ended has an unknown outcome.
    pub(crate) fn new(
        config: Config,
        routes: Routes,
        ledger: RedbLedger,
        tls: &Tls,
    ) -> Result<Proxy, GateError> {
        let turns = Turns::new(config.queue, config.queue_within, config.upstream_max);
        for (key, epoch) in ledger.in_flight()? {
            tracing::warn!(%key, %epoch, "a write was in progress when the gate stopped; its outcome is unknown");
            turns.was_in_flight(key, epoch);
        }
        Ok(Proxy {
            routes,
            memory: Arc::new(Semaphore::new(0)),
            unflushed: Notify::new(),
            room: Arc::new(Semaphore::new(config.requests_max)),
            turns,
            ledger: Arc::new(ledger),
            look: Arc::default(),
            resource: Resource::new(&config, tls),
            metrics: Arc::default(),
            config,
        })
    }

    pub(crate) fn signatures(&self) -> Option<&Signatures> {
        self.config.require_signed.as_ref()
    }

    /// Whether the ledger can be written, or why nobody is admitted.
    pub(crate) async fn look(&self) -> Result<(), String> {
        let look = async {
            let (turn, ledger) = (Arc::clone(&self.look).lock_owned().await, Arc::clone(&self.ledger));
            let looked = tokio::task::spawn_blocking(move || {
                let _turn = turn;
                ledger.check().map_err(|e| e.to_string())
            });
            looked.await.unwrap_or_else(|e| Err(e.to_string()))
        };
        let looked = tokio::time::timeout(LOOK_WITHIN, look).await;
        looked.unwrap_or_else(|_| Err("the disk does not respond".to_owned()))
    }

    /// Keeps the ledger's marks up to date until `stop`, so that a crash holds nobody back for a write that is over.
    pub(crate) async fn tend(&self, mut stop: oneshot::Receiver<()>) {
        let mut sweeps = tokio::time::interval(SWEEP_EVERY);
        loop {
            tokio::select! {
                _ = &mut stop => return,
                () = self.unflushed.notified() => {
                    tokio::time::sleep(FLUSH_AFTER).await;
                    // A failure only leaves marks, and the next write reports it.
                    let _ = self.look().await;
                }
                _ = sweeps.tick() => {
                    for (key, turn) in self.turns.sweep() {
                        self.arrived(turn, &key).await;
                    }
                }
            }
        }
    }

    /// The fence in a request's headers, with its cluster if they name one.
    fn carried(request: &Request) -> Result<Fence, Box<Response>> {
        let mut shown = request.headers().get_all(FENCE_HEADER).iter();
        let bad = |why: Diagnostic| Box::new(answers::bad_fence(why));
        let value = match (shown.next(), shown.next()) {
            (Some(value), None) => value,
            (Some(_), Some(_)) => return Err(bad("the header appears more than once".into())),
            (None, _) => return Err(Box::new(answers::no_fence())),
        };
        let text = std::str::from_utf8(value.as_bytes()).map_err(|_| {
            bad("the value is not UTF-8".hint("percent-encode the whole fence, as in PALISADE_FENCE"))
        })?;
        let fence: Fence = text.parse().map_err(|e: FenceError| bad(e.to_string().into()))?;
        let mut named = request.headers().get_all(CLUSTER_HEADER).iter();
        let Some(cluster) = named.next() else { return Ok(fence) };
        let cluster = cluster.to_str().ok().and_then(|id| id.parse().ok()).filter(|_| named.next().is_none());
        Ok(fence.in_cluster(cluster.ok_or_else(|| Box::new(answers::bad_cluster()))?))
    }

    /// The fence of a request, if it shows the right one.
    fn fence(&self, request: &Request) -> Result<Fence, Box<Response>> {
        let fence = Proxy::carried(request)?;
        let path = canonical(request.uri().path()).ok_or_else(|| Box::new(answers::bad_path()))?;
        // The other path of a MOVE or COPY (RFC 4918) is another's to protect.
        if request.headers().contains_key(DESTINATION) {
            return Err(Box::new(answers::second_path()));
        }
        match self.routes.protector(&path) {
            Some(key) if key == *fence.key() => Ok(fence),
            wanted => Err(Box::new(answers::wrong_key(wanted.as_ref()))),
        }
    }

    /// The same fence, if the cluster has signed it or no signature is wanted.
    fn verified(&self, fence: Fence, request: &Request) -> Result<Fence, Box<Response>> {
        let Some(keys) = self.signatures() else { return Ok(fence) };
        if let Some(shown) = fence.cluster().filter(|shown| *shown != keys.cluster) {
            return Err(Box::new(answers::other_cluster(&self.config, keys.cluster, shown)));
        }
        let mut shown = request.headers().get_all(SIGNATURE_HEADER).iter();
        let bad = |why: &str| Box::new(answers::bad_signature(why));
        let value = match (shown.next(), shown.next()) {
            (Some(value), None) => value,
            (Some(_), Some(_)) => return Err(bad("the header appears more than once")),
            (None, _) => return Err(Box::new(answers::unsigned(keys.cluster))),
        };
        let signature = value.to_str().ok().and_then(|text| text.parse().ok());
        let signature = signature.ok_or_else(|| bad("expected 128 lowercase hexadecimal digits"))?;
        let Ok(verifier) = keys.verifier() else {
            return Err(Box::new(answers::unverified(&Unverified { fence, cluster: keys.cluster })));
        };
        match verifier.verify(SignedFence { fence, signature }) {
            Ok(verified) => Ok(verified.fence().clone()),
            Err(refused) => Err(Box::new(answers::unverified(&refused))),
        }
    }

    /// Waits for the turn of the fence's key, applies the rule, and forwards. The turn of a write ends when its outcome is known;
    /// a read needs none once it is admitted.
    async fn fenced(
        self: &Arc<Self>,
        fence: Fence,
        request: Request,
        reads: bool,
        room: OwnedSemaphorePermit,
    ) -> Response {
        let takes_over = reads && fence.cluster().is_some();
        let is_settled = reads && self.turns.is_settled(&fence);
        // The ledger would make this read wait for the syncs of other keys.
        if is_settled && !takes_over && self.turns.shut_out(&fence).is_none() {
            return self.read(request).await;
        }
        let mut turn = None;
        if !is_settled {
            turn = self.turns.wait(fence.key()).await;
            if turn.is_none() {
                self.metrics.busy.one();
                return answers::busy();
            }
        }
        let held_back = turn.as_ref().and_then(|turn| turn.held_back(&fence));
        let shut_out = self.turns.shut_out(&fence);
        // A request that will not pass changes nothing in the ledger, but the ledger's own refusal comes first.
        let passes = held_back.is_none() && shut_out.is_none();
        let (ledger, shown) = (Arc::clone(&self.ledger), fence.clone());
        let admitted = tokio::task::spawn_blocking(move || {
            let state = || ledger.state(shown.key()).map_err(Failed::Ledger);
            match (takes_over, passes) {
                (true, true) => ledger.take_over(&shown),
                (true, false) => state()?.take_over(&shown).map(drop),
                (false, true) if !reads => ledger.depart(&shown),
                (false, _) => state()?.check(&shown),
            }
        });
        match (admitted.await, shut_out) {
            (Ok(Ok(())), None) => {}
            (Ok(Err(Failed::Refused(refused))), _) | (Ok(Ok(())), Some(refused)) => {
                self.metrics.superseded.one();
                return answers::superseded(&fence, refused);
            }
            (Ok(Err(Failed::NoTakeover)), _) => {
                self.metrics.refused.one();
                return answers::no_takeover(&fence);
            }
            (Ok(Err(Failed::OtherCluster { owner, shown })), _) => {
                self.metrics.refused.one();
                return answers::other_cluster(&self.config, owner, shown);
            }
            (failed, _) => {
                // Whether the mark is durable is not known, but nothing was forwarded.
                self.metrics.ledger_failed.one();
                tracing::error!(?failed, "cannot update the gate's ledger");
                return answers::no_ledger();
            }
        }
        if let Some((epoch, left)) = held_back {
            self.turns.shut_out_older(&fence);
            self.metrics.held_back.one();
            return answers::held_back(&fence, epoch, left);
        }
        self.turns.settle(&fence);
        match turn.filter(|_| !reads) {
            Some(mut turn) => {
                turn.departs(fence.epoch());
                self.write(fence, request, turn, room).await
            }
            None if takes_over && request.method() == Method::OPTIONS => {
                StatusCode::NO_CONTENT.into_response()
            }
            None => self.read(request).await,
        }
    }

    /// Forwards what changes nothing.
    async fn read(&self, request: Request) -> Response {
        self.metrics.reads.one();
        self.resource.read(&self.config, request).await.unwrap_or_else(|why| self.no_answer(&why))
    }

    fn no_answer(&self, why: &NoAnswer) -> Response {
        match why {
            NoAnswer::NotSent(why) => {
                self.metrics.unreachable.one();
                answers::unreachable(why)
            }
            NoAnswer::Broken(why) => answers::unknown(why),
            NoAnswer::Late => answers::unknown("the upstream did not respond in time"),
        }
    }

    /// Forwards a write whose turn it is.
    async fn write(
        self: &Arc<Self>,
        fence: Fence,
        request: Request,
        turn: Turn,
        room: OwnedSemaphorePermit,
    ) -> Response {
        let (response, passage) = match self.resource.write(&self.config, request).await {
            Ok(answered) => answered,
            Err(why) => {
                match &why {
                    NoAnswer::NotSent(_) => self.arrived(turn, fence.key()).await,
                    NoAnswer::Broken(_) | NoAnswer::Late => self.lost(turn, &fence),
                }
                return self.no_answer(&why);
            }
        };
        let (parts, body) = response.into_parts();
        let (relay, body) = Relay::new(body);
        let (proxy, status) = (Arc::clone(self), parts.status);
        tokio::spawn(async move {
            proxy.see_out(turn, fence, status, relay, passage).await;
            drop((proxy, room));
        });
        Response::from_parts(parts, body)
    }

    /// Ends a turn when all of the answer has come and nothing of the request can reach the resource any more.
    async fn see_out(
        &self,
        turn: Turn,
        fence: Fence,
        status: StatusCode,
        mut relay: Relay,
        mut passage: Passage,
    ) {
        let patience = Patience { next: self.config.answer_within, rest: self.config.upstream_max };
        let whole = relay.pass(&passage.pulse, patience).await;
        let turn = match if whole { Outcome::of(status) } else { Outcome::Unknown } {
            Outcome::Done => {
                self.metrics.written.one();
                Some(turn)
            }
            Outcome::Rejected => {
                self.metrics.rejected.one();
                Some(turn)
            }
            Outcome::Unknown => {
                self.lost(turn, &fence);
                None
            }
        };
        // Neither the client waits for the turn to end, nor the turn for the client.
        tokio::spawn(relay.end(whole));
        let Some(turn) = turn else { return };
        let pulse = passage.pulse.clone();
        tokio::select! {
            () = passage.over() => {}
            // The turn and the body are dropped: the rest does not pass.
            () = pulse.stopped(self.config.answer_within) => return self.lost(turn, &fence),
        }
        self.arrived(turn, fence.key()).await;
    }

    /// The outcome of a write is unknown, which its turn remembers when it is dropped.
    fn lost(&self, turn: Turn, fence: &Fence) {
        self.metrics.unknown.one();
        tracing::warn!(%fence, "the outcome of a write is unknown");
        drop(turn);
    }

    /// The outcome of a write is known.
    async fn arrived(&self, mut turn: Turn, key: &Key) {
        if !turn.arrived() {
            return;
        }
        let (ledger, key) = (Arc::clone(&self.ledger), key.clone());
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || ledger.arrive(&key)).await {
            // The mark stays: after a restart the gate will be more careful than it would have to.
            self.metrics.ledger_failed.one();
            tracing::error!(%error, "cannot update the gate's ledger");
        }
        self.unflushed.notify_one();
    }

    /// Waits until no request is under way and no turn.
    pub(crate) async fn idle(&self) {
        let all = u32::try_from(self.config.requests_max).unwrap_or(u32::MAX);
        // It is never closed.
        let _ = self.room.acquire_many(all).await;
    }
}

/// Names a second path.
const DESTINATION: &str = "destination";
/// Make a method of another, for resources that heed them.
const OVERRIDES: [&str; 3] = ["x-http-method-override", "x-http-method", "x-method-override"];

/// The way of every request.
pub(crate) async fn handle(gate: &Arc<Proxy>, front: Front, mut request: Request) -> Response {
    let links = Links::forward(&gate.config.upstream, front, &mut request);
    links.lead_through_gate(answer(Arc::clone(gate), request).await)
}

async fn answer(gate: Arc<Proxy>, mut request: Request) -> Response {
    let Ok(room) = Arc::clone(&gate.room).try_acquire_owned() else {
        gate.metrics.busy.one();
        return answers::busy();
    };
    let length = request.headers().get(header::CONTENT_LENGTH);
    let length = length.and_then(|l| l.to_str().ok()?.parse::<u64>().ok());
    if length.is_some_and(|length| length > gate.config.body_max as u64) {
        gate.metrics.refused.one();
        return answers::too_long(gate.config.body_max);
    }
    let reads = matches!(*request.method(), Method::GET | Method::HEAD | Method::OPTIONS);
    let is_open = reads && !gate.config.fence_reads;
    if is_open {
        OVERRIDES.iter().for_each(|name| drop(request.headers_mut().remove(*name)));
    }
    let reads = reads && !OVERRIDES.iter().any(|name| request.headers().contains_key(*name));
    let names_cluster = request.headers().contains_key(CLUSTER_HEADER)
        || (gate.signatures().is_some() && request.headers().contains_key(SIGNATURE_HEADER));
    let only_takes_over = reads && names_cluster && request.method() == Method::OPTIONS;
    // A read's fence counts on any path, because a listing or a search can show what the key protects.
    let fence = match if is_open || only_takes_over { Proxy::carried(&request) } else { gate.fence(&request) }
    {
        Ok(fence) => fence,
        Err(_)
            if is_open
                && !only_takes_over
                && request.headers().get_all(FENCE_HEADER).iter().all(|it| it.is_empty()) =>
        {
            return gate.read(request).await;
        }
        Err(refused) => {
            gate.metrics.refused.one();
            return *refused;
        }
    };
    // Before a turn is waited for, and before a floor can move.
    let fence = match gate.verified(fence, &request) {
        Ok(fence) => fence,
        Err(refused) => {
            gate.metrics.unverified.one();
            return *refused;
        }
    };
    if !reads {
        match buffer::receive(std::mem::take(request.body_mut()), &gate.memory, &gate.config).await {
            Ok(body) => *request.body_mut() = body,
            Err(why) => {
                gate.metrics.refused.one();
                return match why {
                    Unfinished::TooLong => answers::too_long(gate.config.body_max),
                    Unfinished::Interrupted => answers::incomplete(),
                };
            }
        }
    }
    // A task of its own: a client that goes away ends neither the turn nor the look-out for the outcome.
    let of_task = Arc::clone(&gate);
    match tokio::spawn(async move { of_task.fenced(fence, request, reads, room).await }).await {
        Ok(response) => response,
        Err(_) => StatusCode::INTERNAL_SERVER_ERROR.into_response(),
    }
}
