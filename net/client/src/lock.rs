//! Acquiring, and the guard that a grant is.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use palisade_client_core::{AcquireSpec, Conflict};
use palisade_types::pool::place_of;
use palisade_types::{
    Class, Fence, HolderInfo, Mode, Note, OnDeath, Refusal, SessionId, Signature, SignedFence, SlotRun, Time,
};
use palisade_wire::Wait;
use tokio::sync::oneshot;

use crate::claim::{End, Progress, Report, Reporter, Shown};
use crate::command::{ClaimSpec, Command};
use crate::error::{AcquireError, CallError, LostReason, NotDowngraded, name};
use crate::hold;
use crate::pool::Place;
use crate::renewals::Renewals;
use crate::session::Handle;
use crate::values::value;

/// The position of a waiting acquire, as passed to [`FencedRequest::on_queued`]. Use it to tell a user why nothing
/// happens.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Queued {
    /// How many wait ahead of it, the holder not counted. Use it to show progress.
    pub place: u32,
    /// Who holds the key. Name it in a "waiting for" message.
    pub holder: HolderInfo,
}

type OnQueued = Box<dyn FnMut(Queued) + Send>;

/// What both kinds of acquire have in common.
pub(crate) struct Request {
    pub(crate) handle: Arc<Handle>,
    pub(crate) key: String,
    pub(crate) class: Class,
    pub(crate) resource: Option<String>,
    pub(crate) mode: Mode,
    pub(crate) wait: Wait,
    pub(crate) max_hold: Option<Duration>,
    on_death: OnDeath,
    value: Option<Vec<u8>>,
    pub(crate) on_queued: Option<OnQueued>,
    /// Of a claim to a place of a pool.
    pub(crate) place: Option<Box<Place>>,
}

impl Request {
    /// An exclusive claim that waits for as long as it takes.
    pub(crate) fn new(handle: Arc<Handle>, key: String, class: Class) -> Request {
        Request {
            handle,
            key,
            class,
            resource: None,
            mode: Mode::Exclusive,
            wait: Wait::Forever,
            max_hold: None,
            on_death: OnDeath::Release,
            value: None,
            on_queued: None,
            place: None,
        }
    }

    pub(crate) fn campaign(handle: Arc<Handle>, election: String, value: Vec<u8>) -> Request {
        Request { value: Some(value), ..Request::new(handle, election, Class::Election) }
    }

    pub(crate) fn spec(&self) -> Result<AcquireSpec, CallError> {
        Ok(AcquireSpec {
            key: name("key", &self.key)?,
            class: self.class,
            resource: self.resource.as_deref().map(|r| name("resource", r)).transpose()?,
            mode: self.mode,
            wait: self.wait,
            on_death: self.on_death,
            value: self.value.as_deref().map(value).transpose().map_err(CallError::Refused)?,
        })
    }

    pub(crate) async fn acquire(mut self) -> Result<Guard, AcquireError> {
        let spec = self.spec()?;
        hold::check(self.max_hold)?;
        let claimed = match self.place.take() {
            None => self.claim(ClaimSpec::Acquire(spec)).await,
            Some(place) => Box::pin(place.claim(&mut self, spec)).await,
        };
        match claimed? {
            Claimed::Granted(mut guard) => {
                guard.limit_hold(self.max_hold);
                Ok(guard)
            }
            Claimed::SlotOver(_) => {
                let reason = "the server answered a lock as if it were a job".to_owned();
                Err(CallError::Refused(Refusal::BadRequest { reason }).into())
            }
        }
    }

    /// A job asks several times through one request.
    pub(crate) async fn claim(&mut self, spec: ClaimSpec) -> Result<Claimed, AcquireError> {
        let (handle, class, mode) = (self.handle.clone(), self.class, self.mode);
        let (names_resource, is_place) = (self.resource.is_some(), matches!(spec, ClaimSpec::Place(..)));
        // The spec has copies, and the wait may be long.
        (self.key, self.resource, self.value) = Default::default();
        let report = Arc::new(Report::of_caller());
        let reporter = Reporter::of(report.clone());
        handle.shared.send(Command::Acquire { session: handle.opened().handle, spec, reporter })?;
        // Dropping the future from here on abandons the claim, also one that is granted meanwhile.
        let mut claim = Claim { handle, report, is_settled: false };
        let end = loop {
            match claim.report.progress().await {
                Progress::Queued { place, holder } => {
                    if let Some(tell) = &mut self.on_queued {
                        tell(Queued { place, holder: *holder });
                    }
                }
                Progress::Granted(shown, note) => {
                    let note = Mutex::new(note);
                    let guard =
                        Guard { claim, class, mode, shown, note, names_resource, is_place, until: None };
                    return Ok(Claimed::Granted(guard));
                }
                Progress::Over(end) => break end,
            }
        };
        claim.is_settled = true;
        match end {
            End::SlotOver(run) => Ok(Claimed::SlotOver(run)),
            End::Failed(error) => Err(explain(*error, &claim.handle)),
            End::Released => Err(AcquireError::TimedOut),
            End::Stopped => Err(CallError::Stopped.into()),
        }
    }
}

/// The better reason why an acquire has lost its session, if its handle knows one.
fn explain(error: AcquireError, handle: &Handle) -> AcquireError {
    let AcquireError::Call(CallError::SessionLost(reason)) = error else { return error };
    match handle.shared.diagnosis.rejection() {
        Some(cause) if reason == LostReason::DeadlinePassed => CallError::Authentication(cause).into(),
        // The driver keeps no memory of sessions that are over; their handles do.
        _ => CallError::SessionLost(handle.lost_now().unwrap_or(reason)).into(),
    }
}

/// How a claim was answered that did not fail.
pub(crate) enum Claimed {
    Granted(Guard),
    SlotOver(Box<SlotRun>),
}

/// A claim of ours: abandoned when dropped.
struct Claim {
    handle: Arc<Handle>,
    report: Arc<Report>,
    /// It is over, or the driver has been told to release it.
    is_settled: bool,
}

impl Drop for Claim {
    fn drop(&mut self) {
        if !self.is_settled {
            // Without a driver nothing is renewed, and the claim ends with its session.
            let _ = self.handle.shared.send(Command::Abandon(self.report.clone()));
        }
    }
}

pub(crate) fn wait_of(time: Duration) -> Wait {
    match u32::try_from(time.as_millis()) {
        Ok(0) => Wait::No,
        Ok(ms) => Wait::Millis(ms),
        Err(_) => Wait::Forever,
    }
}

/// What everything that may have to wait has: whether it does, and word of it.
macro_rules! waiting_methods {
    ($name:ident, $default:literal) => {
        impl $name {
            #[doc = concat!("Limits the wait. Without this or [`Self::no_wait`], ", $default, ".")]
            ///
            /// If no leader answers by then, the request fails as [`CallError::Unavailable`](crate::CallError::Unavailable).
            pub fn wait(mut self, time: Duration) -> $name {
                self.0.wait = $crate::lock::wait_of(time);
                self
            }

            /// Fails at once with [`AcquireError::Held`](crate::AcquireError::Held) if the request would have
            /// to wait. Use it to skip the work and report the holder.
            pub fn no_wait(mut self) -> $name {
                self.0.wait = Wait::No;
                self
            }

            /// Calls `tell` each time the cluster reports the request as queued. Use it to log why the
            /// program waits.
            pub fn on_queued(mut self, tell: impl FnMut(Queued) + Send + 'static) -> $name {
                self.0.on_queued = Some(Box::new(tell));
                self
            }
        }
    };
}
pub(crate) use waiting_methods;

macro_rules! request_methods {
    ($name:ident) => {
        waiting_methods!($name, "it waits for ever");

        impl $name {
            /// Requests shared mode, for readers: shared holders exclude only exclusive ones.
            ///
            /// A waiting exclusive request is not overtaken, so readers do not starve writers. A shared lock
            /// cannot be upgraded, because two upgrades would deadlock. Release it and acquire again.
            pub fn shared(mut self) -> $name {
                self.0.mode = Mode::Shared;
                self
            }

            /// Asks for any free one of so many places, 1 to 10,000, such as one of eight GPUs. The key then names a pool,
            /// and [`Guard::place`] says which place was granted. Each place has a fence of its own, and is never shared.
            ///
            /// A pool that exists keeps its size. If that is another, a warning is logged.
            ///
            /// ```no_run
            /// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
            /// let guard = session.fenced("gpus", "gpus").of(8).acquire().await?;
            /// println!("use GPU {:?} under {}", guard.place(), guard.fence());
            /// # Ok(())
            /// # }
            /// ```
            pub fn of(mut self, places: u16) -> $name {
                self.0.place.get_or_insert_default().size = places;
                self
            }

            /// Calls `tell` with the pool's size, in the place of that warning. It needs [`Self::of`].
            pub fn on_other_size(mut self, tell: impl FnOnce(u16) + Send + 'static) -> $name {
                self.0.place.get_or_insert_default().on_other_size = Some(Box::new(tell));
                self
            }

            /// Keeps the key blocked if this session expires, until its death is reported or the grant is
            /// released by force. Use it for at-most-once work on a resource that cannot check a fence. The
            /// price is that an operator must step in after a crash.
            pub fn quarantine(mut self) -> $name {
                self.0.on_death = OnDeath::Quarantine;
                self
            }

            /// Gives the lock up this long after its grant, so that a hung holder does not block the key. The guard is
            /// first lost with [`LostReason::MaxHold`], and then the key is released. The session and its other locks
            /// live on. A time of zero is refused.
            pub fn max_hold(mut self, time: Duration) -> $name {
                self.0.max_hold = Some(time);
                self
            }

            /// Sends the request and waits for the lock. Dropping the future cancels the wait, and releases a
            /// grant that arrived meanwhile.
            ///
            /// An outage of the cluster is waited out as long as the session lives.
            ///
            /// # Errors
            /// [`AcquireError::Held`] with `no_wait`, [`AcquireError::TimedOut`] with `wait`,
            /// [`AcquireError::Taken`], or any [`CallError`]. A session may hold, await and put 1,000 keys in
            /// all, unless the cluster's limit was lowered. The next is refused at once with
            /// `SessionFull`, since only the session's owner can make room. A limit of the access document is refused at
            /// once too, with `QuotaExceeded`.
            pub async fn acquire(self) -> Result<Guard, AcquireError> {
                self.0.acquire().await
            }

            /// Acquires without waiting, for work that you can skip. Returns `None` if the lock is not
            /// available, or if an operator revoked the grant before it arrived.
            ///
            /// # Errors
            /// Any [`CallError`].
            pub async fn try_acquire(self) -> Result<Option<Guard>, CallError> {
                match self.no_wait().acquire().await {
                    Ok(guard) => Ok(Some(guard)),
                    Err(AcquireError::Held { .. } | AcquireError::TimedOut | AcquireError::Taken) => Ok(None),
                    Err(AcquireError::Call(e)) => Err(e),
                }
            }
        }
    };
}

/// Sets the mode and wait of a fenced lock, then acquires it. Made by [`crate::Session::fenced`].
///
/// ```no_run
/// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
/// # async fn write(_: &palisade_client::Fence, _: &str) -> Result<(), std::io::Error> { Ok(()) }
/// let guard = session.fenced("invoices/run", "billing-db").acquire().await?;
/// tokio::select! {
///     reason = guard.lost() => eprintln!("stop working: {reason}"),
///     // The resource refuses the write if anybody newer has acted.
///     written = write(guard.fence(), "totals") => written?,
/// }
/// guard.release().await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is asked before `acquire` is awaited"]
pub struct FencedRequest(pub(crate) Request);

impl FencedRequest {
    pub(crate) fn new(handle: Arc<Handle>, key: String, resource: String) -> FencedRequest {
        FencedRequest(Request { resource: Some(resource), ..Request::new(handle, key, Class::Fenced) })
    }
}

request_methods!(FencedRequest);

/// Sets the mode and wait of an advisory lock, then acquires it. Made by [`crate::Session::advisory`].
///
/// ```no_run
/// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
/// match session.advisory("warm-cache").try_acquire().await? {
///     Some(_guard) => { /* warm the cache; the guard releases when it is dropped */ }
///     None => { /* somebody else is at it */ }
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "nothing is asked before `acquire` is awaited"]
pub struct AdvisoryRequest(pub(crate) Request);

impl AdvisoryRequest {
    pub(crate) fn new(handle: Arc<Handle>, key: String) -> AdvisoryRequest {
        AdvisoryRequest(Request::new(handle, key, Class::Advisory))
    }

    /// Names the resource that the lock is for, so that people who inspect the key can see it.
    pub fn resource(mut self, resource: impl Into<String>) -> AdvisoryRequest {
        self.0.resource = Some(resource.into());
        self
    }
}

request_methods!(AdvisoryRequest);

/// A held lock. Keep it for as long as the work runs: dropping it releases the lock.
///
/// ```no_run
/// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
/// # async fn write(_: &palisade_client::Fence, _: u32) -> Result<(), std::io::Error> { Ok(()) }
/// let guard = session.fenced("import/orders", "orders-db").acquire().await?;
/// for part in 0..10 {
///     if !guard.is_valid() {
///         return Err(guard.lost().await.into());
///     }
///     write(guard.fence(), part).await?;
/// }
/// guard.release().await?;
/// # Ok(())
/// # }
/// ```
///
/// A guard may be used, released or dropped on any thread, task or runtime. Dropping it only notifies the
/// client's task, so it never blocks or panics. If that task's runtime has shut down, the guard reports
/// [`LostReason::Stopped`], dropping it does nothing, and the key is free once the session expires.
///
/// What a guard cannot do: a process that is stopped (SIGSTOP, a paused virtual machine) runs
/// nothing, so it cannot notice that its lease runs out, and between a check and the write that
/// follows it any amount of time may pass. The fence makes the late write harmless, if the resource
/// checks it: show [`Guard::fence`] with every write.
#[must_use = "a guard releases its lock when it is dropped"]
pub struct Guard {
    claim: Claim,
    class: Class,
    mode: Mode,
    shown: Shown,
    /// What came with the grant, or was written since.
    pub(crate) note: Mutex<Option<Note>>,
    names_resource: bool,
    is_place: bool,
    /// When its longest hold ends.
    pub(crate) until: Option<Time>,
}

impl Guard {
    /// The fencing token of this grant. Send it with every write, so that the resource can refuse this holder
    /// once a newer one has written.
    ///
    /// ```no_run
    /// # async fn example(guard: palisade_client::Guard) -> Result<(), Box<dyn std::error::Error>> {
    /// let header = format!("Palisade-Fence: {}", guard.fence().to_ascii());
    /// # Ok(())
    /// # }
    /// ```
    pub fn fence(&self) -> &Fence {
        &self.shown.0
    }

    /// The cluster's signature of the fence. Send it with the fence to a resource that requires signatures.
    ///
    /// It is `None` for an advisory lock, and if the cluster does not sign. Anyone with the fence and its
    /// signature can use them, so treat them as a password for this epoch.
    pub fn signature(&self) -> Option<Signature> {
        self.shown.1
    }

    /// The fence and its [signature](Guard::signature) in the form that a verifier takes; `None` if unsigned. Send
    /// it to resources that check signatures.
    pub fn signed_fence(&self) -> Option<SignedFence> {
        let (fence, signature) = self.shown.clone();
        Some(SignedFence { fence, signature: signature? })
    }

    /// Whether this is a fenced lock, an advisory lock or a leadership. Code that accepts any guard can use it to
    /// insist on a fenced lock.
    pub fn class(&self) -> Class {
        self.class
    }

    /// Whether it is held alone or with others. Check it before a write if the guard may be shared.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Which place of its pool this is, from 0; `None` if it was not asked for with [`FencedRequest::of`]. Use it to
    /// choose the device, port or directory that is yours.
    pub fn place(&self) -> Option<u16> {
        self.is_place.then(|| place_of(self.fence().key())).flatten().map(|(_, place)| place)
    }

    /// The session that holds it. Log it, so that an operator can find the holder in `palisade sessions`.
    ///
    /// With several shards it is the session's part in the key's shard, as holders and events show it. So compare those
    /// with this, and not with [`crate::Session::id`].
    pub fn session(&self) -> SessionId {
        self.claim.report.holder.get().copied().unwrap_or(self.claim.handle.opened().session)
    }

    /// Whether the lock may still be relied upon. Check it between steps of long work. It reads the clock, so
    /// it is right even after a pause of this process, but another pause can follow the check.
    pub fn is_valid(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// How long the lock may still be relied upon without another renewal; zero once it is lost. Use it as the
    /// timeout of a call made under the lock.
    pub fn remaining(&self) -> Duration {
        match self.lost_by_now() {
            Some(_) => Duration::ZERO,
            None => self.claim.handle.lease.remaining().min(self.hold_left()),
        }
    }

    /// Why it is lost, if it is.
    pub(crate) fn lost_by_now(&self) -> Option<LostReason> {
        self.claim.report.lost_now().or_else(|| self.hold_left().is_zero().then_some(LostReason::MaxHold))
    }

    /// The time left to clean up after [`Guard::lost`], before the session's lease can expire.
    ///
    /// It exceeds [`Guard::remaining`] by the safety margin, and is zero once the cluster has reported the
    /// session's end. It does not apply to a lock that an operator has released by force. It ends with
    /// the lock's [`max_hold`](FencedRequest::max_hold) at the latest.
    pub fn grace(&self) -> Duration {
        self.claim.handle.lease.until_end().min(self.hold_left())
    }

    /// Completes with the reason when the lock is lost. Await it beside your work to know when to stop.
    ///
    /// If renewals fail, it completes a tenth of the TTL (at most 1 s) before the cluster can expire the
    /// lease. It may be awaited any number of times.
    ///
    /// ```no_run
    /// # async fn example(guard: palisade_client::Guard) -> Result<(), Box<dyn std::error::Error>> {
    /// # async fn work() {}
    /// tokio::select! {
    ///     reason = guard.lost() => eprintln!("work cancelled: {reason}"),
    ///     () = work() => guard.release().await?,
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn lost(&self) -> impl Future<Output = LostReason> + Send + use<> {
        self.report().lost()
    }

    /// Reports another key that protects the same resource. Check it to catch a naming mistake: the two locks
    /// do not exclude each other.
    ///
    /// It is also `None` if the lock names no resource, and until the resource registry answers. That happens
    /// at about the time of the grant, or later if the registry is unreachable.
    pub fn conflict(&self) -> Option<Conflict> {
        self.claim.report.conflict_now()
    }

    /// Waits for a [`Guard::conflict`], for example in a task that logs it. Returns `None` if the lock ends
    /// without one. The future keeps neither the lock nor the session alive.
    pub fn conflicted(&self) -> impl Future<Output = Option<Conflict>> + Send + use<> {
        let report = self.names_resource.then(|| self.report());
        async move { report?.conflicted().await }
    }

    /// The renewals of its session, as [`crate::Session::renewals`]. Use them to keep a watchdog's deadline
    /// current.
    pub fn renewals(&self) -> Renewals {
        Renewals::of(self.claim.handle.lease.clone())
    }

    pub(crate) fn report(&self) -> Arc<Report> {
        self.claim.report.clone()
    }

    pub(crate) fn handle(&self) -> &Arc<Handle> {
        &self.claim.handle
    }

    /// Why it is lost, if that is known here better than where it was asked.
    pub(crate) fn why(&self, reason: LostReason) -> LostReason {
        self.lost_by_now().unwrap_or(reason)
    }

    /// Atomically turns an exclusive lock into a shared one and admits waiting readers. Use it when you have
    /// finished writing but still need to read.
    ///
    /// The returned guard has a new fence. Once the resource has seen that or a later fence, it refuses
    /// exclusive writes that are still in flight. A downgrade cannot be undone.
    ///
    /// An outage of the cluster is waited out as long as the session lives. Dropping the future releases
    /// the lock.
    ///
    /// # Errors
    /// [`NotDowngraded`]. It returns the guard if the lock is still held, as when it was shared already.
    pub async fn downgrade(mut self) -> Result<Guard, NotDowngraded> {
        let (reply, answer) = oneshot::channel();
        let order = Command::Downgrade { claim: self.report(), reply };
        if let Err(error) = self.claim.handle.shared.send(order) {
            return Err(NotDowngraded { guard: None, error });
        }
        match answer.await {
            Ok(Ok(shown)) => {
                (self.shown, self.mode) = (shown, Mode::Shared);
                Ok(self)
            }
            Ok(Err(refusal)) => {
                Err(NotDowngraded { guard: Some(Box::new(self)), error: CallError::Refused(refusal) })
            }
            Err(_) => {
                let reason = self.lost().await;
                Err(NotDowngraded { guard: None, error: CallError::SessionLost(reason) })
            }
        }
    }

    /// Releases the lock and waits for the cluster to confirm it. Use it instead of `drop` to learn whether
    /// the lock was held to the end. Dropping the future releases without waiting.
    ///
    /// # Errors
    /// [`CallError::SessionLost`] when the lock was lost before: somebody else may have held it
    /// meanwhile. [`CallError::Unavailable`] when no usable cluster confirmed it in time; it is still
    /// tried, and at the latest the session's end frees the key.
    pub async fn release(self) -> Result<(), CallError> {
        // It keeps its handle to the end: the last handle of a session closes it.
        let Guard { mut claim, .. } = self;
        claim.handle.shared.send(Command::Release(claim.report.clone()))?;
        claim.is_settled = true;
        match claim.handle.shared.limit(Duration::MAX, claim.report.released()).await {
            Err(CallError::SessionLost(reason)) => {
                Err(CallError::SessionLost(claim.report.lost_now().unwrap_or(reason)))
            }
            end => end,
        }
    }
}

impl std::fmt::Debug for Guard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "guard({}, session {})", self.fence(), self.session())
    }
}
