//! A blocking client for programs without an async runtime.
//!
//! The API mirrors the async API, but each call blocks until it has a result. A background thread talks to the cluster
//! and renews the sessions. When the last client, session and guard are dropped, the thread closes any remaining
//! sessions and exits.
//!
//! ```no_run
//! use palisade_client::blocking::Client;
//!
//! # fn write(_: &palisade_client::Fence, _: &str) -> std::io::Result<()> { Ok(()) }
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::from_env()?;
//! // The resource rejects the write if it has seen a newer fence.
//! client.fenced("reports/daily", "reports-bucket").locked(|guard| write(guard.fence(), "totals"))?;
//! client.close()?;
//! # Ok(())
//! # }
//! ```
//!
//! # Shutting down
//! Call [`Client::close`] before the program exits. A program that exits right after it drops its last guard may exit
//! before the release reaches the cluster.
//!
//! Release your own guards first, because a close waits for every guard. [`Session::shut_down`] tells other threads to
//! stop without a grace, and [`Session::shut_down_at_signal`] does this on SIGTERM or SIGINT.
//!
//! # Forking
//! A child process created by `fork(2)` does not have the background thread. In the child, every call fails immediately
//! with [`CallError::Stopped`] or an equivalent error, and no guard is valid. The parent keeps its locks. A daemon must
//! connect after it forks, and a server that forks workers must connect in each worker.
//!
//! # Panics
//! Blocking calls panic inside an async tokio task, because they would stall the runtime's thread.

#[macro_use]
mod forward;

mod audit;
mod calls;
mod candidate;
mod default_session;
mod locked;
mod member;
mod notes;
mod once;
mod registration;
mod set;
mod streams;
mod take_over;
mod write;

use std::ops::Deref;
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use palisade_types::{Fence, explain};
use tokio::task::AbortHandle;

pub use streams::{ObserveRequest, Observer, Watch, WatchRequest};

use crate::Queued;
use crate::errors::error::{AcquireError, CallError, ConnectError, LostReason, ShutDownError, TooLate};
use crate::sessions::shared::Shared;
use crate::settings::config::ClientConfig;
use crate::system::runtime::Runtime as Thread;

pub use audit::Audit;
pub use candidate::Candidate;
pub use locked::Holder;
pub use member::Member;
pub use once::Run;
pub use registration::Registration;
pub use set::{SetGuard, SetRequest};
pub use write::WriteRequest;

/// A blocking client for one cluster. Cloning a client is cheap. See [`crate::Client`] for details.
#[derive(Clone, Debug)]
pub struct Client {
    inner: crate::Client,
    thread: Thread,
}

impl Client {
    builders! { Client:
        fn session(&Self) -> SessionBuilder;
        fn shard(&Self, shard: crate::ShardId) -> Client;
    }
    getters! { Client:
        fn named_shard(&Self) -> Option<crate::ShardId>;
        fn known_cluster(&Self) -> Option<crate::KnownCluster>;
    }

    /// Creates a client and starts its background thread. This returns without waiting for a connection to the cluster.
    ///
    /// # Errors
    /// Returns [`ConnectError::System`] if the thread cannot be started. Also fails for the same reasons as
    /// [`crate::Client::connect`].
    pub fn connect(config: ClientConfig) -> Result<Client, ConnectError> {
        let shared = Shared::start(ClientConfig { uses_callers_runtime: false, ..config }, None)?;
        Ok(Client { thread: shared.runtime.clone(), inner: crate::Client::of(shared) })
    }

    /// Creates a client from the environment variables that [`ClientConfig::from_env`] lists.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Client::from_env`].
    pub fn from_env() -> Result<Client, ConnectError> {
        Client::connect(ClientConfig::from_env()?)
    }

    /// Runs a call on the underlying async client, and blocks until the call completes. Use it for calls that have no
    /// blocking version, such as the methods of [`crate::Operator`].
    ///
    /// ```no_run
    /// # fn example(client: palisade_client::blocking::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let cutoff = client.wait_for(async |client| client.operator("admin")?.cutoff().await)?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn wait_for<T>(&self, call: impl AsyncFnOnce(&crate::Client) -> T) -> T {
        self.thread.block_on(call(&self.inner))
    }
}

pub use calls::{LeaseReader, Reader, StaleReader};

/// A builder that sets a session's TTL and tags. Created by [`Client::session`].
#[must_use = "a builder opens nothing until `open` is called"]
#[derive(Debug)]
pub struct SessionBuilder {
    inner: crate::SessionBuilder,
    thread: Thread,
}

impl SessionBuilder {
    setters! { SessionBuilder:
        fn ttl(ttl: Duration);
        fn owner(owner: impl Into<String>);
        fn incarnation(incarnation: impl Into<String>);
        fn near(key: impl Into<String>);
    }

    /// Opens the session. The client then renews the session in the background.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::SessionBuilder::open`].
    pub fn open(self) -> Result<Session, CallError> {
        let inner = self.thread.block_on(self.inner.open())?;
        Ok(Session { inner, thread: self.thread })
    }
}

/// A lease that owns locks, leaderships and ephemeral keys. Dereferences to [`crate::Session`].
#[derive(Clone, Debug)]
pub struct Session {
    inner: crate::Session,
    thread: Thread,
}

impl Deref for Session {
    type Target = crate::Session;

    fn deref(&self) -> &crate::Session {
        &self.inner
    }
}

impl Session {
    builders! { Session:
        fn fenced(&Self, key: impl Into<String>, resource: impl Into<String>) -> FencedRequest;
        fn advisory(&Self, key: impl Into<String>) -> AdvisoryRequest;
        fn campaign(&Self, election: impl Into<String>, value: impl Into<Vec<u8>>) -> CampaignRequest;
    }
    calls! { Session:
        fn put(&Self, key: &str, value: impl AsRef<[u8]>) -> Result<(), CallError>;
        fn delete(&Self, key: &str) -> Result<(), CallError>;
        fn shut_down(&Self, within: Duration) -> Result<(), ShutDownError>;
        fn close(Self) -> Result<(), CallError>;
    }

    /// Runs [`Session::shut_down`] on SIGTERM or SIGINT, so that a service stops gracefully.
    ///
    /// `tell` is called with the result on a separate thread. See [`crate::Session::shut_down_at_signal`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Session::shut_down_at_signal`].
    pub fn shut_down_at_signal(
        &self,
        within: Duration,
        tell: impl FnOnce(Result<(), ShutDownError>) + Send + 'static,
    ) -> std::io::Result<()> {
        let _inside = self.thread.enter();
        let shutting_down = self.inner.shut_down_at_signal(within)?;
        self.thread.spawn(async move {
            let result = shutting_down.await;
            // The runtime may end with this session, and would discard a callback that its pool has not started.
            thread::spawn(move || tell(result));
        });
        Ok(())
    }
}

macro_rules! waiting {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Debug)]
        pub struct $name {
            inner: crate::$name,
            thread: Thread,
        }

        impl $name {
            setters! { $name:
                fn wait(time: Duration);
                fn no_wait();
                /// `tell` runs on the caller's thread.
                fn on_queued(tell: impl FnMut(Queued) + Send + 'static);
            }
        }
    };
}

macro_rules! request {
    ($(#[$doc:meta])* $name:ident) => {
        waiting! {
            $(#[$doc])*
            #[must_use = "this does nothing until `acquire` is called"]
            $name
        }

        impl $name {
            setters! { $name:
                fn shared();
                fn of(places: u16);
                fn on_other_size(tell: impl FnOnce(u16) + Send + 'static);
                fn quarantine();
                fn max_hold(time: Duration);
            }

            /// Sends the request and blocks until the lock is granted.
            ///
            /// # Errors
            /// Fails for the same reasons as [`crate::FencedRequest::acquire`].
            pub fn acquire(self) -> Result<Guard, AcquireError> {
                let inner = self.thread.block_on(self.inner.acquire())?;
                Ok(Guard { watchers: Watchers::default(), inner, thread: self.thread })
            }

            /// Acquires the lock without waiting. Returns `None` if the lock is not available.
            ///
            /// # Errors
            /// Fails for the same reasons as [`crate::FencedRequest::try_acquire`].
            pub fn try_acquire(self) -> Result<Option<Guard>, CallError> {
                let inner = self.thread.block_on(self.inner.try_acquire())?;
                Ok(inner.map(|inner| Guard { watchers: Watchers::default(), inner, thread: self.thread }))
            }
        }
    };
}

request! {
    /// A request for a fenced lock. Created by [`Session::fenced`].
    FencedRequest
}

request! {
    /// A request for an advisory lock. Created by [`Session::advisory`].
    AdvisoryRequest
}

/// A held lock. Dropping the guard releases the lock. Dereferences to [`crate::Guard`].
#[must_use = "a guard releases its lock when it is dropped"]
#[derive(Debug)]
pub struct Guard {
    /// Dropped first: they must not hear of the end of the guard itself.
    watchers: Watchers,
    inner: crate::Guard,
    thread: Thread,
}

/// Those who are to be told of a loss: nobody any more once the guard is given up.
#[derive(Debug, Default)]
struct Watchers(Mutex<Vec<AbortHandle>>);

impl Drop for Watchers {
    fn drop(&mut self) {
        let all = self.0.get_mut().unwrap_or_else(PoisonError::into_inner);
        all.drain(..).for_each(|watcher| watcher.abort());
    }
}

impl Deref for Guard {
    type Target = crate::Guard;

    fn deref(&self) -> &crate::Guard {
        &self.inner
    }
}

impl Guard {
    /// Runs `work` only if enough of the lease is left to finish it. See [`crate::Guard::protect`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Guard::protect`].
    pub fn protect<T>(&self, needs: Duration, work: impl FnOnce(&Fence) -> T) -> Result<T, TooLate> {
        self.inner.in_time(needs)?;
        Ok(work(self.inner.fence()))
    }

    /// Waits up to `time` for the lock to be lost, and returns the reason. Returns `None` if the lock is still held.
    /// Use it instead of sleeping between rounds of work.
    ///
    /// ```no_run
    /// # fn example(guard: palisade_client::blocking::Guard) -> Result<(), Box<dyn std::error::Error>> {
    /// # fn flush(_: &palisade_client::Fence) {}
    /// while guard.lost_within(std::time::Duration::from_secs(1)).is_none() {
    ///     flush(guard.fence());
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn lost_within(&self, time: Duration) -> Option<LostReason> {
        if self.thread.is_missing() {
            return Some(LostReason::Stopped);
        }
        self.thread.block_on(async { tokio::time::timeout(time, self.inner.lost()).await.ok() })
    }

    /// Calls `tell` once if the lock is lost before the guard is released or dropped. Use it to interrupt work with a
    /// flag or a signal.
    ///
    /// The callback runs on a separate thread. If it blocks or panics, it delays no renewal and no other callback.
    pub fn on_lost(&self, tell: impl FnOnce(LostReason) + Send + 'static) {
        let lost = self.inner.lost();
        let thread = self.thread.clone();
        let watcher = self.thread.spawn(async move {
            let reason = lost.await;
            if reason != LostReason::Released {
                // A runtime that ends would discard a callback that its pool has not started.
                tokio::task::spawn_blocking(move || {
                    let _thread = thread;
                    tell(reason);
                });
            }
        });
        self.watchers.0.lock().unwrap_or_else(PoisonError::into_inner).push(watcher.abort_handle());
    }

    /// Turns an exclusive lock into a shared lock. See [`crate::Guard::downgrade`].
    ///
    /// This cancels the [`Guard::on_lost`] callbacks, even on failure. Register them again on the returned guard.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Guard::downgrade`].
    pub fn downgrade(self) -> Result<Guard, NotDowngraded> {
        let Guard { watchers, inner, thread } = self;
        drop(watchers);
        let watchers = Watchers::default();
        match thread.block_on(inner.downgrade()) {
            Ok(inner) => Ok(Guard { watchers, inner, thread }),
            Err(crate::NotDowngraded { guard, error }) => Err(NotDowngraded {
                guard: guard.map(|inner| Box::new(Guard { watchers, inner: *inner, thread })),
                error,
            }),
        }
    }

    /// Releases the lock and waits for the cluster to confirm. Unlike `drop`, this reports whether the lock was lost.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::Guard::release`].
    pub fn release(self) -> Result<(), CallError> {
        let Guard { watchers, inner, thread } = self;
        drop(watchers);
        thread.block_on(inner.release())
    }
}

/// The error returned by [`Guard::downgrade`]. Take the guard out of the error to keep the lock.
#[derive(Debug, thiserror::Error)]
pub struct NotDowngraded {
    /// The guard, if the lock is still held in its previous mode.
    pub guard: Option<Box<Guard>>,
    /// The reason why the downgrade failed.
    #[source]
    pub error: CallError,
}

explain!(NotDowngraded {
    Self { error, .. } => error.context("cannot downgrade the lock"),
});

impl NotDowngraded {
    /// Returns `true` if a retry cannot succeed, because the guard is gone or the error is final.
    pub fn is_final(&self) -> bool {
        self.guard.is_none() || self.error.is_final()
    }
}

waiting! {
    /// A request to become the leader of an election. Created by [`Session::campaign`].
    #[must_use = "this does nothing until `lead` is called"]
    CampaignRequest
}

waiting! {
    /// A request to run one slot of a job. Created by [`Session::job`].
    #[must_use = "this does nothing until `run` or `begin` is called"]
    JobRequest
}

impl CampaignRequest {
    setters! { CampaignRequest: fn max_hold(time: Duration); }

    /// Blocks until this candidate is the leader.
    ///
    /// # Errors
    /// Fails for the same reasons as [`crate::CampaignRequest::lead`].
    pub fn lead(self) -> Result<Leadership, AcquireError> {
        let inner = self.thread.block_on(self.inner.lead())?;
        Ok(Leadership { inner, thread: self.thread })
    }
}

/// The leadership of an election. Dropping this value resigns. Dereferences to [`crate::Leadership`].
#[must_use = "a leadership is resigned when it is dropped"]
#[derive(Debug)]
pub struct Leadership {
    inner: crate::Leadership,
    thread: Thread,
}

impl Deref for Leadership {
    type Target = crate::Leadership;

    fn deref(&self) -> &crate::Leadership {
        &self.inner
    }
}

impl Leadership {
    calls! { Leadership:
        fn proclaim(&Self, said: impl AsRef<[u8]>) -> Result<(), CallError>;
        fn resign(Self) -> Result<(), CallError>;
    }

    /// Waits up to `time` for the leadership to be lost, and returns the reason. Returns `None` if you still lead. Use
    /// it instead of sleeping between rounds of work.
    pub fn lost_within(&self, time: Duration) -> Option<LostReason> {
        if self.thread.is_missing() {
            return Some(LostReason::Stopped);
        }
        self.thread.block_on(async { tokio::time::timeout(time, self.inner.lost()).await.ok() })
    }
}
