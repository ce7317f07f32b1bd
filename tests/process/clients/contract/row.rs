//! What a scenario is given: clients of one flavour behind a relay, keys of its own, and direct access to the node.

use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use serde_json::{Value, json};

use super::relay::Relay;
use crate::clients::alone::Alone;
use crate::clients::driver::{Asked, Driver, Held};
use crate::clients::language::Language;
use crate::clients::meddler::{ACQUIRE, GET, Meddler, WRITE, locked};
use crate::clients::rust;
use crate::clients::scene::HOUR;
use crate::clients::stage::{list, post};
use crate::support::{Permit, one_cluster, until};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Flavour {
    PythonSync,
    PythonAio,
    Node,
    Go,
    Java,
    RustAsync,
    RustBlocking,
}

impl Flavour {
    /// `None` for Rust, whose driver is a part of the tests.
    pub(super) fn language(self) -> Option<Language> {
        match self {
            Flavour::PythonSync => Some(Language::PythonSync),
            Flavour::PythonAio => Some(Language::PythonAio),
            Flavour::Node => Some(Language::Node),
            Flavour::Go => Some(Language::Go),
            Flavour::Java => Some(Language::Java),
            Flavour::RustAsync | Flavour::RustBlocking => None,
        }
    }

    pub(super) fn play(self, scenario: impl FnOnce(&Row)) {
        if self.language().is_none_or(Language::is_ready) {
            scenario(&Row::at(Node::shared(), self));
        }
    }
}

struct Node {
    alone: Mutex<Alone>,
    _permit: Option<Permit>,
}

impl Node {
    /// The node that other scenarios use at the moment, or a new node. It ends with its last user.
    fn shared() -> Arc<Node> {
        static SHARED: Mutex<Weak<Node>> = Mutex::new(Weak::new());
        let mut place = locked(&SHARED);
        let node = place.upgrade().unwrap_or_else(|| Node::start(Some(one_cluster())));
        *place = Arc::downgrade(&node);
        node
    }

    fn start(permit: Option<Permit>) -> Arc<Node> {
        let alone = Alone::hidden();
        alone.allow_long_ttls();
        // The scenarios need the HTTP API to be serving too.
        Rival::at(&alone.http).set([("ready", "")]);
        Arc::new(Node { alone: Mutex::new(alone), _permit: permit })
    }
}

fn unique(kind: &str) -> String {
    static MADE: AtomicU64 = AtomicU64::new(0);
    format!("{kind}-{}", MADE.fetch_add(1, Ordering::Relaxed))
}

pub(super) struct Row {
    pub(super) flavour: Flavour,
    pub(super) relay: Relay,
    /// The node's HTTP address.
    pub(super) http: String,
    name: String,
    node: Arc<Node>,
}

impl Row {
    fn at(node: Arc<Node>, flavour: Flavour) -> Row {
        let http = locked(&node.alone).http.clone();
        let endpoint = locked(&node.alone).endpoint.to_string();
        let relay = Relay::start(if flavour.language().is_some() { http.clone() } else { endpoint });
        Row { flavour, relay, http, name: unique("row"), node }
    }

    /// For a scenario that changes the whole cluster.
    pub(super) fn at_its_own_node(&self) -> Row {
        Row::at(Node::start(None), self.flavour)
    }

    pub(super) fn behind_another_relay(&self) -> Row {
        Row::at(Arc::clone(&self.node), self.flavour)
    }

    /// For a scenario that runs against a time limit of the library. The scenario returns `None` if it has measured that
    /// the machine was too slow, and then begins again with new keys.
    pub(super) fn until_conclusive(&self, scenario: impl Fn(&Row) -> Option<()>) {
        until("a run that is fast enough", || scenario(&self.behind_another_relay()));
    }

    pub(super) fn key(&self, name: &str) -> String {
        format!("{}/{name}", self.name)
    }

    /// A client whose lease outlasts the scenario, however slow the machine is.
    pub(super) fn client(&self) -> Driver {
        self.client_with(HOUR)
    }

    pub(super) fn client_with(&self, ttl: Duration) -> Driver {
        self.client_with_options(ttl, json!({}))
    }

    pub(super) fn client_with_grace(&self, grace: Duration) -> Driver {
        self.client_with_options(HOUR, json!({ "close_grace_ms": grace.as_millis() as u64 }))
    }

    fn client_with_options(&self, ttl: Duration, options: Value) -> Driver {
        if let Some(language) = self.flavour.language() {
            return self.start(language.driver(), ttl, options);
        }
        let (is_blocking, endpoints) =
            (self.flavour == Flavour::RustBlocking, vec![self.relay.address.to_string()]);
        let serve = move |input, output| rust::serve(is_blocking, endpoints, input, output);
        Driver::on_thread(serve, &unique("client"), ttl, options)
    }

    fn start(&self, mut driver: Command, ttl: Duration, options: Value) -> Driver {
        driver.env("PALISADE_URL", format!("http://{}", self.relay.address));
        Driver::start_with(&mut driver, &unique("client"), ttl, options)
    }

    /// A client of the HTTP API with several addresses.
    pub(super) fn client_at(&self, relays: &[&Relay], ttl: Duration) -> Driver {
        let urls = Vec::from_iter(relays.iter().map(|relay| format!("http://{}", relay.address)));
        let mut driver = self.flavour.language().expect("a client of the HTTP API").driver();
        Driver::start(driver.env("PALISADE_URL", urls.join(",")), &unique("client"), ttl)
    }

    /// Kills a node that no other scenario uses, and starts it again afterwards.
    pub(super) fn without_node<T>(&self, during: impl FnOnce() -> T) -> T {
        locked(&self.node.alone).kill();
        let result = during();
        locked(&self.node.alone).restart();
        result
    }

    /// A client of the HTTP API that is behind a meddler instead of the relay.
    pub(super) fn meddled(&self, ttl: Duration) -> (Meddler, Driver) {
        let meddler = Meddler::start(&self.name, vec![self.http.clone()], 0);
        let mut driver = self.flavour.language().expect("a client of the HTTP API").driver();
        let client = Driver::start(driver.env("PALISADE_URL", meddler.url(0)), &unique("client"), ttl);
        (meddler, client)
    }

    pub(super) fn rival(&self) -> Rival {
        Rival::at(&self.http)
    }

    #[track_caller]
    pub(super) fn post(&self, path: &str, body: Value) -> Value {
        post(&self.http, path, body)
    }

    pub(super) fn describe(&self, key: &str) -> Value {
        self.post("/v1/locks/describe", json!({ "key": key }))
    }

    pub(super) fn is_held(&self, key: &str) -> bool {
        self.describe(key)["holding"] != 0
    }

    pub(super) fn until_free(&self, key: &str) {
        until(&format!("{key} is free"), || (!self.is_held(key)).then_some(()));
    }

    pub(super) fn until_waiting(&self, key: &str) {
        until(&format!("{key} has a waiter"), || (self.describe(key)["waiting"] != 0).then_some(()));
    }

    /// The state in which the newest run of a job has ended.
    pub(super) fn result_of(&self, key: &str) -> Value {
        let state = || self.post("/v1/jobs/runs", json!({ "key": key }))["items"][0]["state"].clone();
        until("the run ends", || Some(state()).filter(|state| state != "running"))
    }

    /// The command `wrap` for work that goes on when it is told to stop. Async Rust would drop ordinary work.
    pub(super) fn stubborn(&self, key: &str) -> Value {
        json!({ "key": key, "future": self.flavour == Flavour::RustAsync })
    }

    pub(super) fn metric(&self, name: &str) -> u64 {
        locked(&self.node.alone).metric(name)
    }

    pub(super) fn stored(&self, key: &str) -> Value {
        self.post(GET, json!({ "key": key }))["item"]["value"].take()
    }

    /// Runs a shell script that can use `palisade`.
    pub(super) fn operate(&self, script: &str) {
        locked(&self.node.alone).prints(script);
    }

    pub(super) fn evict(&self, client: &Driver) {
        let sessions = list(&self.http, "/v1/sessions/list", "session_id");
        for session in sessions.iter().filter(|session| session["owner"] == *client.owner) {
            self.operate(&format!("palisade evict {} --reason test", session["session_id"]));
        }
    }

    /// Evicts the client, and has it make a call, so that it learns of the loss before its next renewal.
    pub(super) fn lose(&self, client: &Driver) {
        self.evict(client);
        client.ask("write", json!({ "delete": [self.key("absent")] })).answer();
    }
}

/// A session of the test's own.
pub(super) struct Rival {
    http: String,
    session: Value,
    next_ticket: AtomicU64,
}

impl Rival {
    fn at(http: &str) -> Rival {
        let open = json!({ "ttl_ms": HOUR.as_millis() as u64, "owner": "rival" });
        let session = post(http, "/v1/sessions/open", open)["session"].take();
        Rival { http: http.to_owned(), session, next_ticket: AtomicU64::new(1) }
    }

    pub(super) fn send(&self, path: &str, mut body: Value) -> Value {
        body["session"] = self.session.clone();
        body["ticket"] = self.next_ticket.fetch_add(1, Ordering::Relaxed).into();
        post(&self.http, path, body)
    }

    pub(super) fn lock(&self, key: &str) -> Value {
        self.send(ACQUIRE, json!({ "key": key, "resource": format!("test://{key}") }))
    }

    /// Sets lasting keys in one write.
    pub(super) fn set(&self, pairs: impl IntoIterator<Item = (impl AsRef<str>, impl AsRef<str>)>) {
        let changes =
            pairs.into_iter().map(|(key, value)| json!({ "key": key.as_ref(), "value": value.as_ref() }));
        self.send(WRITE, json!({ "changes": changes.collect::<Value>() }));
    }

    pub(super) fn close(self) {
        post(&self.http, "/v1/sessions/close", json!({ "session": self.session }));
    }
}

impl Driver {
    /// Starts steered work, and waits until the work runs.
    #[track_caller]
    pub(super) fn begin(&self, op: &str, command: Value) -> Held<'_> {
        let work = self.ask(op, command).done();
        work.until_begun(1);
        work
    }
}

/// The commands for steered work and for watches.
impl<'a> Held<'a> {
    #[track_caller]
    pub(super) fn until_begun(&self, times: u32) {
        self.ask("led", json!({ "times": times })).done();
    }

    #[track_caller]
    pub(super) fn until_told(&self) {
        self.ask("told", json!({})).done();
    }

    #[track_caller]
    pub(super) fn finish(&self, how: &str) {
        self.ask("finish", json!({ "how": how })).done();
    }

    pub(super) fn ended(&self) -> Asked<'a> {
        self.ask("ended", json!({}))
    }

    #[track_caller]
    pub(super) fn events(&self, count: usize) -> Vec<Value> {
        let answer = self.ask("events", json!({ "count": count })).done().answer;
        answer["events"].as_array().cloned().unwrap_or_default()
    }
}

/// A field of a record, in which a number can be a string.
pub(super) fn text(field: &Value) -> String {
    field.as_str().map_or_else(|| field.to_string(), str::to_owned)
}
