//! Watches, observers and the audit of four shards.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use palisade_client::blocking::{Client, Session, Watch};
use palisade_client::{AuditCursor, ClientConfig, Cursor, Selector, ShardId, WatchItem, shard_of};
use serde_json::{Value, json};

use crate::proxy::watches::{Proxy, Stream};
use crate::support::{Cluster, PATIENCE, Process, finish, one_cluster, until};

const SHARDS: u32 = 4;
/// More events than a node keeps here.
const FLOOD: usize = 150;

fn start() -> (Cluster, Client, Session) {
    let mut cluster = Cluster::format_sharded(SHARDS, "watch_history = 64");
    cluster.start_all();
    let mut config = ClientConfig::new(cluster.endpoints());
    config.call_timeout = PATIENCE;
    let client = Client::connect(config).expect("a client");
    let session = client.session().ttl(Duration::from_secs(120)).open().expect("a session");
    (cluster, client, session)
}

fn key_in(shard: u32, prefix: &str) -> String {
    let mut keys = (0..).map(|n| format!("{prefix}{n}"));
    keys.find(|key| shard_of(key, SHARDS) == ShardId(shard)).expect("a key")
}

fn flood(session: &Session, shard: u32) {
    let key = key_in(shard, "flood/");
    (0..FLOOD).for_each(|n| session.put(&key, n.to_string()).expect("a put"));
}

fn objects(lines: &str) -> Vec<Value> {
    lines.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect()
}

enum Source {
    Rust(Watch),
    Command(Process),
    Http(Stream),
}

impl Source {
    fn all(cluster: &Cluster, client: &Client, proxy: &Proxy, from: Option<&str>) -> [Source; 3] {
        let request = client.watch(Selector::prefix("w/").expect("a name"));
        let request =
            from.into_iter().fold(request, |watch, from| watch.after(from.parse().expect("a cursor")));
        let option = from.map(|from| format!("--from {from}")).unwrap_or_default();
        [
            Source::Rust(request.start()),
            Source::Command(cluster.spawn(&format!("palisade --json --timeout 60s watch w/ {option}"))),
            Source::Http(proxy.watch("", &json!({ "prefix": "w/", "cursor": from }))),
        ]
    }

    /// The next item, as the command prints it.
    fn next(&mut self) -> Value {
        match self {
            Source::Command(process) => objects(&process.line()).remove(0),
            Source::Http(stream) => {
                let block = stream.block();
                let field = |name| block.iter().find_map(|line| line.strip_prefix(name));
                let mut data = objects(field("data: ").expect("data")).remove(0);
                data["what"] = data["what"].as_str().or(field("event: ")).into();
                data["cursor"] = field("id: ").into();
                data
            }
            Source::Rust(watch) => {
                let (event, cursor) = match watch.next_within(PATIENCE).expect("a watch").expect("an item") {
                    WatchItem::Listing(why) => return json!({ "what": "listing", "why": why.word() }),
                    WatchItem::Listed { cursor } => {
                        return json!({ "what": "listed", "cursor": cursor.to_string() });
                    }
                    WatchItem::Progress { cursor } => {
                        return json!({ "what": "progress", "cursor": cursor.to_string() });
                    }
                    WatchItem::Row(event) => (event, None),
                    WatchItem::Change { event, cursor, .. } => {
                        (event, cursor.map(|cursor| cursor.to_string()))
                    }
                };
                let value = event.what.value().map(|value| String::from_utf8_lossy(value));
                json!({ "what": event.what.word(), "key": event.key.as_deref(), "value": value, "cursor": cursor })
            }
        }
    }
}

/// What an application knows.
#[derive(Default)]
struct View {
    values: BTreeMap<String, String>,
    cursor: Option<String>,
    whys: Vec<String>,
    changes: usize,
}

impl View {
    fn follow(&mut self, source: &mut Source, until: &BTreeMap<String, String>) {
        let end = Instant::now() + PATIENCE;
        while self.cursor.is_none() || self.values != *until {
            assert!(Instant::now() < end, "{:?} does not become {until:?}", self.values);
            let item = source.next();
            let text = |field: &str| item[field].as_str().unwrap_or_default().to_owned();
            match text("what").as_str() {
                "listing" => {
                    (self.values, self.cursor) = Default::default();
                    self.whys.push(text("why"));
                }
                "stands" => assert_eq!(self.values.insert(text("key"), text("value")), None),
                "put" => drop(self.values.insert(text("key"), text("value"))),
                "deleted" => assert!(self.values.remove(&text("key")).is_some()),
                what => assert!(["listed", "progress"].contains(&what), "{item}"),
            }
            self.changes += usize::from(item["what"] == "put");
            if let Some(cursor) = item["cursor"].as_str() {
                assert_eq!(cursor.parse::<Cursor>().expect("a cursor").revisions.len(), SHARDS as usize);
                self.cursor = Some(cursor.to_owned());
            }
        }
    }
}

#[test]
fn a_prefix_is_watched_through_failovers_and_lists_all_shards_after_one_has_forgotten() {
    let _one = one_cluster();
    let (mut cluster, client, session) = start();
    let (proxy, keys) = (Proxy::start(&cluster), [0, 1, 2, 3].map(|shard| key_in(shard, "w/")));
    let put_all = |value: &str| -> BTreeMap<String, String> {
        keys.iter().for_each(|key| session.put(key, value).expect("a put"));
        keys.iter().map(|key| (key.clone(), value.to_owned())).collect()
    };
    let mut state = put_all("first");
    let (mut sources, mut views) = (Source::all(&cluster, &client, &proxy, None), <[View; 3]>::default());
    for (view, source) in views.iter_mut().zip(&mut sources) {
        view.follow(source, &state);
        (view.whys, view.changes) = (Vec::new(), 0);
    }
    for node in 1..=3 {
        cluster.kill_node(node);
        state = put_all(&format!("without {node}"));
        views.iter_mut().zip(&mut sources).for_each(|(view, source)| view.follow(source, &state));
        cluster.start_node(node);
    }
    assert!(views.iter().all(|view| view.whys.is_empty() && view.changes == 12), "each change, and once");
    drop(sources);

    let cursor = views[2].cursor.clone().expect("a cursor");
    session.delete(&keys[2]).expect("a deletion");
    state.remove(&keys[2]);
    flood(&session, 2);
    // A node that still has the changes would serve them.
    for node in cluster.endpoints() {
        let client = Client::connect(ClientConfig::new(vec![node])).expect("a client");
        let has_flood = || client.read_stale().get(&key_in(2, "flood/")).ok()?.value;
        until("the node has applied all", || has_flood().filter(|row| *row.value == *b"149"));
    }
    for (view, mut source) in views.iter_mut().zip(Source::all(&cluster, &client, &proxy, Some(&cursor))) {
        view.follow(&mut source, &state);
        assert_eq!(view.whys, ["compacted"]);
    }

    let mut of_one: Cursor = cursor.parse().expect("a cursor");
    of_one.revisions.truncate(1);
    let end = finish(&mut cluster.shell(&format!("palisade watch w/ --from {of_one}")));
    assert_eq!((end.code, end.stdout.as_str()), (Some(64), ""), "{}", end.stderr);
    assert!(end.stderr.contains("a watch of other keys"), "{}", end.stderr);
    let refusal = proxy.refusal("", &json!({ "prefix": "w/", "cursor": of_one.to_string() }));
    assert_eq!(refusal, (400, json!("bad_request")));
}

#[test]
fn an_observer_watches_one_shard_and_sessions_are_watched_in_all_or_in_the_named_one() {
    let _one = one_cluster();
    let (cluster, client, session) = start();
    let name = key_in(3, "e");
    let mut seen = cluster.spawn(&format!("palisade --json --timeout 60s observe {name}"));
    let vacant = objects(&seen.line()).remove(0);
    assert_eq!(vacant["what"], "vacant");
    let watches = || (1..=3).map(|node| cluster.metric(node, "palisade_watches")).sum::<u64>();
    until("one watch", || (watches() == 1).then_some(()));
    let _leader = cluster.spawn(&format!("palisade --timeout 60s elect --ttl 60s --value one {name}"));
    assert_eq!(objects(&seen.line())[0]["value"], "one");
    let cursor = vacant["cursor"].as_str().expect("a cursor").parse().expect("a cursor");
    let mut resumed = client.observe(&name).expect("a name").after(cursor).start();
    let told = resumed.next_within(PATIENCE).expect("an observer").expect("the leader");
    assert_eq!((told.present, told.leader.expect("a leader").session.shard), (None, ShardId(3)));

    (0..SHARDS).for_each(|shard| session.put(&key_in(shard, "k"), "v").expect("a put"));
    for (client, shards) in [(client.clone(), vec![0, 1, 2, 3]), (client.shard(ShardId(2)), vec![2])] {
        let (mut watch, mut told) = (client.watch(Selector::Sessions).start(), BTreeSet::new());
        let end = Instant::now() + PATIENCE;
        loop {
            assert!(Instant::now() < end, "only the sessions of the shards {told:?}");
            match watch.next_within(PATIENCE).expect("a watch").expect("an item") {
                WatchItem::Row(event) | WatchItem::Change { event, .. } => {
                    told.insert(event.session.shard.0);
                }
                WatchItem::Listed { cursor } | WatchItem::Progress { cursor }
                    if told.len() >= shards.len() =>
                {
                    assert_eq!(
                        (Vec::from_iter(told), cursor.revisions.len()),
                        (shards.clone(), shards.len())
                    );
                    break;
                }
                _ => {}
            }
        }
    }
}

#[test]
fn the_audit_has_all_shards_resumes_behind_every_row_and_names_the_shards_with_a_gap() {
    let _one = one_cluster();
    let (cluster, client, session) = start();
    let mut follower = cluster.spawn("palisade --timeout 60s audit --follow");
    for value in ["a", "b"] {
        (0..SHARDS).rev().for_each(|shard| session.put(&key_in(shard, "k"), value).expect("a put"));
    }
    let rows = objects(&cluster.prints("palisade --timeout 60s audit"));
    let change = |row: &Value| (row["shard"].as_u64().expect("a shard"), row["revision"].as_u64());
    let changes = |rows: &[Value]| rows.iter().map(change).collect::<Vec<_>>();
    for shard in 0..SHARDS {
        let own = Vec::from_iter(rows.iter().filter(|row| row["shard"] == shard).map(|row| &row["what"]));
        assert_eq!(own, ["session-opened", "put", "put"]);
    }
    assert!(rows.is_sorted_by_key(|row| row["time"].as_str()), "{rows:?}");
    let followed = BTreeSet::from_iter(rows.iter().map(|_| change(&objects(&follower.line())[0])));
    assert_eq!(followed, BTreeSet::from_iter(changes(&rows)));
    for (at, row) in rows.iter().enumerate() {
        let cursor: AuditCursor = row["cursor"].as_str().expect("a cursor").parse().expect("a cursor");
        let rest = client.audit(Some(cursor)).map(|row| row.expect("a row").0);
        let rest = rest.map(|row| (row.shard.expect("a shard").0.into(), Some(row.revision.0)));
        assert_eq!(Vec::from_iter(rest), changes(&rows[at + 1..]));
    }
    let named = client.shard(ShardId(1)).audit(None).map(|row| row.expect("a row").0.shard);
    assert_eq!(Vec::from_iter(named), [Some(ShardId(1)); 3]);

    [1, 3].into_iter().for_each(|shard| flood(&session, shard));
    session.put(&key_in(0, "late"), "v").expect("a put");
    let last = rows[rows.len() - 1]["cursor"].as_str().expect("a cursor");
    let gap = finish(&mut cluster.shell(&format!("palisade --timeout 60s audit --from {last}")));
    assert_eq!((gap.code, gap.stdout.as_str()), (Some(1), ""), "{}", gap.stderr);
    assert!(
        gap.stderr.contains("GAP: shard 1: ") && gap.stderr.contains("also missing in shard 3\n"),
        "{}",
        gap.stderr
    );
    let (_, resume) = gap.stderr.split_once("--from").expect("a way on");
    let rest = objects(&cluster.prints(&format!("palisade --timeout 60s audit --from {resume}")));
    assert_eq!(BTreeSet::from_iter(rest.iter().map(|row| change(row).0)), [0, 1, 3].into());

    let of_one = last.split('-').take(3).collect::<Vec<_>>().join("-");
    let end = finish(&mut cluster.shell(&format!("palisade audit --from {of_one}")));
    assert!(end.code == Some(1) && end.stderr.contains("another cluster"), "{}", end.stderr);
}

#[test]
fn a_shard_that_is_gone_fails_the_audit_after_the_other_rows_and_holds_no_standing_watch_up() {
    let _one = one_cluster();
    let (mut cluster, client, session) = start();
    let keys = [0, 1, 3].map(|shard| key_in(shard, "w/"));
    let mut source = Source::Rust(client.watch(Selector::prefix("w/").expect("a name")).start());
    let mut view = View::default();
    view.follow(&mut source, &BTreeMap::new());
    drop(session);
    cluster.kill_all();
    cluster.prints("for node in 1 2 3; do mv node-$node/2 gone-$node; done");
    cluster.start_all();
    let session = client.shard(ShardId(0)).session().ttl(Duration::from_secs(120)).open().expect("a session");
    keys.iter().for_each(|key| session.put(key, "v").expect("a put"));
    view.follow(&mut source, &keys.iter().map(|key| (key.clone(), "v".to_owned())).collect());
    assert_eq!(view.whys, ["asked"]);

    until("the rows of the other shards", || {
        let end = finish(&mut cluster.shell("palisade --timeout 1s audit"));
        assert_eq!(end.code, Some(69), "{}", end.stderr);
        keys.iter().all(|key| objects(&end.stdout).iter().any(|row| row["key"] == **key)).then_some(())
    });
}
