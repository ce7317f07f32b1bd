//! What each release has stored opens whole: directories, backups and the gate's ledger (tests/stored/README.md).

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::backup::now;
use crate::fencing::gate::{self, Resource};
use crate::support::sharing::the_cluster_at;
use crate::support::shell::has;
use crate::support::{Cluster, Permit, finish, free_ports, program, until};

/// What is worked out for each answer: ages, the times that follow from them, the state of schedules, use,
/// and what the nodes have in their files.
const NOT_STORED: &[&str] = &[
    "ago_ms",
    "held_ms",
    "waited_ms",
    "joined_ms",
    "time",
    "next_due",
    "recent",
    "missed",
    "used",
    "in_files_of",
];
/// A key that no release has used.
const NEW_KEY: &str = "new";
/// The keys of reservations that end after the archive was written. A key's last part is its term in minutes.
const TIMED: &str = "timed/";

/// A command, and the lines of JSON that the release printed for it.
struct Answer {
    command: String,
    rows: Vec<Value>,
}

/// An unpacked archive.
struct Stored {
    cluster: Cluster,
    shards: usize,
    answers: Vec<Answer>,
    /// The history's row for each reservation below [`TIMED`].
    timed: Vec<Value>,
    _permit: Permit,
}

fn archives() -> Vec<PathBuf> {
    let folder = std::fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored"));
    let files = folder.expect("a folder").map(|entry| entry.expect("an entry").path());
    let mut archives = Vec::from_iter(files.filter(|file| file.extension().is_some_and(|it| it == "xz")));
    archives.sort();
    assert!(archives.len() >= 9, "an archive is missing: {archives:?}");
    archives
}

fn rows_of<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<Value> {
    lines.map(|line| serde_json::from_str(line).expect("a line of JSON")).collect()
}

fn answers_beside(archive: &Path) -> Vec<Answer> {
    let text = std::fs::read_to_string(archive.with_extension("").with_extension("txt")).expect("a report");
    let answers = text.split("$ ").skip(1).map(str::lines).map(|mut lines| {
        let (command, mut rows) = (lines.next().expect("a command").to_owned(), rows_of(lines));
        if command.starts_with("describe") {
            // The revision of the read.
            forget(&mut rows[0], "revision");
        }
        if command == "locks" {
            rows.retain(|row| !is_timed(row));
        }
        if command == "limits" {
            // See `has_large_sessions`.
            forget(&mut rows[0]["limits"], "keys_per_session");
            for shard in rows[0].get_mut("shards").and_then(Value::as_array_mut).into_iter().flatten() {
                forget(&mut shard["limits"], "keys_per_session");
            }
        }
        Answer { command, rows }
    });
    answers.collect()
}

fn is_timed(row: &Value) -> bool {
    row["key"].as_str().is_some_and(|key| key.starts_with(TIMED))
}

fn forget(row: &mut Value, field: &str) {
    row.as_object_mut().expect("an object").remove(field);
}

/// What a restore leaves of a lock: only a quarantine or a reservation still holds it. A reservation is listed first.
fn restored_lock(mut lock: Value) -> Value {
    let is_reserved = [&lock["holder"], &lock["holders"][0]].iter().any(|it| it["session"] == "0-0");
    let is_held = is_reserved || lock["key"].as_str().is_some_and(|key| key.ends_with("/quarantined"));
    forget(&mut lock, "transitions");
    forget(&mut lock, "members");
    for (name, field) in lock.as_object_mut().expect("an object") {
        match name.as_str() {
            "holder" if is_held => {}
            "holders" if is_held => *field = json!([field[0]]),
            "holding" | "held" => *field = json!(u8::from(is_held)),
            "holder" | "value" => *field = Value::Null,
            "holders" | "waiters" => *field = json!([]),
            "waiting" => *field = json!(0),
            _ => {}
        }
    }
    lock
}

/// The nodes in an archive, which do not run, and their number of shards.
pub(super) fn unpack(archive: &Path) -> (Permit, Cluster, u16) {
    eprintln!("opening {}", archive.display());
    let dir = tempfile::tempdir().expect("a directory");
    let end = finish(program("tar").arg("-xf").arg(archive).arg("-C").arg(dir.path()));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    let node = dir.path().join("node-1");
    let settings = std::fs::read_to_string(node.join("palisade.toml")).expect("a configuration");
    let settings: toml::Table = settings.parse().expect("TOML");
    let first: SocketAddr = settings["listen"].as_str().expect("a text").parse().expect("an address");
    let shards = if node.join("1").exists() { 2 } else { 1 };
    (the_cluster_at(&first.ip().to_string()), Cluster::adopt(dir, first, shards), shards)
}

impl Stored {
    fn unpack(archive: &Path) -> Stored {
        let (permit, cluster, shards) = unpack(archive);
        let (timed, answers): (Vec<_>, _) =
            answers_beside(archive).into_iter().partition(|answer| answer.command.contains(TIMED));
        let timed = timed.into_iter().flat_map(|answer| answer.rows).collect();
        Stored { cluster, shards: shards.into(), answers, timed, _permit: permit }
    }

    fn ask(&self, command: &str) -> Vec<Value> {
        let mut rows =
            rows_of(self.cluster.prints(&format!("palisade --timeout 1m --json {command}")).lines());
        rows.retain(|row| command != "locks" || !is_timed(row));
        rows
    }

    /// The status of each shard on each node that answers.
    fn status(&self) -> Vec<Value> {
        let mut rows = self.ask("status || true");
        rows.retain(|row| row["reachable"] == true);
        rows
    }

    /// Today's code answers each command as the release did. Only later operator actions may follow the stored ones.
    fn is_whole(&self) {
        let mut wrong = Vec::new();
        for Answer { command, rows } in &self.answers {
            let mut seen = self.ask(command);
            seen.retain(|row| row["key"] != NEW_KEY && row["what"] != "transfer");
            let mut rows = rows.clone();
            if command == "acts" {
                // Shards are merged by the ages that each leader works out, so only a shard's own order is stored.
                rows.sort_by_key(|row| row["shard"].as_u64());
                seen.sort_by_key(|row| row["shard"].as_u64());
            }
            compare(command, &rows.into(), &seen.into(), &mut wrong);
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
        self.ends_reservations_by_the_date();
    }

    /// The same for a restored cluster, which has no live sessions, no history and other operator actions.
    fn is_restored(&self) {
        let mut wrong = Vec::new();
        for Answer { command, rows } in &self.answers {
            let rows = rows.iter().cloned();
            let left = match Vec::from_iter(command.split(' '))[..] {
                ["history", _] | ["acts"] => continue,
                ["describe", _] | ["locks"] | ["pool", "list"] => rows.map(restored_lock).collect(),
                ["sessions"] => rows.filter(|row| row["quarantined"] == true).collect(),
                ["ls"] => rows.filter(|row| row["lasting"] == true).collect(),
                _ => rows.collect(),
            };
            compare(command, &left, &self.ask(command).into(), &mut wrong);
        }
        assert!(wrong.is_empty(), "{}", wrong.join("\n"));
        self.ends_reservations_by_the_date();
    }

    /// A reservation with an end is there until that date. Afterwards, the history says that its time ran out.
    fn ends_reservations_by_the_date(&self) {
        for stored in &self.timed {
            let key = stored["key"].as_str().expect("a key");
            let minutes: u64 = key.rsplit('/').next().and_then(|it| it.parse().ok()).expect("a term");
            let end_ms = stored["since_ms"].as_u64().expect("a date") + minutes * 60_000;
            let seen = until(&format!("{key} is reserved until {end_ms}, and no longer"), || {
                let is_over = now() * 1_000 > end_ms;
                let mut rows = self.ask(&format!("history {key}")).into_iter();
                rows.find(|row| row["epoch"] == stored["epoch"] && !(is_over && row["ended"].is_null()))
            });
            for field in ["owner", "session", "since_ms"] {
                assert_eq!(seen[field], stored[field], "{key}");
            }
            if let Some(ended_ms) = seen["until_ms"].as_u64() {
                assert!(ended_ms >= end_ms && seen["overheld"] == true, "{seen} has the end {end_ms}");
                self.cluster.ends(
                    &format!("palisade lock --advisory --reservation run-7 {key} -- true"),
                    84,
                    "",
                );
            }
        }
    }

    /// The upgrade raises this one limit.
    fn has_large_sessions(&self) {
        let is_raised = |row: &Value| row["limits"]["keys_per_session"]["value"] == 10_000;
        until("a session can have 10,000 keys", || self.ask("limits").iter().all(is_raised).then_some(()));
    }

    fn rows(&self, command: &str) -> &[Value] {
        self.answers.iter().find(|answer| answer.command == command).map_or(&[], |answer| &answer.rows)
    }

    /// Free keys, also retired ones, are granted above their stored epochs, and the policy decides who gets them.
    fn grants_higher_fences(&self) {
        for phase in ["early", "late"] {
            let resource = format!("--resource {phase}-db");
            for (key, class) in [("free", &*resource), ("forced", "--advisory"), ("retired", "--advisory")] {
                let stored = self.rows(&format!("describe {phase}/{key}"))[0]["epoch"].as_u64();
                let lock = format!("palisade lock -n {class} {phase}/{key} -- printenv PALISADE_EPOCH");
                let granted: u64 = self.cluster.prints(&lock).parse().expect("an epoch");
                assert!(granted > stored.expect("an epoch"), "{phase}/{key} has got {granted}");
            }
            self.cluster.ends(
                &format!("palisade lock -n --advisory {phase}/quarantined -- true"),
                1,
                "silent",
            );
        }
        if !self.rows("access show").is_empty() {
            let lock = "palisade --token-file nightly.token lock -n --advisory";
            self.cluster.prints(&format!("{lock} late/forced -- true"));
            self.cluster.ends(&format!("{lock} early/forced -- true"), 77, "not allowed");
        }
        if !self.rows("access token list").is_empty() {
            for name in ["early", "late"] {
                let who = self.cluster.prints(&format!("palisade --token-file {name}.token access whoami"));
                has(&who, &format!("token:{name}"));
            }
        }
    }

    /// What no command shows: which slots are forgotten, how small a pool has been, and who owns a reservation.
    fn decides_as_before(&self) {
        for phase in ["early", "late"] {
            if !self.rows(&format!("describe {phase}/job")).is_empty() {
                assert_eq!(
                    self.cluster.prints(&format!("palisade once --slot monday {phase}/job -- echo again")),
                    ""
                );
            }
            let Some(reserved) = self.rows(&format!("describe {phase}/reserved")).first() else { continue };
            let lock =
                |options: &str| format!("palisade lock -n --advisory {options} -- printenv PALISADE_EPOCH");
            let step = |key: &str| lock(&format!("--reservation run-7 {phase}/{key}"));
            self.cluster.ends(&lock(&format!("{phase}/reserved")), 1, "run-7");
            let granted: u64 = self.cluster.prints(&step("reserved")).parse().expect("an epoch");
            assert!(granted > reserved["epoch"].as_u64().expect("an epoch"), "a step has got {granted}");
            self.cluster.ends(&step("reserved-by-name"), 77, "does not belong");
            for key in ["unreserved", "overruled", "broken", "expired"] {
                self.cluster.ends(&step(key), 84, "run-7");
            }
            self.cluster.ends(&lock(&format!("--of 2 {phase}/pool")), 64, "pool resize");
            self.cluster.prints(&lock(&format!("--of 3 {phase}/pool")));
            for slot in ["first", "2026-01-01", "2026-01-02"] {
                self.cluster.ends(&format!("palisade once --slot {slot} {phase}/full/job -- true"), 65, slot);
            }
            self.cluster.ends(
                &format!("palisade --token-file {phase}-revoked.token ls"),
                77,
                "has no effect",
            );
        }
    }
}

/// Lists where `seen` differs from `stored`. A later release may add fields.
fn compare(place: &str, stored: &Value, seen: &Value, wrong: &mut Vec<String>) {
    match (stored, seen) {
        (Value::Object(fields), Value::Object(_)) => {
            for (name, field) in fields.iter().filter(|(name, _)| !NOT_STORED.contains(&name.as_str())) {
                compare(&format!("{place}.{name}"), field, &seen[name], wrong);
            }
        }
        (Value::Array(stored), Value::Array(seen)) if stored.len() == seen.len() => {
            for (n, (stored, seen)) in stored.iter().zip(seen).enumerate() {
                compare(&format!("{place}[{n}]"), stored, seen, wrong);
            }
        }
        _ if stored != seen => wrong.push(format!("{place} was {stored}, and is {seen}")),
        _ => {}
    }
}

#[test]
fn the_directories_of_every_release_open_whole() {
    for archive in archives() {
        let mut stored = Stored::unpack(&archive);
        stored.cluster.prints("palisade log verify node-3");
        stored.cluster.start_all();
        stored.is_whole();
        stored.has_large_sessions();
        stored.grants_higher_fences();
        stored.decides_as_before();
    }
}

#[test]
fn the_directories_of_every_release_open_without_a_node_that_returns_later() {
    for archive in archives() {
        let mut stored = Stored::unpack(&archive);
        (2..=3).for_each(|node| stored.cluster.start_node(node));
        stored.is_whole();
        stored.cluster.prints(&format!("palisade lock --advisory {NEW_KEY} -- true"));
        let leaders = Vec::from_iter(stored.status().into_iter().filter(|row| row["role"] == "leader"));
        assert!(
            !leaders.is_empty() && leaders.iter().all(|row| row["version"].as_u64() >= Some(11)),
            "{leaders:?}"
        );

        stored.cluster.start_node(1);
        stored.cluster.until_applied("");
        until("the node that has returned leads every shard", || {
            finish(&mut stored.cluster.command(["transfer", "--to", "1"]));
            let led = stored.status().into_iter().filter(|row| row["node"] == 1 && row["role"] == "leader");
            (led.count() == stored.shards).then_some(())
        });
        stored.is_whole();
        assert_eq!(stored.ask(&format!("describe {NEW_KEY}"))[0]["class"], "advisory");
        stored.grants_higher_fences();
        stored.decides_as_before();
    }
}

#[test]
fn the_backups_of_every_release_are_restored_whole() {
    for archive in archives() {
        let mut stored = Stored::unpack(&archive);
        stored.cluster.prints("palisade backup --offline node-1 todays.backup; mv node-1 old");
        for backup in ["running.backup", "stopped.backup", "todays.backup"] {
            eprintln!("restoring {backup}");
            let has_settings = stored.ask(&format!("backup --verify {backup}"))[0]["settings"].is_string();
            let settings = if has_settings { "" } else { "--settings old" };
            let node = format!("--cluster test --node 1 --peers 1={} node-1", stored.cluster.endpoint(1));
            stored
                .cluster
                .prints(&format!("rm -rf node-1; palisade restore --no-wait {backup} {settings} {node}"));
            stored.cluster.start_node(1);
            stored.is_restored();
            stored.has_large_sessions();
            stored.grants_higher_fences();
            stored.decides_as_before();
            stored.cluster.kill_all();
        }
    }
}

#[test]
fn the_ledger_of_every_release_keeps_its_floors_and_its_write_with_an_unknown_outcome() {
    let (port, resource) = (free_ports(), Resource::start());
    let put = |fence: &str, status: &str| {
        if status == "200" {
            resource.go.send(()).expect("the resource runs");
        }
        let answer = gate::answer(gate::send(port, fence, ""));
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{fence}: {answer}");
        answer
    };
    for archive in archives() {
        let stored = Stored::unpack(&archive);
        let dir = stored.cluster.path("gate");
        let _gate = gate::start(&dir, port, resource.port, "10m");
        for (key, floor) in [("orders", 8_u64), ("shared", 10), ("restored", (1 << 53) + 1), ("unknown", 5)] {
            put(&format!("{key}@{0}/{0}", floor - 1), "412");
            put(&format!("{key}@{floor}/{floor}"), "200");
        }
        put("orders@9/9", "428");
        has(&gate::take_over(port, "orders@9/9"), "HTTP/1.1 204");
        put("orders@9/9", "200");
        has(&gate::take_over(port, "unknown@6/6"), "held_back");
    }
}
