//! What the command line says to somebody who meets it for the first time: every error has a next step.

use rustix::process::Signal;
use serde_json::Value;

use crate::support::{Cluster, Finished, Process, finish, one_cluster, our_program, until};

/// A cluster that has a leader, however busy this host is.
fn usable_cluster() -> Cluster {
    let cluster = Cluster::start_steady("");
    let end = finish(&mut cluster.command(["--timeout", "1m", "describe", "k"]));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    cluster
}

/// Runs a command that must end with this status, and say all these words on stderr.
fn says(cluster: &Cluster, arguments: &[&str], code: i32, words: &[&str]) {
    let end = finish(&mut cluster.command(arguments));
    assert_eq!(end.code, Some(code), "{arguments:?}: {}", end.stderr);
    for word in words {
        assert!(end.stderr.contains(word), "{arguments:?}: {word:?} is not in: {}", end.stderr);
    }
}

#[test]
fn every_refusal_says_what_to_do_next() {
    let _one = one_cluster();
    let cluster = usable_cluster();
    for verb in ["locks", "sessions", "resources", "acts"] {
        says(&cluster, &[verb], 0, &["none"]);
        let json = finish(&mut cluster.command(["--json", verb]));
        assert_eq!((json.stdout.as_str(), json.stderr.as_str()), ("", ""));
    }
    says(
        &cluster,
        &["force-release", "nosuch", "--epoch", "1", "--reason", "x"],
        1,
        &["no such key", "locks"],
    );
    says(&cluster, &["retire", "nosuch"], 1, &["no such key"]);
    says(&cluster, &["retire", "nosuch", "--epoch", "1"], 1, &["no such key"]);
    let forgotten = ["it never existed, or ended too long ago", "palisade sessions"];
    says(&cluster, &["evict", "0-999999", "--reason", "x"], 1, &forgotten);
    says(&cluster, &["report-dead", "--session", "0-999999", "--evidence", "x"], 1, &forgotten);
    says(&cluster, &["evict", "0-+1", "--reason", "x"], 64, &["0-17"]);
    let disguised = "a \u{202e}desrever";
    says(&cluster, &["evict", "0-1", "--reason", disguised], 64, &["reason", "U+202E"]);
    says(&cluster, &["evict", "0-1", "--reason", "x", "--by", "a\u{2028}b"], 64, &["by", "U+2028"]);

    let hold = ["lock", "--owner", "first comer", "--advisory", "--hold", "k"];
    let mut holder = Process::start(&mut cluster.command(hold));
    let line: Value = serde_json::from_str(&holder.line()).expect("one line of JSON");
    let session = line["session"].as_str().expect("a session");
    let epoch = format!("epoch {}", line["epoch"]);
    let whose = ["first comer", session, &epoch, "for "];
    says(&cluster, &["lock", "-n", "--advisory", "k", "--", "true"], 1, &whose);
    says(&cluster, &["lock", "-w", "200ms", "-E", "7", "--advisory", "k", "--", "true"], 7, &whose);
    let mismatch = ["lock", "-n", "--resource", "db", "k", "--", "true"];
    says(&cluster, &mismatch, 64, &["advisory", "--advisory", "--resource", "palisade retire"]);
    says(&cluster, &["retire", "k"], 1, &["has a holder or a waiter", "palisade describe"]);
}

#[test]
fn without_a_cluster_a_command_says_what_each_endpoint_said() {
    let mut nobody = crate::support::palisade();
    let nobody = nobody.args(["--endpoints", "127.0.0.1:1,127.0.0.1:2", "--timeout", "300ms"]);
    let end = finish(nobody.args(["describe", "k"]));
    assert_eq!(end.code, Some(69), "{}", end.stderr);
    for word in
        ["no usable cluster", "no endpoint answers", "127.0.0.1:1 ", "127.0.0.1:2 ", "PALISADE_ENDPOINTS"]
    {
        assert!(end.stderr.contains(word), "{word:?} is not in: {}", end.stderr);
    }
    // Whoever has said where the cluster is has one.
    assert!(!end.stderr.contains("palisade dev"), "{}", end.stderr);
    let mut usage = crate::support::palisade();
    let usage = finish(usage.env("PALISADE_ENDPOINTS", "127.0.0.1:1").arg("retire"));
    assert_eq!(usage.code, Some(64));
    assert!(!usage.stderr.contains("--endpoints"), "{}", usage.stderr);
}

#[test]
fn status_lists_nodes_in_their_order_and_is_69_with_the_reason_where_nothing_can_be_locked() {
    let _one = one_cluster();
    let mut cluster = usable_cluster();
    let backwards: Vec<String> = cluster.endpoints().into_iter().rev().collect();
    let ask = |words: &[&str]| {
        let endpoints = backwards.join(",");
        finish(crate::support::palisade().args(["--endpoints", &endpoints, "--timeout", "2s"]).args(words))
    };
    let well = until("a status without problems", || {
        Some(ask(&["status"])).filter(|it| it.code == Some(0) && it.stderr.is_empty())
    });
    let order = |end: &Finished| -> Vec<String> {
        end.stdout.lines().filter_map(|row| row.split(' ').next().map(str::to_owned)).collect()
    };
    assert_eq!(order(&well), cluster.endpoints());
    // One node of a cluster that works is enough to say so.
    assert_eq!(
        finish(crate::support::palisade().args(["--endpoints", &backwards[0], "status"])).code,
        Some(0)
    );

    let knows_a_leader = |cluster: &Cluster| cluster.metric(3, "palisade_leader_known");
    until("the last node knows the leader", || (knows_a_leader(&cluster) == 1).then_some(()));

    cluster.kill_node(1);
    cluster.kill_node(2);
    until("and no more", || (knows_a_leader(&cluster) == 0).then_some(()));
    let end = ask(&["status"]);
    assert_eq!(end.code, Some(69), "{}{}", end.stdout, end.stderr);
    assert_eq!(order(&end), cluster.endpoints(), "also of nodes that do not answer: {}", end.stdout);
    assert!(end.stderr.contains("1 of 3 nodes answers, but a quorum needs 2"), "{}", end.stderr);
    assert!(!end.stderr.contains("palisade status"), "that has just been asked: {}", end.stderr);
    for verb in [&["describe", "k"][..], &["lock", "--advisory", "k", "--", "true"], &["watch"]] {
        let end = ask(verb);
        assert_eq!(end.code, Some(69), "{}", end.stderr);
        assert!(
            end.stderr.contains("no usable cluster within 2.0 s; 1 of 3 nodes answers, but a quorum needs 2"),
            "{}",
            end.stderr
        );
        assert!(cluster.endpoints().iter().all(|endpoint| end.stderr.contains(endpoint)), "{}", end.stderr);
    }
}

#[test]
fn who_waits_for_what_runs_it_is_told_so_also_through_another_lock() {
    let _one = one_cluster();
    let cluster = usable_cluster();
    let outer = |inner: &str| {
        let script =
            format!("exec \"$P\" lock --advisory between -- \"$P\" lock {inner} --advisory k -- true");
        let mut command =
            cluster.command(["lock", "--owner", "we", "--advisory", "k", "--", "sh", "-c", &script]);
        command.env("P", our_program());
        command
    };
    let end = finish(&mut outer("-n"));
    assert_eq!(end.code, Some(1), "{}", end.stderr);
    assert!(
        end.stderr.contains("; the holder is the `palisade` process that started this command"),
        "{}",
        end.stderr
    );
    assert_eq!(finish(&mut outer("-q -n")).stderr, "");
    let deadlocked = Process::start(&mut outer(""));
    until("it says that it waits for itself", || {
        deadlocked.stderr().contains("is waiting for itself").then_some(())
    });
    deadlocked.signal(Signal::TERM);
}

#[test]
fn locks_are_listed_by_prefix_and_by_whether_they_are_held() {
    let _one = one_cluster();
    let cluster = usable_cluster();
    for key in ["jobs/a", "jobs/b", "jobs/c", "jobs0", "jobs"] {
        assert_eq!(finish(&mut cluster.command(["lock", "--advisory", key, "--", "true"])).code, Some(0));
    }
    let mut holder = Process::start(&mut cluster.command(["lock", "--hold", "--advisory", "jobs/b"]));
    holder.line();
    let keys = |words: &[&str]| -> Vec<String> {
        let end = finish(cluster.command(["--json", "locks"]).args(words));
        assert_eq!(end.code, Some(0), "{}", end.stderr);
        let rows = end.stdout.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
        rows.map(|row| row["key"].as_str().map_or(row.to_string(), str::to_owned)).collect()
    };
    assert_eq!(keys(&["jobs/"]), ["jobs/a", "jobs/b", "jobs/c"]);
    assert_eq!(keys(&["jobs/", "--held"]), ["jobs/b"]);
    assert_eq!(keys(&["--held"]), ["jobs/b"]);
    assert_eq!(keys(&["jobs/", "--limit", "2"]), ["jobs/a", "jobs/b", r#"{"next":"jobs/b"}"#]);
    assert_eq!(keys(&["jobs/", "--after", "jobs/b"]), ["jobs/c"]);
    assert_eq!(keys(&["jobs/", "--page", "1"]), ["jobs/a", "jobs/b", "jobs/c"]);
}

#[test]
fn unquoted_command_suggests_sh_c() {
    let _one = one_cluster();
    says(&usable_cluster(), &["lock", "--advisory", "k", "--", "echo hi"], 127, &["sh -c 'echo hi'"]);
}

#[test]
fn get_of_a_missing_key_suggests_put() {
    let _one = one_cluster();
    says(&usable_cluster(), &["get", "gone"], 1, &["no such key", "palisade put"]);
}

#[test]
fn report_of_an_unknown_owner_says_that_nobody_was_reported() {
    let _one = one_cluster();
    let typo = ["report-dead", "--owner", "typo", "--evidence", "x"];
    says(&usable_cluster(), &typo, 0, &["no session was reported dead", "typo", "palisade sessions"]);
}
