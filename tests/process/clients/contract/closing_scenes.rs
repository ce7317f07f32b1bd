//! What a close of the Rust client records for each kind of job beside each kind of other work. A record is *right* if
//! the slot is done exactly if all steps ran, and no attempt is used. The other libraries have these scenes in their
//! own tests.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::thread::{self, Scope};
use std::time::{Duration, Instant};

use palisade_client::blocking::Client;
use palisade_client::{CallError, ClientConfig, Guard, Once, Selector};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::watch;

use crate::clients::alone::Alone;
use crate::support::{PATIENCE, one_cluster};

/// The default grace, within which the short jobs end.
const GRACE: Duration = Duration::from_secs(5);
/// The work of one step of a long job.
const STEP_TIME: Duration = Duration::from_millis(300);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Api {
    Blocking,
    Async,
    /// The job blocks, and so survives the close that drops the other work.
    Mixed,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Job {
    Blind,
    OwnSignal,
    FollowsOther,
    SkipsErrors,
    /// Takes locks until one fails.
    Long,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Other {
    Leader,
    Block,
    Watch,
    Waiter,
    Worker,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    Right,
    RanTwice,
    FalselyDone,
    UsedAnAttempt,
    /// The job finished its steps after the grace, or the close gave up. A slow machine can cause both.
    Late,
}

#[derive(Clone, Copy, Debug)]
struct Scene {
    api: Api,
    job: Job,
    other: Other,
    is_job_older: bool,
}

impl Scene {
    fn all(api: Api) -> impl Iterator<Item = Scene> {
        let jobs = [Job::Blind, Job::OwnSignal, Job::FollowsOther, Job::SkipsErrors, Job::Long];
        let others = [Other::Leader, Other::Block, Other::Watch, Other::Waiter, Other::Worker];
        jobs.into_iter().flat_map(move |job| others.map(|other| (job, other))).flat_map(
            move |(job, other)| [false, true].map(|is_job_older| Scene { api, job, other, is_job_older }),
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    OtherBegan,
    JobBegan,
    CloseBegan,
    OtherEnded,
    AllStepsRan,
    JobEnded,
    Closed,
}

/// One performance of a scene.
struct Play<'a> {
    scene: Scene,
    key: String,
    client: Client,
    rival: &'a Client,
    runtime: &'a Runtime,
    events: watch::Sender<Vec<Event>>,
}

fn connect(endpoint: &str) -> Client {
    let mut config = ClientConfig::new([endpoint]);
    (config.ttl, config.call_timeout) = (Some(Duration::from_secs(300)), PATIENCE);
    Client::connect(config).unwrap()
}

fn as_async(client: &Client) -> palisade_client::Client {
    client.wait_for(async |client| client.clone())
}

impl<'a> Play<'a> {
    fn new(scene: Scene, key: String, endpoint: &str, rival: &'a Client, runtime: &'a Runtime) -> Play<'a> {
        Play { scene, key, client: connect(endpoint), rival, runtime, events: watch::Sender::default() }
    }

    fn tell(&self, event: Event) {
        self.events.send_modify(|events| events.push(event));
    }

    fn has(&self, event: Event) -> bool {
        self.events.borrow().contains(&event)
    }

    async fn until(&self, event: Event) {
        let mut events = self.events.subscribe();
        let seen = tokio::time::timeout(PATIENCE, events.wait_for(|events| events.contains(&event))).await;
        assert!(seen.is_ok(), "no {event:?} in {:?}", self.scene);
    }

    fn wait<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    async fn hold(&self, guard: &Guard) -> Result<(), ()> {
        self.tell(Event::OtherBegan);
        match self.scene.other {
            Other::Worker if self.has(Event::CloseBegan) => tokio::time::sleep(STEP_TIME).await,
            Other::Worker => self.until(Event::CloseBegan).await,
            _ => drop(guard.lost().await),
        }
        Ok(())
    }

    fn hold_lock(&self, key: &str) -> bool {
        let events = self.events.clone();
        let tell = move |_| events.send_modify(|events| events.push(Event::OtherBegan));
        if self.scene.api == Api::Blocking {
            return self.client.advisory(key).on_queued(tell).locked(|it| self.wait(self.hold(it))).is_ok();
        }
        let request = as_async(&self.client).advisory(key).on_queued(tell);
        self.wait(request.locked(async |it| self.hold(it).await)).is_ok()
    }

    async fn watch(&self, client: &palisade_client::Client, key: &str) {
        let mut watch = client.watch(Selector::prefix(key).unwrap()).start();
        watch.started().await.unwrap();
        self.tell(Event::OtherBegan);
        // A close does not end a watch.
        tokio::select! {
            () = async { while watch.next().await.is_ok() {} } => {}
            () = self.until(Event::Closed) => {}
        }
    }

    fn run_other(&self) {
        let (client, key) = (as_async(&self.client), &format!("{}/other", self.key));
        let _busy = (self.scene.other == Other::Waiter).then(|| self.rival.advisory(key).acquire().unwrap());
        match self.scene.other {
            Other::Leader if self.scene.api == Api::Blocking => {
                self.client.session().lead(key, "v").run(|it| self.wait(self.hold(it))).unwrap();
            }
            Other::Leader => {
                self.wait(client.session().lead(key, "v").run(async |it| self.hold(it).await)).unwrap()
            }
            Other::Watch => self.wait(self.watch(&client, key)),
            Other::Block | Other::Waiter | Other::Worker => while self.hold_lock(key) {},
        }
        self.tell(Event::OtherEnded);
    }

    async fn steps(&self, client: &palisade_client::Client, run: &Guard) -> Result<(), ()> {
        self.tell(Event::JobBegan);
        self.until(Event::CloseBegan).await;
        let item = format!("{}/item", self.key);
        let lock = async || client.advisory(&item).locked(async |_| Ok::<_, ()>(())).await.map_err(drop);
        let mut is_whole = true;
        for _ in 0..4 {
            // A round trip lets the other work react to the close.
            client.describe(&item).await.unwrap();
            is_whole &= match self.scene.job {
                Job::Blind => true,
                Job::OwnSignal => run.is_valid(),
                Job::FollowsOther => !self.has(Event::OtherEnded),
                Job::SkipsErrors => lock().await.is_ok(),
                Job::Long => loop {
                    lock().await?;
                    tokio::time::sleep(STEP_TIME).await;
                },
            };
        }
        if is_whole {
            self.tell(Event::AllStepsRan);
        }
        Ok(())
    }

    fn run_job(&self) {
        let client = as_async(&self.client);
        drop(match self.scene.api {
            Api::Async => self.wait(client.once(&self.key, "a", async |run| self.steps(&client, run).await)),
            _ => self.client.once(&self.key, "a", |run| self.wait(self.steps(&client, run))),
        });
        self.tell(Event::JobEnded);
    }

    /// Starts the job and the other work, and closes the client. Returns whether the job ended in time.
    fn deploy<'s>(&'s self, scope: &'s Scope<'s, '_>) -> bool {
        let mut starts =
            [(Play::run_other as fn(&Self), Event::OtherBegan), (Play::run_job, Event::JobBegan)];
        starts.rotate_left(self.scene.is_job_older.into());
        for (work, began) in starts {
            scope.spawn(move || work(self));
            self.wait(self.until(began));
        }
        let (began, close) = (Instant::now(), scope.spawn(|| self.client.close()));
        self.tell(Event::CloseBegan);
        self.wait(self.until(Event::JobEnded));
        // Steps that finish after the signal do not count, even if they all ran.
        let is_in_time = !self.has(Event::AllStepsRan) || began.elapsed() < GRACE;
        let has_given_up = matches!(close.join().unwrap(), Err(CallError::StillRunning { .. }));
        self.tell(Event::Closed);
        is_in_time && !has_given_up
    }

    fn outcome(&self) -> Outcome {
        if !thread::scope(|scope| self.deploy(scope)) {
            return Outcome::Late;
        }
        match (self.rival.job(&self.key, "a").tries(1).run(|_| Ok::<_, ()>(())), self.has(Event::AllStepsRan))
        {
            (Ok(Once::Ran(())), true) => Outcome::RanTwice,
            (Ok(Once::AlreadyDone(_)), false) => Outcome::FalselyDone,
            (Ok(_), _) => Outcome::Right,
            (Err(_), _) => Outcome::UsedAnAttempt,
        }
    }
}

fn check_all_scenes(api: Api) {
    let (_permit, node) = (one_cluster(), Alone::start());
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();
    let endpoint = node.endpoint.to_string();
    let rival = connect(&endpoint);
    let play = &|number: usize, scene| {
        let plays =
            (0..3).map(|round| Play::new(scene, format!("{number}-{round}"), &endpoint, &rival, &runtime));
        (scene, plays.map(|play| play.outcome()).find(|it| *it != Outcome::Late).unwrap_or(Outcome::Late))
    };
    let mut results = thread::scope(|scope| {
        let scenes = Scene::all(api).enumerate();
        let running = Vec::from_iter(scenes.map(|(number, scene)| scope.spawn(move || play(number, scene))));
        Vec::from_iter(running.into_iter().map(|scene| scene.join().unwrap()))
    });
    results.retain(|(_, outcome)| *outcome != Outcome::Right);
    assert!(results.is_empty(), "{results:#?}");
}

#[test]
fn a_close_records_what_blocking_jobs_did_beside_blocking_work() {
    check_all_scenes(Api::Blocking);
}

#[test]
fn a_close_records_what_blocking_jobs_did_beside_async_work() {
    check_all_scenes(Api::Mixed);
}

#[test]
fn a_close_records_what_async_jobs_did() {
    check_all_scenes(Api::Async);
}
