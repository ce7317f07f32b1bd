//! A client at work: its driver's process, which takes commands and answers them in any order.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use serde_json::{Value, json};

use super::meddler::locked;
use crate::support::{PATIENCE, until};

/// An answer, or the kind of its error.
pub(super) type Outcome = Result<Value, String>;
type Waiting = Arc<Mutex<HashMap<u64, Sender<(Value, Instant)>>>>;

/// Killed when dropped.
pub(super) struct Driver {
    pub(super) owner: String,
    child: Mutex<Child>,
    stdin: Mutex<Option<ChildStdin>>,
    next_id: AtomicU64,
    waiting: Waiting,
}

impl Driver {
    pub(super) fn start(command: &mut Command, owner: &str, ttl: Duration, is_tied: bool) -> Driver {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|e| panic!("{command:?}: {e}"));
        let (stdout, stderr) = (child.stdout.take().expect("a pipe"), child.stderr.take().expect("a pipe"));
        let waiting = Waiting::default();
        let (answered, name) = (Arc::clone(&waiting), owner.to_owned());
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                let answer: Value = serde_json::from_str(&line).unwrap_or_else(|e| panic!("{line}: {e}"));
                let asker = locked(&answered).remove(&answer["id"].as_u64().expect("an id"));
                let _ = asker.expect("one answer to each command").send((answer, Instant::now()));
            }
            locked(&answered).clear();
        });
        std::thread::spawn(move || {
            BufReader::new(stderr).lines().map_while(Result::ok).for_each(|line| eprintln!("{name}: {line}"));
        });
        let (stdin, owner) = (Mutex::new(child.stdin.take()), owner.to_owned());
        let driver = Driver { owner, child: Mutex::new(child), stdin, next_id: AtomicU64::new(1), waiting };
        driver.run(
            "client",
            json!({ "ttl_ms": ttl.as_millis() as u64, "owner": driver.owner, "tied": is_tied }),
        );
        driver
    }

    /// Sends a command. One that makes a claim, a key or a stream gets a new name.
    pub(super) fn ask(&self, op: &str, mut command: Value) -> Asked<'_> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        (command["id"], command["op"]) = (id.into(), op.into());
        if ["lock", "elect", "put", "follow"].contains(&op) {
            command["name"] = format!("name-{id}").into();
        }
        let (sender, answer) = channel();
        locked(&self.waiting).insert(id, sender);
        let sent = Instant::now();
        let line = format!("{command}\n");
        let written = locked(&self.stdin).as_ref().expect("an open stdin").write_all(line.as_bytes());
        written.unwrap_or_else(|e| panic!("{} does not read: {e}", self.owner));
        Asked { driver: self, command, sent, answer }
    }

    /// The answer to a command that must succeed.
    #[track_caller]
    pub(super) fn run(&self, op: &str, command: Value) -> Value {
        self.ask(op, command).done().answer
    }

    pub(super) fn ask_lock(&self, key: &str, is_shared: bool, timeout_ms: Option<u64>) -> Asked<'_> {
        self.ask("lock", json!({ "key": key, "shared": is_shared, "timeout_ms": timeout_ms }))
    }

    /// Begins to wait for an exclusive lock, without an end.
    pub(super) fn wait_for(&self, key: &str) -> Asked<'_> {
        self.ask_lock(key, false, None)
    }

    #[track_caller]
    pub(super) fn lock(&self, key: &str) -> Held<'_> {
        self.wait_for(key).done()
    }

    /// Stops all its threads.
    pub(super) fn pause(&self) {
        let pid = Pid::from_child(&locked(&self.child));
        kill_process(pid, Signal::STOP).and(waitpid(Some(pid), WaitOptions::UNTRACED)).expect("a child");
    }

    pub(super) fn resume(&self) {
        kill_process(Pid::from_child(&locked(&self.child)), Signal::CONT).expect("a child");
    }

    /// Has it end as an ordinary program does.
    pub(super) fn exit(&self) {
        locked(&self.stdin).take();
        let status = until("the driver ends", || locked(&self.child).try_wait().expect("a child"));
        assert!(status.success(), "{status}");
    }

    pub(super) fn kill(&self) {
        let mut child = locked(&self.child);
        let _ = child.kill().and(child.wait());
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.kill();
    }
}

/// A command that is under way.
pub(super) struct Asked<'a> {
    driver: &'a Driver,
    command: Value,
    sent: Instant,
    answer: Receiver<(Value, Instant)>,
}

impl<'a> Asked<'a> {
    /// What it has made, or the kind of its error and the message.
    #[track_caller]
    pub(super) fn end(self) -> Result<Held<'a>, (String, String)> {
        let Asked { driver, command, sent, answer } = self;
        let Ok((answer, received)) = answer.recv_timeout(PATIENCE) else {
            panic!("{} does not answer {command}", driver.owner)
        };
        match answer["error"].as_str() {
            Some(kind) => Err((kind.to_owned(), format!("{command}: {}", answer["message"]))),
            None => Ok(Held { driver, name: command["name"].clone(), answer, sent, received }),
        }
    }

    #[track_caller]
    pub(super) fn outcome(self) -> Outcome {
        self.end().map(|held| held.answer).map_err(|(kind, _)| kind)
    }

    #[track_caller]
    pub(super) fn done(self) -> Held<'a> {
        match self.end() {
            Ok(held) => held,
            Err((kind, message)) => panic!("the error {kind} of {message}"),
        }
    }

    #[track_caller]
    pub(super) fn fails(self, expected: &str) {
        match self.end() {
            Ok(held) => panic!("{} in the place of the error {expected}", held.answer),
            Err((kind, message)) => assert_eq!(kind, expected, "{message}"),
        }
    }

    #[track_caller]
    pub(super) fn cancel(self) {
        self.driver.run("cancel", json!({ "name": self.command["name"] }));
        self.fails("cancelled");
    }
}

/// A lock, a leadership, a key or a stream.
pub(super) struct Held<'a> {
    driver: &'a Driver,
    name: Value,
    pub(super) answer: Value,
    /// When the command was sent, and when its answer came.
    pub(super) sent: Instant,
    pub(super) received: Instant,
}

impl<'a> Held<'a> {
    pub(super) fn epoch(&self) -> u64 {
        epoch_of(&self.answer)
    }

    pub(super) fn ask(&self, op: &str, mut command: Value) -> Asked<'a> {
        command["name"] = self.name.clone();
        self.driver.ask(op, command)
    }

    #[track_caller]
    pub(super) fn release(&self) {
        self.ask("release", json!({})).done();
    }

    /// Until when the client believes in it at least. It has read its clock after the question was sent, so a slow
    /// machine only makes this earlier.
    #[track_caller]
    pub(super) fn believed_until(&self) -> Option<Instant> {
        let Held { answer, sent, .. } = self.ask("valid", json!({})).done();
        let remaining = Duration::from_millis(answer["remaining_ms"].as_f64().expect("a number") as u64);
        answer["valid"].as_bool().expect("true or false").then_some(sent + remaining)
    }

    #[track_caller]
    pub(super) fn is_valid(&self) -> bool {
        self.believed_until().is_some()
    }

    /// Waits for the client's own signal.
    #[track_caller]
    pub(super) fn until_lost(&self) {
        self.ask("await_lost", json!({})).done();
        assert!(!self.is_valid(), "it was told lost, and is valid");
    }
}

#[track_caller]
pub(super) fn epoch_of(object: &Value) -> u64 {
    let epoch = object["epoch"].as_str().and_then(|digits| digits.parse().ok());
    epoch.unwrap_or_else(|| panic!("no epoch in {object}"))
}
