//! What all handles of one client share, including their way to the background task.

use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use palisade_client_core::SideLinks;
use palisade_types::Name;
use tokio::sync::{mpsc, oneshot};

use crate::clock;
use crate::command::{Answer, Command, Tag, Work};
use crate::config::ClientConfig;
use crate::cutoffs::Cutoffs;
use crate::diagnosis::Diagnosis;
use crate::driver::Driver;
use crate::error::{CallError, ConnectError};
use crate::link::Dialer;
use crate::links::Links;
use crate::random::random;
use crate::watch_task::CommonTask;

pub(crate) struct Shared {
    commands: mpsc::UnboundedSender<Command>,
    tags: AtomicU64,
    pub(crate) given: ClientConfig,
    pub(crate) diagnosis: Diagnosis,
    pub(crate) cutoffs: Cutoffs,
    /// For connections of their own.
    pub(crate) side_links: SideLinks,
    pub(crate) dialer: Dialer,
    pub(crate) watches: CommonTask,
    /// The names that the last `use_credentials` proved, which the link may not show yet. Locked during that call.
    pub(crate) promised: AssertUnwindSafe<tokio::sync::Mutex<Vec<Name>>>,
    /// The task is in another process: see [`crate::blocking`].
    pub(crate) gone: Arc<AtomicBool>,
}

impl Shared {
    /// Also returns the task, which the caller must run on the current runtime.
    pub(crate) fn new(config: ClientConfig) -> Result<(Arc<Shared>, Driver), ConnectError> {
        let mut given = config.checked()?;
        given.addresses.get_or_insert_default();
        let (commands, orders) = mpsc::unbounded_channel();
        let (diagnosis, dialer) = (Diagnosis::new(given.endpoints.clone()), Dialer::of(&given));
        let side_links = given.side_links(u64::from_le_bytes(random()?));
        let links = Links::new(&given, dialer.clone(), diagnosis.clone())?;
        let driver = Driver::new(&given, side_links, orders, links)?;
        let (tags, (cutoffs, promised, gone)) = (AtomicU64::new(1), Default::default());
        let shared = Shared {
            commands,
            tags,
            given,
            diagnosis,
            cutoffs,
            side_links,
            dialer,
            promised,
            gone,
            watches: CommonTask::default(),
        };
        Ok((Arc::new(shared), driver))
    }

    pub(crate) fn next_tag(&self) -> Tag {
        Tag(self.tags.fetch_add(1, Ordering::Relaxed))
    }

    pub(crate) fn send(&self, command: Command) -> Result<(), CallError> {
        if self.gone.load(Ordering::Relaxed) {
            return Err(CallError::Stopped);
        }
        self.commands.send(command).map_err(|_| CallError::Stopped)
    }

    pub(crate) fn begin(&self, work: Work) -> Result<Awaited<'_>, CallError> {
        let tag = self.next_tag();
        self.send(Command::Begin(tag, work)).map(|()| Awaited(self, tag))
    }

    /// Begins work, and waits for its answer as long as calls may take.
    pub(crate) async fn ask<T>(&self, work: impl FnOnce(Answer<T>) -> Work) -> Result<T, CallError> {
        let (reply, answer) = oneshot::channel();
        let _awaited = self.begin(work(reply))?;
        self.answer(answer).await
    }

    /// Waits for an answer as long as calls may take.
    pub(crate) async fn answer<T>(
        &self,
        answer: oneshot::Receiver<Result<T, CallError>>,
    ) -> Result<T, CallError> {
        self.limit(Duration::MAX, async { answer.await.unwrap_or(Err(CallError::Stopped)) }).await
    }

    /// Waits no longer than this, and no longer than calls may take.
    pub(crate) async fn limit<T>(
        &self,
        time: Duration,
        answer: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let (waited, began) = (time.min(self.given.call_timeout), clock::now());
        let unavailable = |waited| Err(self.diagnosis.unavailable(waited));
        tokio::select! {
            biased;
            answer = tokio::time::timeout(waited, answer) => answer.unwrap_or_else(|_| unavailable(waited)),
            rejected = self.diagnosis.mistaken() => match rejected {
                Some(error) => Err(CallError::Authentication(error)),
                None => unavailable(clock::now().since(began)),
            },
        }
    }
}

/// Work that is withdrawn when this is dropped, so that it is not retried for nobody.
pub(crate) struct Awaited<'a>(&'a Shared, Tag);

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        let _ = self.0.send(Command::Withdraw(self.1));
    }
}
