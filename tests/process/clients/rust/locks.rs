//! Locks, sets and single terms.

use std::sync::Arc;
use std::thread;
use std::time::Duration;

use palisade_client::{Guard, Leadership, Registration, SetGuard, blocking};
use serde_json::{Map, Value, json};
use tokio::task::JoinSet;

use super::{Answer, Api, Command, Driver, Failure, Holders, Named, drop_at};

pub(super) enum Held {
    Lock(Api<Arc<Guard>, Arc<blocking::Guard>>),
    Set(Api<SetGuard<Arc<Guard>>, blocking::SetGuard<Arc<blocking::Guard>>>),
    Term(Api<Box<Leadership>, Box<blocking::Leadership>>),
    Key(Api<Registration, blocking::Registration>),
}

impl Held {
    pub(super) fn guards(&self) -> Vec<&Guard> {
        match self {
            Held::Lock(Api::Async(it)) => vec![it],
            Held::Lock(Api::Blocking(it)) => vec![it],
            Held::Key(_) => Vec::new(),
            Held::Term(Api::Async(it)) => vec![it],
            Held::Term(Api::Blocking(it)) => vec![it],
            Held::Set(Api::Async(it)) => it.fences().filter_map(|fence| it.guard(fence.key())).collect(),
            Held::Set(Api::Blocking(it)) => it.fences().filter_map(|fence| it.guard(fence.key())).collect(),
        }
    }

    fn describe(&self) -> Value {
        let (guards, pair) =
            (self.guards(), |it: &&Guard| (it.fence().key().to_string(), it.fence().to_string().into()));
        json!({
            "fences": Map::from_iter(guards.iter().map(pair)),
            "fence": guards[0].fence().to_string(),
            "epoch": guards[0].fence().epoch().0.to_string(),
            "place": guards[0].place(),
        })
    }
}

pub(super) fn resource(key: &str) -> String {
    format!("test://{key}")
}

pub(super) fn validity(named: &Named) -> Value {
    let held = named.held.read().unwrap();
    let left = held.iter().flat_map(Held::guards).map(Guard::remaining).min().unwrap_or_default();
    json!({ "valid": !left.is_zero(), "remaining_ms": left.as_millis() as u64 })
}

pub(super) fn fence(named: &Named) -> Answer {
    let held = named.held.read().unwrap();
    let valid = held.as_ref().filter(|held| held.guards().into_iter().all(Guard::is_valid));
    valid.map(Held::describe).ok_or_else(|| Failure::new("lost", "the lock is not valid"))
}

impl Driver {
    pub(super) fn acquire(&self, command: &Command, named: &Arc<Named>) -> Answer {
        if let Api::Async(client) = &self.client {
            let keys = command.texts("keys").chain(command.0["key"].as_str()).map(|key| (key, resource(key)));
            self.rehearse(|| client.lock_all_fenced(keys).wait(Duration::from_millis(10)).acquire())?;
        }
        let held = match command.text("op") {
            "lock" => self.lock(command, named)?,
            "lock_all" => self.lock_all(command, named)?,
            _ => self.elect(command, named)?,
        };
        if let Some(how) = command.0["on_lost"].as_str() {
            self.on_lost(&held, how, named);
        }
        Ok(named.held.write().unwrap().insert(held).describe())
    }

    pub(super) fn register(&self, command: &Command, named: &Named) -> Answer<()> {
        let (key, value) = (command.text("key"), command.text("value"));
        let registration = match &self.client {
            Api::Async(it) => Api::Async(self.wait(it.register(key, value))??),
            Api::Blocking(it) => Api::Blocking(it.register(key, value)?),
        };
        *named.held.write().unwrap() = Some(Held::Key(registration));
        Ok(())
    }

    pub(super) fn unless_cancelled<T>(&self, named: &Named, call: impl Future<Output = T>) -> Answer<T> {
        self.wait(async {
            tokio::select! {
                biased;
                () = named.until(|it| it.is_cancelled.then_some(())) => Err(Failure::new("cancelled", "dropped")),
                value = call => Ok(value),
            }
        })?
    }

    /// A call that does not ask for re-entrance gets a holder that holds nothing.
    fn holders(&self, command: &Command) -> Holders {
        let caller = command.0["caller"].as_str().filter(|_| command.0["reentrant"] != false);
        caller
            .map(|it| self.callers.lock().unwrap().entry(it.to_owned()).or_default().clone())
            .unwrap_or_default()
    }

    fn lock(&self, command: &Command, named: &Named) -> Answer<Held> {
        let (key, holders) = (command.text("key"), self.holders(command));
        let mut request = map!(&self.client, |it| it.fenced(key, resource(key)));
        with!(request.wait(command.time("timeout_ms")));
        with!(request.max_hold(command.time("max_hold_ms")));
        with!(request.of(command.0["of"].as_u64().map(|places| places as u16)));
        if command.0["shared"] == true {
            request = map!(request, |it| it.shared());
        }
        if command.0["quarantine"] == true {
            request = map!(request, |it| it.quarantine());
        }
        let mut holders = holders.lock().unwrap();
        Ok(Held::Lock(match request {
            Api::Async(it) => {
                Api::Async(self.unless_cancelled(named, it.acquire_reentrant(&mut holders.0))??)
            }
            Api::Blocking(it) => Api::Blocking(it.acquire_reentrant(&mut holders.1)?),
        }))
    }

    fn lock_all(&self, command: &Command, named: &Named) -> Answer<Held> {
        let (common, holders) = (command.0["resource"].as_str(), self.holders(command));
        let locks =
            command.texts("keys").map(|key| (key, common.map_or_else(|| resource(key), str::to_owned)));
        let mut request = map!(&self.client, |it| it.lock_all_fenced(locks));
        with!(request.wait(command.time("timeout_ms")));
        with!(request.max_hold(command.time("max_hold_ms")));
        let mut holders = holders.lock().unwrap();
        Ok(Held::Set(match request {
            Api::Async(it) => {
                Api::Async(self.unless_cancelled(named, it.acquire_reentrant(&mut holders.0))??)
            }
            Api::Blocking(it) => Api::Blocking(it.acquire_reentrant(&mut holders.1)?),
        }))
    }

    fn elect(&self, command: &Command, named: &Named) -> Answer<Held> {
        let mut request = map!(self.session()?, |it| it.campaign(command.text("key"), command.text("value")));
        with!(request.max_hold(command.time("max_hold_ms")));
        Ok(Held::Term(match request {
            Api::Async(it) => Api::Async(Box::new(self.unless_cancelled(named, it.lead())??)),
            Api::Blocking(it) => Api::Blocking(Box::new(it.lead()?)),
        }))
    }

    fn on_lost(&self, held: &Held, how: &str, named: &Arc<Named>) {
        let (named, how) = (Arc::downgrade(named), how.to_owned());
        let mut has_ended = self.has_input_ended.subscribe();
        let callback = async move {
            named.upgrade().inspect(|named| named.tell());
            assert!(how != "fail", "this callback fails on purpose");
            let _ = has_ended.wait_for(|has_ended| *has_ended || how != "block").await;
        };
        let (runtime, lost) = (self.runtime.clone(), held.guards()[0].lost());
        match held {
            Held::Lock(Api::Blocking(guard)) => guard.on_lost(move |_| runtime.block_on(callback)),
            _ => drop(runtime.spawn(async move {
                lost.await;
                callback.await;
            })),
        }
    }

    pub(super) fn await_lost(&self, named: &Named) -> Answer<()> {
        let mut losses = JoinSet::new();
        for guard in named.held.read().unwrap().iter().flat_map(Held::guards) {
            losses.spawn_on(guard.lost(), &self.runtime);
        }
        self.wait(losses.join_next()).map(drop)
    }

    pub(super) fn set_note(&self, command: &Command, named: &Named) -> Answer<()> {
        match named.held.read().unwrap().as_ref() {
            Some(Held::Lock(lock)) => Ok(call!(self, lock, |it| it.set_note(command.text("value")))?),
            _ => Err(Failure::new("other", "the name is not a lock")),
        }
    }

    pub(super) fn release(&self, named: &Named) -> Answer<()> {
        let held = named.held.write().unwrap().take();
        held.map_or(Ok(()), |held| self.end(held))
    }

    fn end(&self, held: Held) -> Answer<()> {
        let point = self.drop_point().unwrap_or(u64::MAX);
        Ok(match held {
            Held::Lock(Api::Async(it)) => self.wait(drop_at(point, it.release_level()))?.unwrap_or(Ok(())),
            Held::Set(Api::Async(it)) => self.wait(drop_at(point, it.release()))?.unwrap_or(Ok(())),
            Held::Lock(Api::Blocking(it)) => it.release_level(),
            Held::Set(Api::Blocking(it)) => it.release(),
            Held::Key(registration) => call!(self, registration, |it| it.release()),
            Held::Term(term) => call!(self, term, |it| it.resign()),
        }?)
    }

    pub(super) fn contend(&self, command: &Command) -> Answer {
        let cycle = |_| self.lock(command, &Named::default()).and_then(|held| self.end(held));
        let results: Vec<Answer<()>> = thread::scope(|scope| {
            let caller = |_| scope.spawn(|| Vec::from_iter((0..command.count("calls")).map(cycle)));
            let callers = Vec::from_iter((0..command.count("callers")).map(caller));
            callers.into_iter().flat_map(|caller| caller.join().unwrap()).collect()
        });
        let count = |kind| results.iter().filter(|it| it.as_ref().err().map(|it| it.kind) == kind).count();
        Ok(
            json!({ "granted": count(None), "busy": count(Some("busy")), "unavailable": count(Some("unavailable")) }),
        )
    }
}
