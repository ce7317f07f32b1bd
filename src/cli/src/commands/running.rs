//! A slot that `palisade once` runs here, and how its result is recorded.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use palisade_client::{Client, Guard, LostReason, Run};
use palisade_types::schedules::JobChange;
use palisade_types::{Explain, Name};
use tokio::task::JoinSet;

use crate::args::Global;
use crate::exec::hold::{GOODBYE, Granted, Trouble, farewell, unless_ended};
use crate::exec::leftovers::Purpose;
use crate::exec::signals::Signals;
use crate::exit::{self, Failure};

/// How long an exit waits for the cluster to store what the job does not depend on.
const UPDATES_WITHIN: Duration = Duration::from_secs(2);

/// Changes of the job's record, which are sent in the background. Their failure never stops the job.
#[derive(Clone)]
pub(super) struct Updates {
    pub(super) client: Client,
    key: String,
    sending: Rc<RefCell<JoinSet<()>>>,
}

impl Updates {
    pub(super) fn new(client: Client, key: &str) -> Updates {
        Updates { client, key: key.to_owned(), sending: Rc::default() }
    }

    pub(super) fn send(&self, change: JobChange) {
        let (client, key) = (self.client.clone(), self.key.clone());
        self.sending.borrow_mut().spawn(async move { drop(client.update_job(&key, change).await) });
    }

    pub(super) async fn finish(self) {
        let _ = tokio::time::timeout(UPDATES_WITHIN, self.sending.take().join_all()).await;
    }
}

/// A slot that runs here.
pub(super) struct Running {
    pub(super) run: Run,
    pub(super) slot: String,
    pub(super) max_time: Option<Duration>,
    pub(super) updates: Updates,
}

impl Granted for Running {
    const LASTS: &str = "the slot runs";
    const PURPOSE: Purpose = Purpose::Job;

    fn guard(&self) -> &Guard {
        &self.run
    }

    fn variable(&self) -> Option<(&'static str, String)> {
        Some(("PALISADE_SLOT", self.slot.clone()))
    }

    fn time_limit(&self) -> Option<Duration> {
        self.max_time
    }

    fn note_trouble(&self, trouble: Trouble) {
        let (are_alive, names) = match trouble {
            Trouble::Killed(names) => (false, names),
            Trouble::Unkillable(names) => (true, names),
        };
        if let Ok(names) = Name::new(&names) {
            self.updates.send(JobChange::Processes { epoch: self.run.fence().epoch(), are_alive, names });
        }
    }

    fn loss(&self, reason: LostReason) -> Failure {
        let again = format!("; slot {} may run again", self.slot);
        Failure::new(exit::LOST, super::lock::lost(&self.run, reason).append(again))
    }

    async fn withdraw(self, global: &Global, _: &mut Signals) {
        farewell(global, "record that the run did not begin", self.run.withdraw()).await;
    }

    async fn give_up(self, global: &Global, status: u8, signals: &mut Signals) -> Result<(), Failure> {
        let Running { run, slot, max_time, .. } = self;
        let key = run.fence().key().clone();
        let has_hung = max_time.is_some() && status == exit::TOO_LONG;
        if status != 0 && !has_hung && signals.was_told_to_stop(status).await {
            farewell(global, "record that the run was stopped", run.stopped(status)).await;
            return Ok(());
        }
        let mut recording = std::pin::pin!(run.finish(status));
        if status != 0 {
            // The try counts whether this arrives or not.
            farewell(global, "record the failed run", recording).await;
            return Ok(());
        }
        let recorded = match unless_ended(&mut recording, signals).await? {
            Ok(recorded) => Ok(recorded),
            // A host that shuts down just now should not cause a second run.
            Err(_) => tokio::time::timeout(GOODBYE.min(global.timeout), recording).await,
        };
        let why = match recorded {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(error)) => error.explain(),
            Err(_) => "a signal interrupted the wait for the cluster".into(),
        };
        let message = why.context(format!(
            "{key}: slot {slot} succeeded, but may run again because the result could not be recorded"
        ));
        Err(Failure::new(exit::LOST, message))
    }
}
