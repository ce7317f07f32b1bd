//! The guard, which represents a grant.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use palisade_client_core::Conflict;
use palisade_types::pool::place_of;
use palisade_types::{
    Class, ClusterIdentity, Fence, Mode, Note, OnDeath, SessionId, Signature, SignedFence, Time, explain,
};
use tokio::sync::oneshot;

use crate::errors::error::{CallError, LostReason, TooLate};
use crate::sessions::renewals::Renewals;
use crate::sessions::session::Handle;
use crate::state::claim::{IS_INTERRUPTING, Report, Shown};
use crate::state::command::Command;
use crate::state::hold::Hold;
use crate::system::clock;
use crate::takeover::fence_at::FenceAt;

/// How long finished work waits for its release. The release then continues in the background.
const RELEASE_WITHIN: Duration = Duration::from_secs(10);

/// A claim of ours: abandoned when dropped.
pub(crate) struct Claim {
    pub(crate) handle: Arc<Handle>,
    pub(crate) report: Arc<Report>,
    /// It is over, or the driver has been told to release it.
    pub(crate) is_settled: bool,
    /// Its report has the span of its hold.
    pub(crate) is_traced: bool,
}

impl Claim {
    fn end_hold(&mut self) {
        if std::mem::take(&mut self.is_traced) {
            self.report
                .end_hold(self.handle.lease.remaining().is_zero() && self.handle.lease.signal().is_none());
        }
    }

    /// It keeps its handle to the end: the last handle of a session closes it.
    async fn release_within(mut self, time: Duration) -> Result<(), CallError> {
        self.end_hold();
        let (shared, began) = (&self.handle.shared, clock::now());
        let signal = self.handle.lease.signal();
        let had_lease =
            signal.is_none() && self.handle.lease.covers(began) && self.report.lost_now().is_none();
        shared.send(Command::Release(self.report.clone()))?;
        self.is_settled = true;
        match shared.limit_from(began, time, self.report.released()).await {
            // A close was waiting for this release, and frees the key with the session.
            Err(CallError::SessionLost(LostReason::Closed)) if had_lease => Ok(()),
            // The lock was held until the release, so only the confirmation is missing.
            Err(CallError::SessionLost(reason)) if had_lease && reason.is_expiry() => {
                Err(shared.diagnosis.unavailable(clock::now().since(began)))
            }
            Err(CallError::SessionLost(reason)) => {
                Err(CallError::SessionLost(self.report.lost_now().unwrap_or(reason)))
            }
            end => unless_signalled(signal, end),
        }
    }
}

/// The result of a block's last call, given the signal of a close as it was when that call began.
pub(crate) fn unless_signalled(
    signal: Option<LostReason>,
    end: Result<(), CallError>,
) -> Result<(), CallError> {
    signal.map_or(end, |reason| Err(CallError::SessionLost(reason)))
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.end_hold();
        if !self.is_settled {
            if IS_INTERRUPTING.get() {
                self.report.interrupt();
            }
            // Without a driver nothing is renewed, and the claim ends with its session.
            let _ = self.handle.shared.send(Command::Abandon(self.report.clone()));
        }
    }
}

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
/// background task, so it never blocks or panics.
///
/// # Limitations
/// A paused process (SIGSTOP, a suspended virtual machine) cannot notice that its lease is expiring. Any amount of time
/// can therefore pass between a check of the guard and the write that follows. Send [`Guard::fence`] with every write.
/// If the resource checks the fence, a late write is harmless.
#[must_use = "a guard releases its lock when it is dropped"]
pub struct Guard {
    pub(crate) claim: Claim,
    pub(crate) class: Class,
    pub(crate) mode: Mode,
    pub(crate) on_death: OnDeath,
    pub(crate) shown: Shown,
    /// What came with the grant, or was written since.
    pub(crate) note: Mutex<Option<Note>>,
    /// The resources at which its fence has taken over.
    pub(crate) taken_over: Mutex<Vec<FenceAt>>,
    pub(crate) names_resource: bool,
    pub(crate) is_place: bool,
    /// When its longest hold ends.
    pub(crate) until: Option<Time>,
}

impl Guard {
    /// Returns the fencing token of this grant. Send it with every write, so that the resource can reject this holder
    /// once a newer holder has taken over.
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

    /// Returns the ID of the cluster that has granted the lock. A takeover names this ID.
    pub fn cluster(&self) -> ClusterIdentity {
        self.handle().cluster()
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
    /// [`crate::FencedRequest::of`]. Use the number to choose your device, port or directory.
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

    /// Returns the timeout to give the resource for a write that starts now, or zero if the lock is lost.
    ///
    /// The timeout is nine tenths of [`Guard::remaining`], which leaves time for the reply. A timeout makes a late
    /// write less likely, but only the fence prevents one.
    pub fn write_deadline(&self) -> Duration {
        self.remaining() / 10 * 9
    }

    /// Runs `work` with the fence if [`Guard::write_deadline`] is at least `needs`. Use it to avoid starting work that
    /// could outlast the lease.
    ///
    /// Work that has started is not canceled. If the work can stop early, make it watch [`Guard::lost`].
    ///
    /// ```no_run
    /// # async fn example(guard: palisade_client::Guard) -> Result<(), palisade_client::TooLate> {
    /// # async fn book(_: &palisade_client::Fence, _: std::time::Duration) -> u64 { 7 }
    /// let within = std::time::Duration::from_secs(2);
    /// let booked = guard.protect(within, |fence| async move { book(&fence, within).await }).await?;
    /// # let _: u64 = booked;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// Returns [`TooLate`] without starting the work if too little time is left. A retry after the next renewal may
    /// succeed, unless the lock is lost.
    pub async fn protect<T, F: Future<Output = T>>(
        &self,
        needs: Duration,
        work: impl FnOnce(Fence) -> F,
    ) -> Result<T, TooLate> {
        self.in_time(needs)?;
        Ok(work(self.fence().clone()).await)
    }

    /// Whether so much is left.
    pub(crate) fn in_time(&self, needs: Duration) -> Result<(), TooLate> {
        let left = self.write_deadline();
        match left >= needs && !left.is_zero() {
            true => Ok(()),
            false => Err(TooLate { needs, left, lost: self.lost_by_now() }),
        }
    }

    /// Why the guard is not valid, even if the driver has not yet noticed that the lease has run out.
    pub(crate) fn loss(&self) -> Option<LostReason> {
        (!self.is_valid()).then(|| self.hold().reason_to_stop(clock::now()).unwrap_or(LostReason::Stopped))
    }

    /// Why it is lost, if it is.
    pub(crate) fn lost_by_now(&self) -> Option<LostReason> {
        let overheld = || self.hold_left().is_zero().then_some(LostReason::MaxHold);
        self.claim.report.lost_now().or_else(overheld).or_else(|| self.signal())
    }

    /// The signal of a close, if it has been given.
    pub(crate) fn signal(&self) -> Option<LostReason> {
        self.handle().lease.signal()
    }

    /// Returns the time left to clean up after [`Guard::lost`] completes, before the session's lease can expire.
    ///
    /// This time exceeds [`Guard::remaining`] by the safety margin, and is zero once the cluster has reported the end
    /// of the session. It never extends beyond the lock's [`max_hold`](crate::FencedRequest::max_hold). It does not apply to a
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
        self.hold().lost()
    }

    /// Returns a conflict if another key protects the same resource. A conflict indicates a naming mistake, because the
    /// two locks do not exclude each other.
    ///
    /// Returns `None` if there is no conflict, if the lock names no resource, or if the resource registry has not
    /// answered yet. The answer normally comes with the grant. It can come later for a place in a pool, or for a
    /// resource in another shard than the key.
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

    /// Makes the driver end this grant after `max_hold`, counted from now.
    pub(crate) fn limit_hold(&mut self, max_hold: Option<Duration>) {
        let Some(time) = max_hold else { return };
        let until = clock::now() + time;
        self.until = Some(until);
        // Without a driver the guard is lost already.
        let _ = self.handle().shared.send(Command::LimitHold(self.report(), until));
    }

    /// What is left of the longest hold. It reads the clock, so it is right before the driver has run.
    pub(crate) fn hold_left(&self) -> Duration {
        self.until.map_or(Duration::MAX, |until| until.since(clock::now()))
    }

    pub(crate) fn hold(&self) -> Hold {
        Hold {
            report: self.report(),
            lease: self.handle().lease.clone(),
            until: self.until.unwrap_or(Time::FAR),
        }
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
    /// The returned guard has a new fence. After a [takeover](Guard::take_over) with that fence, the resource rejects
    /// exclusive writes that are still in flight. A downgrade cannot be undone.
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
            Ok(Ok((fence, signature))) => {
                (self.shown, self.mode) = ((fence.in_cluster(self.cluster()), signature), Mode::Shared);
                self.taken().clear();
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
    ///   After the signal of a [close](crate::Session::close), the call frees the key, but also fails in this way.
    /// - [`CallError::Unavailable`] if the cluster did not confirm in time. The client keeps trying to release the
    ///   lock, and the key becomes free when the session ends at the latest.
    pub fn release(self) -> impl Future<Output = Result<(), CallError>> {
        self.claim.release_within(Duration::MAX)
    }

    /// Releases after the work has ended, and returns a loss that only the release has revealed.
    pub(crate) async fn release_after_work(self) -> Option<LostReason> {
        match self.claim.release_within(RELEASE_WITHIN).await {
            // This process causes these losses, so they came after the work.
            Err(CallError::SessionLost(
                LostReason::MaxHold | LostReason::Closed | LostReason::ShuttingDown,
            )) => None,
            Err(CallError::SessionLost(reason)) => Some(reason),
            _ => None,
        }
    }
}

impl std::fmt::Debug for Guard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "guard({}, session {})", self.fence(), self.session())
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
