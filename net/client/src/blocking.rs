//! The client for programs without an executor: the same calls, and each waits for its answer. A thread
//! of the client's own renews the sessions and talks to the cluster; it ends when the last client,
//! session and guard is gone, after it has closed what was left.
//!
//! ```no_run
//! use palisade_client::ClientConfig;
//! use palisade_client::blocking::Client;
//!
//! # fn write(_: &palisade_client::Fence, _: &str) -> std::io::Result<()> { Ok(()) }
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect(ClientConfig::new(["127.0.0.1:7401", "127.0.0.1:7402", "127.0.0.1:7403"]))?;
//! let session = client.session().owner("batch-2").open()?;
//! let guard = session.fenced("reports/daily", "reports-bucket").acquire()?;
//! // The resource refuses the write if anybody newer has acted.
//! write(guard.fence(), "totals")?;
//! guard.release()?;
//! session.close()?;
//! # Ok(())
//! # }
//! ```
//!
//! Threads that hold guards are told to stop, and waited for, by [`Session::shut_down`], at a signal by
//! [`Session::shut_down_at_signal`].
//!
//! A child made by fork(2) does not have that thread: there every call ends with [`CallError::Stopped`] or its like at
//! once, and no guard is valid: what the parent holds stays the parent's. A daemon connects after it has forked, a
//! server that forks workers does so in each.
//!
//! A program that ends by itself right after it dropped its last guard may end before the cluster has
//! heard of it; [`Session::close`] waits for that.
//!
//! # Panics
//! Blocking calls panic inside an async task on tokio, because they would stall its thread.

mod audit;
mod calls;
mod candidate;
mod locked;
mod notes;
mod once;
mod set;
mod streams;
mod write;

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use palisade_types::Fence;
use tokio::runtime::{Builder, EnterGuard, Handle};
use tokio::task::{AbortHandle, JoinHandle};

pub use streams::{ObserveRequest, Observer, Watch, WatchRequest};

use crate::Queued;
use crate::config::ClientConfig;
use crate::error::{AcquireError, CallError, ConnectError, LostReason, ShutDownError, TooLate};

pub use audit::Audit;
pub use candidate::Candidate;
pub use locked::Holder;
pub use once::Run;
pub use set::{SetGuard, SetRequest};
pub use write::WriteRequest;

/// The client's own thread, as others see it.
#[derive(Clone, Debug)]
struct Thread {
    runtime: Handle,
    /// The process that has it.
    process: u32,
    /// Told to the client when the thread is found missing.
    gone: Arc<AtomicBool>,
}

impl Thread {
    /// Whether this is another process, made by a fork. Nobody would ever answer here.
    fn is_missing(&self) -> bool {
        let missing = std::process::id() != self.process;
        if missing {
            self.gone.store(true, Ordering::Relaxed);
        }
        missing
    }

    fn block_on<T>(&self, call: impl Future<Output = T>) -> T {
        // Whatever is asked of a client that knows it fails at once.
        self.is_missing();
        self.runtime.block_on(call)
    }

    fn enter(&self) -> EnterGuard<'_> {
        self.runtime.enter()
    }

    fn spawn<T: Send + 'static>(&self, work: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
        self.runtime.spawn(work)
    }
}

/// The entry point for programs without an async runtime. Cheap to clone. See [`crate::Client`].
#[derive(Clone)]
pub struct Client {
    inner: crate::Client,
    thread: Thread,
}

impl Client {
    /// Starts the client and its thread. It does not wait for the cluster: calls do.
    ///
    /// # Errors
    /// As [`crate::Client::connect`]; [`ConnectError::System`] also when there can be no thread.
    pub fn connect(config: ClientConfig) -> Result<Client, ConnectError> {
        let runtime = Builder::new_current_thread().enable_all().build().map_err(ConnectError::System)?;
        let handle = runtime.handle().clone();
        let (started, start) = mpsc::channel();
        let run = move || {
            runtime.block_on(async {
                let (client, driver) = match crate::Client::begin(config) {
                    Ok(begun) => begun,
                    // Whoever called has gone only if its own thread has died.
                    Err(error) => return drop(started.send(Err(error))),
                };
                drop(started.send(Ok(client)));
                driver.run().await;
            });
        };
        thread::Builder::new().name("palisade-client".to_owned()).spawn(run).map_err(ConnectError::System)?;
        match start.recv() {
            Ok(begun) => {
                let inner = begun?;
                let thread = Thread { runtime: handle, process: std::process::id(), gone: inner.gone() };
                Ok(Client { inner, thread })
            }
            Err(_) => Err(ConnectError::System(std::io::Error::other("the client's thread has died"))),
        }
    }

    /// Starts building a [`Session`], which you need to hold locks, campaign or put ephemeral keys.
    pub fn session(&self) -> SessionBuilder {
        SessionBuilder { inner: self.inner.session(), thread: self.thread.clone() }
    }

    /// This client, but for one shard. See [`crate::Client::shard`].
    pub fn shard(&self, shard: crate::ShardId) -> Client {
        Client { inner: self.inner.shard(shard), thread: self.thread.clone() }
    }

    /// The shard that [`Client::shard`] has named.
    pub fn named_shard(&self) -> Option<crate::ShardId> {
        self.inner.named_shard()
    }

    /// The cluster in use, without a request or a right. See [`crate::Client::known_cluster`].
    pub fn known_cluster(&self) -> Option<crate::KnownCluster> {
        self.inner.known_cluster()
    }

    /// Blocks on a call of the async client. Use it for calls that have no blocking form, such as those of
    /// [`crate::Operator`].
    ///
    /// ```no_run
    /// # fn example(client: palisade_client::blocking::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let as_of = client.wait_for(async |client| client.operator("admin")?.as_of().await)?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn wait_for<T>(&self, call: impl AsyncFnOnce(&crate::Client) -> T) -> T {
        self.thread.block_on(call(&self.inner))
    }
}

pub use calls::{LeaseReader, Reader, StaleReader};

/// Sets a session's TTL and tags before it is opened. Made by [`Client::session`].
#[must_use = "a builder opens nothing until `open` is called"]
pub struct SessionBuilder {
    inner: crate::SessionBuilder,
    thread: Thread,
}

impl SessionBuilder {
    /// Sets how long the session lives without a renewal. See [`crate::SessionBuilder::ttl`].
    pub fn ttl(self, ttl: Duration) -> SessionBuilder {
        SessionBuilder { inner: self.inner.ttl(ttl), ..self }
    }

    /// Names the owner, for listings and death reports. See [`crate::SessionBuilder::owner`].
    pub fn owner(self, owner: impl Into<String>) -> SessionBuilder {
        SessionBuilder { inner: self.inner.owner(owner), ..self }
    }

    /// Tags this run of the owner, for death reports. See [`crate::SessionBuilder::incarnation`].
    pub fn incarnation(self, incarnation: impl Into<String>) -> SessionBuilder {
        SessionBuilder { inner: self.inner.incarnation(incarnation), ..self }
    }

    /// Opens the session in the shard of this key. See [`crate::SessionBuilder::near`].
    pub fn near(self, key: impl Into<String>) -> SessionBuilder {
        SessionBuilder { inner: self.inner.near(key), ..self }
    }

    /// Opens the session; from now on it renews itself.
    ///
    /// # Errors
    /// As [`crate::SessionBuilder::open`].
    pub fn open(self) -> Result<Session, CallError> {
        let inner = self.thread.block_on(self.inner.open())?;
        Ok(Session { inner, thread: self.thread })
    }
}

/// A lease that owns your locks, leaderships and ephemeral keys. It dereferences to [`crate::Session`].
#[derive(Clone)]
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
    /// Prepares a fenced lock, for data that two writers would corrupt. See [`crate::Session::fenced`].
    pub fn fenced(&self, key: impl Into<String>, resource: impl Into<String>) -> FencedRequest {
        FencedRequest { inner: self.inner.fenced(key, resource), thread: self.thread.clone() }
    }

    /// Prepares an advisory lock, for work that may safely run twice. See [`crate::Session::advisory`].
    pub fn advisory(&self, key: impl Into<String>) -> AdvisoryRequest {
        AdvisoryRequest { inner: self.inner.advisory(key), thread: self.thread.clone() }
    }

    /// Prepares a campaign, for when one instance must lead. See [`crate::Session::campaign`].
    pub fn campaign(&self, election: impl Into<String>, value: impl Into<Vec<u8>>) -> CampaignRequest {
        CampaignRequest { inner: self.inner.campaign(election, value), thread: self.thread.clone() }
    }

    /// Sets an ephemeral key, for example to announce an address. See [`crate::Session::put`].
    ///
    /// # Errors
    /// As [`crate::Session::put`].
    pub fn put(&self, key: &str, value: impl AsRef<[u8]>) -> Result<(), CallError> {
        self.thread.block_on(self.inner.put(key, value))
    }

    /// Removes an ephemeral key: see [`crate::Session::delete`].
    ///
    /// # Errors
    /// As [`crate::Session::delete`].
    pub fn delete(&self, key: &str) -> Result<(), CallError> {
        self.thread.block_on(self.inner.delete(key))
    }

    /// Tells the guards that they are lost, waits for them to be dropped by other threads, and closes the
    /// session: see [`crate::Session::shut_down`].
    ///
    /// # Errors
    /// As [`crate::Session::shut_down`].
    pub fn shut_down(&self, within: Duration) -> Result<(), ShutDownError> {
        self.thread.block_on(self.inner.shut_down(within))
    }

    /// Runs [`Session::shut_down`] on SIGTERM or SIGINT, so that a service stops gracefully. `tell` gets the
    /// result on the client's thread and must not block. See [`crate::Session::shut_down_at_signal`].
    ///
    /// # Errors
    /// As [`crate::Session::shut_down_at_signal`].
    pub fn shut_down_at_signal(
        &self,
        within: Duration,
        tell: impl FnOnce(Result<(), ShutDownError>) + Send + 'static,
    ) -> std::io::Result<()> {
        let _inside = self.thread.enter();
        let shutting_down = self.inner.shut_down_at_signal(within)?;
        self.thread.spawn(async move { tell(shutting_down.await) });
        Ok(())
    }

    /// Ends the session and waits until the cluster has confirmed it. Call it before the program exits.
    ///
    /// # Errors
    /// As [`crate::Session::close`].
    pub fn close(self) -> Result<(), CallError> {
        self.thread.block_on(self.inner.close())
    }
}

macro_rules! waiting {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        pub struct $name {
            inner: crate::$name,
            thread: Thread,
        }

        impl $name {
            /// Limits the wait. Without this or [`Self::no_wait`], a job waits for an hour and any other request
            /// for ever.
            pub fn wait(self, time: Duration) -> $name {
                $name { inner: self.inner.wait(time), ..self }
            }

            /// Fails at once with [`AcquireError::Held`] instead of waiting, for work that you can skip.
            pub fn no_wait(self) -> $name {
                $name { inner: self.inner.no_wait(), ..self }
            }

            /// Calls `tell` on the caller's thread each time the cluster reports the request as queued. Use
            /// it to log why the program waits.
            pub fn on_queued(self, tell: impl FnMut(Queued) + Send + 'static) -> $name {
                $name { inner: self.inner.on_queued(tell), ..self }
            }
        }
    };
}

macro_rules! request {
    ($(#[$doc:meta])* $name:ident) => {
        waiting! {
            $(#[$doc])*
            #[must_use = "nothing is asked before `acquire` is called"]
            $name
        }

        impl $name {
            /// Requests shared mode, for readers. See [`crate::FencedRequest::shared`].
            pub fn shared(self) -> $name {
                $name { inner: self.inner.shared(), ..self }
            }

            /// Asks for any free one of so many places of a pool. See [`crate::FencedRequest::of`].
            pub fn of(self, places: u16) -> $name {
                $name { inner: self.inner.of(places), ..self }
            }

            /// Calls `tell` if the pool has another size. See [`crate::FencedRequest::on_other_size`].
            pub fn on_other_size(self, tell: impl FnOnce(u16) + Send + 'static) -> $name {
                $name { inner: self.inner.on_other_size(tell), ..self }
            }

            /// Keeps the key blocked if this session expires, for a resource that cannot check a fence. See
            /// [`crate::FencedRequest::quarantine`].
            pub fn quarantine(self) -> $name {
                $name { inner: self.inner.quarantine(), ..self }
            }

            /// Gives the lock up this long after its grant. See [`crate::FencedRequest::max_hold`].
            pub fn max_hold(self, time: Duration) -> $name {
                $name { inner: self.inner.max_hold(time), ..self }
            }

            /// Sends the request and blocks until the lock is granted.
            ///
            /// # Errors
            /// As [`crate::FencedRequest::acquire`].
            pub fn acquire(self) -> Result<Guard, AcquireError> {
                let inner = self.thread.block_on(self.inner.acquire())?;
                Ok(Guard { watchers: Watchers::default(), inner, thread: self.thread })
            }

            /// Acquires without waiting, for work that you can skip; `None` if the lock is not available.
            ///
            /// # Errors
            /// As [`crate::FencedRequest::try_acquire`].
            pub fn try_acquire(self) -> Result<Option<Guard>, CallError> {
                let inner = self.thread.block_on(self.inner.try_acquire())?;
                Ok(inner.map(|inner| Guard { watchers: Watchers::default(), inner, thread: self.thread }))
            }
        }
    };
}

request! {
    /// Sets the mode and wait of a fenced lock, then acquires it. Made by [`Session::fenced`].
    FencedRequest
}

request! {
    /// Sets the mode and wait of an advisory lock, then acquires it. Made by [`Session::advisory`].
    AdvisoryRequest
}

/// A held lock. Keep it while the work runs: dropping it releases. It dereferences to [`crate::Guard`].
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
    /// As [`crate::Guard::protect`].
    pub fn protect<T>(&self, needs: Duration, work: impl FnOnce(&Fence) -> T) -> Result<T, TooLate> {
        self.inner.in_time(needs)?;
        Ok(work(self.inner.fence()))
    }

    /// Waits up to `time` for the lock to be lost; `None` if it is still held. Use it in place of a sleep
    /// between rounds of work.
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

    /// Calls `tell` once if the lock is lost before the guard is released or dropped. Use it to interrupt
    /// work with a flag or a signal. It runs on the thread that renews the sessions, so it must not block.
    pub fn on_lost(&self, tell: impl FnOnce(LostReason) + Send + 'static) {
        let lost = self.inner.lost();
        let watcher = self.thread.spawn(async move { tell(lost.await) }).abort_handle();
        self.watchers.0.lock().unwrap_or_else(PoisonError::into_inner).push(watcher);
    }

    /// Turns an exclusive lock into a shared one: see [`crate::Guard::downgrade`]. This cancels the
    /// [`Guard::on_lost`] callbacks, even on failure. Register them again on the returned guard.
    ///
    /// # Errors
    /// As [`crate::Guard::downgrade`].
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

    /// Releases and waits until the cluster has confirmed it. Unlike `drop`, it reports a lost lock.
    ///
    /// # Errors
    /// As [`crate::Guard::release`].
    pub fn release(self) -> Result<(), CallError> {
        let Guard { watchers, inner, thread } = self;
        drop(watchers);
        thread.block_on(inner.release())
    }
}

/// The error of [`Guard::downgrade`]. Take the guard out of it to keep the lock.
#[derive(Debug, thiserror::Error)]
#[error("not downgraded: {error}")]
pub struct NotDowngraded {
    /// The guard, if it still holds its lock as before. Keep it to go on under the exclusive lock.
    pub guard: Option<Box<Guard>>,
    /// Why the downgrade failed. Log it, or match on it to tell a refusal from an outage.
    #[source]
    pub error: CallError,
}

impl NotDowngraded {
    /// Whether a retry is pointless: the guard is gone, or the error is final. Ask this in a retry loop.
    pub fn is_final(&self) -> bool {
        self.guard.is_none() || self.error.is_final()
    }
}

waiting! {
    /// Sets how long a candidate waits, then enters the election. Made by [`Session::campaign`].
    #[must_use = "nothing is asked before `lead` is called"]
    CampaignRequest
}

waiting! {
    /// Sets the wait and the tries of a slot, then runs it. Made by [`Session::job`].
    #[must_use = "nothing is asked before `run` or `begin` is called"]
    JobRequest
}

impl CampaignRequest {
    /// Ends the leadership after this time. See [`crate::FencedRequest::max_hold`].
    pub fn max_hold(self, time: Duration) -> CampaignRequest {
        CampaignRequest { inner: self.inner.max_hold(time), ..self }
    }

    /// Blocks until this candidate is the leader.
    ///
    /// # Errors
    /// As [`crate::CampaignRequest::lead`].
    pub fn lead(self) -> Result<Leadership, AcquireError> {
        let inner = self.thread.block_on(self.inner.lead())?;
        Ok(Leadership { inner, thread: self.thread })
    }
}

/// A won election. Keep it while you lead: dropping it resigns. It dereferences to [`crate::Leadership`].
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
    /// Changes the value that observers are shown: see [`crate::Leadership::proclaim`].
    ///
    /// # Errors
    /// As [`crate::Leadership::proclaim`].
    pub fn proclaim(&self, said: impl AsRef<[u8]>) -> Result<(), CallError> {
        self.thread.block_on(self.inner.proclaim(said))
    }

    /// Waits up to `time` for the leadership to be lost; `None` if you still lead. Use it in place of a
    /// sleep.
    pub fn lost_within(&self, time: Duration) -> Option<LostReason> {
        if self.thread.is_missing() {
            return Some(LostReason::Stopped);
        }
        self.thread.block_on(async { tokio::time::timeout(time, self.inner.lost()).await.ok() })
    }

    /// Resigns and waits until the cluster has confirmed it.
    ///
    /// # Errors
    /// As [`crate::Leadership::resign`].
    pub fn resign(self) -> Result<(), CallError> {
        self.thread.block_on(self.inner.resign())
    }
}
