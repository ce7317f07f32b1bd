//! What all handles of one client share, including their way to the background task.

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use palisade_client_core::SideLinks;
use palisade_types::{Diagnostic, Name, Time};
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use crate::driver::Driver;
use crate::errors::error::{CallError, ConnectError};
use crate::settings::config::ClientConfig;
use crate::settings::fixtures;
use crate::state::command::{Answer, ClientSignal, Command, Tag, Work};
use crate::system::clock;
use crate::system::loan;
use crate::system::random::random;
use crate::system::runtime::Runtime;
use crate::transport::diagnosis::Diagnosis;
use crate::transport::link::Dialer;
use crate::transport::links::Links;
use crate::transport::watch_task::CommonTask;

pub(crate) struct Shared {
    commands: mpsc::UnboundedSender<Command>,
    tags: AtomicU64,
    pub(crate) given: ClientConfig,
    /// Its endpoints are those of the environment.
    is_ambient: bool,
    pub(crate) diagnosis: Diagnosis,
    /// For connections of their own.
    pub(crate) side_links: SideLinks,
    pub(crate) dialer: Dialer,
    pub(crate) watches: CommonTask,
    /// The names that the last `use_credentials` proved, which the link may not show yet. Locked during that call.
    pub(crate) promised: AssertUnwindSafe<tokio::sync::Mutex<Vec<Name>>>,
    pub(crate) runtime: Runtime,
    pub(crate) close_began: OnceLock<Time>,
    pub(crate) signal: ClientSignal,
}

impl Shared {
    /// Starts the background task, which may be lent to the runtime `application`.
    pub(crate) fn start(
        config: ClientConfig,
        application: Option<Handle>,
    ) -> Result<Arc<Shared>, ConnectError> {
        let mut given = config.checked()?;
        let runtime = if given.uses_callers_runtime { Runtime::current() } else { Runtime::background()? };
        let _inside = runtime.enter();
        given.addresses.get_or_insert_default();
        let (commands, orders) = mpsc::unbounded_channel();
        let (diagnosis, dialer) = (Diagnosis::new(given.endpoints.clone()), Dialer::of(&given));
        let side_links = given.side_links(u64::from_le_bytes(random()?));
        let links = Links::new(&given, dialer.clone(), diagnosis.clone())?;
        let signal = ClientSignal::default();
        let driver = Driver::new(&given, side_links, orders, links, Arc::clone(&signal))?;
        match application.filter(|_| !given.uses_callers_runtime) {
            Some(application) => runtime.run_to_end(loan::run(driver.run(), application)),
            None => runtime.run_to_end(driver.run()),
        }
        let (promised, close_began) = Default::default();
        Ok(Arc::new(Shared {
            commands,
            tags: AtomicU64::new(1),
            is_ambient: fixtures::is_ambient(&given.endpoints),
            given,
            diagnosis,
            side_links,
            dialer,
            watches: CommonTask::default(),
            promised,
            runtime: runtime.clone(),
            close_began,
            signal,
        }))
    }

    pub(crate) fn next_tag(&self) -> Tag {
        Tag(self.tags.fetch_add(1, Ordering::Relaxed))
    }

    pub(crate) fn send(&self, command: Command) -> Result<(), CallError> {
        if self.runtime.was_missing() {
            return Err(CallError::Stopped);
        }
        if matches!(command, Command::Open { .. } | Command::Acquire { .. } | Command::Begin(..)) {
            self.check_fixtures().map_err(CallError::Config)?;
        }
        self.commands.send(command).map_err(|_| CallError::Stopped)
    }

    /// Keeps a test away from the cluster of its environment.
    pub(crate) fn check_fixtures(&self) -> Result<(), Diagnostic> {
        if self.is_ambient { fixtures::admit(&self.given.endpoints) } else { Ok(()) }
    }

    fn begin(&self, work: Work) -> Result<Awaited<'_>, CallError> {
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
        self.limit_from(clock::now(), time, pin!(answer)).await
    }

    /// The same for a caller that has just read the clock.
    pub(crate) async fn limit_from<T>(
        &self,
        began: Time,
        time: Duration,
        answer: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        let waited = time.min(self.given.call_timeout);
        let unavailable = |waited| Err(self.diagnosis.unavailable(waited));
        tokio::select! {
            biased;
            answer = answer => answer,
            () = self.runtime.sleep(waited) => unavailable(waited),
            rejected = self.diagnosis.mistaken() => match rejected {
                Some(error) => Err(error),
                None => unavailable(clock::now().since(began)),
            },
        }
    }
}

/// Work that is withdrawn when this is dropped, so that it is not retried for nobody.
struct Awaited<'a>(&'a Shared, Tag);

impl Drop for Awaited<'_> {
    fn drop(&mut self) {
        let _ = self.0.send(Command::Withdraw(self.1));
    }
}
