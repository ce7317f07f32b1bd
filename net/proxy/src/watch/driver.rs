//! The I/O driver of [`Feeds`]: it starts and stops upstream watches, and wakes the tasks of watchers.

use std::collections::HashMap;
use std::future::poll_fn;
use std::hash::{Hash, Hasher};
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use palisade_client::upstream::{Failure, News, PATIENCE, WatchId, Watches};
use palisade_listener::{PerThread, Threads};
use palisade_types::{Explain, Selector};
use tokio::time::{Instant, timeout_at};

use super::SIZES;
use super::budget::Budget;
use super::buffer::Position;
use super::feeds::{Effect, End, Feeds, Service, WatcherId};
use crate::call::Call;
use crate::metrics::{Counted, Gauge};
use crate::sync::lock;

/// A proxy that notices a deadline so late was busy itself, and the node's answer may lie here unread. A refusal would
/// only bring the caller back, so it waits again, …
const HELD_UP: Duration = Duration::from_millis(50);
/// … so often at most.
const GRACES_MAX: u32 = 3;

/// The upstream watches of one identity. It equals only its clones, so nothing is shared between identities.
#[derive(Clone)]
struct Source(Arc<Watches>);

impl PartialEq for Source {
    fn eq(&self, other: &Source) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Source {}

impl Hash for Source {
    fn hash<H: Hasher>(&self, state: &mut H) {
        Arc::as_ptr(&self.0).hash(state);
    }
}

/// Where an identity keeps its source, from its first watch on.
#[derive(Default)]
pub(crate) struct LazySource(OnceLock<Source>);

/// All watchers of one thread.
#[derive(Clone)]
pub(crate) struct WatchDriver(Arc<Mutex<State>>);

struct State {
    feeds: Feeds<Source>,
    budget: Budget,
    wakers: HashMap<WatcherId, Waker>,
    gauge: Gauge,
    upstream: HashMap<WatchId, Counted>,
}

impl WatchDriver {
    /// The gauge counts the upstream watches of all threads.
    pub(crate) fn for_each(threads: &Threads, gauge: &Gauge) -> PerThread<WatchDriver> {
        let budget = Budget::new(SIZES.budget, threads.count());
        threads.each(|| {
            let (feeds, budget, gauge) = (Feeds::new(SIZES), budget.clone(), gauge.clone());
            let state = State { feeds, budget, wakers: HashMap::new(), gauge, upstream: HashMap::new() };
            WatchDriver(Arc::new(Mutex::new(state)))
        })
    }

    pub(super) fn join(
        &self,
        call: &Call,
        selector: Selector,
        known: Option<Position>,
        floor: Option<Position>,
    ) -> Result<Watcher, Failure> {
        let source = self.source(call)?;
        let watches = Arc::clone(&source.0);
        let id = self.with(|state| match floor {
            Some(floor) => state.feeds.join_listing(source, selector, floor),
            None => state.feeds.join(source, selector, known),
        });
        Ok(Watcher { id, driver: self.clone(), watches, _counted: call.shared.metrics.watchers.count() })
    }

    fn source(&self, call: &Call) -> Result<Source, Failure> {
        if let Some(source) = call.entry.watches.local().0.get() {
            return Ok(source.clone());
        }
        let driver = self.clone();
        let tell = move |news: Vec<(WatchId, News)>| {
            driver.with(|state| {
                state.feeds.set_budget(state.budget.limit());
                news.into_iter().for_each(|(id, news)| state.feeds.tell(id, news));
            });
        };
        let watches =
            Watches::start(call.shared.pool.cluster(call.entry.key), call.entry.identity.clone(), tell)
                .map_err(|error| Failure::Unavailable(error.explain()))?;
        Ok(call.entry.watches.local().0.get_or_init(|| Source(Arc::new(watches))).clone())
    }

    /// Acts on the state, and carries out what follows from that.
    fn with<T>(&self, act: impl FnOnce(&mut State) -> T) -> T {
        let state = &mut *lock(&self.0);
        let result = act(state);
        state.budget.set_used(state.feeds.weight());
        for effect in state.feeds.take_effects() {
            match effect {
                Effect::Start(source, id, selector, from) => {
                    source.0.add(id, selector, from);
                    state.upstream.insert(id, state.gauge.count());
                }
                Effect::StartListing(source, id, selector, floor) => {
                    source.0.add_listing(id, selector, floor.cursor().clone());
                    state.upstream.insert(id, state.gauge.count());
                }
                Effect::Stop(source, id) => {
                    source.0.remove(id);
                    state.upstream.remove(&id);
                }
                Effect::Wake(id) => state.wakers.remove(&id).into_iter().for_each(Waker::wake),
            }
        }
        result
    }
}

/// One caller's watch. Dropping it ends that.
pub(super) struct Watcher {
    id: WatcherId,
    driver: WatchDriver,
    watches: Arc<Watches>,
    _counted: Counted,
}

impl Watcher {
    /// Waits until a node serves the watch, so that a refusal can still be the status of the answer.
    pub(super) async fn served(&self) -> Result<(), End> {
        let stands =
            |feeds: &mut Feeds<Source>| Ok((feeds.service(self.id)? == Service::Stands).then_some(()));
        let (mut was_queued, mut graces) = (false, 0);
        loop {
            let deadline = Instant::now() + PATIENCE;
            if let Ok(served) = timeout_at(deadline, poll_fn(|cx| self.poll(cx, stands))).await {
                return served;
            }
            let service = self.driver.with(|state| state.feeds.service(self.id))?;
            // Its own listing may have been asked for only a moment ago.
            if std::mem::replace(&mut was_queued, service == Service::Queued) || service != Service::Lacking {
                continue;
            }
            if deadline.elapsed() < HELD_UP || graces == GRACES_MAX {
                let silence = || format!("no node started this watch within {} s", PATIENCE.as_secs()).into();
                let text = self.watches.rejection_at_limit().unwrap_or_else(silence);
                return Err(End::Failed(Failure::Unavailable(text)));
            }
            graces += 1;
        }
    }

    pub(super) fn poll_read(&self, cx: &mut Context<'_>) -> Poll<Result<Bytes, End>> {
        self.poll(cx, |feeds| feeds.read(self.id))
    }

    fn poll<T>(
        &self,
        cx: &mut Context<'_>,
        look: impl FnOnce(&mut Feeds<Source>) -> Result<Option<T>, End>,
    ) -> Poll<Result<T, End>> {
        self.driver.with(|state| match look(&mut state.feeds).transpose() {
            Some(found) => Poll::Ready(found),
            None => {
                state.wakers.insert(self.id, cx.waker().clone());
                Poll::Pending
            }
        })
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.driver.with(|state| {
            state.wakers.remove(&self.id);
            state.feeds.leave(self.id);
        });
    }
}
