//! The connections to the cluster: one for each identity, so that the nodes judge every caller by its own rights.
//!
//! A new identity is on trial until a node has accepted it. The trials of tokens have bounds of their own, so wrong
//! tokens take nothing from those that work. A request that can renew or end something is a *holder's*. Its trial gets
//! into a node that is full, and it is served even if the pool has no place for its token.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock, RwLock};
use std::time::Duration;

use palisade_client::ClientConfig;
use palisade_client::upstream::{Counters, Failure, Identity, KnownLayout, Registry, Upstream};
use palisade_listener::{Peer, PerThread, Threads};
use palisade_tls::TokenHash;
use palisade_types::{Diagnostic, Name};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::account::{Account, Accounts};
use crate::asker::Asker;
use crate::config::Config;
use crate::overflow::{Overflow, PortLimit};
use crate::problem::Problem;
use crate::sync::{AtomicInstant, read, write};
use crate::upstreams::Upstreams;
use crate::watch::LazySource;

/// The most trials at once, and the most for one peer. Holders have as many again.
const TRIALS_MAX: usize = 128;
const TRIALS_OF_PEER_MAX: usize = 16;
/// How long a refusal is remembered. Nodes take as long to read a new token.
const REFUSED_FOR: Duration = Duration::from_secs(2);
const REFUSALS_MAX: usize = 10_000;
/// The cause of a refusal for a token that the nodes accept.
const NO_PLACE: &str = "proxy_tokens";
/// After so long without an answer of shard 0, the others are asked what any shard can say.
pub(crate) const HEAD_START: Duration = Duration::from_millis(500);
/// An identity that is unused for so long loses its connections.
const UNUSED_MAX: Duration = Duration::from_secs(300);
/// The same where the pool is full and another token needs the place.
const UNUSED_MAX_IF_FULL: Duration = Duration::from_secs(30);
/// The same for one without TLS, which the nodes count as a plain client. It outlasts the pause between two renewals of
/// the default TTL, for callers that make a connection for each.
const UNUSED_MAX_IF_PLAIN: Duration = Duration::from_secs(12);

/// What the callers of one identity share.
pub(crate) struct Entry {
    pub(crate) key: Key,
    pub(crate) identity: Identity,
    pub(crate) upstreams: Upstreams,
    /// Whether it might read a node's status when a node last said so.
    pub(crate) sees_status: AtomicBool,
    pub(crate) watches: PerThread<LazySource>,
    refusal: OnceLock<Diagnostic>,
    accounts: Arc<Accounts>,
    /// That of the identity's name, once a node has said the name.
    account: RwLock<Option<Arc<Account>>>,
    /// When the name and its quotas are to be read again.
    pub(crate) account_due: AtomicInstant,
}

impl Entry {
    pub(crate) fn account(&self) -> Option<Arc<Account>> {
        read(&self.account).clone()
    }

    /// Notes the name that the nodes know this identity by.
    pub(crate) fn named(&self, name: &Name) -> Arc<Account> {
        Arc::clone(write(&self.account).insert(self.accounts.of(name)))
    }

    /// Notes that the nodes refuse this identity. The pool hands the entry out no more.
    pub(crate) fn refused(&self, why: &Diagnostic) {
        self.refusal.get_or_init(|| why.clone());
    }

    pub(crate) fn refusal(&self) -> Option<&Diagnostic> {
        self.refusal.get()
    }

    /// Whether a call that has just got no answer was rejected by a node at its connection limit.
    pub(crate) fn found_node_full(&self) -> bool {
        self.upstreams.local().is_ok_and(Upstream::found_node_full)
    }

    /// The problem of a call that failed.
    pub(crate) fn problem(&self, failure: Failure) -> Problem {
        if let Failure::Unauthenticated(why) = &failure {
            self.refused(why);
        }
        failure.into()
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Key {
    Anonymous,
    Own,
    Token(TokenHash),
    /// A token or none, over connections without TLS: see [`Config::plain`].
    Plain(Option<TokenHash>),
}

impl Key {
    pub(crate) fn of(identity: &Identity) -> Key {
        match identity {
            Identity::Anonymous => Key::Anonymous,
            Identity::Own => Key::Own,
            Identity::Token(token) => Key::Token(token.hash()),
        }
    }

    pub(crate) fn token(self) -> Option<TokenHash> {
        match self {
            Key::Token(hash) => Some(hash),
            Key::Plain(hash) => hash,
            Key::Anonymous | Key::Own => None,
        }
    }
}

type EntryResult = Result<Arc<Entry>, Problem>;

#[derive(Clone)]
struct Trial {
    peer: Peer,
    /// A holder's request has started it.
    is_for_holder: bool,
    /// The thread whose upstream asks the nodes.
    thread: usize,
    entry: Arc<Entry>,
    result: watch::Receiver<Option<EntryResult>>,
}

impl Trial {
    async fn end(mut self, is_holder: bool) -> EntryResult {
        let upstream = self.entry.upstreams.on(self.thread)?;
        let _expected = is_holder.then(|| upstream.expect_holder());
        let result = self.result.wait_for(Option::is_some).await.ok().and_then(|result| result.clone());
        match result.unwrap_or_else(|| Err(Problem::stopping())) {
            // The entry's connections end with the request.
            Err(problem) if is_holder && problem.facts.cause == Some(NO_PLACE) => Ok(Arc::clone(&self.entry)),
            result => result,
        }
    }
}

enum Found {
    Entry(Arc<Entry>),
    OnTrial(Trial),
}

pub(crate) struct Pool {
    cluster: ClientConfig,
    plain: Option<ClientConfig>,
    pub(crate) layout: KnownLayout,
    pub(crate) registry: Registry,
    accounts: Arc<Accounts>,
    tokens_max: usize,
    overflow: Overflow,
    threads: Threads,
    /// A request of a known identity only reads it.
    state: RwLock<State>,
}

#[derive(Default)]
struct State {
    /// Each with its last use.
    entries: BTreeMap<Key, (Arc<Entry>, AtomicInstant)>,
    trials: BTreeMap<Key, Trial>,
    /// Each with the time at which it is forgotten.
    refusals: BTreeMap<Key, (Diagnostic, Instant)>,
    /// Of the entries that are gone.
    past: Counters,
}

impl Pool {
    pub(crate) fn new(config: &Config, threads: &Threads) -> Arc<Pool> {
        let (cluster, plain, tokens_max) =
            (config.cluster.clone(), config.plain.clone(), config.limits.tokens);
        Arc::new(Pool {
            cluster,
            plain,
            layout: KnownLayout::default(),
            registry: Registry::new(crate::resources::warn),
            accounts: Arc::default(),
            tokens_max,
            overflow: config.overflow.clone(),
            threads: threads.clone(),
            state: RwLock::default(),
        })
    }

    pub(crate) fn accepts_plain(&self) -> bool {
        self.plain.is_some()
    }

    /// How the callers of this key reach the cluster.
    pub(crate) fn cluster(&self, key: Key) -> &ClientConfig {
        self.plain.as_ref().filter(|_| matches!(key, Key::Plain(_))).unwrap_or(&self.cluster)
    }

    /// The entry of an identity, whose key is given.
    pub(crate) async fn entry(
        self: &Arc<Self>,
        key: Key,
        identity: Identity,
        peer: Peer,
        is_holder: bool,
    ) -> EntryResult {
        match self.find(key, identity, peer, is_holder)? {
            Found::Entry(entry) => Ok(entry),
            Found::OnTrial(trial) => Box::pin(trial.end(is_holder)).await,
        }
    }

    /// The entry of the proxy's own identity. Does not wait for a trial, so that a probe can ask the entry why no
    /// node answers.
    pub(crate) fn own(self: &Arc<Self>, peer: Peer) -> EntryResult {
        let (Found::Entry(entry) | Found::OnTrial(Trial { entry, .. })) =
            self.find(Key::Own, Identity::Own, peer, false)?;
        Ok(entry)
    }

    fn find(
        self: &Arc<Self>,
        key: Key,
        identity: Identity,
        peer: Peer,
        is_for_holder: bool,
    ) -> Result<Found, Problem> {
        let now = Instant::now();
        if let Some(entry) = read(&self.state).working(key, now) {
            return Ok(Found::Entry(entry));
        }
        let mut state = write(&self.state);
        // A trial may have ended on another thread meanwhile.
        if let Some(entry) = state.working(key, now) {
            return Ok(Found::Entry(entry));
        }
        state.remove(key, now);
        if let Some((why, _)) = state.refusals.get(&key).filter(|(_, until)| now < *until) {
            return Err(Failure::Unauthenticated(why.clone()).into());
        }
        if let Some(trial) = state.trials.get(&key) {
            return Ok(Found::OnTrial(trial.clone()));
        }
        let alike = state.trials.values().filter(|trial| trial.is_for_holder == is_for_holder);
        let of_peer = alike.clone().filter(|trial| trial.peer == peer).count();
        if key.token().is_some() && (alike.count() >= TRIALS_MAX || of_peer >= TRIALS_OF_PEER_MAX) {
            return Err(Problem::busy("too many new tokens are being checked").because("token_checks"));
        }
        let (entry, (result, trial)) = (self.start(key, identity), watch::channel(None));
        let thread = Threads::current();
        let trial = Trial { peer, is_for_holder, thread, entry: Arc::clone(&entry), result: trial };
        state.trials.insert(key, trial.clone());
        let pool = Arc::clone(self);
        tokio::spawn(async move { result.send_replace(Some(pool.try_out(key, entry, peer).await)) });
        Ok(Found::OnTrial(trial))
    }

    /// Creates an entry that is not in the pool.
    pub(crate) fn start(&self, key: Key, identity: Identity) -> Arc<Entry> {
        let (cluster, layout, registry) =
            (self.cluster(key).clone(), self.layout.clone(), self.registry.clone());
        Arc::new(Entry {
            key,
            identity: identity.clone(),
            upstreams: Upstreams::new(
                &self.threads,
                Box::new(move || Upstream::start(&cluster, identity.clone(), &layout, registry.clone())),
            ),
            sees_status: AtomicBool::new(false),
            watches: self.threads.each(LazySource::default),
            refusal: OnceLock::new(),
            accounts: Arc::clone(&self.accounts),
            account: RwLock::default(),
            account_due: AtomicInstant::new(Instant::now()),
        })
    }

    async fn try_out(&self, key: Key, entry: Arc<Entry>, peer: Peer) -> EntryResult {
        let checked = Asker::new(Arc::clone(&entry), peer).read_account().await;
        let (mut state, now) = (write(&self.state), Instant::now());
        state.trials.remove(&key);
        state.remember_refusal(key, &entry, now);
        checked.map_err(Problem::of_read)?;
        let is_full = |state: &State| key.token().is_some() && state.tokens() >= self.tokens_max;
        if is_full(&state) {
            state.remove_unused(now, UNUSED_MAX_IF_FULL);
        }
        if is_full(&state) {
            state.make_room_for(&entry, now);
        }
        if is_full(&state) {
            self.overflow.note(PortLimit::Tokens);
            let detail = format!("this proxy has reached its limit of {} tokens in use", self.tokens_max);
            return Err(Problem::busy_for(Duration::from_secs(1), detail).because(NO_PLACE));
        }
        state.entries.insert(key, (Arc::clone(&entry), AtomicInstant::new(now)));
        Ok(entry)
    }

    /// The entry that was used last, of those that the nodes have not refused.
    pub(crate) fn any(&self) -> Option<Arc<Entry>> {
        let state = read(&self.state);
        let working = state.entries.values().filter(|(entry, _)| entry.refusal.get().is_none());
        working.max_by_key(|(_, used)| used.get()).map(|(entry, _)| Arc::clone(entry))
    }

    /// The number of entries, and what all have done since the start.
    pub(crate) fn totals(&self) -> (usize, Counters) {
        let state = read(&self.state);
        let all = state.entries.values().map(|(entry, _)| entry.upstreams.counters());
        (state.entries.len(), all.fold(state.past, |sum, counters| sum + counters))
    }

    pub(crate) fn sweep(&self, now: Instant) {
        let mut state = write(&self.state);
        state.refusals.retain(|_, (_, until)| now < *until);
        state.remove_unused(now, UNUSED_MAX);
        self.accounts.sweep();
    }
}

impl State {
    /// Returns the entry and notes its use, unless the nodes have refused it.
    fn working(&self, key: Key, now: Instant) -> Option<Arc<Entry>> {
        let (entry, used) = self.entries.get(&key).filter(|(entry, _)| entry.refusal.get().is_none())?;
        used.raise(now);
        Some(Arc::clone(entry))
    }

    fn tokens(&self) -> usize {
        self.entries.keys().filter(|key| key.token().is_some()).count()
    }

    /// Removes a token of the name that has the most, unless the newcomer's name would then have more. So one name can
    /// use all places only while no other name needs one. The token's requests in progress go on.
    fn make_room_for(&mut self, newcomer: &Entry, now: Instant) {
        let name = |entry: &Entry| entry.account().map(|account| account.name.clone());
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        for (key, (entry, used)) in self.entries.iter().filter(|(key, _)| key.token().is_some()) {
            by_name.entry(name(entry)).or_default().push((Arc::strong_count(entry) > 1, used.get(), *key));
        }
        let own = by_name.get(&name(newcomer)).map_or(0, Vec::len);
        let most = by_name.into_values().max_by_key(Vec::len).filter(|most| most.len() > own + 1);
        if let Some((.., least_used)) = most.into_iter().flatten().min() {
            self.remove(least_used, now);
        }
    }

    /// Removes the entries that are refused, and those that no request has held for so long.
    fn remove_unused(&mut self, now: Instant, unused_max: Duration) {
        let mut gone = Vec::new();
        for (key, (entry, used)) in &self.entries {
            if Arc::strong_count(entry) > 1 {
                used.raise(now);
            }
            let unused_max = if matches!(key, Key::Plain(_)) { UNUSED_MAX_IF_PLAIN } else { unused_max };
            if entry.refusal.get().is_some() || now > used.get() + unused_max {
                gone.push(*key);
            }
        }
        gone.into_iter().for_each(|key| self.remove(key, now));
    }

    fn remove(&mut self, key: Key, now: Instant) {
        if let Some((entry, _)) = self.entries.remove(&key) {
            self.past = self.past + entry.upstreams.counters();
            self.remember_refusal(key, &entry, now);
        }
    }

    fn remember_refusal(&mut self, key: Key, entry: &Entry, now: Instant) {
        if let Some(why) = entry.refusal.get().filter(|_| self.refusals.len() < REFUSALS_MAX) {
            self.refusals.insert(key, (why.clone(), now + REFUSED_FOR));
        }
    }
}
