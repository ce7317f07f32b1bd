//! The driver of the Rust library, async or blocking. It runs inside the test, with a thread for each command.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

/// Makes the same call in either API. The driver awaits the result of the async call.
macro_rules! call {
    ($driver:expr, $api:expr, |$it:pat_param| $call:expr) => {
        match $api {
            Api::Async($it) => $driver.wait($call)?,
            Api::Blocking($it) => $call,
        }
    };
}

/// Evaluates the same expression in either API.
macro_rules! map {
    ($api:expr, |$it:pat_param| $value:expr) => {
        match $api {
            Api::Async($it) => Api::Async($value),
            Api::Blocking($it) => Api::Blocking($value),
        }
    };
}

/// Calls a builder's method if the command has a value for it.
macro_rules! with {
    ($builder:ident . $method:ident($value:expr)) => {
        if let Some(value) = $value {
            $builder = map!($builder, |it| it.$method(value));
        }
    };
}

mod drops;
mod failure;
mod keys;
mod locks;
mod work;

use std::collections::HashMap;
use std::io::{BufRead, Write};
use std::sync::{Arc, Mutex, RwLock};
use std::thread;
use std::time::Duration;

use palisade_client::{Client, ClientConfig, Holder, Session, blocking};
use palisade_types::Rng;
use serde_json::{Value, json};
use tokio::runtime::{Builder, Handle};
use tokio::sync::{oneshot, watch};

pub(super) use drops::drop_at;
use failure::Failure;

type Answer<T = Value> = Result<T, Failure>;

#[derive(Clone)]
enum Api<A, B> {
    Async(A),
    Blocking(B),
}

struct Command(Value);

impl Command {
    fn text(&self, field: &str) -> &str {
        self.0[field].as_str().unwrap_or_default()
    }

    fn texts(&self, field: &str) -> impl Iterator<Item = &str> {
        self.0[field].as_array().into_iter().flatten().filter_map(Value::as_str)
    }

    fn count(&self, field: &str) -> usize {
        self.0[field].as_u64().unwrap_or_default() as usize
    }

    fn time(&self, field: &str) -> Option<Duration> {
        self.0[field].as_u64().map(Duration::from_millis)
    }
}

/// What a `name` stands for.
#[derive(Default)]
struct Named {
    held: RwLock<Option<locks::Held>>,
    state: watch::Sender<State>,
}

#[derive(Default)]
struct State {
    is_cancelled: bool,
    is_told: bool,
    work: work::Progress,
    stream: keys::Stream,
}

impl Named {
    async fn until<T>(&self, find: impl Fn(&State) -> Option<T>) -> T {
        find(&self.state.subscribe().wait_for(|state| find(state).is_some()).await.unwrap()).unwrap()
    }

    fn tell(&self) {
        self.state.send_modify(|state| state.is_told = true);
    }
}

type Holders = Arc<Mutex<(Holder, blocking::Holder)>>;

struct Driver {
    client: Api<Client, blocking::Client>,
    drops: Mutex<Option<Rng>>,
    names: Mutex<HashMap<String, Arc<Named>>>,
    callers: Mutex<HashMap<String, Holders>>,
    has_input_ended: watch::Sender<bool>,
    runtime: Handle,
    _keeps_runtime: oneshot::Sender<()>,
}

/// Answers the commands of tests/CLIENTS.md until the input ends.
pub(super) fn serve(
    is_blocking: bool,
    endpoints: Vec<String>,
    input: impl BufRead,
    output: impl Write + Send + 'static,
) {
    let mut commands = input
        .lines()
        .map_while(Result::ok)
        .map(|line| Command(serde_json::from_str(&line).unwrap()))
        .peekable();
    let Some(settings) = commands.peek() else { return };
    let (driver, output) =
        (Arc::new(Driver::new(is_blocking, endpoints, settings)), Arc::new(Mutex::new(output)));
    for command in commands {
        let (named, driver, output) = (driver.named(&command), driver.clone(), output.clone());
        thread::spawn(move || {
            let id = command.0["id"].clone();
            let mut answer = driver.run(command, named).unwrap_or_else(Failure::into_json);
            answer["id"] = id;
            // The test may have ended.
            let _ = output.lock().unwrap().write_all(format!("{answer}\n").as_bytes());
        });
    }
    driver.has_input_ended.send_replace(true);
    // This drops the guards, for which the close would wait.
    driver.names.lock().unwrap().clear();
    // The cluster may be gone, and the test must not wait for that.
    thread::spawn(move || driver.close());
}

impl Driver {
    fn new(is_blocking: bool, endpoints: Vec<String>, settings: &Command) -> Driver {
        let owned = Builder::new_current_thread().enable_all().build().unwrap();
        let (runtime, (_keeps_runtime, dropped)) = (owned.handle().clone(), oneshot::channel());
        thread::spawn(move || owned.block_on(dropped));
        let mut config = ClientConfig::new(endpoints);
        config.reads_environment = false;
        (config.ttl, config.owner) =
            (settings.time("ttl_ms"), settings.0["owner"].as_str().map(str::to_owned));
        config.close_grace = settings.time("close_grace_ms").unwrap_or(config.close_grace);
        let client = match is_blocking {
            true => Api::Blocking(blocking::Client::connect(config).unwrap()),
            false => Api::Async(runtime.block_on(async { Client::connect(config) }).unwrap()),
        };
        let (drops, names, callers, has_input_ended) = Default::default();
        Driver { client, drops, names, callers, has_input_ended, runtime, _keeps_runtime }
    }

    fn named(&self, command: &Command) -> Arc<Named> {
        let mut names = self.names.lock().unwrap();
        if let "lock" | "lock_all" | "elect" | "put" | "lead" | "wrap" | "nest" | "job" | "watch" | "follow" =
            command.text("op")
        {
            names.remove(command.text("name"));
        }
        names.entry(command.text("name").to_owned()).or_default().clone()
    }

    fn run(self: Arc<Self>, command: Command, named: Arc<Named>) -> Answer {
        match command.text("op") {
            "client" => {}
            "drop_calls" => *self.drops.lock().unwrap() = Some(Rng::new(command.count("seed") as u64)),
            "stall" => {
                _ =
                    self.wait(self.runtime.spawn(async move { thread::sleep(command.time("ms").unwrap()) }))?
            }
            "nest" => self.nest(&Vec::from_iter(command.texts("keys")), &named)?,
            "close" => self.close()?,
            "lock" | "lock_all" | "elect" => return self.acquire(&command, &named),
            "valid" => return Ok(locks::validity(&named)),
            "fence" => return locks::fence(&named),
            "await_lost" => self.await_lost(&named)?,
            "set_note" => self.set_note(&command, &named)?,
            "release" => self.release(&named)?,
            "contend" => return self.contend(&command),
            "lead" => self.lead(command, named),
            "wrap" => self.begin(command, named, Driver::wrap),
            "job" => self.begin(command, named, |it, command, named| it.job(command, named)),
            "led" => return self.led(&command, &named),
            "told" => self.wait(named.until(|state| state.is_told.then_some(())))?,
            "finish" => work::finish(&command, &named),
            "ended" => self.wait(work::ended(&named))??,
            "cancel" => self.wait(work::cancel(&named))?,
            "put" => self.register(&command, &named)?,
            "write" => return self.write(&command),
            "increment" => return self.increment(&command),
            "get" | "read" => return self.read(&command),
            "watch" | "follow" => self.begin(command, named, |it, command, named| it.watch(command, named)),
            "events" | "members" | "views" => return self.wait(keys::seen(&command, &named)),
            op => return Err(Failure::new("other", format!("unknown op {op}"))),
        }
        Ok(json!({}))
    }

    /// Blocks until the future is ready, or until the input has ended.
    fn wait<T>(&self, future: impl Future<Output = T>) -> Answer<T> {
        let mut has_ended = self.has_input_ended.subscribe();
        self.runtime.block_on(async {
            tokio::select! {
                biased;
                value = future => Ok(value),
                _ = has_ended.wait_for(|it| *it) => Err(Failure::new("cancelled", "the input has ended")),
            }
        })
    }

    fn session(&self) -> Answer<Api<Session, blocking::Session>> {
        Ok(match &self.client {
            Api::Async(it) => Api::Async(self.wait(it.default_session())??),
            Api::Blocking(it) => Api::Blocking(it.default_session()?),
        })
    }

    fn close(&self) -> Answer<()> {
        Ok(call!(self, &self.client, |it| it.close())?)
    }
}
