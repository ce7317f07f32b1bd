//! Work that the library runs and the test steers: candidates, wrappers and jobs.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use palisade_client::{Canceller, Guard};
use serde_json::json;

use super::locks::resource;
use super::{Answer, Api, Command, Driver, Failure, Named};

const CLOSE_WITHIN: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Progress {
    /// The fence of each time that the work has begun.
    fences: Vec<String>,
    /// How the running work is to end.
    how: Option<String>,
    end: Option<Answer<()>>,
    canceller: Option<Canceller>,
}

/// Counts a future as told to stop if the library drops it.
struct Unfinished<'a>(Option<&'a Named>);

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        self.0.inspect(|named| named.tell());
    }
}

pub(super) fn finish(command: &Command, named: &Named) {
    named.state.send_modify(|state| state.work.how = Some(command.text("how").to_owned()));
}

pub(super) async fn ended(named: &Named) -> Answer<()> {
    named.until(|state| state.work.end.clone()).await
}

/// Returns whether the name stands for a candidate.
fn cancel_candidate(named: &Named) -> bool {
    named.state.borrow().work.canceller.as_ref().inspect(|it| it.cancel()).is_some()
}

pub(super) async fn cancel(named: &Named) {
    named.state.send_modify(|state| state.is_cancelled = true);
    if cancel_candidate(named) {
        let _ = ended(named).await;
    }
}

pub(super) async fn stop_candidates(mut names: Vec<Arc<Named>>) {
    names.retain(|named| cancel_candidate(named));
    let deadline = tokio::time::Instant::now() + CLOSE_WITHIN;
    for named in names {
        let _ = tokio::time::timeout_at(deadline, ended(&named)).await;
    }
}

/// Runs the work up to its last step, and returns whether that step is a read.
async fn steer(command: &Command, named: &Named, guard: &Guard) -> Answer<bool> {
    named.state.send_modify(|state| {
        state.work.fences.push(guard.fence().to_string());
        state.work.how = (command.text("work") == "return").then(|| "return".to_owned());
    });
    let is_steered = command.text("op") != "lead" || command.text("work") == "steered";
    let (finished, mut unfinished) =
        (|| named.until(|state| state.work.how.clone()), Unfinished(Some(named)));
    let how = tokio::select! {
        how = finished() => how,
        _ = guard.lost() => {
            named.tell();
            if is_steered { finished().await } else { "return".to_owned() }
        }
    };
    unfinished.0.take();
    if how == "fail" { Err(Failure::new("other", "the work has failed")) } else { Ok(how == "read") }
}

impl Driver {
    /// Makes a call in the background, and keeps its result for `ended`.
    pub(super) fn begin(
        self: Arc<Self>,
        command: Command,
        named: Arc<Named>,
        call: impl FnOnce(&Driver, &Command, &Named) -> Answer<()> + Send + 'static,
    ) {
        thread::spawn(move || {
            let end = call(&self, &command, &named);
            named.state.send_modify(|state| state.work.end = Some(end));
        });
    }

    async fn work(&self, command: &Command, named: &Named, guard: &Guard) -> Answer<()> {
        if let (true, Api::Async(client)) = (steer(command, named, guard).await?, &self.client) {
            client.get(command.text("key")).await?;
        }
        Ok(())
    }

    fn blocking_work(&self, command: &Command, named: &Named, guard: &Guard) -> Answer<()> {
        if let (true, Api::Blocking(client)) = (self.wait(steer(command, named, guard))??, &self.client) {
            client.get(command.text("key"))?;
        }
        Ok(())
    }

    pub(super) fn lead(self: Arc<Self>, command: Command, named: Arc<Named>) {
        let mut candidate = map!(self.builder(), |it| it.lead(command.text("key"), command.text("value")));
        with!(candidate.max_hold(command.time("max_hold_ms")));
        let (Api::Async(canceller) | Api::Blocking(canceller)) = map!(&candidate, |it| it.canceller());
        named.state.send_modify(|state| state.work.canceller = Some(canceller));
        self.begin(command, named, |driver, command, named| {
            Ok(match candidate {
                Api::Async(it) => {
                    driver.wait(it.run(async |term| driver.work(command, named, term).await))?
                }
                Api::Blocking(it) => it.run(|term| driver.blocking_work(command, named, term)),
            }?)
        });
    }

    pub(super) fn wrap(&self, command: &Command, named: &Named) -> Answer<()> {
        let key = command.text("key");
        Ok(match map!(self.session()?, |it| it.fenced(key, resource(key))) {
            Api::Async(it) => self.wait(it.locked(async |guard| self.work(command, named, guard).await))?,
            Api::Blocking(it) => it.locked(|guard| self.blocking_work(command, named, guard)),
        }?)
    }

    pub(super) fn job(&self, command: &Command, named: &Named) -> Answer<()> {
        let mut job = map!(self.session()?, |it| it.job(command.text("key"), command.text("slot")));
        with!(job.max_hold(command.time("max_hold_ms")));
        let ran = match job {
            Api::Async(it) => self.wait(it.run(async |run| self.work(command, named, run).await))?,
            Api::Blocking(it) => it.run(|run| self.blocking_work(command, named, run)),
        };
        Ok(ran.map(drop)?)
    }

    pub(super) fn led(&self, command: &Command, named: &Named) -> Answer {
        self.wait(named.until(|state| match &state.work {
            Progress { fences, .. } if fences.len() >= command.count("times") => {
                Some(Ok(json!({ "fence": fences.last() })))
            }
            Progress { end, .. } => end.clone()?.err().map(Err),
        }))?
    }
}
