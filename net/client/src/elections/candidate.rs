//! A candidate that campaigns repeatedly, and replaces its session when the session is lost.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::slice;
use std::sync::Arc;
use std::time::Duration;

use palisade_client_core::Leader;
use palisade_types::{Time, explain};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::cluster::client::Client;
use crate::elections::election::Leadership;
use crate::elections::observe::ObserveError;
use crate::errors::error::{AcquireError, CallError, LostReason};
use crate::errors::work_error::boxed_method;
use crate::locks::block::{Block, on_thread};
use crate::locks::take_over::fence_at_method;
use crate::sessions::closing;
use crate::sessions::session::{Session, SessionBuilder};
use crate::system::clock;
use crate::takeover::fence_at::FenceAt;
use crate::watch::WatchError;

/// The pause between terms, so that work that returns immediately does not flood the cluster with elections.
const TERM_PAUSE: Duration = Duration::from_millis(25);
/// How long work may take to clean up and return its error, after an outage has failed one of its calls.
const CLEANUP_TIME: Duration = Duration::from_secs(10);
/// How long the leadership of a canceled candidate is renewed while its work stops.
const STOP_WITHIN: Duration = Duration::from_secs(10);

type OnLeader = Box<dyn FnMut(Option<&Leader>) + Send>;

/// Set once a candidate must end: it was cancelled, or its observer has failed.
type Ending = watch::Sender<Option<Result<(), ObserveError>>>;

/// The reason why [`Candidate::run`] stopped without being canceled.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LeadError<E> {
    /// The campaign can never succeed, for example because it is not allowed, the key is a lock, or a takeover has
    /// [failed permanently](crate::TakeOverError::is_final).
    Campaign(CallError),
    /// The election cannot be observed for [`Candidate::on_leader`].
    Observe(ObserveError),
    /// The leader's work returned this error. To keep its sources, use [`LeadError::boxed`].
    Failed(E),
}

explain!(LeadError<E: std::fmt::Display> {
    Self::Campaign(error) => error,
    Self::Observe(error) => error,
    Self::Failed(error) => format!("{error:#}"),
});

boxed_method!(LeadError: Campaign, Observe);

/// A handle that stops a [`Candidate`] or a [`crate::Member`] from any task or thread. Created by their `canceller`.
#[derive(Clone, Debug)]
pub struct Canceller(Ending);

impl Canceller {
    pub(crate) fn new() -> Canceller {
        Canceller(Ending::default())
    }

    /// Tells the candidate or member to stop its work, give up what it holds and return. This call does not wait.
    pub fn cancel(&self) {
        self.end(Ok(()));
    }

    fn end(&self, how: Result<(), ObserveError>) {
        self.0.send_modify(|ending| _ = ending.get_or_insert(how));
    }

    pub(crate) async fn ended(&self) {
        // The channel stays open, because this is one of its senders.
        let _ = self.0.subscribe().wait_for(Option::is_some).await;
    }
}

pub(crate) struct CancelOnDrop(pub(crate) Canceller);

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

/// A candidate that campaigns in an election repeatedly, and runs your work whenever it leads. Created by
/// [`SessionBuilder::lead`].
///
/// ```no_run
/// # async fn example(client: palisade_client::Client) -> Result<(), Box<dyn std::error::Error>> {
/// # async fn schedule(_: &palisade_client::Fence) -> std::io::Result<()> { Ok(()) }
/// let candidate = client.session().owner("worker-3").lead("scheduler", "10.0.0.7:9000");
/// candidate
///     .on_lost(|reason| eprintln!("no longer the leader: {reason}"))
///     .run(async |leadership| schedule(leadership.fence()).await)
///     .await?;
/// # Ok(())
/// # }
/// ```
#[must_use = "this does nothing until `run` is awaited"]
pub struct Candidate {
    sessions: SessionBuilder,
    election: String,
    value: Vec<u8>,
    max_hold: Option<Duration>,
    fence_at: Vec<FenceAt>,
    on_lost: Option<Box<dyn FnMut(LostReason) + Send>>,
    on_leader: Option<OnLeader>,
    canceller: Canceller,
    session: Option<Session>,
    /// When the latest term began.
    term_began: Option<Time>,
    /// The task that calls `on_leader`. It ends when this is dropped.
    observer: JoinSet<()>,
}

impl std::fmt::Debug for Candidate {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Candidate")
            .field("election", &self.election)
            .field("session", &self.session)
            .finish_non_exhaustive()
    }
}

impl SessionBuilder {
    /// Prepares a [`Candidate`], for a service that must lead again after any outage.
    ///
    /// The candidate opens a session with this builder's settings, and opens a new session whenever the current one is
    /// lost. See [`Session::campaign`] for the arguments.
    pub fn lead(self, election: impl Into<String>, value: impl Into<Vec<u8>>) -> Candidate {
        let election = election.into();
        Candidate {
            sessions: self.near(&election),
            election,
            value: value.into(),
            max_hold: None,
            fence_at: Vec::new(),
            on_lost: None,
            on_leader: None,
            canceller: Canceller::new(),
            session: None,
            term_began: None,
            observer: JoinSet::new(),
        }
    }
}

fence_at_method!(Candidate: fence_at);

impl Candidate {
    /// Ends each leadership after this time. See [`crate::FencedRequest::max_hold`].
    pub fn max_hold(self, time: Duration) -> Candidate {
        Candidate { max_hold: Some(time), ..self }
    }

    /// Calls `tell` when a leadership is lost, after the work has ended. Resigning and canceling do not count as
    /// losses.
    pub fn on_lost(self, tell: impl FnMut(LostReason) + Send + 'static) -> Candidate {
        Candidate { on_lost: Some(Box::new(tell)), ..self }
    }

    /// Calls `tell` with the current leader or `None`, and again when that changes. The callback runs on a separate
    /// thread, and a slow callback skips to the newest state. A panic in the callback is logged, and the candidate
    /// continues.
    pub fn on_leader(self, tell: impl FnMut(Option<&Leader>) + Send + 'static) -> Candidate {
        Candidate { on_leader: Some(Box::new(tell)), ..self }
    }

    /// Returns a handle that stops [`Candidate::run`] gracefully.
    pub fn canceller(&self) -> Canceller {
        self.canceller.clone()
    }

    /// Campaigns repeatedly, and runs `on_elected` each time this candidate wins.
    ///
    /// When `on_elected` returns, the candidate resigns, pauses and campaigns again. When the leadership is lost, the
    /// future of `on_elected` is dropped. During an outage, the candidate keeps retrying.
    ///
    /// An error from `on_elected` ends the candidate, unless the leadership was lost or Palisade was unavailable. The
    /// candidate cannot inspect your error type. It assumes an outage if, during the last 10 s of the term, any call of
    /// this client failed as unavailable or any of its sessions expired. To end the candidate with an error in every
    /// case, call [`Canceller::cancel`] immediately before you return the error.
    ///
    /// After [`Canceller::cancel`] or [`Client::close`], the candidate drops the work, resigns, closes its session and
    /// returns `Ok`. Dropping the future of `run` has the same effect, but does not wait for the cluster to confirm.
    ///
    /// To spawn a candidate whose closure borrows something, use [`Candidate::run_cloned`].
    ///
    /// # Errors
    /// Returns a [`LeadError`] if the work fails or the candidate cannot continue. The candidate has resigned by then.
    pub async fn run<E>(
        mut self,
        mut on_elected: impl AsyncFnMut(&Leadership) -> Result<(), E>,
    ) -> Result<(), LeadError<E>> {
        let end = loop {
            if let Err(end) = self.serve_term(&mut on_elected).await {
                break end;
            }
        };
        self.close(end).await
    }

    /// Like [`Candidate::run`], but calls a clone of `on_elected` for each term. Use it inside `tokio::spawn`.
    ///
    /// The compiler cannot prove that the future of `run` is `Send` if the closure borrows something, such as `self`.
    /// With this method it can.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Candidate::run`].
    pub async fn run_cloned<E>(
        mut self,
        on_elected: impl AsyncFnOnce(&Leadership) -> Result<(), E> + Clone,
    ) -> Result<(), LeadError<E>> {
        let end = loop {
            let work = on_elected.clone();
            if let Err(end) = self.serve_term(work).await {
                break end;
            }
        };
        self.close(end).await
    }

    /// Like [`Candidate::run`], but runs blocking work with [`tokio::task::spawn_blocking`].
    ///
    /// Dropping the future cancels the candidate, which keeps the leadership until the work has returned. See
    /// [`crate::blocking::Candidate::run`].
    ///
    /// # Errors
    /// Fails for the same reasons as [`Candidate::run`].
    pub async fn run_blocking<E: Send + 'static>(
        self,
        mut on_elected: impl FnMut(&Leadership) -> Result<(), E> + Send + 'static,
    ) -> Result<(), LeadError<E>> {
        let _cancel = CancelOnDrop(self.canceller());
        let ran = on_thread(move || self.run_here(|leadership| (on_elected(&leadership), leadership)));
        ran.await.map_err(LeadError::Campaign)?
    }

    /// Runs blocking work on this thread. The work gives the leadership back with its result.
    pub(crate) fn run_here<E>(
        mut self,
        mut work: impl FnMut(Leadership) -> (Result<(), E>, Leadership),
    ) -> Result<(), LeadError<E>> {
        let runtime = self.sessions.shared.runtime.clone();
        let end = loop {
            let leadership = match runtime.block_on(self.elected()) {
                Ok(leadership) => leadership,
                Err(end) => break end,
            };
            let (block, _watcher) = self.begin_term(&leadership);
            let (worked, leadership) = match block.reason_to_stop() {
                None => work(leadership),
                Some(_) => (Ok(()), leadership),
            };
            let term = runtime.block_on(self.resign(block, leadership));
            if let Err(error) = self.conclude(term, worked) {
                break Err(error);
            }
        };
        runtime.block_on(self.close(end))
    }

    /// Campaigns, works and resigns. The error is what `run` returns.
    async fn serve_term<E>(
        &mut self,
        work: impl AsyncFnOnce(&Leadership) -> Result<(), E>,
    ) -> Result<(), Result<(), LeadError<E>>> {
        let leadership = self.elected().await?;
        let (block, _watcher) = self.begin_term(&leadership);
        let canceller = self.canceller();
        let pass_on = async {
            canceller.ended().await;
            leadership.guard.report().lose(LostReason::ShuttingDown);
            std::future::pending().await
        };
        let worked = tokio::select! {
            biased;
            never = pass_on => never,
            worked = block.drive(async { work(&leadership).await }) => worked.unwrap_or(Ok(())),
        };
        let term = self.resign(block, leadership).await;
        self.conclude(term, worked).map_err(Err)
    }

    /// Also returns a task that passes a cancellation on to the work, and stops the renewals if the work ignores it.
    fn begin_term(&self, leadership: &Leadership) -> (Block, JoinSet<()>) {
        let (block, mut watcher) = (Block::open(slice::from_ref(&leadership.guard)), JoinSet::new());
        let (shared, canceller) = (Arc::clone(&self.sessions.shared), self.canceller());
        let scope = leadership.handle().scope();
        let _inside = self.sessions.shared.runtime.enter();
        watcher.spawn(async move {
            canceller.ended().await;
            let _ = closing::stop(&shared, scope, STOP_WITHIN).await;
        });
        (block, watcher)
    }

    /// Waits for the next leadership. The error is what `run` returns.
    async fn elected<E>(&mut self) -> Result<Leadership, Result<(), LeadError<E>>> {
        let (shared, canceller) = (Arc::clone(&self.sessions.shared), self.canceller());
        if shared.runtime.is_missing() {
            return Err(Err(LeadError::Campaign(CallError::Stopped)));
        }
        tokio::select! {
            biased;
            _ = shared.signal.wait() => Err(Ok(())),
            () = canceller.ended() => {
                Err(canceller.0.borrow().clone().unwrap_or(Ok(())).map_err(LeadError::Observe))
            }
            won = self.campaign_until_won() => won.map_err(|error| Err(LeadError::Campaign(error))),
        }
    }

    async fn campaign_until_won(&mut self) -> Result<Leadership, CallError> {
        if let Some(tell) = self.on_leader.take() {
            let client = Client::of(self.sessions.shared.clone());
            self.observer.spawn(observe(client, self.election.clone(), tell, self.canceller()));
        }
        if self.term_began.is_some() {
            self.sessions.shared.runtime.sleep(TERM_PAUSE).await;
        }
        loop {
            match self.campaign().await {
                Ok(leadership) => {
                    self.term_began = Some(clock::now());
                    return Ok(leadership);
                }
                Err(AcquireError::Call(error)) if is_permanent(&error) => return Err(error),
                Err(error) => tracing::warn!(election = self.election, %error, "a campaign failed; retrying"),
            }
            self.sessions.shared.runtime.sleep(self.sessions.shared.given.backoff_max).await;
        }
    }

    async fn campaign(&mut self) -> Result<Leadership, AcquireError> {
        let session = match self.session.take().filter(Session::is_valid) {
            Some(session) => session,
            None => self.sessions.clone().open().await?,
        };
        let mut request = self.session.insert(session).campaign(&self.election, &self.value[..]);
        (request.0.max_hold, request.0.fence_at) = (self.max_hold, self.fence_at.clone());
        request.0.has_closure = true;
        request.lead().await
    }

    /// Ends a term whose work has just ended. This borrows mutably, so that its future is `Send`.
    async fn resign(&mut self, block: Block, leadership: Leadership) -> Term {
        let is_recent = |at: Time| Some(at) >= self.term_began && clock::now().since(at) < CLEANUP_TIME;
        let met_outage = self.sessions.shared.diagnosis.last_outage().is_some_and(is_recent);
        let was_cancelled = self.canceller.0.borrow().is_some();
        let lost = block.reason_to_stop().or(leadership.guard.release_after_work().await);
        // Canceling and closing are not losses.
        let lost = lost.filter(|it| !it.is_close());
        Term { lost, met_outage, was_cancelled }
    }

    /// Reports a loss, and returns the work's error if that error ends the candidate.
    fn conclude<E>(&mut self, term: Term, worked: Result<(), E>) -> Result<(), LeadError<E>> {
        let Term { lost, met_outage, was_cancelled } = term;
        let after = if lost.is_some() { Some("a loss") } else { met_outage.then_some("an outage") };
        if let Some((tell, reason)) = self.on_lost.as_mut().zip(lost) {
            tell(reason);
        }
        if let (Err(_), Some(after), false) = (&worked, after, was_cancelled) {
            tracing::warn!(election = self.election, "the work failed after {after}; campaigning again");
            return Ok(());
        }
        worked.map_err(LeadError::Failed)
    }

    async fn close<E>(mut self, end: Result<(), LeadError<E>>) -> Result<(), LeadError<E>> {
        // A program that has spawned the candidate may never read its result.
        if let Err(error) = &end {
            let error = match error {
                LeadError::Campaign(error) => error.to_string(),
                LeadError::Observe(error) => error.to_string(),
                LeadError::Failed(_) => "the work failed".to_owned(),
            };
            tracing::error!(election = self.election, error, "the candidate has stopped");
        }
        self.observer.shutdown().await;
        if let Some(session) = self.session {
            // A session that cannot be closed expires.
            let _ = session.close().await;
        }
        end
    }
}

/// How a term has ended.
struct Term {
    lost: Option<LostReason>,
    met_outage: bool,
    was_cancelled: bool,
}

/// Whether a new session would fail in the same way.
fn is_permanent(error: &CallError) -> bool {
    match error {
        CallError::SessionLost(LostReason::Refused(refusal)) => refusal.is_final(),
        CallError::SessionLost(reason) => *reason == LostReason::Stopped,
        other => other.is_final(),
    }
}

/// Reports each change of the leader. If it cannot continue, it ends the candidate.
async fn observe(client: Client, election: String, mut tell: OnLeader, candidate: Canceller) {
    let mut last = None;
    // The campaign reports a bad name.
    while let Ok(request) = client.observe(&election) {
        let mut observer = request.start();
        loop {
            match observer.next().await {
                Ok(seen) if last.as_ref() == Some(&seen.leader) => {}
                Ok(seen) => {
                    let leader = last.insert(seen.leader).clone();
                    // On this thread, a callback that blocks would stall other tasks.
                    let call = tokio::task::spawn_blocking(move || {
                        if catch_unwind(AssertUnwindSafe(|| tell(leader.as_ref()))).is_err() {
                            tracing::error!("the on_leader callback panicked");
                        }
                        tell
                    });
                    let Ok(returned) = call.await else { return };
                    tell = returned;
                }
                Err(ObserveError::Watch(WatchError::ClusterReset)) => break,
                Err(error) => return candidate.end(Err(error)),
            }
        }
        client.shared.runtime.sleep(client.shared.given.backoff_max).await;
    }
}
