//! Lock sets: several locks in one session. Every client takes the keys in the same order, so requests for {a, b} and
//! {b, a} cannot deadlock.

use std::collections::HashSet;
use std::fmt;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Once};
use std::task::{Poll, ready};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use palisade_types::waits::HOLDING_MAX;
use palisade_types::{Class, ClusterIdentity, Explain, Fence, Mode, Time, explain};
use palisade_wire::Wait;

use crate::errors::error::{AcquireError, CallError, LostReason, bad};
use crate::locks::guard::Guard;
use crate::locks::lock::{Request, check_max_hold};
use crate::locks::reentry::{self, Grants, Holder, Level};
use crate::locks::take_over::fence_at_method;
use crate::sessions::session::Session;
use crate::sessions::source::Source;
use crate::state::caller::enclose_async;
use crate::state::command::wait_of;
use crate::system::clock;
use crate::takeover::fence_at::FenceAt;

/// The most keys of [`Session::lock_all`], in every client.
const LOCK_ALL_MAX: usize = 64;

/// The error returned when a set of locks is not acquired. Any locks that were already granted are released.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SetError {
    /// The set contains no keys. This error is final.
    Empty,
    /// The set contains the same key twice, so it would wait for itself. This error is final.
    Duplicate {
        /// The repeated key.
        key: String,
    },
    /// [`Session::lock_all`] was given more than 64 keys. This error is final.
    TooMany {
        /// The number of distinct keys.
        keys: usize,
    },
    /// One of the keys could not be acquired.
    Acquire {
        /// The first key that failed, in byte order.
        key: String,
        /// The reason why the key was not acquired.
        #[source]
        error: AcquireError,
    },
    /// One lock of the set was lost while the request waited for another.
    Lost {
        /// The key that was lost.
        key: String,
        /// The reason why the key was lost.
        reason: LostReason,
    },
}

explain!(SetError {
    Self::Empty => "a set needs at least one key",
    Self::Duplicate { key } => format!("the set contains key {key} twice"),
    Self::TooMany { keys } => format!("lock_all takes at most {LOCK_ALL_MAX} keys, not {keys}")
        .hint("use one lock for a group of keys"),
    Self::Acquire { key, error } => error.context(format!("cannot acquire key {key} of the set")),
    Self::Lost { key, reason } =>
        reason.context(format!("lost key {key} of the set while waiting for the other keys")),
});

impl SetError {
    /// Returns `true` if the client lacks a permission. See [`crate::CallError::is_not_allowed`].
    pub fn is_not_allowed(&self) -> bool {
        matches!(self, SetError::Acquire { error, .. } if error.is_not_allowed())
    }

    /// Returns `true` if the same set can never be acquired in the same session. Check this in a retry loop.
    pub fn is_final(&self) -> bool {
        match self {
            SetError::Empty | SetError::Duplicate { .. } | SetError::TooMany { .. } => true,
            SetError::Acquire { error, .. } => error.is_final(),
            SetError::Lost { reason, .. } => !matches!(reason, LostReason::Finished(_)),
        }
    }
}

/// A request for several locks that acquires all of them or none. Created by [`Session::set`] and
/// [`Session::lock_all`].
///
/// The keys are acquired one at a time in byte order, regardless of the order in which you added them. Sets therefore
/// cannot deadlock with each other. You get a guard only when every lock is held. If the request fails or its future is
/// dropped, the locks granted so far are released.
///
/// A set is not a transaction. While the request waits for one key, it holds the earlier keys and blocks other clients.
/// A caller that already holds a lock or a set, and then requests another, can still deadlock. To avoid this, request
/// all keys in one set, or limit the wait.
///
/// ```no_run
/// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
/// # async fn transfer(_: &palisade_client::SetGuard) -> Result<(), std::io::Error> { Ok(()) }
/// let accounts = session.set().fenced("account/7", "ledger/7").fenced("account/3", "ledger/3").acquire().await?;
/// tokio::select! {
///     (key, reason) = accounts.lost() => eprintln!("stop working: {key} is lost: {reason}"),
///     // Send each account's fence with its writes: `accounts.fence("account/7")`.
///     done = transfer(&accounts) => done?,
/// }
/// accounts.release().await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "this does nothing until `acquire` is awaited"]
pub struct SetRequest {
    source: Source,
    requests: Vec<Request>,
    mode: Mode,
    wait: Wait,
    max_hold: Option<Duration>,
    /// It follows the rules of [`Session::lock_all`].
    is_lock_all: bool,
    pub(crate) has_closure: bool,
    fence_at: Vec<FenceAt>,
}

fence_at_method!(SetRequest: fence_at);

impl std::fmt::Debug for SetRequest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SetRequest")
            .field("requests", &self.requests)
            .field("mode", &self.mode)
            .field("wait", &self.wait)
            .finish_non_exhaustive()
    }
}

impl Session {
    /// Starts a [`SetRequest`], which acquires several locks in a fixed order to avoid deadlocks.
    pub fn set(&self) -> SetRequest {
        SetRequest::new(self.source())
    }

    /// Prepares a request for advisory locks on all of `keys`. The request acquires all the locks or none.
    ///
    /// This method follows the same rules as `lock_all` in the other clients, and differs from [`Session::set`] in
    /// three ways:
    ///
    /// - Duplicate keys are ignored.
    /// - At most 64 keys are allowed.
    /// - If one lock is lost while the request waits for another, the request releases all locks and starts again. It
    ///   does so until the session ends or the wait times out.
    pub fn lock_all(&self, keys: impl IntoIterator<Item = impl Into<String>>) -> SetRequest {
        keys.into_iter().fold(SetRequest::lock_all(self.source()), SetRequest::advisory)
    }

    /// Prepares a request for fenced locks from `(key, resource)` pairs, with the rules of [`Session::lock_all`].
    ///
    /// Give each key its own resource. Two keys that protect the same resource are a [conflict](Guard::conflict).
    pub fn lock_all_fenced(
        &self,
        locks: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> SetRequest {
        let set = SetRequest::lock_all(self.source());
        locks.into_iter().fold(set, |set, (key, resource)| set.fenced(key, resource))
    }
}

impl SetRequest {
    fn new(source: Source) -> SetRequest {
        let (requests, mode, wait) = (Vec::new(), Mode::Exclusive, Wait::Forever);
        SetRequest {
            source,
            requests,
            mode,
            wait,
            max_hold: None,
            is_lock_all: false,
            has_closure: false,
            fence_at: Vec::new(),
        }
    }

    pub(crate) fn lock_all(source: Source) -> SetRequest {
        SetRequest { is_lock_all: true, ..SetRequest::new(source) }
    }

    /// Adds a fenced lock, for data that two writers would corrupt. See [`Session::fenced`].
    pub fn fenced(mut self, key: impl Into<String>, resource: impl Into<String>) -> SetRequest {
        let mut request = Request::new(self.source.clone(), key.into(), Class::Fenced);
        request.resource = Some(resource.into());
        self.requests.push(request);
        self
    }

    /// Adds an advisory lock, for work that may safely run twice. See [`Session::advisory`].
    pub fn advisory(mut self, key: impl Into<String>) -> SetRequest {
        self.requests.push(Request::new(self.source.clone(), key.into(), Class::Advisory));
        self
    }

    /// Requests every lock in shared mode, for readers. See [`crate::FencedRequest::shared`].
    pub fn shared(mut self) -> SetRequest {
        self.mode = Mode::Shared;
        self
    }

    /// Limits the total wait for all locks. By default, the request waits indefinitely.
    pub fn wait(mut self, time: Duration) -> SetRequest {
        self.wait = wait_of(time);
        self
    }

    /// Fails instead of waiting if any lock is unavailable. Use it for work that you can skip.
    pub fn no_wait(mut self) -> SetRequest {
        self.wait = Wait::No;
        self
    }

    /// Releases all locks automatically `time` after the last grant. See [`crate::FencedRequest::max_hold`].
    pub fn max_hold(mut self, time: Duration) -> SetRequest {
        self.max_hold = Some(time);
        self
    }

    /// Acquires all the locks. Dropping the future cancels the wait and releases the locks granted so far.
    ///
    /// # Errors
    /// Returns a [`SetError`] if any lock is not acquired. The locks granted so far are released, and no more are
    /// granted.
    pub async fn acquire(mut self) -> Result<SetGuard, SetError> {
        self.prepare()?;
        let resources = std::mem::take(&mut self.fence_at);
        self.acquire_prepared().await?.take_over(&resources).await
    }

    /// Acquires the locks that `holder` does not hold yet, and adds a level to the others. The holder can then re-enter
    /// any key of the set. See [`crate::FencedRequest::acquire_reentrant`].
    ///
    /// [`SetRequest::max_hold`] applies only to the locks that this call acquires.
    ///
    /// # Errors
    /// Returns a [`SetError`] if any lock is not acquired or cannot be re-entered. The holder keeps its earlier levels.
    pub async fn acquire_reentrant(self, holder: &mut Holder) -> Result<SetGuard<Arc<Guard>>, SetError> {
        self.acquire_levels(&mut holder.0, |guard| guard).await
    }

    pub(crate) async fn acquire_levels<G: Level>(
        mut self,
        grants: &mut Grants<G>,
        wrap: impl Fn(Guard) -> G,
    ) -> Result<SetGuard<Arc<G>>, SetError> {
        self.prepare()?;
        let (mut set, resources) = (SetGuard { guards: Vec::new() }, std::mem::take(&mut self.fence_at));
        for mut request in std::mem::take(&mut self.requests) {
            request.mode = self.mode;
            match grants.reenter(&request) {
                Ok(Some(level)) => set.guards.push(level),
                Ok(None) => self.requests.push(request),
                Err(error) => return Err(SetError::Acquire { key: request.key, error: error.into() }),
            }
        }
        let new = tokio::select! {
            biased;
            (key, reason) = set.lost() => return Err(SetError::Lost { key, reason }),
            new = self.acquire_prepared() => new?,
        };
        set.guards
            .extend(new.guards.into_iter().map(|guard| grants.add(key_of(&guard).to_owned(), wrap(guard))));
        set.guards.sort_by(|a, b| key_of(a).cmp(key_of(b)));
        set.take_over(&resources).await
    }

    /// Sorts and checks the requests.
    fn prepare(&mut self) -> Result<(), SetError> {
        static WARNING: Once = Once::new();
        self.requests.sort_by(|a, b| a.key.as_bytes().cmp(b.key.as_bytes()));
        if self.is_lock_all {
            // One key with two resources stays an error.
            self.requests.dedup_by(|a, b| (&a.key, a.class, &a.resource) == (&b.key, b.class, &b.resource));
        }
        self.check()?;
        let mut seen = HashSet::new();
        let mut resources = self.requests.iter().filter_map(|request| request.resource.as_deref());
        if let Some(resource) = resources.find(|resource| !seen.insert(*resource)) {
            WARNING.call_once(|| {
                let why = "two keys of a set protect one resource".hint("give each key its own resource");
                tracing::warn!(resource, "{why}");
            });
        }
        Ok(())
    }

    async fn acquire_prepared(mut self) -> Result<SetGuard, SetError> {
        let deadline = match self.wait {
            Wait::Millis(ms) => Some(clock::now() + Duration::from_millis(u64::from(ms))),
            Wait::No | Wait::Forever => None,
        };
        loop {
            match self.attempt(deadline).await {
                // Any other loss is that of the session.
                Err(SetError::Lost { reason: LostReason::Finished(_), .. }) if self.is_lock_all => {}
                Err(SetError::Lost { reason, .. }) if self.source.outlasts(&reason) => {}
                result => return result,
            }
        }
    }

    /// It borrows mutably, so that its future is `Send`.
    async fn attempt(&mut self, deadline: Option<Time>) -> Result<SetGuard, SetError> {
        let mut set = SetGuard { guards: Vec::with_capacity(self.requests.len()) };
        let (mut losses, mut claims) = (FuturesUnordered::new(), Vec::new());
        for named in &mut self.requests {
            let mut request = Request::new(self.source.clone(), named.key.clone(), named.class);
            (request.resource, request.mode) = (named.resource.clone(), self.mode);
            (request.has_closure, request.delays_signal) = (self.has_closure, false);
            request.wait = match deadline {
                Some(deadline) => wait_of(deadline.since(clock::now())),
                None => self.wait,
            };
            let key = request.key.clone();
            let late = deadline.is_some() && request.wait == Wait::No;
            let newest = &claims[claims.len().saturating_sub(HOLDING_MAX)..];
            // Asked for all the same when the time is over: it may be free.
            let acquire = pin!(request.acquire());
            let acquired = tokio::select! {
                biased;
                Some((key, reason)) = losses.next() => return Err(SetError::Lost { key, reason }),
                acquired = enclose_async(newest, acquire) => acquired,
            };
            match acquired {
                Ok(guard) => {
                    losses.push(loss_of(&guard));
                    claims.extend(guard.report().id.get().copied());
                    set.guards.push(guard);
                }
                Err(AcquireError::Held { holder, .. }) if late => {
                    return Err(SetError::Acquire { key, error: AcquireError::TimedOut { holder } });
                }
                Err(error) => return Err(SetError::Acquire { key, error }),
            }
        }
        for guard in &mut set.guards {
            guard.limit_hold(self.max_hold);
            guard.claim.report.delays_signal.store(true, Ordering::Release);
        }
        Ok(set)
    }

    /// Before anything is asked, all names are looked at.
    fn check(&self) -> Result<(), SetError> {
        if self.requests.is_empty() {
            return Err(SetError::Empty);
        }
        if self.is_lock_all && self.requests.len() > LOCK_ALL_MAX {
            return Err(SetError::TooMany { keys: self.requests.len() });
        }
        for pair in self.requests.windows(2) {
            if pair[0].key == pair[1].key {
                return Err(SetError::Duplicate { key: pair[0].key.clone() });
            }
        }
        if !self.fence_at.is_empty() && self.requests.iter().all(|request| request.class == Class::Advisory) {
            let error = bad("fence_at needs a fenced lock".hint("use lock_all_fenced")).into();
            return Err(SetError::Acquire { key: self.requests[0].key.clone(), error });
        }
        for request in &self.requests {
            let key = || request.key.clone();
            request
                .spec()
                .and(check_max_hold(self.max_hold))
                .and(self.fence_at.iter().try_for_each(FenceAt::check))
                .map_err(|e: CallError| SetError::Acquire { key: key(), error: e.into() })?;
        }
        Ok(())
    }
}

fn key_of(level: &impl Level) -> &str {
    level.guard().fence().key()
}

fn loss_of(guard: &Guard) -> impl Future<Output = (String, LostReason)> + Send + use<> {
    let (key, lost) = (guard.fence().key().clone(), guard.lost());
    async move {
        let reason = lost.await;
        (key.to_string(), reason)
    }
}

/// A set of held locks. Keep it for as long as the work runs, because dropping it releases all the locks.
///
/// The locks are in the byte order of their keys. The set is lost when any of its locks is lost. The limitations of a
/// [`Guard`] also apply to a set.
///
/// A set from [`SetRequest::acquire_reentrant`] has one level of each lock, and ends only those levels.
#[must_use = "a set releases its locks when it is dropped"]
pub struct SetGuard<L = Guard> {
    pub(crate) guards: Vec<L>,
}

impl<L: Level> SetGuard<L> {
    /// Takes over with each fenced lock in turn, and releases the set if that fails.
    async fn take_over(self, resources: &[FenceAt]) -> Result<SetGuard<L>, SetError> {
        if resources.is_empty() {
            return Ok(self);
        }
        let each = async {
            for level in &self.guards {
                if level.guard().class() == Class::Fenced {
                    let taken = level.guard().take_over_at(resources).await;
                    taken
                        .map_err(|e| SetError::Acquire { key: key_of(level).to_owned(), error: e.into() })?;
                }
            }
            Ok(())
        };
        let taken = tokio::select! {
            biased;
            (key, reason) = self.lost() => Err(SetError::Lost { key, reason }),
            taken = each => taken,
        };
        let Err(error) = taken else { return Ok(self) };
        // An unconfirmed release continues in the background.
        let _ = self.release().await;
        Err(error)
    }

    /// Returns the guard of one key, for example to get its signature or note. Returns `None` if the key is not in the
    /// set.
    pub fn guard(&self, key: &str) -> Option<&Guard> {
        self.guards.binary_search_by_key(&key, key_of).ok().map(|at| self.guards[at].guard())
    }

    /// Returns the fence to send with every write under `key`, or `None` if the key is not in the set.
    pub fn fence(&self, key: &str) -> Option<&Fence> {
        self.guard(key).map(Guard::fence)
    }

    /// Returns the fences of all keys, for a write that affects all of them.
    pub fn fences(&self) -> impl Iterator<Item = &Fence> {
        self.guards.iter().map(L::guard).map(Guard::fence)
    }

    /// Returns the ID of the cluster that has granted the locks.
    pub fn cluster(&self) -> ClusterIdentity {
        self.guards[0].guard().cluster()
    }

    /// Returns `true` if you can still rely on every lock in the set. Check it between steps of the work. See
    /// [`Guard::is_valid`].
    pub fn is_valid(&self) -> bool {
        self.guards.iter().map(L::guard).all(Guard::is_valid)
    }

    /// Returns how long you can rely on all the locks without another renewal, or zero if any lock is lost. Use it as
    /// the timeout of a call made under the locks.
    pub fn remaining(&self) -> Duration {
        self.guards.iter().map(L::guard).map(Guard::remaining).min().unwrap_or_default()
    }

    /// Returns a future that completes with the key and the reason when any lock is lost. You can call this method any
    /// number of times.
    pub fn lost(&self) -> impl Future<Output = (String, LostReason)> + Send + use<L> {
        let mut losses: FuturesUnordered<_> = self.guards.iter().map(L::guard).map(loss_of).collect();
        poll_fn(move |cx| ready!(losses.poll_next_unpin(cx)).map_or(Poll::Pending, Poll::Ready))
    }

    /// Splits the set into independent guards, for example to release some locks early.
    pub fn into_guards(self) -> Vec<L> {
        self.guards
    }

    /// Releases all locks and waits for the cluster to confirm each release. Dropping the future releases the locks
    /// without waiting.
    ///
    /// # Errors
    /// Returns an error from [`Guard::release`], and prefers a loss to an outage. The other locks are still released.
    pub async fn release(self) -> Result<(), CallError> {
        // Concurrently, so that an outage costs one timeout for the whole set.
        let releases: Vec<_> = self.guards.into_iter().rev().map(reentry::release).collect();
        let errors = join_all(releases).await.into_iter().filter_map(Result::err);
        errors.min_by_key(|error| !matches!(error, CallError::SessionLost(_))).map_or(Ok(()), Err)
    }
}

impl<L: fmt::Debug> fmt::Debug for SetGuard<L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.guards).finish()
    }
}
