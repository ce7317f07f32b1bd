//! A candidate that campaigns repeatedly, and replaces its session when the session is lost.

use std::time::Duration;

use palisade_client_core::Leader;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::client::Client;
use crate::election::Leadership;
use crate::error::{AcquireError, CallError, LostReason};
use crate::observe::ObserveError;
use crate::session::{Session, SessionBuilder};
use crate::watch::WatchError;

type OnLeader = Box<dyn FnMut(Option<&Leader>) + Send>;

/// Set once a candidate must end: it was cancelled, or its observer has failed.
type Ending = watch::Sender<Option<Result<(), ObserveError>>>;

/// The reason why [`Candidate::run`] stopped without being canceled.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum LeadError<E> {
    /// The campaign can never succeed, for example because it is not allowed or the key is a lock.
    #[error(transparent)]
    Campaign(CallError),
    /// The election cannot be observed for [`Candidate::on_leader`].
    #[error(transparent)]
    Observe(ObserveError),
    /// The leader's work returned this error.
    #[error("{0}")]
    Failed(E),
}

/// A handle that stops a [`Candidate`] from any task or thread. Created by [`Candidate::canceller`].
#[derive(Clone, Debug)]
pub struct Canceller(Ending);

impl Canceller {
    /// Tells the candidate to stop its work, resign and return. This call does not wait for the candidate.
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
    on_lost: Option<Box<dyn FnMut(LostReason) + Send>>,
    on_leader: Option<OnLeader>,
    canceller: Canceller,
    session: Option<Session>,
    /// The task that calls `on_leader`. It ends when this is dropped.
    observer: JoinSet<()>,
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
            on_lost: None,
            on_leader: None,
            canceller: Canceller(Ending::default()),
            session: None,
            observer: JoinSet::new(),
        }
    }
}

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

    /// Calls `tell` with the current leader or `None`, and again on every change. The callback runs in a separate task,
    /// and must not block.
    pub fn on_leader(self, tell: impl FnMut(Option<&Leader>) + Send + 'static) -> Candidate {
        Candidate { on_leader: Some(Box::new(tell)), ..self }
    }

    /// Returns a handle that stops [`Candidate::run`] gracefully.
    pub fn canceller(&self) -> Canceller {
        self.canceller.clone()
    }

    /// Campaigns repeatedly, and runs `on_elected` each time this candidate wins.
    ///
    /// When `on_elected` returns, the candidate resigns and campaigns again. When the leadership is lost, the future of
    /// `on_elected` is dropped. During an outage, the candidate keeps retrying.
    ///
    /// After [`Canceller::cancel`], the candidate drops the work, resigns, closes its session and returns `Ok`.
    /// Dropping the future of `run` has the same effect, but does not wait for the cluster to confirm.
    ///
    /// # Errors
    /// Returns a [`LeadError`] if the work fails or the candidate cannot continue. The candidate has resigned by then.
    pub async fn run<E>(
        mut self,
        mut on_elected: impl AsyncFnMut(&Leadership) -> Result<(), E>,
    ) -> Result<(), LeadError<E>> {
        let end = loop {
            let leadership = match self.elected().await {
                Ok(leadership) => leadership,
                Err(end) => break end,
            };
            let worked = tokio::select! {
                biased;
                () = self.canceller.ended() => Ok(()),
                _ = leadership.lost() => Ok(()),
                worked = on_elected(&leadership) => worked,
            };
            self.tell_loss(leadership.guard.release_after_work().await);
            if let Err(error) = worked {
                break Err(LeadError::Failed(error));
            }
        };
        self.close().await;
        end
    }

    /// Waits for the next leadership. The error is what `run` returns.
    pub(crate) async fn elected<E>(&mut self) -> Result<Leadership, Result<(), LeadError<E>>> {
        let canceller = self.canceller();
        tokio::select! {
            biased;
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
        loop {
            match self.campaign().await {
                Ok(leadership) => return Ok(leadership),
                Err(AcquireError::Call(error)) if is_permanent(&error) => return Err(error),
                Err(error) => tracing::warn!(election = self.election, %error, "a campaign failed; retrying"),
            }
            tokio::time::sleep(self.sessions.shared.given.backoff_max).await;
        }
    }

    async fn campaign(&mut self) -> Result<Leadership, AcquireError> {
        let session = match self.session.take().filter(Session::is_valid) {
            Some(session) => session,
            None => self.sessions.clone().open().await?,
        };
        let mut request = self.session.insert(session).campaign(&self.election, &self.value[..]);
        request.0.max_hold = self.max_hold;
        request.lead().await
    }

    pub(crate) fn tell_loss(&mut self, lost: Option<LostReason>) {
        // Only the cancellation of a blocking candidate shuts its session down.
        let lost = lost.filter(|reason| *reason != LostReason::ShuttingDown);
        if let Some((tell, reason)) = self.on_lost.as_mut().zip(lost) {
            tell(reason);
        }
    }

    pub(crate) async fn close(mut self) {
        self.observer.shutdown().await;
        if let Some(session) = self.session {
            // A session that cannot be closed expires.
            let _ = session.close().await;
        }
    }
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
                Ok(seen) => tell(last.insert(seen.leader).as_ref()),
                Err(ObserveError::Watch(WatchError::ClusterReset)) => break,
                Err(error) => return candidate.end(Err(error)),
            }
        }
        tokio::time::sleep(client.shared.given.backoff_max).await;
    }
}
