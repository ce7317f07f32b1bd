//! `palisade demo`: the story is told to its end, fits a terminal, and leaves nothing behind.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use rustix::process::Signal;
use serde_json::Value;

use crate::support::numbers::{epoch_in, is_next};
use crate::support::{Process, finish, marked, palisade, the_demo, until};

const MARK: &str = "TEST_DEMO_MARK";
const KEY: &str = "accounts/7";

/// The demo with a directory of its own for what is temporary, and a mark that all its processes bear.
fn demo(dir: &Path, mark: &str) -> Command {
    let mut command = palisade();
    command.arg("demo").env("TMPDIR", dir).env(MARK, mark);
    command
}

fn nothing_is_left(dir: &Path, mark: &str) {
    assert_eq!(marked(MARK, mark), [], "no process is left");
    let left: Vec<_> = std::fs::read_dir(dir).expect("a directory").flatten().map(|e| e.path()).collect();
    assert!(left.is_empty(), "no file is left: {left:?}");
}

fn unique(name: &str) -> String {
    format!("{name}-{}", std::process::id())
}

/// The text with `#1` in place of its lowest epoch, `#2` in place of the next, and so on.
fn with_ranks(text: &str) -> String {
    let epochs = text.match_indices(KEY).filter(|(at, _)| text[at + KEY.len()..].starts_with('@'));
    let epochs = BTreeSet::from_iter(epochs.map(|(at, _)| epoch_in(&text[at..], KEY)));
    let rank =
        |text: String, (epoch, rank): (&u64, u32)| text.replace(&epoch.to_string(), &format!("#{rank}"));
    epochs.iter().zip(1..).fold(text.to_owned(), rank)
}

#[test]
fn the_late_write_is_refused_with_the_fence_and_taken_without_it() {
    let _one = the_demo();
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    let mark = unique("story");
    let began = Instant::now();
    let end = finish(&mut demo(dir.path(), &mark));
    println!("the demo took {:.1} s", began.elapsed().as_secs_f64());
    assert_eq!(end.code, Some(0), "{}\n{}", end.stdout, end.stderr);
    nothing_is_left(dir.path(), &mark);
    for line in end.stdout.lines() {
        assert!(line.chars().count() <= 80, "too long: {line}");
        assert!(!line.contains(['\x1b', '\r', '\t']), "no colours and no tricks on a pipe: {line:?}");
    }
    // What is told does not depend on where lines are broken.
    let told = end.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    let told = with_ranks(&told);
    let mut rest = &told[..];
    for part in [
        "three nodes",
        "WITH THE FENCE",
        "file.read_fenced(fence)",
        "file.write(fence, balance)",
        "A acquires the lock with fence accounts/7@#1/#1",
        "A reads the balance 100, and checks its lock: still valid.",
        "A is PAUSED",
        "B waits for the lock, which worker A holds",
        "B acquires the lock with fence accounts/7@#2/#2",
        "B writes 70 with fence accounts/7@#2/#2: accepted.",
        "B leaves the note \"B is done\" on the lock: accepted.",
        "A is RESUMED",
        "A writes 150 with fence accounts/7@#1/#1: REFUSED. Epoch #1 is below the floor of #2",
        "A leaves the note \"A is done\" on the lock: REFUSED.",
        "A acquires the lock with fence accounts/7@#3/#3",
        "A receives the note \"B is done\"",
        "A writes 120 with fence accounts/7@#3/#3: accepted.",
        "Final balance: 120. Expected: 100 -30 +50 = 120. CORRECT.",
        "WITHOUT THE FENCE",
        "A is PAUSED",
        "B writes 70 without sending its fence accounts/7@#5/#5: accepted.",
        "A is RESUMED",
        "A writes 150 without sending its fence accounts/7@#4/#4: accepted.",
        "Final balance: 150. Expected: 100 -30 +50 = 120. CORRUPTED.",
        "WHAT YOU SAW",
        "docs/fencing/overview.md",
        "`palisade dev`",
    ] {
        let Some(at) = rest.find(part) else { panic!("{part:?} is not there, or not here: {told}") };
        rest = &rest[at + part.len()..];
    }
}

#[test]
fn the_story_is_told_in_json_too() {
    let _one = the_demo();
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    let mark = unique("json");
    let end = finish(demo(dir.path(), &mark).arg("--json"));
    assert_eq!(end.code, Some(0), "{}\n{}", end.stdout, end.stderr);
    let lines: Vec<Value> =
        end.stdout.lines().map(|line| serde_json::from_str(line).expect("one object a line")).collect();
    let times: Vec<u64> = lines.iter().filter_map(|line| line["at_ms"].as_u64()).collect();
    assert!(times.len() == lines.len() && times.is_sorted());
    assert!(lines.iter().all(|line| line["text"] != ""), "an object says something");
    let of = |part: &str, event: &str| -> Vec<&Value> {
        lines.iter().filter(|line| line["part"] == part && line["event"] == event).collect()
    };
    let refused = of("with the fence", "refused");
    assert_eq!(refused.len(), 1);
    let number = |value: &Value| value.as_u64().expect("an epoch");
    assert_eq!(refused[0]["who"], "A");
    assert!(is_next(number(&refused[0]["epoch"]), number(&refused[0]["floor"])), "{}", refused[0]);
    let right = of("with the fence", "found");
    assert_eq!((&right[0]["balance"], &right[0]["correct"]), (&120.into(), &true.into()));
    assert!(of("without the fence", "refused").is_empty());
    let wrong = of("without the fence", "found");
    assert_eq!(
        (&wrong[0]["balance"], &wrong[0]["should_be"], &wrong[0]["correct"]),
        (&150.into(), &120.into(), &false.into())
    );
    let epochs: Vec<u64> = wrong[0]["entries"]
        .as_array()
        .expect("entries")
        .iter()
        .map(|entry| number(&entry["epoch"]))
        .collect();
    assert!(matches!(epochs[..], [newer, older] if older < newer), "the older wrote last: {epochs:?}");
    nothing_is_left(dir.path(), &mark);
}

#[test]
fn a_demo_that_is_interrupted_or_read_by_nobody_leaves_nothing_behind() {
    let _one = the_demo();
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    let mark = unique("interrupted");
    let mut process = Process::start(&mut demo(dir.path(), &mark));
    while !process.line().contains("PAUSED") {}
    until("demo, nodes and both workers run", || (marked(MARK, &mark).len() == 6).then_some(()));
    process.signal(Signal::INT);
    assert_eq!(process.wait().code(), Some(128 + 2));
    nothing_is_left(dir.path(), &mark);

    // Whoever reads it has seen enough.
    let mark = unique("unread");
    let mut command = Command::new("sh");
    command.args(["-c", "{ \"$0\" demo; echo $? > \"$1\"; } | head -n 1"]);
    let status = dir.path().join("status");
    command.arg(palisade().get_program()).arg(&status).env("TMPDIR", dir.path()).env(MARK, &mark);
    let end = finish(&mut command);
    assert!(end.stdout.contains("A lock alone"), "{}\n{}", end.stdout, end.stderr);
    assert_eq!(
        std::fs::read_to_string(&status).expect("its status").trim(),
        "141",
        "as SIGPIPE ends a command"
    );
    std::fs::remove_file(&status).expect("a file");
    nothing_is_left(dir.path(), &mark);
}
