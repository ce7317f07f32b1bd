//! Work that the library runs and the test steers: candidates, wrappers and jobs.

use std::sync::Arc;
use std::thread;

use palisade_client::{Canceller, Client, Guard};
use serde_json::json;

use super::locks::resource;
use super::{Answer, Api, Command, Driver, Failure, Named};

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

/// Runs the work up to its last step, and returns which step that is.
async fn steer(command: &Command, named: &Named, guard: &Guard) -> Answer<String> {
    named.state.send_modify(|state| {
        state.work.fences.push(guard.fence().to_string());
        state.work.how = (command.text("work") == "return").then(|| "return".to_owned());
    });
    let is_steered = command.text("op") != "lead" || command.text("work") == "steered";
    let (finished, mut unfinished) =
        (|| named.until(|state| state.work.how.clone()), Unfinished(Some(named)));
    let how = tokio::select! {
        how = finished() => how,
        _ = guard.lost(), if command.0["blind"] != true => {
            named.tell();
            if is_steered { finished().await } else { "return".to_owned() }
        }
    };
    unfinished.0.take();
    named.state.send_modify(|state| state.is_cancelled |= how == "cancel");
    if let "fail" | "stop" = &*how { Err(Failure::new("other", "the work has failed")) } else { Ok(how) }
}

async fn last_step(client: &Client, key: &str, how: &str) -> Answer<()> {
    match how {
        "read" => _ = client.get(key).await?,
        "write" => _ = client.default_session().await?.write().set(key, "written").commit().await?,
        "close" => _ = client.close().await,
        _ => {}
    }
    Ok(())
}

async fn nest(client: &Client, keys: &[&str]) -> Answer<()> {
    let [key, rest @ ..] = keys else { return std::future::pending().await };
    Ok(client.fenced(*key, resource(key)).locked(async |_| Box::pin(nest(client, rest)).await).await?)
}

impl Driver {
    /// Makes a call in the background, and keeps its result for `ended`.
    pub(super) fn begin(
        self: Arc<Self>,
        command: Command,
        named: Arc<Named>,
        call: impl FnOnce(&Arc<Driver>, &Command, &Arc<Named>) -> Answer<()> + Send + 'static,
    ) {
        thread::spawn(move || {
            let end = call(&self, &command, &named);
            named.state.send_modify(|state| state.work.end = Some(end));
        });
    }

    async fn work(&self, command: &Command, named: &Named, guard: &Guard) -> Answer<()> {
        let Api::Async(client) = &self.client else { unreachable!("blocking clients run blocking work") };
        last_step(client, command.text("key"), &steer(command, named, guard).await?).await
    }

    fn blocking_work(&self, command: &Command, named: &Named, guard: &Guard) -> Answer<()> {
        let (key, how) = (command.text("key"), self.wait(steer(command, named, guard))??);
        match &self.client {
            Api::Async(client) => self.wait(last_step(client, key, &how))?,
            Api::Blocking(client) => client.wait_for(async |client| last_step(client, key, &how).await),
        }
    }

    pub(super) fn nest(&self, keys: &[&str], named: &Named) -> Answer<()> {
        match (&self.client, keys) {
            (Api::Async(client), _) => self.unless_cancelled(named, nest(client, keys))?,
            (Api::Blocking(client), [key, rest @ ..]) => {
                Ok(client.fenced(*key, resource(key)).locked(|_| self.nest(rest, named))?)
            }
            (Api::Blocking(_), []) => self.unless_cancelled(named, std::future::pending()),
        }
    }

    pub(super) fn lead(self: Arc<Self>, command: Command, named: Arc<Named>) {
        let mut candidate =
            map!(&self.client, |it| it.session().lead(command.text("key"), command.text("value")));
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

    pub(super) fn wrap(self: &Arc<Self>, command: &Command, named: &Arc<Named>) -> Answer<()> {
        let key = command.text("key");
        let mut request = map!(&self.client, |it| it.fenced(key, resource(key)));
        if command.0["quarantine"] == true {
            request = map!(request, |it| it.quarantine());
        }
        Ok(match request {
            Api::Async(it) if command.0["future"] == true => {
                let (driver, command, own) = (self.clone(), Command(command.0.clone()), named.clone());
                self.unless_cancelled(
                    named,
                    it.locked_blocking(move |guard| driver.blocking_work(&command, &own, guard)),
                )?
            }
            Api::Async(it) => {
                self.unless_cancelled(named, it.locked(async |guard| self.work(command, named, guard).await))?
            }
            Api::Blocking(it) => it.locked(|guard| self.blocking_work(command, named, guard)),
        }?)
    }

    pub(super) fn job(&self, command: &Command, named: &Named) -> Answer<()> {
        let mut job = map!(&self.client, |it| it.job(command.text("key"), command.text("slot")));
        with!(job.max_hold(command.time("max_hold_ms")));
        let ran = match job {
            Api::Async(it) => {
                self.unless_cancelled(named, it.run(async |run| self.work(command, named, run).await))?
            }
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
