//! What a case is given: clients of one language behind a meddler, keys of its own, and a view of the cluster that
//! passes by both.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use palisade_types::{ShardId, shard_of};
use serde_json::{Value, json};

use super::crowd;
use super::driver::{Asked, Driver};
use super::http::Answer;
use super::language::Language;
use super::meddler::{ACQUIRE, CLUSTER_ID, Call, Meddler, RELEASE, Tally, WAIT, WRITE};
use super::stage::{Proxy, Stage, list, post};
use crate::support::{finish, until};

/// Whatever ends within a case under this TTL was not ended by silence.
pub(super) const HOUR: Duration = Duration::from_secs(3600);
/// For cases that wait for a renewal, or for the end of a lease.
pub(super) const SHORT: Duration = Duration::from_secs(6);

/// What a client of one shard may use: 7, and 4 for lists and shard lookups.
pub(super) const CONNECTIONS_MAX: usize = 11;

/// With `PALISADE_TEST_BATCHES` each client has a crowd, and the case fails unless its own calls were in batches. A
/// stall of the client can let a call slip through alone, so a case that passes without a batch is played again.
pub(super) fn play(language: Language, shards: u32, case: fn(&Scene)) {
    let (is_crowded, _stage) = (std::env::var_os("PALISADE_TEST_BATCHES").is_some(), Stage::shared(shards));
    let is_shown = (0..3).any(|_| {
        let mut scene = Scene::new(Some(language), shards);
        scene.is_crowded = is_crowded;
        case(&scene);
        let Tally { in_batches, alone } = scene.meddler.tally();
        eprintln!("calls of the case: {in_batches} in batches, {alone} alone");
        !is_crowded || in_batches > 0
    });
    assert!(is_shown, "no call of the case was in a batch");
}

/// The request whose answer brings a grant.
#[derive(Clone, Copy)]
pub(super) enum Source {
    Claim,
    SharedWait,
}

pub(super) struct Scene {
    language: Option<Language>,
    name: String,
    pub(super) meddler: Meddler,
    pub(super) stage: Arc<Stage>,
    clients: Cell<u32>,
    is_crowded: bool,
}

impl Scene {
    /// Without a language it starts no drivers.
    pub(super) fn new(language: Option<Language>, shards: u32) -> Scene {
        static MADE: AtomicU64 = AtomicU64::new(0);
        let (stage, number) = (Stage::shared(shards), MADE.fetch_add(1, Ordering::Relaxed));
        let name = format!("scene-{number}");
        let meddler = Meddler::start(&name, stage.proxies.clone(), number);
        Scene { language, name, meddler, stage, clients: Cell::new(0), is_crowded: false }
    }

    /// For an uncrowded case that runs against a time limit of the library. The case returns `None` if it has measured
    /// that the machine was too slow, and then begins again with new keys.
    pub(super) fn until_conclusive(&self, case: impl Fn(&Scene) -> Option<()>) {
        until("a run that is fast enough", || case(&Scene::new(self.language, self.stage.shards)));
    }

    pub(super) fn key(&self, name: &str) -> String {
        format!("{}/{name}", self.name)
    }

    /// A key of this name and a number, in this shard.
    pub(super) fn key_in(&self, shard: u32, name: &str) -> String {
        let mut keys = (0..).map(|number| self.key(&format!("{name}{number}")));
        keys.find(|key| shard_of(key, self.stage.shards) == ShardId(shard)).expect("a key")
    }

    /// A key in the shard of the key `k`, so that one session has both.
    pub(super) fn key_beside_k(&self, name: &str) -> String {
        self.key_in(shard_of(&self.key("k"), self.stage.shards).0, name)
    }

    pub(super) fn client(&self, ttl: Duration) -> Driver {
        self.start(&mut self.driver(), ttl)
    }

    /// A client with another value of `PALISADE_URL`.
    pub(super) fn client_at(&self, urls: &str, ttl: Duration) -> Driver {
        self.start(self.driver().env("PALISADE_URL", urls), ttl)
    }

    pub(super) fn tied_client(&self, socket: &str) -> Driver {
        self.start_with(self.driver().env("PALISADE_URL", socket), HOUR, json!({ "tied": true }))
    }

    /// The command of a driver behind the meddler, for a case that changes its environment.
    pub(super) fn driver(&self) -> Command {
        let mut command = self.language.expect("a language").driver();
        command.env("PALISADE_URL", self.meddler.urls());
        command
    }

    pub(super) fn start(&self, driver: &mut Command, ttl: Duration) -> Driver {
        self.start_with(driver, ttl, json!({}))
    }

    pub(super) fn start_with(&self, driver: &mut Command, ttl: Duration, options: Value) -> Driver {
        self.clients.set(self.clients.get() + 1);
        let mut client =
            Driver::start_with(driver, &format!("{}-{}", self.name, self.clients.get()), ttl, options);
        let port = format!(":{}", self.meddler.doors[0].port());
        let mut values = driver.get_envs().filter_map(|(_, value)| value?.to_str());
        if self.is_crowded && values.any(|urls| urls.contains(&port)) {
            crowd::surround(&mut client, &self.meddler, self.stage.shards);
        }
        client
    }

    /// A client whose session for the key `k` is open, so that its next claim is the one that a case means.
    pub(super) fn client_in_session(&self, ttl: Duration) -> Driver {
        let client = self.client(ttl);
        client.lock(&self.key_beside_k(&client.owner));
        client
    }

    /// Has the client wait for a free key. Returns the request that brings the grant, and the answer that it awaits.
    pub(super) fn catch_grant<'a>(
        &self,
        client: &'a Driver,
        key: &str,
        source: Source,
    ) -> (Asked<'a>, Call, Answer) {
        let rival = self.rival();
        let (path, ticket) = match source {
            Source::Claim => (ACQUIRE, None),
            Source::SharedWait => (WAIT, Some(rival.claim(key))),
        };
        let (_short, trap) = (self.meddler.shorten_claims(), self.meddler.trap(path));
        let asked = client.wait_for(key);
        let mut call = trap.next();
        drop(trap);
        ticket.into_iter().for_each(|ticket| rival.release(ticket));
        let answer = call.forward();
        assert_eq!(answer.grant()["state"], "granted", "{}", answer.body);
        (asked, call, answer)
    }

    /// A proxy that the case may stop.
    pub(super) fn proxy(&self, address: String) -> Proxy {
        let mut proxy = Proxy::start(self.stage.cluster().command([""; 0]), address);
        proxy.until_serving();
        proxy
    }

    pub(super) fn rival(&self) -> Rival<'_> {
        Rival { scene: self, sessions: RefCell::default() }
    }

    #[track_caller]
    pub(super) fn post(&self, path: &str, body: Value) -> Value {
        post(&self.stage.proxies[0], path, body)
    }

    pub(super) fn cluster_id(&self) -> String {
        self.post(CLUSTER_ID, json!({}))["cluster"].as_str().expect("an ID").to_owned()
    }

    /// Closes the session in which a client has claimed this key. The client is not told.
    pub(super) fn close_session_of(&self, key: &str) {
        let session = &self.meddler.claim_of(key).expect("a claim")["session"];
        self.post("/v1/sessions/close", json!({ "session": session }));
    }

    pub(super) fn describe(&self, key: &str) -> Value {
        self.post("/v1/locks/describe", json!({ "key": key }))
    }

    /// A listing shows what its node has applied, which may lack a write that was acknowledged a moment ago.
    pub(super) fn until_all_have_applied(&self) {
        for shard in 0..self.stage.shards {
            let revision = |at: &str, consistency: &str| {
                let list = json!({ "shards": [shard], "limit": 1, "consistency": consistency });
                let read = post(at, "/v1/locks/list", list);
                read["revision"].as_str().and_then(|text| text.parse::<u64>().ok()).expect("a revision")
            };
            let newest = revision(&self.stage.proxies[0], "linearizable");
            let administration = |node| format!("127.0.0.1:{}", self.stage.cluster().port(node) + 100);
            let has_it = |node| revision(&administration(node), "stale") >= newest;
            until("all nodes have applied it", || (1..=3).all(has_it).then_some(()));
        }
    }

    /// Waits until so many hold the key, and so many wait for it.
    pub(super) fn until_claims(&self, key: &str, holding: u32, waiting: u32) {
        until(&format!("{holding} hold {key} and {waiting} wait"), || {
            Some(self.describe(key)).filter(|seen| seen["holding"] == holding && seen["waiting"] == waiting)
        });
    }

    pub(super) fn until_held_by(&self, key: &str, owner: &str) {
        until(&format!("{owner} holds {key}"), || {
            (self.describe(key)["holders"][0]["owner"] == owner).then_some(())
        });
    }

    pub(super) fn sessions_of(&self, client: &Driver) -> Vec<Value> {
        let mut sessions = list(&self.stage.proxies[0], "/v1/sessions/list", "session_id");
        sessions.retain(|session| session["owner"] == *client.owner);
        sessions
    }

    /// Its session in the lowest shard, with the counts of all its sessions. No shard may have two.
    #[track_caller]
    pub(super) fn only_session_of(&self, client: &Driver) -> Value {
        let all = self.sessions_of(client);
        let shards: BTreeSet<_> =
            all.iter().map(|one| one["session_id"].as_str()?.split('-').next()).collect();
        assert_eq!(all.len(), shards.len().max(1), "{all:?}");
        let mut sum = all[0].clone();
        for count in ["held", "waiting", "values"] {
            sum[count] = all.iter().filter_map(|one| one[count].as_u64()).sum::<u64>().into();
        }
        sum
    }

    pub(super) fn force_release(&self, key: &str, epoch: u64) {
        self.operate(&["force-release", key, "--epoch", &epoch.to_string()]);
    }

    pub(super) fn evict(&self, client: &Driver) {
        self.operate(&["evict", self.only_session_of(client)["session_id"].as_str().expect("a name")]);
    }

    pub(super) fn operate(&self, words: &[&str]) {
        let mut command = self.stage.cluster().command(words);
        let end = finish(command.args(["--reason", "a test"]));
        assert_eq!(end.code, Some(0), "{}", end.stderr);
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.meddler.story("/"));
        }
    }
}

/// Sessions of the test's own, whose owner is `rival`.
pub(super) struct Rival<'a> {
    scene: &'a Scene,
    /// One in each shard that it has used, with its last ticket.
    sessions: RefCell<BTreeMap<ShardId, (Value, u64)>>,
}

impl Rival<'_> {
    /// Sends a claim or a write, and returns its session and ticket.
    pub(super) fn send(&self, path: &str, mut body: Value) -> Value {
        let key = body["key"].as_str().or(body["changes"][0]["key"].as_str()).expect("a key");
        let mut sessions = self.sessions.borrow_mut();
        let (session, ticket) = sessions.entry(shard_of(key, self.scene.stage.shards)).or_insert_with(|| {
            let open = json!({ "ttl_ms": HOUR.as_millis() as u64, "owner": "rival", "key": key });
            (self.scene.post("/v1/sessions/open", open)["session"].clone(), 0)
        });
        *ticket += 1;
        (body["session"], body["ticket"]) = (session.clone(), (*ticket).into());
        self.scene.post(path, body);
        json!({ "session": session, "ticket": ticket })
    }

    /// Takes the lock, or a place in its queue.
    pub(super) fn claim(&self, key: &str) -> Value {
        self.send(ACQUIRE, json!({ "key": key, "resource": format!("test://{key}"), "wait_ms": 1 }))
    }

    pub(super) fn release(&self, ticket: Value) {
        self.scene.post(RELEASE, ticket);
    }

    pub(super) fn put(&self, key: &str, value: &str) {
        self.send("/v1/keys/put", json!({ "key": key, "value": value }));
    }

    /// Sets or deletes a lasting key.
    pub(super) fn change(&self, change: Value) {
        self.send(WRITE, json!({ "changes": [change] }));
    }

    pub(super) fn delete(&self, key: &str) {
        self.send("/v1/keys/delete", json!({ "key": key }));
    }
}
