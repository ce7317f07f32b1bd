//! Lock requests, and the guard that represents a grant.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use palisade_client_core::{AcquireSpec, Conflict};
use palisade_types::pool::place_of;
use palisade_types::{
    Class, Fence, HolderInfo, Mode, Note, OnDeath, Refusal, SessionId, Signature, SignedFence, SlotRun, Time,
};
use palisade_wire::Wait;
use tokio::sync::oneshot;

use crate::caller::Caller;
use crate::claim::{End, Progress, Report, Reporter, Shown};
use crate::command::{ClaimSpec, Command};
use crate::error::{AcquireError, CallError, LostReason, NotDowngraded, name};
use crate::pool::Place;
use crate::renewals::Renewals;
use crate::session::Handle;
use crate::values::value;
use crate::{clock, max_hold};

/// How long finished work waits for its release. The release then continues in the background.
const RELEASE_WITHIN: Duration = Duration::from_secs(10);

/// The state of a waiting request, as passed to [`FencedRequest::on_queued`]. Use it to tell a user why the program
/// waits.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Queued {
    /// The number of waiters ahead of this request, not counting the holder.
    pub place: u32,
    /// The current holder of the key.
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
        max_hold::check(self.max_hold)?;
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
                let reason = "the node sent a job reply to a lock request".to_owned();
                Err(CallError::Refused(Refusal::BadRequest { reason }).into())
            }
        }
    }

    /// A job asks several times through one request.
    pub(crate) async fn claim(&mut self, spec: ClaimSpec) -> Result<Claimed, AcquireError> {
        let timed = matches!(spec.wait(), Wait::Millis(_)).then(|| spec.clone());
        if let Some(claimed) = self.attempt(spec, false).await? {
            return Ok(claimed);
        }
        // A timeout limits only the wait for a holder, and no holder is known yet.
        match self.attempt(timed.ok_or(AcquireError::TimedOut)?.without_wait(), true).await {
            Err(AcquireError::Held { .. }) => Err(AcquireError::TimedOut),
            result => result?.ok_or(AcquireError::TimedOut),
        }
    }

    /// Returns `None` for [`End::Unanswered`].
    async fn attempt(&mut self, spec: ClaimSpec, is_late: bool) -> Result<Option<Claimed>, AcquireError> {
        let (handle, class, mode) = (self.handle.clone(), self.class, self.mode);
        let names_resource =
            matches!(&spec, ClaimSpec::Acquire(it) | ClaimSpec::Place(it, _) if it.resource.is_some());
        let is_place = matches!(spec, ClaimSpec::Place(..));
        // The spec has copies, and the wait may be long.
        (self.key, self.resource, self.value) = Default::default();
        let report = Arc::new(Report::new(Caller::current()));
        let reporter = Reporter::of(report.clone());
        handle.shared.send(Command::Acquire { session: handle.opened().handle, spec, is_late, reporter })?;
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
                    return Ok(Some(Claimed::Granted(guard)));
                }
                Progress::Over(end) => break end,
            }
        };
        claim.is_settled = true;
        match end {
            End::SlotOver(run) => Ok(Some(Claimed::SlotOver(run))),
            End::Unanswered => Ok(None),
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
            #[doc = concat!("Limits how long the request waits. By default, ", $default, ".")]
            ///
            /// A free key is granted however short the time is. If no leader answers, the request fails with
            /// [`CallError::Unavailable`](crate::CallError::Unavailable).
            pub fn wait(mut self, time: Duration) -> $name {
                self.0.wait = $crate::lock::wait_of(time);
                self
            }

            /// Makes the request fail immediately with [`AcquireError::Held`](crate::AcquireError::Held) instead of
            /// waiting. Use it to skip the work and report the holder.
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
        waiting_methods!($name, "the request waits indefinitely");

        impl $name {
            /// Requests shared mode, for readers. Any number of shared holders can hold the key together, but never
            /// with an exclusive holder.
            ///
            /// A shared request does not overtake a waiting exclusive request, so readers do not starve writers. A
            /// shared lock cannot be upgraded, because two upgrades would deadlock. Release the lock and acquire it
            /// again instead.
            pub fn shared(mut self) -> $name {
                self.0.mode = Mode::Shared;
                self
            }

            /// Requests any free place in a pool of `places` places, such as one of eight GPUs. A pool can have 1 to
            /// 10,000 places.
            ///
            /// The key then names the pool, and [`Guard::place`] returns the place that was granted. Each place has its
            /// own fence, and cannot be shared.
            ///
            /// An existing pool keeps its size. If that size differs from `places`, the client logs a warning.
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

            /// Calls `tell` with the pool's actual size if it differs from the requested size, instead of logging a
            /// warning. Requires [`Self::of`].
            pub fn on_other_size(mut self, tell: impl FnOnce(u16) + Send + 'static) -> $name {
                self.0.place.get_or_insert_default().on_other_size = Some(Box::new(tell));
                self
            }

            /// Keeps the key blocked if this session expires, until the session is reported dead or the lock is
            /// released by force.
            ///
            /// Use it for at-most-once work on a resource that cannot check a fence. The drawback is that an operator
            /// must step in after a crash.
            pub fn quarantine(mut self) -> $name {
                self.0.on_death = OnDeath::Quarantine;
                self
            }

            /// Releases the lock automatically `time` after the grant, so that a hung holder does not block the key.
            ///
            /// The guard first reports [`LostReason::MaxHold`], and then the key is released. The session and its other
            /// locks are not affected. A time of zero is rejected.
            pub fn max_hold(mut self, time: Duration) -> $name {
                self.0.max_hold = Some(time);
                self
            }

            /// Sends the request and waits for the lock.
            ///
            /// Dropping the future cancels the wait, and releases the lock if it has just been granted. A request
            /// without a wait limit keeps waiting through an outage for as long as the session is alive.
            ///
            /// # Errors
            /// - [`AcquireError::Held`] if the key is busy and `no_wait` is set.
            /// - [`AcquireError::TimedOut`] if the time set by `wait` runs out.
            /// - [`AcquireError::Taken`] if an operator revoked the grant before it arrived.
            /// - [`AcquireError::Call`] with any [`CallError`].
            ///
            /// A session can hold, wait for and put at most 1,000 keys in total, unless the cluster's limit was
            /// lowered. A request beyond this limit is rejected immediately with `SessionFull`, because only the
            /// session's owner can free capacity. A request beyond a limit in the access policy is rejected immediately
            /// with `QuotaExceeded`.
            pub async fn acquire(self) -> Result<Guard, AcquireError> {
                self.0.acquire().await
            }

            /// Acquires the lock without waiting. Returns `None` if the lock is not available, or if an operator
            /// revoked the grant before it arrived.
            ///
            /// # Errors
            /// Returns a [`CallError`] if the call to the cluster fails.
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

/// A request for a fenced lock. Set its options, then call `acquire`. Created by [`crate::Session::fenced`].
///
/// ```no_run
/// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
/// # async fn write(_: &palisade_client::Fence, _: &str) -> Result<(), std::io::Error> { Ok(()) }
/// let guard = session.fenced("invoices/run", "billing-db").acquire().await?;
/// tokio::select! {
///     reason = guard.lost() => eprintln!("stop working: {reason}"),
///     // The resource rejects the write if it has seen a newer fence.
///     written = write(guard.fence(), "totals") => written?,
/// }
/// guard.release().await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "this does nothing until `acquire` is awaited"]
pub struct FencedRequest(pub(crate) Request);

impl FencedRequest {
    pub(crate) fn new(handle: Arc<Handle>, key: String, resource: String) -> FencedRequest {
        FencedRequest(Request { resource: Some(resource), ..Request::new(handle, key, Class::Fenced) })
    }
}

request_methods!(FencedRequest);

/// A request for an advisory lock. Set its options, then call `acquire`. Created by [`crate::Session::advisory`].
///
/// ```no_run
/// # async fn example(session: palisade_client::Session) -> Result<(), Box<dyn std::error::Error>> {
/// match session.advisory("warm-cache").try_acquire().await? {
///     Some(_guard) => { /* warm the cache; dropping the guard releases the lock */ }
///     None => { /* another client is already warming the cache */ }
/// }
/// # Ok(())
/// # }
/// ```
#[must_use = "this does nothing until `acquire` is awaited"]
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

/// A held lock. Keep the guard for as long as the work runs, because dropping it releases the lock.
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
/// You can use, release or drop a guard on any thread, task or runtime. Dropping a guard only notifies the client's
/// background task, so it never blocks or panics. If that task's runtime has shut down, the guard reports
/// [`LostReason::Stopped`], dropping the guard does nothing, and the key becomes free when the session expires.
///
/// # Limitations
/// A paused process (SIGSTOP, a suspended virtual machine) cannot notice that its lease is expiring. Any amount of time
/// can therefore pass between a check of the guard and the write that follows. Send [`Guard::fence`] with every write.
/// If the resource checks the fence, a late write is harmless.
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
    /// Returns the fencing token of this grant. Send it with every write, so that the resource can reject this holder
    /// once a newer holder has written.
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

    /// Returns the cluster's signature of the fence. Send it with the fence to a resource that requires signatures.
    ///
    /// Returns `None` for an advisory lock, or if the cluster does not sign fences. Anyone who has the fence and its
    /// signature can use them, so treat them as a password for this epoch.
    pub fn signature(&self) -> Option<Signature> {
        self.shown.1
    }

    /// Returns the fence and its [signature](Guard::signature) in the form that a verifier accepts, or `None` if the
    /// fence is not signed.
    pub fn signed_fence(&self) -> Option<SignedFence> {
        let (fence, signature) = self.shown.clone();
        Some(SignedFence { fence, signature: signature? })
    }

    /// Returns whether this guard is a fenced lock, an advisory lock or a leadership. Code that accepts any guard can
    /// use the class to require a fenced lock.
    pub fn class(&self) -> Class {
        self.class
    }

    /// Returns whether the lock is exclusive or shared. If the lock may be shared, check the mode before you write.
    pub fn mode(&self) -> Mode {
        self.mode
    }

    /// Returns the granted place in the pool, counted from 0, or `None` if the request did not use
    /// [`FencedRequest::of`]. Use the number to choose your device, port or directory.
    pub fn place(&self) -> Option<u16> {
        self.is_place.then(|| place_of(self.fence().key())).flatten().map(|(_, place)| place)
    }

    /// Returns the ID of the session that holds the lock. Log it, so that an operator can find the holder in `palisade
    /// sessions`.
    ///
    /// With several shards, this is the ID of the session's part in the key's shard. Holder listings and events show
    /// the same ID, so compare them with this value instead of [`crate::Session::id`].
    pub fn session(&self) -> SessionId {
        self.claim.report.holder.get().copied().unwrap_or(self.claim.handle.opened().session)
    }

    /// Returns `true` if you can still rely on the lock. Check it between steps of long-running work.
    ///
    /// This method reads the clock, so the result is correct even after the process was paused. However, the process
    /// can be paused again right after the check.
    pub fn is_valid(&self) -> bool {
        !self.remaining().is_zero()
    }

    /// Returns how long you can rely on the lock without another renewal, or zero if the lock is lost. Use it as the
    /// timeout of a call made under the lock.
    pub fn remaining(&self) -> Duration {
        match self.lost_by_now() {
            Some(_) => Duration::ZERO,
            None => self.claim.handle.lease.remaining().min(self.hold_left()),
        }
    }

    /// Why the guard is not valid, even if the driver has not yet noticed that the lease has run out.
    pub(crate) fn loss(&self) -> Option<LostReason> {
        (!self.is_valid()).then(|| self.why(LostReason::DeadlinePassed))
    }

    /// Why it is lost, if it is.
    pub(crate) fn lost_by_now(&self) -> Option<LostReason> {
        self.claim.report.lost_now().or_else(|| self.hold_left().is_zero().then_some(LostReason::MaxHold))
    }

    /// Returns the time left to clean up after [`Guard::lost`] completes, before the session's lease can expire.
    ///
    /// This time exceeds [`Guard::remaining`] by the safety margin, and is zero once the cluster has reported the end
    /// of the session. It never extends beyond the lock's [`max_hold`](FencedRequest::max_hold). It does not apply to a
    /// lock that an operator has released by force.
    pub fn grace(&self) -> Duration {
        self.claim.handle.lease.until_end().min(self.hold_left())
    }

    /// Returns a future that completes with the reason when the lock is lost. Await it concurrently with your work to
    /// know when to stop.
    ///
    /// If renewals fail, the future completes a tenth of the TTL (at most 1 s) before the cluster can expire the lease.
    /// You can call this method any number of times.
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

    /// Returns a conflict if another key protects the same resource. A conflict indicates a naming mistake, because the
    /// two locks do not exclude each other.
    ///
    /// Returns `None` if there is no conflict, if the lock names no resource, or if the resource registry has not
    /// answered yet. The answer normally comes with the grant. It can come later for a place in a pool, for a resource in
    /// another shard than the key, or from a cluster of an earlier release.
    pub fn conflict(&self) -> Option<Conflict> {
        self.claim.report.conflict_now()
    }

    /// Waits for a [`Guard::conflict`], for example in a task that logs it. Returns `None` if the lock ends without a
    /// conflict. The future does not keep the lock or the session alive.
    pub fn conflicted(&self) -> impl Future<Output = Option<Conflict>> + Send + use<> {
        let report = self.names_resource.then(|| self.report());
        async move { report?.conflicted().await }
    }

    /// Returns a stream of the session's lease renewals, for updating a watchdog's deadline. See
    /// [`crate::Session::renewals`].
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

    /// Atomically turns an exclusive lock into a shared lock, and admits waiting readers. Use it when you have finished
    /// writing but still need to read.
    ///
    /// The returned guard has a new fence. Once the resource has seen that fence or a later one, it rejects exclusive
    /// writes that are still in flight. A downgrade cannot be undone.
    ///
    /// The call keeps waiting through an outage for as long as the session is alive. Dropping the future releases the
    /// lock.
    ///
    /// # Errors
    /// Returns [`NotDowngraded`]. The error contains the guard if the lock is still held, for example because the lock
    /// was already shared.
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

    /// Releases the lock and waits for the cluster to confirm.
    ///
    /// Use it instead of `drop` to learn whether the lock was held until the end. Dropping the future releases the lock
    /// without waiting.
    ///
    /// # Errors
    /// - [`CallError::SessionLost`] if the lock was already lost. Another client may have held it in the meantime.
    /// - [`CallError::Unavailable`] if the cluster did not confirm in time. The client keeps trying to release the
    ///   lock, and the key becomes free when the session ends at the latest.
    pub async fn release(self) -> Result<(), CallError> {
        self.release_within(Duration::MAX).await
    }

    async fn release_within(self, time: Duration) -> Result<(), CallError> {
        // It keeps its handle to the end: the last handle of a session closes it.
        let Guard { mut claim, .. } = self;
        let (shared, began) = (&claim.handle.shared, clock::now());
        let had_lease = claim.handle.lease.covers(began) && claim.report.lost_now().is_none();
        shared.send(Command::Release(claim.report.clone()))?;
        claim.is_settled = true;
        match shared.limit(time, claim.report.released()).await {
            // The lock was held until the release, so only the confirmation is missing.
            Err(CallError::SessionLost(reason)) if had_lease && reason.is_expiry() => {
                Err(shared.diagnosis.unavailable(clock::now().since(began)))
            }
            Err(CallError::SessionLost(reason)) => {
                Err(CallError::SessionLost(claim.report.lost_now().unwrap_or(reason)))
            }
            end => end,
        }
    }

    /// Releases after the work has ended, and returns why the lock may not have been held until then.
    pub(crate) async fn release_after_work(self) -> Option<LostReason> {
        let lost = self.loss();
        lost.or(match self.release_within(RELEASE_WITHIN).await {
            // This process causes these losses, so they came after the work.
            Err(CallError::SessionLost(
                LostReason::MaxHold | LostReason::Closed | LostReason::ShuttingDown,
            )) => None,
            Err(CallError::SessionLost(reason)) => Some(reason),
            _ => None,
        })
    }
}

impl std::fmt::Debug for Guard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "guard({}, session {})", self.fence(), self.session())
    }
}
