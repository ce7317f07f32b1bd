//! `palisade why`, and deadlocks in `status`, the metrics and the HTTP API, on four shards.

use std::time::Duration;

use palisade_client::{Client, ClientConfig, Session, blocking};
use palisade_types::ClusterVersion;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::support::asking::run;
use crate::support::requirements::is_installed;
use crate::support::shell::has;
use crate::support::{Cluster, half_the_host, one_cluster, until};

/// Waits are explained only once the cluster has reached its version.
fn four_shards() -> Cluster {
    let cluster = Cluster::start_sharded(4);
    let is_newest = |line: &str| {
        serde_json::from_str::<Value>(line).is_ok_and(|node| node["version"] == ClusterVersion::NEWEST.0)
    };
    until("the version", || {
        let nodes = cluster.prints("palisade --json status || true");
        (nodes.lines().filter(|line| is_newest(line)).count() == 12).then_some(())
    });
    cluster
}

fn read(cluster: &Cluster, path: &str, mut body: Value) -> Value {
    body["consistency"] = "stale".into();
    let url = format!("127.0.0.1:{}/v1/{path}", cluster.base() + 101);
    serde_json::from_str(&cluster.prints(&format!("curl -s --noproxy '*' {url} -d '{body}'"))).expect("JSON")
}

#[test]
fn a_deadlock_of_nested_commands_is_shown_everywhere_and_ends_by_the_printed_command() {
    if !is_installed("curl") {
        return;
    }
    let _one = one_cluster();
    let cluster = four_shards();
    let mut scripts = [("eur", "usd"), ("usd", "eur")].map(|(first, second)| {
        let [mine, other] = [first, second].map(|name| cluster.path(name).display().to_string());
        let inner = format!("touch {mine}; until [ -e {other} ]; do sleep 0.1; done; palisade lock --advisory {second} -- true");
        cluster.spawn(&format!("palisade lock --advisory --owner takes-{first} {first} -- sh -c '{inner}'"))
    });
    let deadlock = until("the deadlock", || {
        Some(cluster.object("why eur")["deadlock"].clone()).filter(Value::is_object)
    });
    let links = &deadlock["links"];
    assert_eq!(
        json!([links[0]["owner"], links[0]["waits"][0]["key"], links[1]["key"]]),
        json!(["takes-eur", "usd", "usd"])
    );
    let why = cluster.prints("palisade why eur");
    for words in
        ["eur is held by takes-eur", "a command under it", "for eur (see above)", "hint: to end the deadlock"]
    {
        has(&why, words);
    }
    // `status` gives the nodes only 3 s.
    until("the status", || {
        let status = cluster.prints("palisade status 2>&1 || true");
        (status.starts_with("palisade: deadlock for") && status.contains("holds usd and waits for eur"))
            .then_some(())
    });
    has(&cluster.prints(&format!("palisade sessions {}", links[0]["session"])), " for usd");
    until("the metric", || (cluster.metric(1, "palisade_deadlocks") == 1).then_some(()));
    // The two grants are about equally old, so each read may choose another as the newest.
    let command = read(&cluster, "deadlocks/list", json!({}))["items"][0]["command"].to_string();
    let key = if command.contains(" eur ") { "eur" } else { "usd" };
    has(&command, &format!("{key} --epoch {} --reason deadlock", cluster.last_epoch(key)));
    assert_eq!(read(&cluster, "locks/why", json!({ "key": "usd" }))["steps"][1]["key"], "eur");
    let session =
        read(&cluster, "sessions/describe", json!({ "session_id": links[0]["session"], "nested": true }));
    assert_eq!(session["nested_waits"][0]["key"], "usd");

    cluster.prints(deadlock["command"].as_str().expect("a command"));
    let mut codes = scripts.each_mut().map(|script| script.wait().code());
    codes.sort_unstable();
    assert_eq!(codes, [Some(0), Some(84)]);
    assert_eq!(cluster.prints("palisade why eur"), "eur is not held");
    has(&cluster.prints("palisade why euro"), "the cluster has no record of euro");
    until("the metric", || (cluster.metric(1, "palisade_deadlocks") == 0).then_some(()));
}

/// Each session takes its key, and then waits for that of the next. With `apart`, it waits in another task.
async fn cycle(client: &Client, name: &str, size: usize, apart: bool, tasks: &mut JoinSet<()>) {
    let all_hold = std::sync::Arc::new(tokio::sync::Barrier::new(size));
    for n in 0..size {
        let session = open(client).await;
        let (own, next, all_hold) =
            (format!("{name}-{n}"), format!("{name}-{}", (n + 1) % size), all_hold.clone());
        tasks.spawn(async move {
            let held = session.advisory(own).locked(async |_| {
                all_hold.wait().await;
                // A second wait, so that only the client's explanation can show the deadlock.
                let _other = (!apart).then(|| tokio::spawn(session.advisory("slow-0").acquire()));
                let waiting = session.advisory(next).acquire();
                if apart { tokio::spawn(waiting).await.expect("no panic") } else { waiting.await }
            });
            drop(held.await);
        });
    }
}

async fn open(client: &Client) -> Session {
    client.session().ttl(Duration::from_secs(120)).open().await.expect("a session")
}

fn deadlocks_are_found_among(waits: usize) {
    let cluster = four_shards();
    run(async {
        let client = Client::connect(ClientConfig::new(cluster.endpoints())).expect("a client");
        let (mut tasks, mut guards) = (JoinSet::new(), Vec::new());
        for first in (0..waits).step_by(500) {
            let (holder, waiter) = (open(&client).await, open(&client).await);
            let keys = || (first..waits.min(first + 500)).map(|n| format!("slow-{n}"));
            let taken: JoinSet<_> = keys().map(|key| holder.advisory(key).acquire()).collect();
            guards.extend(taken.join_all().await.into_iter().map(|guard| guard.expect("a grant")));
            for waiting in keys().map(|key| waiter.advisory(key).acquire()) {
                tasks.spawn(async { drop(waiting.await) });
            }
        }
        cycle(&client, "threads", 2, true, &mut tasks).await;
        cycle(&client, "two", 2, false, &mut tasks).await;
        cycle(&client, "five", 5, false, &mut tasks).await;
        let found = async {
            let mut looks = tokio::time::interval(Duration::from_millis(500));
            loop {
                looks.tick().await;
                let deadlocks = client.waits().await.expect("the waits").value.deadlocks();
                if deadlocks.iter().any(|deadlock| deadlock.links.len() == 5) && deadlocks.len() > 1 {
                    return deadlocks;
                }
            }
        };
        let found = tokio::time::timeout(Duration::from_secs(60), found).await.expect("the deadlocks");
        let mut keys: Vec<_> = found.iter().map(|deadlock| deadlock.links[0].grant.key.as_str()).collect();
        keys.sort_unstable();
        assert_eq!(keys, ["five-0", "two-0"]);
        let why = client.why("threads-0").await.expect("the chain").value;
        let wait = &why.steps[0].holders[0].waits[0];
        assert_eq!((wait.key.as_str(), wait.blocks, why.deadlock), ("threads-1", false, None));
    });
}

#[test]
fn deadlocks_of_two_and_five_sessions_are_found_and_tasks_that_share_a_session_are_not_one() {
    let _one = one_cluster();
    deadlocks_are_found_among(100);
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn they_are_found_among_ten_thousand_waits() {
    let _half = half_the_host();
    deadlocks_are_found_among(10_000);
}

/// Callers that wait for themselves, and callers that only look like it.
async fn wait_for_own_keys(client: &Client) {
    let session = open(client).await;
    let twice = session.advisory("own").locked(async |_| session.advisory("own").acquire().await);
    let upgrade =
        session.advisory("upgrade").shared().locked(async |_| session.advisory("upgrade").acquire().await);
    let both_hold = tokio::sync::Barrier::new(2);
    let two_places = || {
        session.advisory("gpus").of(2).locked(async |_| {
            both_hold.wait().await;
            session.advisory("gpus").of(2).acquire().await
        })
    };
    let (polite, other) = (open(client).await, open(client).await);
    let turn = || polite.advisory("turns").locked(async |_| std::future::pending::<Result<(), ()>>().await);
    let dispatcher = tokio::spawn(async move {
        while let Ok(guard) = other.advisory("workers").of(2).acquire().await {
            tokio::spawn(async move {
                let _guard = guard;
                std::future::pending::<()>().await;
            });
        }
    });
    drop(tokio::join!(twice, upgrade, two_places(), two_places(), turn(), turn(), dispatcher));
}

/// Runs `work` in the background until the result is dropped.
fn beside<F: Future<Output = ()> + Send + 'static>(
    cluster: &Cluster,
    work: impl FnOnce(Client) -> F + Send + 'static,
) -> tokio::sync::oneshot::Sender<()> {
    let (config, (stop, stopped)) = (ClientConfig::new(cluster.endpoints()), tokio::sync::oneshot::channel());
    std::thread::spawn(|| {
        run(async {
            tokio::spawn(work(Client::connect(config).expect("a client")));
            let _ = stopped.await;
        })
    });
    stop
}

fn until_why(cluster: &Cluster, key: &str, words: &str) -> String {
    until(&format!("`why {key}` says: {words}"), || {
        Some(cluster.prints(&format!("palisade why {key}"))).filter(|why| why.contains(words))
    })
}

#[test]
fn callers_that_wait_for_themselves_are_deadlocked_and_a_dispatcher_only_possibly() {
    if !is_installed("curl") {
        return;
    }
    let _one = one_cluster();
    let cluster = four_shards();
    let _callers = beside(&cluster, async |client| wait_for_own_keys(&client).await);
    for key in ["own", "upgrade", "gpus"] {
        until_why(&cluster, key, "force-release");
    }
    let why = until_why(&cluster, "workers", "possible deadlock for");
    assert!(!why.contains("force-release"), "{why}");
    until_why(&cluster, "turns", "possible deadlock for");
    until("the metrics", || {
        (["palisade_deadlocks", "palisade_possible_deadlocks"].map(|name| cluster.metric(1, name)) == [3, 2])
            .then_some(())
    });
    until("the status", || {
        cluster.prints("palisade --json status || true").contains(r#""possible_deadlocks":2"#).then_some(())
    });
    // The two cycles begin concurrently, so either can be listed first.
    let list = read(&cluster, "deadlocks/list", json!({}));
    let listed =
        if list["possible"][0]["links"][0]["key"] == "turns" { "/possible/1" } else { "/possible/0" };
    for (answer, path) in [
        (cluster.object("why workers"), "/possible_deadlock"),
        (read(&cluster, "locks/why", json!({ "key": "workers" })), "/possible_deadlock"),
        (list, listed),
    ] {
        let possible = answer.pointer(path).unwrap_or(&Value::Null);
        assert_eq!(
            json!([possible["links"][0]["key"], possible["command"], answer["deadlock"]]),
            json!(["workers#0", null, null])
        );
    }
}

#[test]
fn a_wait_blocks_its_closures_and_its_set_but_a_guard_only_possibly() {
    let _one = one_cluster();
    let cluster = four_shards();
    let _callers = beside(&cluster, async |client| {
        let session = open(&client).await;
        let _guard = session.advisory("z-guard").acquire().await;
        let sibling =
            session.advisory("sibling").locked(async |_| std::future::pending::<Result<(), ()>>().await);
        let closure = session
            .advisory("closure")
            .locked(async |_| session.lock_all(["set", "z-guard"]).acquire().await);
        let job = session.once("job", "slot", async |_| closure.await);
        drop(tokio::join!(sibling, job));
    });
    for key in ["job", "closure", "set"] {
        until_why(&cluster, key, "the holder has waited");
    }
    until_why(&cluster, "z-guard", "possible deadlock for");
    assert!(!until_why(&cluster, "sibling", "perhaps in another thread").contains("the holder has waited"));
}

#[test]
fn blocking_callers_name_their_locks_and_the_chain_follows_a_child_process_to_the_last_holder() {
    let _one = one_cluster();
    let cluster = four_shards();
    let client = blocking::Client::connect(ClientConfig::new(cluster.endpoints())).expect("a client");
    let open =
        |owner: &str| client.session().ttl(Duration::from_secs(120)).owner(owner).open().expect("a session");
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    let [parent, middle, last] = [&format!("{host}:{}", std::process::id()), "middle", "last"].map(open);
    let guards = [parent.advisory("first"), last.advisory("end")].map(|it| it.acquire().expect("a grant"));
    let thread = std::thread::spawn(move || {
        let _guard = middle.advisory("guard").acquire();
        drop(middle.advisory("closure").locked(|_| middle.advisory("end").acquire()));
    });
    until_why(&cluster, "closure", "the holder has waited");
    let _child = cluster.spawn("palisade lock --advisory guard -- true");
    has(&until_why(&cluster, "first", "a process that it started"), "no lock is known to block last");
    drop(guards);
    thread.join().expect("no panic");
}
