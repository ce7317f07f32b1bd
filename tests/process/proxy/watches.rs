//! `/v1/watch` of real proxies before a real cluster.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use palisade_client::{ClusterVersion, Cursor};
use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::asking::{all_at, run};
use crate::support::{Cluster, PATIENCE, Process, http_threads, one_cluster, until};

pub(crate) struct Proxy {
    process: Process,
    address: String,
}

impl Proxy {
    pub(crate) fn start(cluster: &Cluster) -> Proxy {
        let mut process = cluster.spawn("palisade proxy --listen 127.0.0.1:0");
        let address = process.line().trim().strip_prefix("ready: ").expect("its address").to_owned();
        Proxy { process, address }
    }

    /// In HTTP/1.0 a body has no chunks.
    fn send(&self, line: &str, headers: &str, body: &str) -> Stream {
        let mut socket = TcpStream::connect(&self.address).expect("a connection");
        socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        let head = format!("{line} HTTP/1.0\r\nHost: localhost\r\n{headers}Content-Length: {}", body.len());
        socket.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).expect("sent");
        Stream { input: BufReader::new(socket), id: String::new() }
    }

    fn ask(&self, headers: &str, body: &Value) -> Stream {
        self.send("POST /v1/watch", headers, &body.to_string())
    }

    pub(crate) fn watch(&self, headers: &str, body: &Value) -> Stream {
        until("a watch that is served", || {
            let mut stream = self.ask(headers, body);
            match stream.status() {
                200 => Some(stream),
                // A busy machine may cost the cluster its leader.
                503 => None,
                _ => panic!("{}", stream.rest()),
            }
        })
    }

    pub(crate) fn refusal(&self, headers: &str, body: &Value) -> (u16, Value) {
        let mut stream = self.ask(headers, body);
        let status = stream.status();
        assert_ne!(status, 200, "{body}");
        (status, serde_json::from_str::<Value>(&stream.rest()).expect("a problem")["code"].take())
    }

    fn metric(&self, headers: &str, name: &str) -> u64 {
        let page = self.send("GET /metrics", headers, "").rest();
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok());
        value.unwrap_or_else(|| panic!("no {name} in {page}"))
    }
}

pub(crate) struct Stream {
    input: BufReader<TcpStream>,
    /// Of the last event that had one.
    id: String,
}

impl Stream {
    /// The lines up to an empty one.
    pub(crate) fn block(&mut self) -> Vec<String> {
        let lines = (&mut self.input).lines().map(|line| line.expect("a line"));
        lines.take_while(|line| !line.is_empty()).collect()
    }

    fn status(&mut self) -> u16 {
        self.block()[0].split(' ').nth(1).and_then(|status| status.parse().ok()).expect("a status")
    }

    fn rest(&mut self) -> String {
        let mut rest = String::new();
        self.input.read_to_string(&mut rest).expect("an end");
        rest
    }

    /// The data of the next event but `progress`, which must be of this kind.
    #[track_caller]
    fn next(&mut self, kind: &str) -> Value {
        loop {
            let block = self.block();
            let field = |name| block.iter().find_map(|line| line.strip_prefix(name));
            self.id = field("id: ").unwrap_or(&self.id).to_owned();
            if field("event: ") != Some("progress") {
                assert_eq!(field("event: "), Some(kind), "{block:?}");
                return serde_json::from_str(field("data: ").expect("data")).expect("JSON");
            }
        }
    }

    #[track_caller]
    fn lists_nothing(&mut self, why: &str) {
        assert_eq!(self.next("listing"), json!({ "why": why }));
        self.next("listed");
    }

    #[track_caller]
    fn sees_a_turn_at(&mut self, key: &str) {
        for what in ["granted", "released"] {
            let change = self.next("change");
            assert_eq!((&change["what"], &change["key"]), (&json!(what), &json!(key)));
        }
    }
}

fn watches_at_nodes(cluster: &Cluster) -> u64 {
    (1..=3).map(|node| cluster.metric(node, "palisade_watches")).sum()
}

#[test]
fn a_watch_lists_follows_and_goes_on_at_another_proxy_and_another_node() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    run(all_at(&cluster, ClusterVersion::NEWEST));
    let (mut first, second) = (Proxy::start(&cluster), Proxy::start(&cluster));
    let api = json!({ "prefix": "api/" });
    let mut early = first.watch("", &api);
    early.lists_nothing("asked");
    let member = cluster.spawn("palisade put --owner w --ttl 5m api/1 'a\n\nevent: b'");
    let put = early.next("change");
    assert_eq!((&put["what"], &put["value"]), (&json!("put"), &json!("a\n\nevent: b")));

    cluster.until_applied("");
    let mut stream = first.watch("", &api);
    stream.next("listing");
    let row = stream.next("row");
    let expected = json!({
        "what": "stands", "space": "ephemeral", "key": "api/1", "revision": row["revision"], "owner": "w",
        "session_id": put["session_id"], "value": put["value"], "created": put["revision"],
        "modified": put["revision"], "ending": false,
    });
    assert_eq!(row, expected);
    stream.next("listed");
    first.process.signal(Signal::TERM);
    assert_eq!((stream.next("error")["code"].take(), stream.rest()), (json!("unavailable"), String::new()));
    assert!(first.process.wait().success());

    cluster.prints("palisade lock --advisory other -- true; palisade lock --advisory api/2 -- true");
    let header = format!("Last-Event-ID: {}\r\n", stream.id);
    let mut streams = [
        second.watch("", &json!({ "prefix": "api/", "cursor": stream.id })),
        second.watch(&header, &json!({ "prefix": "api/", "cursor": early.id })),
    ];
    streams.iter_mut().for_each(|stream| stream.sees_a_turn_at("api/2"));
    drop(member);
    for node in 1..=3 {
        cluster.kill_and_restart(node);
        cluster.prints(&format!("palisade --timeout 60s lock --advisory api/n{node} -- true"));
        streams.iter_mut().for_each(|stream| stream.sees_a_turn_at(&format!("api/n{node}")));
    }

    let mut foreign: Cursor = stream.id.parse().expect("a cursor");
    foreign.cluster.0 ^= 1;
    let refusal = second.refusal("", &json!({ "prefix": "api/", "cursor": foreign.to_string() }));
    assert_eq!(refusal, (410, json!("cluster_reset")));
    for bad in [json!({}), json!({ "key": "a", "prefix": "" }), json!({ "key": "a", "cursor": "7" })] {
        assert_eq!(second.refusal("", &bad), (400, json!("bad_request")));
    }
    cluster.kill_all();
    assert_eq!(second.refusal("", &api), (503, json!("unavailable")));
}

#[test]
fn equal_watchers_are_one_watch_and_others_pass_the_limit_of_a_connection() {
    let _one = one_cluster();
    let cluster = Cluster::start_steady("watches_per_connection = 8");
    let proxy = Proxy::start(&cluster);
    cluster.prints("palisade lock --advisory other -- true");
    let mut equal: Vec<Stream> = (0..300).map(|_| proxy.ask("", &json!({ "prefix": "k" }))).collect();
    for stream in &mut equal {
        assert_eq!(stream.status(), 200);
        stream.lists_nothing("asked");
    }
    until("one watch for each thread", || (watches_at_nodes(&cluster) == http_threads()).then_some(()));
    let gauges =
        || ["watchers", "upstream_watches"].map(|name| proxy.metric("", &format!("palisade_proxy_{name}")));
    assert_eq!(gauges(), [300, http_threads()]);

    let mut others: Vec<Stream> =
        (0..30).map(|n| proxy.watch("", &json!({ "key": format!("k{n}") }))).collect();
    until("a watch for each", || (watches_at_nodes(&cluster) == 30 + http_threads()).then_some(()));
    cluster.prints("palisade lock --advisory k29 -- true");
    equal.iter_mut().for_each(|stream| stream.sees_a_turn_at("k29"));
    others[29].next("listing");
    assert_eq!(others[29].next("row")["what"], "free");
    others[29].next("listed");
    others[29].sees_a_turn_at("k29");
    drop((equal, others));
    until("no watch", || (watches_at_nodes(&cluster) == 0 && gauges() == [0, 0]).then_some(()));
}

#[test]
fn each_token_sees_what_it_may_and_a_right_that_is_taken_away_relists_or_ends() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_steady("tokens = \"../tokens\"\nadmins = [\"token:root\"]");
    cluster.prints("for name in root alice bob; do palisade certs token $name $name >> tokens; done");
    cluster.start_all();
    run(all_at(&cluster, ClusterVersion::NEWEST));
    let allow = |alice: &str| {
        let document = format!(
            r#"allow = [{{ who = ["token:root"], may = ["lock"], keys = [""] }},
                {{ who = ["token:bob"], may = ["read"], keys = ["k/b"] }},
                {{ who = ["token:alice"], may = ["read"], keys = [{alice}] }}]"#
        );
        std::fs::write(cluster.path("access.toml"), document).expect("a file");
        cluster.prints("palisade --token-file root access apply access.toml");
    };
    let lock =
        |key: &str| cluster.prints(&format!("palisade --token-file root lock --advisory {key} -- true"));
    let bearer = |name| {
        let token = std::fs::read_to_string(cluster.path(name)).expect("a token");
        format!("Authorization: Bearer {}\r\n", token.trim())
    };
    allow(r#""k/a", "k/c""#);
    let has_document = |node| cluster.ask(node, "/metrics").contains("not allowed");
    until("all nodes have the document", || (1..=3).all(has_document).then_some(()));
    let (proxy, all) = (Proxy::start(&cluster), json!({ "prefix": "k/" }));
    assert_eq!(proxy.refusal("", &all), (403, json!("not_allowed")));
    let mut alice = [(); 2].map(|()| proxy.watch(&bearer("alice"), &all));
    let mut bob = proxy.watch(&bearer("bob"), &all);
    alice.iter_mut().chain([&mut bob]).for_each(|stream| stream.lists_nothing("asked"));
    until("a watch for each token", || {
        (proxy.metric(&bearer("bob"), "palisade_proxy_upstream_watches") == 1 + http_threads().min(2))
            .then_some(())
    });
    lock("k/b1");
    lock("k/a1");
    bob.sees_a_turn_at("k/b1");
    alice.iter_mut().for_each(|stream| stream.sees_a_turn_at("k/a1"));

    allow(r#""k/c""#);
    lock("k/a2");
    alice.iter_mut().for_each(|stream| stream.lists_nothing("lagged"));
    allow(r#""elsewhere""#);
    lock("k/b2");
    for stream in &mut alice {
        assert_eq!(
            (stream.next("error")["code"].take(), stream.rest()),
            (json!("not_allowed"), String::new())
        );
    }
    bob.sees_a_turn_at("k/b2");
    cluster.until_applied("--token-file bob");
    assert_eq!(proxy.refusal(&bearer("alice"), &all), (403, json!("not_allowed")));
}

#[test]
fn a_linearizable_listing_has_every_write_that_was_confirmed_before() {
    let _one = one_cluster();
    let cluster = Cluster::start_sharded(2);
    crate::support::asking::until_newest(&cluster, 2);
    let proxy = Proxy::start(&cluster);
    run(async {
        let client = crate::storage::snapshots::client(cluster.endpoints());
        let session = client.session().open().await.expect("a session");
        // The prefixes cover both shards, and one.
        for (round, prefix) in ["", "{t}"].into_iter().cycle().take(20).enumerate() {
            let revision = session.write().set("{t}a", [round as u8]).commit().await.expect("a write");
            let mut stream = proxy.watch("", &json!({"prefix": prefix, "consistency": "linearizable"}));
            stream.next("listing");
            assert_eq!(stream.next("row")["modified"], revision.to_string());
            stream.next("listed");
        }
    });
    assert_eq!(proxy.refusal("", &json!({"prefix": "", "consistency": "new"})), (400, json!("bad_request")));
}
