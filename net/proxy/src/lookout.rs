//! Keeps a standalone proxy in contact with its cluster, and reports when that contact is lost.
//!
//! Upstreams connect only when they have work. Without the lookout, a quiet proxy would not notice an outage. If all
//! nodes were replaced during that time, the proxy would also be left with addresses at which nobody answers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use palisade_client::upstream::{Identity, PATIENCE, Upstream, needs_tls};
use palisade_listener::Peer;
use palisade_types::reply::Consistency;
use palisade_types::{Diagnostic, Explain, ShardId};
use tokio::time::{Instant, sleep, timeout};

use crate::asker::Asker;
use crate::pool::{Entry, HEAD_START, Key, Pool};
use crate::problem::{Code, Problem};
use crate::sync::lock;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A call explains its own failure, unless it waits at a leader that has no quorum.
const ANSWER_WITHIN: Duration = PATIENCE.saturating_add(Duration::from_secs(1));
const CONNECT_WITHIN: Duration = Duration::from_secs(1);
/// A shorter silence may be a failover.
const LOST_AFTER: Duration = Duration::from_secs(5);
/// Nodes log each refusal, so a refused identity rests for so long.
const REFUSED_FOR: Duration = Duration::from_secs(600);

pub(crate) const NO_LEADER: &str = "no leader answers";

/// Why the proxy has no cluster.
#[derive(Clone)]
pub(crate) struct Loss {
    /// Names no address, so anybody may read it.
    pub(crate) summary: Diagnostic,
    pub(crate) details: Diagnostic,
}

/// What the lookout has found.
#[derive(Default)]
pub(crate) struct Lookout {
    loss: Mutex<Option<Loss>>,
    lacks_identity: AtomicBool,
}

impl Lookout {
    pub(crate) fn loss(&self) -> Option<Loss> {
        lock(&self.loss).clone()
    }

    /// Whether the proxy has no identity, although the nodes require one. Asking them would only cause a refusal.
    pub(crate) fn lacks_identity(&self) -> bool {
        self.lacks_identity.load(Ordering::Relaxed)
    }

    /// Keeps a connection, on which a node also pushes each new list of members.
    pub(crate) async fn run(self: Arc<Self>, pool: Arc<Pool>) {
        let mut heard = Instant::now();
        let mut scout = Scout { own: asker(&pool, Identity::Own), own_at: heard, borrowed: None, pool };
        loop {
            match scout.check(&self.lacks_identity).await {
                Ok(()) => {
                    if lock(&self.loss).take().is_some() {
                        // By default, a proxy logs nothing below a warning.
                        let seconds = heard.elapsed().as_secs();
                        tracing::warn!(seconds, "this proxy reaches the cluster again");
                    }
                    heard = Instant::now();
                }
                Err(last) if heard.elapsed() >= LOST_AFTER => {
                    let loss = Loss::new(last, &scout.knock().await);
                    let why = loss.details.to_string();
                    if lock(&self.loss).replace(loss).is_none() {
                        tracing::warn!(
                            why,
                            "this proxy cannot reach the cluster, so its callers' requests fail"
                        );
                    }
                }
                Err(_) => {}
            }
            sleep(CHECK_EVERY).await;
        }
    }
}

/// An address, and whether it accepts connections.
type Knock = (String, std::io::Result<()>);

impl Loss {
    fn new(last: Problem, knocks: &[Knock]) -> Loss {
        if last.facts.needs_tls {
            return Loss { summary: needs_tls(), details: needs_tls() };
        }
        let (open, all) = (knocks.iter().filter(|(_, result)| result.is_ok()).count(), knocks.len());
        let cause = format!("{NO_LEADER}, and this proxy can connect to {open} of {all} node addresses");
        let hint = match open == all {
            true => "run `palisade status` with the proxy's endpoints and credentials",
            false => "check that the nodes are running, and the network between this proxy and the nodes",
        };
        let describe = |(address, result): &Knock| match result {
            Ok(()) => format!("{address}: accepts connections"),
            Err(error) => format!("{address}: {error}"),
        };
        let mut facts: Vec<String> = knocks.iter().map(describe).collect();
        let last = (open > 0).then(|| last.of_read().detail.context("last problem"));
        facts.extend(last.iter().map(|last| last.message().to_owned()));
        Loss {
            summary: cause.hint(hint),
            details: format!("{cause} ({})", facts.join("; "))
                .with_hints(last.iter().flat_map(Diagnostic::hints))
                .hint(hint),
        }
    }
}

/// The lookout's connections. They are outside the pool, so they count toward no caller's limits or metrics.
struct Scout {
    pool: Arc<Pool>,
    own: Asker,
    /// When the proxy's own identity may be tried again.
    own_at: Instant,
    /// A caller's identity. A strong reference would keep the caller's entry in use.
    borrowed: Option<(Weak<Entry>, Asker)>,
}

impl Scout {
    /// Passes if the leader of any shard answers. Without an identity that the nodes accept, an open port is enough.
    async fn check(&mut self, lacks_identity: &AtomicBool) -> Result<(), Problem> {
        if Instant::now() >= self.own_at {
            self.borrowed = None;
            let is_refused = refusal(&self.own).await?.is_some();
            let lacks = is_refused && !self.own.upstreams.local()?.has_own_identity().await;
            lacks_identity.store(lacks, Ordering::Relaxed);
            if is_refused {
                // The old upstream would go on dialing its standbys.
                (self.own, self.own_at) = (asker(&self.pool, Identity::Own), Instant::now() + REFUSED_FOR);
            }
            return Ok(());
        }
        self.borrowed = self.borrowed.take().filter(|(entry, _)| entry.strong_count() > 0).or_else(|| {
            self.pool.any().map(|entry| (Arc::downgrade(&entry), asker(&self.pool, entry.identity.clone())))
        });
        let Some((entry, borrowed)) = &self.borrowed else {
            let is_open = self.knock().await.iter().any(|(_, result)| result.is_ok());
            return if is_open { Ok(()) } else { Err(silence()) };
        };
        if let Some(why) = refusal(borrowed).await? {
            entry.upgrade().inspect(|entry| entry.refused(why));
            self.borrowed = None;
        }
        Ok(())
    }

    async fn knock(&self) -> Vec<Knock> {
        let addresses = self.own.upstreams.local().map(Upstream::endpoints).unwrap_or_default();
        let results = join_all(addresses.iter().map(|it| Upstream::knock(it, CONNECT_WITHIN))).await;
        addresses.into_iter().zip(results).collect()
    }
}

fn asker(pool: &Pool, identity: Identity) -> Asker {
    Asker::new(pool.start(Key::Own, identity), Peer::User(0))
}

fn silence() -> Problem {
    Problem::new(Code::Unavailable, "no answer")
}

/// Asks for a leader, and returns the reason if the nodes refuse the identity. A limit is not an outage.
async fn refusal(asker: &Asker) -> Result<Option<&Diagnostic>, Problem> {
    let asked = asker.ask_any(ShardId(0), HEAD_START, |shard| asker.probe(shard, Consistency::Linearizable));
    match timeout(ANSWER_WITHIN, asked).await.unwrap_or_else(|_| Err(silence())) {
        Ok(_) | Err(Problem { code: Code::TooManyRequests | Code::Unauthenticated, .. }) => {
            Ok(asker.refusal())
        }
        Err(_) if asker.found_node_full() => Ok(None),
        Err(problem) => Err(problem),
    }
}
