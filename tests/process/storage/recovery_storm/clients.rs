//! The clients of the storm. None is pinned to a cluster ID, and each tries again after any error.

use std::sync::atomic::{AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use palisade_client::{Client, ClientConfig, Session};
use palisade_types::{Rng, shard_of};
use tokio::sync::oneshot;

use super::plan::{pick, shuffled};
use super::resource::{Kind, Resource, Told};
use crate::support::asking::run;

/// Short, because a restore waits this long.
pub(super) const TTL: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Role {
    /// Takes a lock briefly and writes, again and again in one session.
    Worker,
    /// Holds another lock for seconds.
    Keeper,
    /// Tries either lock with a new client each time, so it uses whichever cluster answers at its endpoints.
    CronJob,
}

/// Clients that run until this is dropped. After that, none of them uses a lock.
pub(super) struct Clients {
    stop: Option<oneshot::Sender<()>>,
    thread: Option<JoinHandle<()>>,
}

impl Clients {
    /// Starts a client of each role in each shard.
    pub(super) fn start(
        roles: &[Role],
        endpoints: [String; 3],
        shards: u32,
        resource: &Resource,
        random: &mut Rng,
    ) -> Clients {
        let mut users = Vec::new();
        for shard in 0..shards {
            let mut tags = (0..).map(|n| format!("{{{n}}}"));
            let tag = tags.find(|tag| shard_of(tag, shards).0 == shard).expect("a tag in each shard");
            users.extend(roles.iter().map(|&role| User {
                role,
                tag: tag.clone(),
                endpoints: endpoints.clone(),
                resource: resource.clone(),
                random: random.fork(),
            }));
        }
        let (stop, stopped) = oneshot::channel();
        let thread = std::thread::spawn(|| {
            run(async {
                let tasks = tokio::task::JoinSet::from_iter(users.into_iter().map(User::live));
                let _ = stopped.await;
                drop(tasks);
            });
        });
        Clients { stop: Some(stop), thread: Some(thread) }
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.stop = None;
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

/// A number for a holder or an entry, which no other has.
fn unique() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(0);
    NEXT.fetch_add(1, Ordering::Relaxed)
}

struct User {
    role: Role,
    /// The prefix of its keys, which puts them in one shard.
    tag: String,
    endpoints: [String; 3],
    resource: Resource,
    random: Rng,
}

impl User {
    async fn live(mut self) {
        let mut client = self.connect();
        loop {
            let holder = format!("{:?}-{}", self.role, unique());
            if let Ok(session) = client.session().owner(&holder).ttl(TTL).near(&self.tag).open().await {
                while self.round(&client, &session, &holder).await.is_some() && self.role != Role::CronJob {
                    self.pause(100, 400).await;
                }
                let _ = session.close().await;
            }
            self.pause(100, 400).await;
            if self.role == Role::CronJob {
                self.pause(0, 1_000).await;
                client = self.connect();
            }
        }
    }

    fn connect(&mut self) -> Client {
        let mut config = ClientConfig::new(shuffled(self.endpoints.clone(), &mut self.random));
        config.call_timeout = TTL;
        Client::connect(config).expect("a client")
    }

    /// Keeps the storm mostly idle.
    async fn pause(&mut self, least_ms: u64, most_ms: u64) {
        tokio::time::sleep(Duration::from_millis(self.random.between(least_ms, most_ms))).await;
    }

    /// Takes a lock, uses it and releases it. Returns `None` if the session should not be used any more.
    async fn round(&mut self, client: &Client, session: &Session, holder: &str) -> Option<()> {
        let name = match self.role {
            Role::Worker => "busy",
            Role::Keeper => "kept",
            Role::CronJob => pick(&["busy", "kept"], &mut self.random),
        };
        let told = |kind, key: &str, number, asked| {
            let known = client.known_cluster();
            let cluster = known.map(|it| format!("{:.8} at {}", it.id.to_string(), it.addresses.join(",")));
            let (key, holder) = (key.to_owned(), holder.to_owned());
            Told { kind, key, number, cluster: cluster.unwrap_or_default(), holder, asked }
        };
        let (key, asked) = (format!("{}/{name}", self.tag), Instant::now());
        let wait = if self.role == Role::CronJob { TTL / 10 } else { TTL };
        let guard = session.fenced(&key, "storm").wait(wait).acquire().await.ok()?;
        let position = self.resource.record(told(Kind::Grant, &key, guard.fence().epoch().0, asked));
        let looks = if self.role == Role::Keeper { self.random.between(10, 150) } else { 0 };
        for _ in 0..looks {
            self.pause(50, 50).await;
            let at = Instant::now();
            guard.is_valid().then(|| self.resource.still_held(position, at))?;
        }
        let (key, entry) = (format!("{}/state", self.tag), format!("{}/entry/{}", self.tag, unique()));
        let asked = Instant::now();
        let revision = guard.write().set(&key, holder).set(&entry, holder).commit().await.ok()?;
        self.resource.record(told(Kind::Write { entry }, &key, revision.0, asked));
        guard.release().await.ok()
    }
}
