//! What operators do, from the command line, to the real holders of real locks.

use std::process::Command;

use palisade_client::ClientConfig;
use palisade_client::blocking::Client;
use rustix::process::Signal;
use serde_json::Value;

use crate::support::{Cluster, Process, finish, note, one_cluster, until};

/// Far longer than a test takes: whatever ends sooner was not ended by silence.
const LONG_TTL: &str = "5m";

fn hold(cluster: &Cluster, owner: &str, key: &str) -> (Process, Value) {
    let flags = ["lock", "--ttl", LONG_TTL, "--owner", owner, "--advisory", "--hold", key];
    let mut holder = Process::start(&mut cluster.command(flags));
    let line = serde_json::from_str(&holder.line()).expect("one line of JSON");
    (holder, line)
}

fn waits(cluster: &Cluster, key: &str) {
    until("somebody waits", || {
        let end = finish(&mut cluster.command(["--json", "describe", key]));
        let description: Value = serde_json::from_str(&end.stdout).expect("JSON");
        (description["waiting"] == 1).then_some(())
    });
}

fn waiter(cluster: &Cluster, key: &str) -> Process {
    let flags = ["lock", "--owner", "next", "--advisory", key, "--", "echo", "mine"];
    let process = Process::start(&mut cluster.command(flags));
    waits(cluster, key);
    process
}

#[test]
fn a_forced_release_hands_over_and_the_old_holder_stops() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let (mut holder, line) = hold(&cluster, "first", "k");
    let epoch = line["epoch"].to_string();
    let mut next = waiter(&cluster, "k");
    let force = ["force-release", "k", "--epoch", &epoch, "--reason", "stuck", "--by", "tester"];
    let end = finish(&mut cluster.command(force));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    assert_eq!(next.line(), "mine");
    assert_eq!(next.wait().code(), Some(0));
    assert_eq!(holder.wait().code(), Some(84), "{}", holder.stderr());
    let said = holder.last_words();
    assert!(said.contains("by force"), "{said}");

    // Repeated, it is done; meant for a grant that never was, it is refused and changes nothing.
    let again = finish(&mut cluster.command(force));
    assert_eq!((again.code, again.stdout), (Some(0), end.stdout), "{}", again.stderr);
    let last = cluster.last_epoch("k");
    let wrong = ["force-release", "k", "--epoch", &(last + 77).to_string(), "--reason", "stuck"];
    let wrong = finish(&mut cluster.command(wrong));
    assert_eq!(wrong.code, Some(1));
    assert!(wrong.stderr.contains(&format!("last epoch granted is {last}")), "{}", wrong.stderr);

    let acts = finish(&mut cluster.command(["--json", "acts"]));
    let act: Value = serde_json::from_str(&acts.stdout).expect("one line of JSON: one action was done");
    assert_eq!(
        (&act["what"], &act["key"], &act["epoch"]),
        (&"force-release".into(), &"k".into(), &line["epoch"])
    );
    assert_eq!((&act["by"], &act["reason"]), (&"tester".into(), &"stuck".into()));
}

#[test]
fn a_death_report_frees_the_locks_of_a_killed_owner_and_spares_its_successor() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let (mut dead, line) = hold(&cluster, "worker-3", "k");
    let (mut other, _) = hold(&cluster, "worker-4", "other");
    dead.kill();
    let mut next = waiter(&cluster, "k");
    let sessions = finish(&mut cluster.command(["--json", "describe", "k"]));
    let as_of = serde_json::from_str::<Value>(&sessions.stdout).expect("JSON")["revision"].to_string();
    let (mut successor, _) = hold(&cluster, "worker-3", "its successor's");

    let report = ["--json", "report-dead", "--owner", "worker-3", "--as-of", &as_of, "--evidence", "kill -9"];
    let end = finish(&mut cluster.command(report));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    let lines: Vec<Value> =
        end.stdout.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect();
    assert_eq!(lines.len(), 2, "{}", end.stdout);
    assert_eq!(lines[0]["ended"], line["session"]);
    assert!(end.stderr.contains(&format!("--as-of {as_of}")), "said before it acts: {}", end.stderr);
    assert_eq!((&lines[1]["sessions"], lines[1]["as_of"].to_string()), (&1.into(), as_of));
    assert_eq!(next.line(), "mine");
    for survivor in [&mut other, &mut successor] {
        assert!(survivor.ended().is_none(), "{}", survivor.stderr());
    }

    let early =
        ["report-dead", "--owner", "worker-3", "--as-of", "9007199254740991", "--evidence", "kill -9"];
    let early = finish(&mut cluster.command(early));
    assert_eq!(early.code, Some(64), "{}", early.stderr);
    assert!(early.stderr.contains("beyond the end of the log"), "{}", early.stderr);
    assert!(successor.ended().is_none(), "nobody was reported");

    let why = finish(&mut cluster.command(["describe", "k"]));
    assert!(why.stdout.contains("reported dead by an operator"), "{}", why.stdout);
    let session = line["session"].as_str().expect("a session").to_owned();
    let again = ["report-dead", "--session", &session, "--evidence", "kill -9"];
    assert_eq!(finish(&mut cluster.command(again)).code, Some(0), "a repeat is harmless");
}

#[test]
fn an_evicted_owner_learns_it_and_an_idle_key_can_change_its_class() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let (mut holder, line) = hold(&cluster, "first", "k");
    let retire = ["retire", "k"];
    assert_eq!(finish(&mut cluster.command(retire)).code, Some(1), "it is held");
    let session = line["session"].as_str().expect("a session");
    let end = finish(&mut cluster.command(["evict", session, "--reason", "maintenance"]));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    assert_eq!(holder.wait().code(), Some(84), "{}", holder.stderr());
    let said = holder.last_words();
    assert!(said.contains("evicted"), "{said}");

    let fenced = ["lock", "-n", "--resource", "db", "k", "--", "true"];
    assert_eq!(finish(&mut cluster.command(fenced)).code, Some(64), "the key is advisory");
    let end = finish(&mut cluster.command(retire));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    assert_eq!(finish(&mut cluster.command(fenced)).code, Some(0));
    let between = cluster.last_epoch("k").to_string();
    // The same retirement again: it spares the record that has come since, and adds nothing to the record.
    let acts = |cluster: &Cluster| finish(&mut cluster.command(["--json", "acts"])).stdout;
    let before = acts(&cluster);
    let retired = before.lines().last().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
    let retired = retired.expect("an action");
    assert_eq!((&retired["what"], &retired["epoch"]), (&"retire".into(), &line["epoch"]));
    let late = finish(&mut cluster.command(["retire", "k", "--epoch", &line["epoch"].to_string()]));
    assert_eq!(late.code, Some(0), "{}", late.stderr);
    assert!(late.stdout.ends_with(&format!("(action {})", retired["action"])), "{}", late.stdout);
    assert_eq!(finish(&mut cluster.command(fenced)).code, Some(0), "the fenced record is still there");
    let wrong = finish(&mut cluster.command(["retire", "k", "--epoch", &between]));
    assert_eq!(wrong.code, Some(1), "{}", wrong.stderr);
    let last = cluster.last_epoch("k");
    assert!(wrong.stderr.contains(&format!("last epoch granted is {last}")), "{}", wrong.stderr);
    assert_eq!(acts(&cluster).lines().count(), before.lines().count());
    let closed = finish(&mut cluster.command(["evict", "0-999999", "--reason", "none such"]));
    assert_eq!(closed.code, Some(1), "{}", closed.stderr);
}

#[test]
fn who_was_out_of_reach_when_its_key_was_taken_learns_it_on_coming_back() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    let (mut holder, line) = hold(&cluster, "first", "k");
    holder.signal(Signal::STOP);
    let epoch = line["epoch"].to_string();
    let end = finish(&mut cluster.command(["force-release", "k", "--epoch", &epoch, "--reason", "stuck"]));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    // Its connection dies with the nodes, and the news that was on it.
    for node in 1..=3 {
        cluster.kill_and_restart(node);
    }
    holder.signal(Signal::CONT);
    assert_eq!(holder.wait().code(), Some(84), "{}; {}", holder.stderr(), cluster.logs());
}

/// Both are process 1 of hosts of one name.
#[test]
fn the_death_of_a_container_is_reported_by_the_owner_that_is_shown_and_spares_the_other() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let apart = ["--pid", "--fork", "--kill-child", "--mount-proc"];
    if !Command::new("unshare").args(apart).arg("true").status().is_ok_and(|end| end.success()) {
        return note("SKIPPED: no namespaces of process numbers");
    }
    let hold = |key: &str| {
        let lock = cluster.command(["lock", "--ttl", LONG_TTL, "--advisory", "--hold", key]);
        let mut container = Command::new("unshare");
        container.args(apart).arg(lock.get_program()).args(lock.get_args());
        for (name, value) in lock.get_envs() {
            match value {
                Some(value) => container.env(name, value),
                None => container.env_remove(name),
            };
        }
        let mut process = Process::start(&mut container);
        process.line();
        process
    };
    let (mut dead, _living) = (hold("dead"), hold("live"));
    let holder = |key: &str| {
        let end = finish(&mut cluster.command(["--json", "describe", key]));
        serde_json::from_str::<Value>(&end.stdout).expect("JSON")["holders"][0]["owner"].clone()
    };
    let shown = holder("dead");
    let owner = shown.as_str().expect("an owner");
    assert!(owner.contains(":1."), "{owner}");
    dead.kill();
    let end = finish(&mut cluster.command(["report-dead", "--owner", owner, "--evidence", "it has exited"]));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    assert!(holder("dead").is_null() && !holder("live").is_null());
}

/// Programs choose the tags of their sessions, and may choose the same.
#[test]
fn a_report_about_an_owner_spares_its_living_namesake() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let flags = ["lock", "--ttl", LONG_TTL, "--advisory", "--hold", "dead"];
    let mut dead = Process::start(&mut cluster.command(flags));
    dead.line();
    let holder = |key: &str| {
        let end = finish(&mut cluster.command(["--json", "describe", key]));
        serde_json::from_str::<Value>(&end.stdout).expect("JSON")["holders"][0].clone()
    };
    let seen = holder("dead");
    let tag = |name: &str| seen[name].as_str().unwrap_or_else(|| panic!("no {name}: {seen}")).to_owned();
    let (owner, incarnation) = (tag("owner"), tag("incarnation"));
    assert!(owner.contains(&format!(":{}", dead.pid().as_raw_nonzero())), "{owner}");

    let client = Client::connect(ClientConfig::new(cluster.endpoints())).expect("a client");
    let namesake = client.session().owner(&owner).incarnation("another container").open().expect("a session");
    let guard = namesake.advisory("live").acquire().expect("a lock");
    let report = ["report-dead", "--owner", &owner, "--evidence", "the container is gone"];
    let unclear = finish(&mut cluster.command(report));
    assert_eq!(unclear.code, Some(64), "{}", unclear.stderr);
    for said in ["2 incarnations", &format!("--incarnation {incarnation}"), "--incarnation another container"]
    {
        assert!(unclear.stderr.contains(said), "{said:?} is not in: {}", unclear.stderr);
    }
    assert!(!holder("dead").is_null() && !holder("live").is_null(), "nobody was reported");

    let clear = finish(cluster.command(report).args(["--incarnation", &incarnation]));
    assert_eq!(clear.code, Some(0), "{}", clear.stderr);
    assert!(clear.stdout.contains("1 sessions ended"), "{}", clear.stdout);
    assert!(holder("dead").is_null());
    assert_eq!(holder("live")["incarnation"], "another container");
    assert!(guard.is_valid());
    assert_eq!(dead.wait().code(), Some(84), "{}", dead.stderr());

    // One is left, so its owner's name says who is meant.
    let only = finish(&mut cluster.command(report));
    assert_eq!(only.code, Some(0), "{}", only.stderr);
    assert!(holder("live").is_null());
}

#[test]
fn an_owner_named_by_its_programs_is_reported_with_all_its_sessions() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut holders = ["a", "b"].map(|key| hold(&cluster, "host-7", key).0);
    let end = finish(&mut cluster.command(["report-dead", "--owner", "host-7", "--evidence", "no power"]));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    assert!(end.stdout.contains("2 sessions ended"), "{}", end.stdout);
    for holder in &mut holders {
        assert_eq!(holder.wait().code(), Some(84), "{}", holder.stderr());
    }
}
