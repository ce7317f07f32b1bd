//! The cluster and the proxies that all cases share.

use std::collections::BTreeMap;
use std::process::Command;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, Weak};

use serde_json::{Value, json};

use super::alone::Alone;
use super::http::Request;
use super::meddler::locked;
use crate::support::asking::until_newest;
use crate::support::{CALM, Cluster, Permit, Process, half_the_host, until};

const DOCUMENT: &str = r#"allow = [
    { who = ["anonymous"], may = ["lock", "put", "read", "operate", "access"], keys = [""] },
    { who = ["token:narrow"], may = ["lock"], keys = ["narrow/"] },
]"#;

/// A `palisade proxy`, which can be started again at its address.
pub(super) struct Proxy {
    pub(super) address: String,
    command: Command,
    pub(super) process: Process,
}

impl Proxy {
    /// The command is `palisade` with the endpoints of a cluster.
    pub(super) fn start(mut command: Command, address: String) -> Proxy {
        let process = Process::start(command.args(["proxy", "--listen", &address]));
        Proxy { address, command, process }
    }

    pub(super) fn start_again(&mut self) {
        self.process = Process::start(&mut self.command);
    }

    /// Waits until the leader answers through it.
    pub(super) fn until_serving(&mut self) {
        let read = Request::new("/v1/locks/describe", json!({ "key": "any" }));
        until("a proxy serves", || {
            assert!(self.process.ended().is_none(), "{}", self.process.stderr());
            read.send(&self.address).ok().filter(|answer| answer.status == 200)
        });
    }
}

/// The answer to a request of the test's own, which is repeated while the cluster has no leader.
#[track_caller]
pub(super) fn post(proxy: &str, path: &str, body: Value) -> Value {
    let request = Request::new(path, body);
    let answer = until(path, || request.send(proxy).ok().filter(|answer| answer.status != 503));
    assert!(answer.status < 300, "{path} {}: {}", request.body, answer.body);
    answer.body
}

/// All pages of a list whose items are named by this field.
pub(super) fn list(proxy: &str, path: &str, name: &str) -> Vec<Value> {
    let mut items: Vec<Value> = Vec::new();
    loop {
        let page = post(proxy, path, json!({ "limit": 1000, "after": items.last().map(|item| &item[name]) }));
        items.extend_from_slice(page["items"].as_array().expect("items"));
        if page["more"] != true {
            return items;
        }
    }
}

pub(super) struct Stage {
    pub(super) shards: u32,
    /// Two proxies by TCP, and the address of one on a Unix socket.
    pub(super) proxies: Vec<String>,
    pub(super) socket: String,
    _running: Mutex<Vec<Proxy>>,
    cluster: Mutex<Cluster>,
    stranger: OnceLock<Mutex<Alone>>,
    _permit: Permit,
}

impl Stage {
    /// The one that other tests use at the moment, or a new one. It ends with its last user.
    pub(super) fn shared(shards: u32) -> Arc<Stage> {
        static STAGES: Mutex<BTreeMap<u32, Weak<Stage>>> = Mutex::new(BTreeMap::new());
        let mut places = locked(&STAGES);
        let place = places.entry(shards).or_default();
        let stage = place.upgrade().unwrap_or_else(|| Arc::new(Stage::start(shards, half_the_host())));
        *place = Arc::downgrade(&stage);
        stage
    }

    pub(super) fn start(shards: u32, permit: Permit) -> Stage {
        let mut cluster = Cluster::format_sharded(shards, &format!("{CALM}\ntokens = \"../tokens\""));
        std::fs::write(cluster.path("access.toml"), DOCUMENT).expect("a file");
        cluster.prints("palisade certs token narrow narrow > tokens");
        cluster.start_all();
        until_newest(&cluster, shards);
        cluster.prints("palisade limits set ttl-max=1h");
        cluster.prints("palisade access apply access.toml");
        let proxies = vec![cluster.endpoint(5), cluster.endpoint(6)];
        let socket = format!("unix:{}", cluster.path("proxy.sock").display());
        let start = |address: &String| Proxy::start(cluster.command([""; 0]), address.clone());
        let mut running: Vec<Proxy> = proxies.iter().chain([&socket]).map(start).collect();
        running.iter_mut().for_each(Proxy::until_serving);
        Stage {
            shards,
            proxies,
            socket,
            _running: Mutex::new(running),
            cluster: Mutex::new(cluster),
            stranger: OnceLock::new(),
            _permit: permit,
        }
    }

    /// The value of `PALISADE_URL` without a meddler.
    pub(super) fn urls(&self) -> String {
        self.proxies.iter().map(|proxy| format!("http://{proxy}")).collect::<Vec<_>>().join(",")
    }

    /// The HTTP address and the ID of another cluster, to which no client is meant to go.
    pub(super) fn stranger(&self) -> (String, String) {
        let stranger = locked(self.stranger.get_or_init(|| Mutex::new(Alone::start())));
        (stranger.http.clone(), stranger.cluster_id())
    }

    pub(super) fn cluster(&self) -> MutexGuard<'_, Cluster> {
        locked(&self.cluster)
    }
}
