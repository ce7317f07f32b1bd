//! What a case is given: clients of one language behind a meddler, keys of its own, and a view of the cluster that
//! passes by both.

use std::cell::Cell;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use serde_json::{Value, json};

use super::driver::Driver;
use super::language::Language;
use super::meddler::{ACQUIRE, Meddler, RELEASE};
use super::stage::{Stage, list, post};
use crate::support::{finish, until};

/// Whatever ends within a case under this TTL was not ended by silence.
pub(super) const HOUR: Duration = Duration::from_secs(3600);
/// For cases that wait for a renewal, or for the end of a lease.
pub(super) const SHORT: Duration = Duration::from_secs(6);

pub(super) fn play(language: Language, case: fn(&Scene)) {
    if language.is_ready() {
        case(&Scene::new(Some(language)));
    }
}

pub(super) struct Scene {
    language: Option<Language>,
    name: String,
    pub(super) meddler: Meddler,
    pub(super) stage: Arc<Stage>,
    clients: Cell<u32>,
}

impl Scene {
    /// Without a language it starts no drivers.
    pub(super) fn new(language: Option<Language>) -> Scene {
        static MADE: AtomicU64 = AtomicU64::new(0);
        let (stage, number) = (Stage::shared(), MADE.fetch_add(1, Ordering::Relaxed));
        let name = format!("scene-{number}");
        let meddler = Meddler::start(&name, stage.proxies.clone(), number);
        Scene { language, name, meddler, stage, clients: Cell::new(0) }
    }

    pub(super) fn key(&self, name: &str) -> String {
        format!("{}/{name}", self.name)
    }

    pub(super) fn client(&self, ttl: Duration) -> Driver {
        self.start(&mut self.driver(), ttl, false)
    }

    /// The command of a driver behind the meddler, for a case that changes its environment.
    pub(super) fn driver(&self) -> Command {
        let mut command = self.language.expect("a language").driver();
        command.env("PALISADE_URL", self.meddler.urls());
        command
    }

    pub(super) fn start(&self, driver: &mut Command, ttl: Duration, is_tied: bool) -> Driver {
        self.clients.set(self.clients.get() + 1);
        Driver::start(driver, &format!("{}-{}", self.name, self.clients.get()), ttl, is_tied)
    }

    /// A client whose session is open, so that its next request is the one that a case means.
    pub(super) fn client_in_session(&self, ttl: Duration) -> Driver {
        let client = self.client(ttl);
        client.lock(&self.key(&client.owner));
        client
    }

    pub(super) fn rival(&self) -> Rival<'_> {
        let opened =
            self.post("/v1/sessions/open", json!({ "ttl_ms": HOUR.as_millis() as u64, "owner": "rival" }));
        Rival { scene: self, session: opened["session"].clone(), tickets: Cell::new(0) }
    }

    #[track_caller]
    pub(super) fn post(&self, path: &str, body: Value) -> Value {
        post(&self.stage.proxies[0], path, body)
    }

    pub(super) fn describe(&self, key: &str) -> Value {
        self.post("/v1/locks/describe", json!({ "key": key }))
    }

    /// A listing shows what its node has applied, which may lack a write that was acknowledged a moment ago.
    pub(super) fn until_all_have_applied(&self) {
        let read = self.describe(&self.name);
        let revision: u64 = read["revision"].as_str().and_then(|text| text.parse().ok()).expect("a revision");
        let has_it = |node| self.stage.cluster().metric(node, "palisade_applied_index") >= revision;
        until("all nodes have applied it", || (1..=3).all(has_it).then_some(()));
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

    #[track_caller]
    pub(super) fn only_session_of(&self, client: &Driver) -> Value {
        let mut sessions = self.sessions_of(client);
        assert_eq!(sessions.len(), 1, "{sessions:?}");
        sessions.remove(0)
    }

    pub(super) fn force_release(&self, key: &str, epoch: u64) {
        self.operate(&["force-release", key, "--epoch", &epoch.to_string()]);
    }

    pub(super) fn evict(&self, client: &Driver) {
        self.operate(&["evict", self.only_session_of(client)["session_id"].as_str().expect("a name")]);
    }

    fn operate(&self, words: &[&str]) {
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

/// A session of the test's own, whose owner is `rival`.
pub(super) struct Rival<'a> {
    scene: &'a Scene,
    session: Value,
    tickets: Cell<u64>,
}

impl Rival<'_> {
    /// Sends a claim or a write, and returns its ticket.
    pub(super) fn send(&self, path: &str, mut body: Value) -> u64 {
        self.tickets.set(self.tickets.get() + 1);
        (body["session"], body["ticket"]) = (self.session.clone(), self.tickets.get().into());
        self.scene.post(path, body);
        self.tickets.get()
    }

    /// Takes the lock, or a place in its queue.
    pub(super) fn claim(&self, key: &str) -> u64 {
        self.send(ACQUIRE, json!({ "key": key, "resource": format!("test://{key}"), "wait_ms": 1 }))
    }

    pub(super) fn release(&self, ticket: u64) {
        self.scene.post(RELEASE, json!({ "session": self.session, "ticket": ticket }));
    }

    pub(super) fn put(&self, key: &str, value: &str) {
        self.send("/v1/keys/put", json!({ "key": key, "value": value }));
    }

    pub(super) fn delete(&self, key: &str) {
        self.send("/v1/keys/delete", json!({ "key": key }));
    }
}
