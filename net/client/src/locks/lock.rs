//! Lock requests. Campaigns, jobs and sets are built on the same [`Request`].

use std::sync::Arc;
use std::time::Duration;

use palisade_client_core::AcquireSpec;
use palisade_types::{Class, Explain, HolderInfo, Mode, Name, OnDeath, SlotRun};
use palisade_wire::Wait;

use crate::errors::error::{AcquireError, CallError, LostReason, bad, name, value};
use crate::locks::guard::{Claim, Guard};
use crate::locks::pool::Place;
use crate::locks::take_over::fence_at_method;
use crate::sessions::session::{Handle, Session};
use crate::sessions::source::{DefaultSession, Source};
use crate::state::caller::Caller;
use crate::state::claim::{End, Progress, Report, Reporter};
use crate::state::command::{ClaimSpec, Command, time_of, wait_of};
use crate::system::clock;
use crate::takeover::fence_at::FenceAt;
use crate::telemetry::{self, Kind};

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
    pub(crate) source: Source,
    /// See [`Caller::has_closure`].
    pub(crate) has_closure: bool,
    /// See [`Report::delays_signal`].
    pub(crate) delays_signal: bool,
    pub(crate) key: String,
    pub(crate) class: Class,
    pub(crate) resource: Option<String>,
    pub(crate) mode: Mode,
    pub(crate) wait: Wait,
    pub(crate) max_hold: Option<Duration>,
    pub(crate) on_death: OnDeath,
    value: Option<Vec<u8>>,
    pub(crate) on_queued: Option<OnQueued>,
    /// Of a claim to a place of a pool.
    pub(crate) place: Option<Box<Place>>,
    /// Of a step: the ID of its reservation.
    reservation: Option<Name>,
    pub(crate) fence_at: Vec<FenceAt>,
    /// From the call until its outcome, if somebody observes waits.
    pub(crate) observed: Option<Box<telemetry::Wait>>,
}

impl std::fmt::Debug for Request {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Request")
            .field("key", &self.key)
            .field("resource", &self.resource)
            .field("mode", &self.mode)
            .field("wait", &self.wait)
            .finish_non_exhaustive()
    }
}

impl Request {
    /// An exclusive claim that waits for as long as it takes.
    pub(crate) fn new(source: Source, key: String, class: Class) -> Request {
        Request {
            source,
            has_closure: false,
            delays_signal: class != Class::Election,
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
            reservation: None,
            fence_at: Vec::new(),
            observed: None,
        }
    }

    pub(crate) fn campaign(source: Source, election: String, value: Vec<u8>) -> Request {
        Request { value: Some(value), ..Request::new(source, election, Class::Election) }
    }

    pub(crate) fn spec(&self) -> Result<AcquireSpec, CallError> {
        Ok(AcquireSpec {
            key: name("key", &self.key)?,
            class: self.class,
            resource: self.resource.as_deref().map(|r| name("resource", r)).transpose()?,
            mode: self.mode,
            wait: self.wait,
            on_death: self.on_death,
            value: self.value.as_deref().map(value).transpose()?,
        })
    }

    pub(crate) async fn acquire(mut self) -> Result<Guard, AcquireError> {
        let spec = self.spec()?;
        check_max_hold(self.max_hold)?;
        self.fence_at.iter().try_for_each(FenceAt::check)?;
        if self.class != Class::Election {
            self.observed = telemetry::Wait::begin(Kind::Lock, &self.key, self.place.is_some());
        }
        let claimed = match self.place.take() {
            _ if let Some(id) = self.reservation.take() => {
                Box::pin(self.claim(ClaimSpec::Step(spec, id))).await
            }
            None => self.claim(ClaimSpec::Acquire(spec)).await,
            Some(place) => {
                let (shared, key) = (self.source.shared().clone(), spec.key.clone());
                let spec = place.spec(spec)?;
                Box::pin(place.compare_during(self.claim(spec), &shared, key)).await
            }
        };
        let mut granted = claimed.and_then(|claimed| match claimed {
            Claimed::Granted(guard) => Ok(guard),
            Claimed::SlotOver(_) => Err(bad("the node sent a job reply to a lock request".to_owned()).into()),
        });
        self.end_wait(granted.as_mut().map_err(|error| &*error));
        let mut guard = granted?;
        guard.limit_hold(self.max_hold);
        if let Err(error) = guard.take_over_at(&self.fence_at).await {
            Box::pin(guard.release_after_work()).await;
            return Err(error.into());
        }
        Ok(guard)
    }

    /// Records the outcome of the wait, and begins the hold of a grant.
    pub(crate) fn end_wait(&mut self, outcome: Result<&mut Guard, &AcquireError>) {
        match (self.observed.take(), outcome) {
            (Some(wait), Ok(guard)) => {
                guard.claim.report.begin_hold(wait.granted(guard.fence()));
                guard.claim.is_traced = true;
            }
            (Some(wait), Err(error)) => wait.failed(error),
            (None, _) => {}
        }
    }

    /// A job asks several times through one request.
    pub(crate) async fn claim(&mut self, spec: ClaimSpec) -> Result<Claimed, AcquireError> {
        match self.source.clone() {
            Source::Session(handle) => self.claim_in(handle, spec).await,
            Source::Client(default) => Box::pin(self.claim_by_default(&default, spec)).await,
        }
    }

    /// Claims in the default session, and again in its successor if it expires during the wait.
    async fn claim_by_default(
        &mut self,
        default: &DefaultSession,
        mut spec: ClaimSpec,
    ) -> Result<Claimed, AcquireError> {
        let (began, wait) = (clock::now(), time_of(spec.wait()));
        let left = || wait.saturating_sub(clock::now().since(began));
        loop {
            let session = default.get_within(left()).await?;
            if !wait.is_zero() {
                // Rounding up keeps it a claim that waits.
                spec.set_wait(wait_of(left().saturating_add(Duration::from_millis(1))));
            }
            match self.claim_in(session.handle, spec.clone()).await {
                Err(AcquireError::Call(CallError::SessionLost(reason))) if self.source.outlasts(&reason) => {}
                result => return result,
            }
        }
    }

    async fn claim_in(&mut self, handle: Arc<Handle>, mut spec: ClaimSpec) -> Result<Claimed, AcquireError> {
        let (class, mode, on_death) = (self.class, self.mode, self.on_death);
        let names_resource = spec.of_lock().is_some_and(|it| it.resource.is_some());
        let is_place = matches!(spec, ClaimSpec::Place(..));
        // The spec has copies, and the wait may be long.
        (self.key, self.resource, self.value) = Default::default();
        let (deadline, mut is_late) =
            (matches!(spec.wait(), Wait::Millis(_)).then(|| clock::now() + time_of(spec.wait())), false);
        let mut claim = self.send(handle, spec.clone(), is_late)?;
        let mut last_holder = None;
        let end = loop {
            match claim.report.progress().await {
                Progress::Queued { place, holder } => {
                    self.observed.iter_mut().for_each(|wait| wait.meet(&holder));
                    if let Some(tell) = &mut self.on_queued {
                        tell(Queued { place, holder: (*holder).clone() });
                    }
                    last_holder = Some(holder);
                }
                Progress::Granted((fence, signature), note) => {
                    let shown = (fence.in_cluster(claim.handle.cluster()), signature);
                    let note = note.into();
                    let guard = Guard {
                        claim,
                        class,
                        mode,
                        on_death,
                        shown,
                        note,
                        taken_over: Default::default(),
                        names_resource,
                        is_place,
                        until: None,
                    };
                    return Ok(Claimed::Granted(guard));
                }
                // A timeout limits only the wait for a holder, and no holder is known yet.
                Progress::Over(End::Unanswered) if deadline.is_some() && !is_late => {
                    (claim.is_settled, is_late) = (true, true);
                    spec.set_wait(Wait::No);
                    claim = self.send(claim.handle.clone(), spec.clone(), is_late)?;
                }
                Progress::Over(end) => break end,
            }
        };
        claim.is_settled = true;
        match end {
            End::SlotOver(run) => Ok(Claimed::SlotOver(run)),
            End::Failed(error) => Err(match *error {
                AcquireError::Held { holder, .. } if is_late => AcquireError::TimedOut { holder },
                AcquireError::TimedOut { .. } => AcquireError::TimedOut { holder: last_holder },
                error => explain(error, &claim.handle),
            }),
            // Work that caught this error before the signal could end half done, and would count as a success.
            End::Closing => Err(CallError::SessionLost(claim.handle.lost().await).into()),
            End::Released | End::Unanswered => Err(AcquireError::TimedOut { holder: last_holder }),
            End::Stopped => Err(CallError::Stopped.into()),
        }
    }

    /// Dropping the result abandons the claim, also one that is granted meanwhile.
    fn send(&self, handle: Arc<Handle>, spec: ClaimSpec, is_late: bool) -> Result<Claim, CallError> {
        let session = handle.opened().handle;
        let report = Arc::new(Report::new(Caller::current(self.has_closure), session, self.delays_signal));
        let reporter = Reporter::of(report.clone());
        handle.shared.send(Command::Acquire { session, spec, is_late, reporter })?;
        Ok(Claim { handle, report, is_settled: false, is_traced: false })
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
#[allow(clippy::large_enum_variant, reason = "a box would cost each grant an allocation")]
pub(crate) enum Claimed {
    Granted(Guard),
    SlotOver(Box<SlotRun>),
}

/// Refuses a maximum hold time in which no work could be done.
pub(crate) fn check_max_hold(max_hold: Option<Duration>) -> Result<(), CallError> {
    if max_hold == Some(Duration::ZERO) {
        return Err(bad("max_hold is zero".hint("give a longer time, or leave it out")));
    }
    Ok(())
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
                self.0.wait = $crate::state::command::wait_of(time);
                self
            }

            /// Makes the request fail immediately with [`AcquireError::Held`](crate::AcquireError::Held) instead of
            /// waiting. Use it to skip the work and report the holder.
            pub fn no_wait(mut self) -> $name {
                self.0.wait = Wait::No;
                self
            }

            /// Calls `tell` each time the request joins a queue, in the client or in the cluster. Use it to log why
            /// the program waits.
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
            /// An existing pool keeps its size. The request fails if the pool has always had more than `places`. For any
            /// other difference, the client logs a warning.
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

            /// Makes the request a step of the key's reservation with this ID. It is not for places.
            #[doc(hidden)]
            pub fn reservation(mut self, id: Option<Name>) -> $name {
                self.0.reservation = id;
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
            /// must step in after a crash. If the client drops the async work that holds the lock, the key stays
            /// blocked.
            pub fn quarantine(mut self) -> $name {
                self.0.on_death = OnDeath::Quarantine;
                self
            }

            /// Releases the lock automatically `time` after the grant, so that a hung holder does not block the key.
            ///
            /// The guard first reports [`LostReason::MaxHold`], and then the key is released. The session and its other
            /// locks are not affected. A time of zero is rejected.
            ///
            /// With [`Self::quarantine`], the guard reports the loss, but the key stays held until you drop the guard.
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
            /// Any number of exclusive callers can wait for one key, because all but the first few queue inside the
            /// client. By default, a session can have 10,000 claims in each shard. Each key, reader and place that it
            /// holds, waits for or has put is a claim. A request beyond this limit is rejected immediately with
            /// `SessionFull`, and a request beyond a limit in the access policy with `QuotaExceeded`.
            pub fn acquire(self) -> impl Future<Output = Result<Guard, AcquireError>> {
                self.0.acquire()
            }

            /// Acquires the lock without waiting. Returns `None` if the lock is not available, or if an operator
            /// revoked the grant before it arrived.
            ///
            /// # Errors
            /// Returns a [`CallError`] if the call to the cluster fails.
            pub async fn try_acquire(self) -> Result<Option<Guard>, CallError> {
                match self.no_wait().acquire().await {
                    Ok(guard) => Ok(Some(guard)),
                    Err(AcquireError::Held { .. } | AcquireError::TimedOut { .. } | AcquireError::Taken) => {
                        Ok(None)
                    }
                    Err(AcquireError::Call(e)) => Err(e),
                }
            }
        }
    };
}

impl Session {
    /// Prepares a fenced lock on `key` that protects `resource`. Use it when two writers would corrupt data.
    /// Send [`Guard::fence`] with every write, and have the resource check it.
    pub fn fenced(&self, key: impl Into<String>, resource: impl Into<String>) -> FencedRequest {
        FencedRequest::new(self.source(), key.into(), resource.into())
    }

    /// Prepares an advisory lock on `key`. Use it when running twice would waste work but corrupt nothing.
    pub fn advisory(&self, key: impl Into<String>) -> AdvisoryRequest {
        AdvisoryRequest::new(self.source(), key.into())
    }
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
#[derive(Debug)]
pub struct FencedRequest(pub(crate) Request);

impl FencedRequest {
    pub(crate) fn new(source: Source, key: String, resource: String) -> FencedRequest {
        FencedRequest(Request { resource: Some(resource), ..Request::new(source, key, Class::Fenced) })
    }
}

request_methods!(FencedRequest);
fence_at_method!(FencedRequest: 0.fence_at);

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
#[derive(Debug)]
pub struct AdvisoryRequest(pub(crate) Request);

impl AdvisoryRequest {
    pub(crate) fn new(source: Source, key: String) -> AdvisoryRequest {
        AdvisoryRequest(Request::new(source, key, Class::Advisory))
    }

    /// Names the resource that the lock is for, so that people who inspect the key can see it.
    pub fn resource(mut self, resource: impl Into<String>) -> AdvisoryRequest {
        self.0.resource = Some(resource.into());
        self
    }
}

request_methods!(AdvisoryRequest);
