//! Lock sets: several locks of one session, taken in one order by everybody, so that {a, b} against
//! {b, a} never waits for itself.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use palisade_types::{Class, Fence, Mode, Time};
use palisade_wire::Wait;

use crate::error::{AcquireError, CallError, LostReason};
use crate::lock::{Guard, Request, wait_of};
use crate::session::{Handle, Session};
use crate::{clock, hold};

/// The most keys of [`Session::lock_all`], in every client.
const LOCK_ALL_MAX: usize = 64;

/// Why a set was not acquired. Whatever of it was granted is released.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SetError {
    /// The set names no key. Final.
    #[error("a set needs at least one key")]
    Empty,
    /// The set names a key twice, so it would wait for itself. Final.
    #[error("the set names key {key} twice")]
    Duplicate {
        /// The repeated key.
        key: String,
    },
    /// [`Session::lock_all`] was given more than 64 keys. Final.
    #[error("lock_all takes at most {LOCK_ALL_MAX} keys, not {keys}; use one lock for a group of keys")]
    TooMany {
        /// The number of different keys.
        keys: usize,
    },
    /// One of the keys could not be acquired.
    #[error("key {key} of the set: {error}")]
    Acquire {
        /// The first key that failed, in byte order.
        key: String,
        /// Why it failed.
        #[source]
        error: AcquireError,
    },
    /// A lock of the set was lost while others of it were being waited for.
    #[error("key {key} of the set was lost while others were waited for: {reason}")]
    Lost {
        /// The key that was lost.
        key: String,
        /// Why it was lost.
        reason: LostReason,
    },
}

impl SetError {
    /// As [`crate::CallError::is_not_allowed`].
    pub fn is_not_allowed(&self) -> bool {
        matches!(self, SetError::Acquire { error, .. } if error.is_not_allowed())
    }

    /// Whether the same set, on the same session, can never be acquired. Ask this in a retry loop.
    pub fn is_final(&self) -> bool {
        match self {
            SetError::Empty | SetError::Duplicate { .. } | SetError::TooMany { .. } => true,
            SetError::Acquire { error, .. } => error.is_final(),
            SetError::Lost { reason, .. } => !matches!(reason, LostReason::Finished(_)),
        }
    }
}

/// Collects several locks and acquires all or none of them. Made by [`Session::set`] and [`Session::lock_all`].
///
/// The keys are acquired one after the other, in the order of their bytes, whatever the order in which
/// they were named. So sets never wait for each other in a circle. For the caller it is all or nothing:
/// there is a guard once every lock is held, and whenever that fails, or the future is dropped, what was
/// granted so far is released.
///
/// A set is not a transaction. While it waits for one key, it visibly holds the earlier ones and blocks other
/// clients. A caller that already holds a lock or a set and then asks for another can still deadlock. Request
/// all keys in one set, or limit the wait.
///
/// ```no_run
/// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
/// # async fn transfer(_: &palisade_client::SetGuard) -> Result<(), std::io::Error> { Ok(()) }
/// let accounts = session.set().fenced("account/7", "ledger/7").fenced("account/3", "ledger/3").acquire().await?;
/// tokio::select! {
///     (key, reason) = accounts.lost() => eprintln!("stop working: {key} is lost: {reason}"),
///     // Each write shows the fence of its account: `accounts.fence("account/7")`.
///     done = transfer(&accounts) => done?,
/// }
/// accounts.release().await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is asked before `acquire` is awaited"]
pub struct SetRequest {
    handle: Arc<Handle>,
    requests: Vec<Request>,
    mode: Mode,
    wait: Wait,
    max_hold: Option<Duration>,
    /// It follows the rules of [`Session::lock_all`].
    is_lock_all: bool,
}

impl Session {
    /// Starts a [`SetRequest`]. Use it when work needs several locks: it orders them to avoid deadlock.
    pub fn set(&self) -> SetRequest {
        let (handle, requests) = (self.handle.clone(), Vec::new());
        SetRequest {
            handle,
            requests,
            mode: Mode::Exclusive,
            wait: Wait::Forever,
            max_hold: None,
            is_lock_all: false,
        }
    }

    /// Prepares advisory locks on all these keys, or none. It differs from [`Session::set`] in three ways, as `lock_all`
    /// does in every client. It ignores repeated keys, and takes at most 64 keys. If one lock is lost while another is
    /// awaited, it releases all and begins again, as long as the session and the wait last.
    pub fn lock_all(&self, keys: impl IntoIterator<Item = impl Into<String>>) -> SetRequest {
        keys.into_iter().fold(SetRequest { is_lock_all: true, ..self.set() }, SetRequest::advisory)
    }

    /// As [`Session::lock_all`], but prepares fenced locks from pairs of a key and its resource. Give each key a resource
    /// of its own: two keys that protect one resource are a [conflict](Guard::conflict).
    pub fn lock_all_fenced(
        &self,
        locks: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> SetRequest {
        let set = SetRequest { is_lock_all: true, ..self.set() };
        locks.into_iter().fold(set, |set, (key, resource)| set.fenced(key, resource))
    }
}

impl SetRequest {
    /// Adds a fenced lock, for data that two writers would corrupt. See [`Session::fenced`].
    pub fn fenced(mut self, key: impl Into<String>, resource: impl Into<String>) -> SetRequest {
        let mut request = Request::new(self.handle.clone(), key.into(), Class::Fenced);
        request.resource = Some(resource.into());
        self.requests.push(request);
        self
    }

    /// Adds an advisory lock, for work that may safely run twice. See [`Session::advisory`].
    pub fn advisory(mut self, key: impl Into<String>) -> SetRequest {
        self.requests.push(Request::new(self.handle.clone(), key.into(), Class::Advisory));
        self
    }

    /// Requests every lock in shared mode, for readers. See [`crate::FencedRequest::shared`].
    pub fn shared(mut self) -> SetRequest {
        self.mode = Mode::Shared;
        self
    }

    /// Limits the total wait for all locks. Without this or [`Self::no_wait`], the set waits for ever.
    pub fn wait(mut self, time: Duration) -> SetRequest {
        self.wait = wait_of(time);
        self
    }

    /// Fails instead of waiting if any lock is unavailable. Use it for work that you can skip.
    pub fn no_wait(mut self) -> SetRequest {
        self.wait = Wait::No;
        self
    }

    /// Gives all locks up this long after the last of them was granted. See [`crate::FencedRequest::max_hold`].
    pub fn max_hold(mut self, time: Duration) -> SetRequest {
        self.max_hold = Some(time);
        self
    }

    /// Acquires all of them. Dropping the future withdraws the wait and releases what was granted.
    ///
    /// # Errors
    /// [`SetError`]: nothing of the set is held any more, or will be.
    pub async fn acquire(mut self) -> Result<SetGuard, SetError> {
        self.requests.sort_by(|a, b| a.key.as_bytes().cmp(b.key.as_bytes()));
        if self.is_lock_all {
            // One key with two resources stays an error.
            self.requests.dedup_by(|a, b| (&a.key, a.class, &a.resource) == (&b.key, b.class, &b.resource));
        }
        self.check()?;
        let deadline = match self.wait {
            Wait::Millis(ms) => Some(clock::now() + Duration::from_millis(u64::from(ms))),
            Wait::No | Wait::Forever => None,
        };
        loop {
            match self.attempt(deadline).await {
                // Any other loss is that of the session.
                Err(SetError::Lost { reason: LostReason::Finished(_), .. }) if self.is_lock_all => {}
                result => return result,
            }
        }
    }

    /// It borrows mutably, so that its future is `Send`.
    async fn attempt(&mut self, deadline: Option<Time>) -> Result<SetGuard, SetError> {
        let mut set = SetGuard { guards: Vec::with_capacity(self.requests.len()) };
        for named in &mut self.requests {
            let mut request = Request::new(self.handle.clone(), named.key.clone(), named.class);
            (request.resource, request.mode) = (named.resource.clone(), self.mode);
            request.wait = match deadline {
                Some(deadline) => wait_of(deadline.since(clock::now())),
                None => self.wait,
            };
            let key = request.key.clone();
            let late = deadline.is_some() && request.wait == Wait::No;
            // Asked for all the same when the time is over: it may be free.
            let acquired = tokio::select! {
                biased;
                (key, reason) = set.lost() => return Err(SetError::Lost { key, reason }),
                acquired = request.acquire() => acquired,
            };
            match acquired {
                Ok(guard) => set.guards.push(guard),
                Err(AcquireError::Held { .. }) if late => {
                    return Err(SetError::Acquire { key, error: AcquireError::TimedOut });
                }
                Err(error) => return Err(SetError::Acquire { key, error }),
            }
        }
        set.guards.iter_mut().for_each(|guard| guard.limit_hold(self.max_hold));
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
        for request in &self.requests {
            let key = || request.key.clone();
            request
                .spec()
                .and(hold::check(self.max_hold))
                .map_err(|e: CallError| SetError::Acquire { key: key(), error: e.into() })?;
        }
        Ok(())
    }
}

/// A held set of locks. Keep it for as long as the work runs: dropping it releases them all.
///
/// The locks are in the byte order of their keys. The set is lost when any one is lost. The limits of a
/// [`Guard`] apply.
#[must_use = "a set releases its locks when it is dropped"]
pub struct SetGuard {
    guards: Vec<Guard>,
}

impl SetGuard {
    /// The guard of one key, for example for its signature or note; `None` if the set has no such key.
    pub fn guard(&self, key: &str) -> Option<&Guard> {
        self.guards.iter().find(|guard| &**guard.fence().key() == key)
    }

    /// The fence to send with every write under `key`; `None` if the set has no such key.
    pub fn fence(&self, key: &str) -> Option<&Fence> {
        self.guard(key).map(Guard::fence)
    }

    /// The fences of all keys. Use it for a write that touches all of them.
    pub fn fences(&self) -> impl Iterator<Item = &Fence> {
        self.guards.iter().map(Guard::fence)
    }

    /// Whether all of them may still be relied upon, as [`Guard::is_valid`] says. Check it between steps of the
    /// work.
    pub fn is_valid(&self) -> bool {
        self.guards.iter().all(Guard::is_valid)
    }

    /// How long all of them may still be relied upon without another renewal; zero once one is lost. Use it as the
    /// timeout of a call made under the locks.
    pub fn remaining(&self) -> Duration {
        self.guards.iter().map(Guard::remaining).min().unwrap_or_default()
    }

    /// Completes when one of them is lost, with its key and the reason. May be awaited any number of times.
    pub fn lost(&self) -> impl Future<Output = (String, LostReason)> + Send + use<> {
        type Loss = Pin<Box<dyn Future<Output = LostReason> + Send>>;
        let watched = |guard: &Guard| (guard.fence().key().to_string(), Box::pin(guard.lost()) as Loss);
        let mut all: Vec<(String, Loss)> = self.guards.iter().map(watched).collect();
        poll_fn(move |cx| {
            for (key, loss) in &mut all {
                if let Poll::Ready(reason) = loss.as_mut().poll(cx) {
                    return Poll::Ready((key.clone(), reason));
                }
            }
            Poll::Pending
        })
    }

    /// Splits the set into independent guards, for example to release some locks early.
    pub fn into_guards(self) -> Vec<Guard> {
        self.guards
    }

    /// Releases all and waits for the cluster to confirm each. Dropping the future, like dropping the set,
    /// releases without waiting.
    ///
    /// # Errors
    /// The first error of [`Guard::release`]. The other locks are still released.
    pub async fn release(self) -> Result<(), CallError> {
        let mut first = Ok(());
        for guard in self.guards.into_iter().rev() {
            let end = guard.release().await;
            first = first.and(end);
        }
        first
    }
}

impl fmt::Debug for SetGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(&self.guards).finish()
    }
}
