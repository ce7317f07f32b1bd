//! `palisade set` and `palisade delete`, and how the other commands show lasting keys.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::asking::until_newest;
use crate::support::shell::{has, line_with};
use crate::support::{Cluster, finish, free_ports, manual, one_cluster, palisade, until};

fn cluster(shards: u32) -> Cluster {
    let cluster = Cluster::start_sharded(shards);
    until_newest(&cluster, shards);
    cluster
}

#[test]
fn a_key_keeps_its_bytes_until_it_is_deleted_and_a_stale_revision_changes_nothing() {
    let (_one, cluster) = (one_cluster(), cluster(1));
    assert_eq!(cluster.prints("palisade get --revision mode"), "0");
    let first = cluster.prints("palisade set --if-revision 0 mode 'größe 1'");
    assert_eq!(
        cluster.prints("palisade get --revision mode; palisade get mode"),
        format!("{first}\ngröße 1")
    );
    cluster.ends("palisade set --if-revision 0 mode x", 1, &format!("mode has revision {first}"));
    cluster.ends("palisade set --if-revision 7 absent x", 1, "absent does not exist");

    let both = "palisade set mode -5 --set a=b '' --delete absent";
    cluster.ends(&format!("{both} --if-revision mode={first} --if-revision a=b={first}"), 1, "a=b does not");
    assert_eq!(cluster.prints("palisade get mode"), "größe 1");
    let second = cluster.prints(&format!("{both} --if-revision mode={first} --if-revision a=b=0"));
    for (key, value) in [("mode", "-5"), ("a=b", "")] {
        let item = cluster.object(&format!("get {key}"));
        assert_eq!((&item["value"], &item["modified"].to_string()), (&json!(value), &second));
    }
    cluster.prints(r"printf 'a\0\377\n' > bytes; palisade set raw - < bytes; palisade get raw | cmp - bytes");
    cluster.prints("palisade set -- -k --v; test $(palisade get -- -k) = --v");

    cluster.ends(&format!("palisade delete --if-revision {first} mode"), 1, "nothing was written");
    assert!(cluster.object(&format!("delete --if-revision {second} mode"))["revision"].is_u64());
    cluster.prints("palisade delete a=b raw absent -- -k");
    cluster.ends("palisade get mode", 1, "palisade set");
    assert_eq!(cluster.prints("palisade ls; palisade --json sessions"), "");

    let page = manual::page("docs/reference/cli.md");
    let (_, section) = page.split_once("## Lasting keys").expect("a section");
    cluster
        .prints(section.split("```").nth(1).and_then(|block| block.strip_prefix("sh")).expect("an example"));
    assert_eq!(cluster.prints("palisade get visits"), "1");
}

#[test]
fn a_fence_guards_a_write_only_while_its_lock_is_held_and_within_its_shard() {
    let (_one, cluster) = (one_cluster(), cluster(4));
    let saves = r#"sh -c 'echo "$PALISADE_FENCE" > fence; palisade set --if-held "{größe}/at" 1'"#;
    cluster.prints(&format!("palisade lock --advisory '{{größe}}/lock' -- {saves}"));
    for stale in [
        r#"palisade set --if-held="$(cat fence)" '{größe}/at' 2"#,
        r#"PALISADE_FENCE=$(cat fence) palisade delete --if-held '{größe}/at'"#,
    ] {
        cluster.ends(stale, 84, "is no longer held");
    }
    assert_eq!(cluster.prints("palisade get '{größe}/at'"), "1");
    cluster.prints("palisade elect --value v '{größe}/leader' -- palisade delete --if-held '{größe}/at'");
    cluster.ends("palisade get '{größe}/at'", 1, "no such key");

    cluster.ends("palisade set a 1 --set b 2 --set c 3 --set d 4", 64, "the same {tag}");
    cluster.ends("palisade set a 1 --delete a", 64, "twice");
    cluster.ends("palisade delete 1 2 3 4 5 6 7 8 9", 64, "1 to 8 keys");
    assert_eq!(cluster.prints("palisade ls"), "");
}

#[test]
fn reads_watches_the_audit_and_the_limits_tell_lasting_keys_from_ephemeral_ones() {
    let (_one, cluster) = (one_cluster(), cluster(1));
    let mut member = cluster.spawn("palisade put --owner web k/member here");
    member.line();
    let revision = cluster.prints("palisade set k/mode safe");
    let listed = cluster.prints("palisade ls k/");
    let lines: Vec<&str> = listed.lines().collect();
    has(lines[0], "web, session 0-");
    assert!(lines[1].ends_with(&format!("lasting, revision {revision}")), "{listed}");
    let item = cluster.object("get k/mode");
    assert_eq!(json!([item["lasting"], item["session"]]), json!([true, null]));
    assert_eq!(cluster.object("get k/member").get("lasting"), None);

    cluster.ends("palisade set k/member v", 64, "k/member is ephemeral");
    cluster.ends("palisade put k/mode v -- true", 64, "palisade delete");
    cluster.ends("palisade delete k/member", 1, "--if-revision");
    assert_eq!(cluster.object("limits")["limits"]["lasting_keys"]["used"], 1);
    cluster.prints("palisade limits set lasting-keys=1");
    cluster.ends("palisade set k/more v", 69, "lasting keys");

    cluster.until_applied("");
    let [mut text, mut objects] =
        ["", "--json"].map(|form| cluster.spawn(&format!("palisade {form} watch k/mode")));
    assert!(line_with(&mut text, "lasting k/mode").ends_with(&format!("revision {revision}: safe")));
    line_with(&mut text, "changes:");
    line_with(&mut objects, "listed");
    let deleted = cluster.prints("palisade delete k/mode");
    has(&text.line(), &format!("{deleted}  lasting k/mode deleted"));
    let event: Value = serde_json::from_str(&objects.line()).expect("JSON");
    assert_eq!(json!([event["what"], event["space"], event["session"]]), json!(["deleted", "lasting", null]));
    let rows = until("the audit has both changes", || {
        let audit = cluster.prints("palisade audit");
        let rows = audit.lines().map(|line| serde_json::from_str::<Value>(line).expect("JSON"));
        let rows: Vec<_> = rows.filter(|row| row["key"] == "k/mode").collect();
        (rows.len() == 2).then_some(rows)
    });
    let told: Vec<_> = rows.iter().map(|row| json!([row["what"], row["session"]])).collect();
    assert_eq!(told, [json!(["put", null]), json!(["deleted", null])]);
}

#[test]
fn a_mistyped_write_is_refused_before_a_cluster_is_asked() {
    // Nothing listens there, so a write that was attempted would end with 69.
    let endpoint = format!("127.0.0.1:{}", free_ports());
    let long = "v".repeat(16_385);
    for (words, hint) in [
        (&["set", "k=v"][..], "<VALUE>"),
        (&["set", "k", "two", "words"], "quote a value"),
        (&["set", "k", "--verbose"], "-- --verbose"),
        (&["set", "", "v"], "KEY"),
        (&["set", "k", &long], "at most 16384 bytes"),
        (&["set", "a", "-", "--set", "b", "-"], "only one value"),
        (&["set", "a", "1", "--set", "b=2"], "--set <KEY> <VALUE>"),
        (&["set", "--if-revision", "", "k", "v"], "such as 41"),
        (&["set", "--if-revision", "-1", "k", "v"], "such as 41"),
        (&["set", "--if-revision", "=1", "k", "v"], "--if-revision"),
        (&["set", "--if-held", "k", "v"], "PALISADE_FENCE is not set"),
        (&["set", "--if-held=", "k", "v"], "invalid value ''"),
        (&["set", "--if-held=lock", "k", "v"], "invalid value 'lock'"),
        (&["set", "--if-held", "lock@1/1", "k", "v"], "--if-held=FENCE"),
        (&["delete", "--if-held", "lock@1/1", "k"], "looks like a fence"),
        (&["delete", "--if-revision", "4", "a", "b"], "--if-revision KEY=4"),
        (&["delete"], "<KEY>"),
        (&["rm", "k"], "palisade delete"),
    ] {
        let end = finish(palisade().args(["--endpoints", &endpoint, "--timeout", "1s"]).args(words));
        assert_eq!((end.code, &*end.stdout), (Some(64), ""), "{hint}: {}", end.stderr);
        has(&end.stderr, hint);
    }
}

/// Relays one connection to a node, except for the request that names the key `swallowed`. Returns its address, and
/// reports that request.
fn swallow_write(node: String) -> (String, mpsc::Receiver<()>) {
    let (listener, (report, reports)) = (TcpListener::bind("127.0.0.1:0").expect("a port"), mpsc::channel());
    let address = listener.local_addr().expect("an address").to_string();
    thread::spawn(move || -> io::Result<()> {
        let (mut near, mut far, mut bytes) = (listener.accept()?.0, TcpStream::connect(node)?, [0; 4_096]);
        let (mut from, mut to) = (far.try_clone()?, near.try_clone()?);
        thread::spawn(move || io::copy(&mut from, &mut to));
        while let count @ 1.. = near.read(&mut bytes)? {
            match String::from_utf8_lossy(&bytes[..count]).contains("swallowed") {
                true => _ = report.send(()),
                false => far.write_all(&bytes[..count])?,
            }
        }
        far.shutdown(Shutdown::Both)
    });
    (address, reports)
}

#[test]
fn a_write_without_an_answer_is_canceled_at_a_timeout_and_at_a_signal() {
    let _one = one_cluster();
    let cluster = cluster(1);
    for (words, signal, status) in [
        ("set swallowed v", Some(Signal::TERM), 143),
        // `delete` reads its keys first, so only the guard has the word.
        ("delete --if-revision swallowed=0 k", Some(Signal::HUP), 129),
        ("put swallowed v", Some(Signal::TERM), 143),
        ("--timeout 3s set swallowed v", None, 69),
    ] {
        // On a busy host, the command may leave the relay or run out of time for the close.
        until("a command that has closed its session", || {
            let before = cluster.prints("palisade --json sessions").lines().count();
            let (relay, swallowed) = swallow_write(cluster.endpoint(cluster.leader_of("swallowed")));
            let mut command = cluster.spawn(&format!("palisade --endpoints {relay} {words}"));
            swallowed.recv().ok()?;
            signal.into_iter().for_each(|signal| command.signal(signal));
            (command.wait().code() == Some(status)).then_some(())?;
            let is_told = words.starts_with("put") || command.last_words().contains("applied. Check with");
            (is_told && cluster.prints("palisade --json sessions").lines().count() == before).then_some(())
        });
    }
}
