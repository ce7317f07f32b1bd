//! A client at work: its driver's process, which takes commands and answers them in any order.

use std::collections::HashMap;
use std::io::{self, BufRead, BufReader, PipeReader, PipeWriter, Read, Write};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, WaitOptions, kill_process, waitpid};
use serde_json::{Value, json};

use super::meddler::locked;
use crate::support::{PATIENCE, until};

/// An answer, or the kind of its error.
pub(super) type Outcome = Result<Value, String>;
type Waiting = Arc<Mutex<HashMap<u64, Sender<(Value, Instant)>>>>;

/// The pause between two questions about a lease. Many cases ask at the same time, and for seconds.
const PACE: Duration = Duration::from_millis(30);

/// Every library gives the cluster at least this long to respond, however short the timeout of a call is.
const GRACE_MIN: Duration = Duration::from_millis(500);

/// The latest end of a belief that rests on a request which was sent before this instant.
pub(super) fn allowed(arrived: Instant, ttl: Duration) -> Instant {
    let (margin, rounding) = ((ttl / 10).min(Duration::from_secs(1)), Duration::from_millis(2));
    arrived + ttl - margin + rounding
}

/// The way to a driver's stdin.
pub(super) struct Commands {
    stdin: Mutex<Option<Box<dyn Write + Send>>>,
    next_id: AtomicU64,
    waiting: Waiting,
}

impl Commands {
    /// A command that makes a claim, a key or a stream gets a new name.
    fn complete(&self, op: &str, command: &mut Value) -> u64 {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        (command["id"], command["op"]) = (id.into(), op.into());
        if ["lock", "lock_all", "nest", "elect", "lead", "observe", "put", "follow", "wrap", "job", "watch"]
            .contains(&op)
        {
            command["name"] = format!("name-{id}").into();
        }
        id
    }

    fn write(&self, id: u64, command: &Value) -> io::Result<Receiver<(Value, Instant)>> {
        let (sender, answer) = channel();
        locked(&self.waiting).insert(id, sender);
        let line = format!("{command}\n");
        locked(&self.stdin).as_mut().ok_or(io::ErrorKind::BrokenPipe)?.write_all(line.as_bytes())?;
        Ok(answer)
    }

    /// Sends a command whose answer does not matter, and returns its ID, unless the driver has ended.
    pub(super) fn post(&self, op: &str, mut command: Value) -> Option<u64> {
        let id = self.complete(op, &mut command);
        self.write(id, &command).ok().map(|_| id)
    }

    pub(super) fn is_unanswered(&self, id: u64) -> bool {
        locked(&self.waiting).contains_key(&id)
    }
}

/// What is done before each command that the test asks.
type Prelude = Box<dyn Fn(&Value) + Send + Sync>;

/// Killed when dropped.
pub(super) struct Driver {
    pub(super) owner: String,
    ttl: Duration,
    log: Arc<Mutex<String>>,
    child: Option<Mutex<Child>>,
    pub(super) commands: Arc<Commands>,
    pub(super) prelude: Prelude,
}

impl Driver {
    pub(super) fn start(command: &mut Command, owner: &str, ttl: Duration) -> Driver {
        Driver::start_with(command, owner, ttl, json!({}))
    }

    /// `options` has further fields of the command `client`.
    pub(super) fn start_with(command: &mut Command, owner: &str, ttl: Duration, options: Value) -> Driver {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().unwrap_or_else(|e| panic!("{command:?}: {e}"));
        let (stdout, stderr) = (child.stdout.take().expect("a pipe"), child.stderr.take().expect("a pipe"));
        let mut driver = Driver::over(child.stdin.take().expect("a pipe"), stdout, owner, ttl);
        driver.child = Some(Mutex::new(child));
        let (logged, name) = (Arc::clone(&driver.log), owner.to_owned());
        std::thread::spawn(move || {
            for line in BufReader::new(stderr).lines().map_while(Result::ok) {
                eprintln!("{name}: {line}");
                locked(&logged).extend([&line, "\n"]);
            }
        });
        driver.make_client(options)
    }

    /// A driver that is a function of its input and output. It has no log, and cannot be paused or killed.
    pub(super) fn on_thread(
        serve: impl FnOnce(BufReader<PipeReader>, PipeWriter) + Send + 'static,
        owner: &str,
        ttl: Duration,
        options: Value,
    ) -> Driver {
        let [(input, stdin), (stdout, output)] = [(); 2].map(|()| io::pipe().expect("a pipe"));
        std::thread::spawn(|| serve(BufReader::new(input), output));
        Driver::over(stdin, stdout, owner, ttl).make_client(options)
    }

    fn over(
        stdin: impl Write + Send + 'static,
        stdout: impl Read + Send + 'static,
        owner: &str,
        ttl: Duration,
    ) -> Driver {
        let waiting = Waiting::default();
        let answered = Arc::clone(&waiting);
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                let answer: Value = serde_json::from_str(&line).unwrap_or_else(|e| panic!("{line}: {e}"));
                let asker = locked(&answered).remove(&answer["id"].as_u64().expect("an id"));
                let _ = asker.expect("one answer to each command").send((answer, Instant::now()));
            }
            locked(&answered).clear();
        });
        let commands =
            Commands { stdin: Mutex::new(Some(Box::new(stdin))), next_id: AtomicU64::new(1), waiting };
        let (commands, prelude) = (Arc::new(commands), Box::new(|_: &Value| ()));
        Driver { owner: owner.to_owned(), ttl, log: Arc::default(), child: None, commands, prelude }
    }

    fn make_client(self, mut options: Value) -> Driver {
        (options["ttl_ms"], options["owner"]) = (json!(self.ttl.as_millis() as u64), json!(self.owner));
        self.run("client", options);
        self
    }

    fn child(&self) -> MutexGuard<'_, Child> {
        locked(self.child.as_ref().expect("a driver in a process of its own"))
    }

    /// Sends a command.
    pub(super) fn ask(&self, op: &str, mut command: Value) -> Asked<'_> {
        let id = self.commands.complete(op, &mut command);
        (self.prelude)(&command);
        let sent = Instant::now();
        let answer = self.commands.write(id, &command);
        let answer = answer.unwrap_or_else(|e| panic!("{} does not read: {e}", self.owner));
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

    /// Asks for a key that is held, and returns the error's message.
    #[track_caller]
    pub(super) fn finds_busy(&self, key: &str, timeout_ms: u64) -> String {
        until("a response in time", || self.ask_lock(key, false, Some(timeout_ms)).within_grace())
            .fails("busy")
    }

    /// What the client has logged so far, in lower case.
    pub(super) fn log(&self) -> String {
        locked(&self.log).to_lowercase()
    }

    pub(super) fn until_logged(&self, words: &str) {
        until(&format!("{} logs {words:?}", self.owner), || self.log().contains(words).then_some(()));
    }

    /// Stops all its threads.
    pub(super) fn pause(&self) {
        let pid = Pid::from_child(&self.child());
        kill_process(pid, Signal::STOP).and(waitpid(Some(pid), WaitOptions::UNTRACED)).expect("a child");
    }

    pub(super) fn resume(&self) {
        kill_process(Pid::from_child(&self.child()), Signal::CONT).expect("a child");
    }

    /// Has it end as an ordinary program does.
    pub(super) fn exit(&self) {
        locked(&self.commands.stdin).take();
        let status = until("the driver ends", || self.child().try_wait().expect("a child"));
        assert!(status.success(), "{status}");
    }

    pub(super) fn kill(&self) {
        let mut child = self.child();
        let _ = child.kill().and(child.wait());
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        if self.child.is_some() {
            self.kill();
        }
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
    #[track_caller]
    fn receive(&self) -> (Value, Instant) {
        let Ok(answer) = self.answer.recv_timeout(PATIENCE) else {
            panic!("{} does not answer {}", self.driver.owner, self.command)
        };
        answer
    }

    /// Waits for the answer. Returns `None` if the answer is this error, and has taken so long that the error is right.
    #[track_caller]
    fn unless_failed_after(mut self, kind: &str, limit: Duration) -> Option<Self> {
        let (answer, received) = self.receive();
        if answer["error"] == kind && received >= self.sent + limit {
            eprintln!("the machine was too slow for {}: {answer}", self.command);
            return None;
        }
        let again;
        (again, self.answer) = channel();
        again.send((answer, received)).expect("a receiver");
        Some(self)
    }

    /// For a call with a timeout. Returns `None` if the cluster has not responded in time.
    #[track_caller]
    pub(super) fn within_grace(self) -> Option<Self> {
        let timeout = Duration::from_millis(self.command["timeout_ms"].as_u64().expect("a timeout"));
        self.unless_failed_after("unavailable", timeout + GRACE_MIN)
    }

    /// For a call with a longest hold. Returns `None` if the hold was over before the driver could read the fence.
    #[track_caller]
    pub(super) fn within_hold(self) -> Option<Self> {
        let hold = Duration::from_millis(self.command["max_hold_ms"].as_u64().expect("a longest hold"));
        self.unless_failed_after("lost", hold)
    }

    /// The whole answer, whether it is a result or an error.
    #[track_caller]
    pub(super) fn answer(self) -> Value {
        self.receive().0
    }

    /// What it has made, or the kind of its error and the message.
    #[track_caller]
    pub(super) fn end(self) -> Result<Held<'a>, (String, String)> {
        let (answer, received) = self.receive();
        let Asked { driver, command, sent, .. } = self;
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

    /// Returns the error's message.
    #[track_caller]
    pub(super) fn fails(self, expected: &str) -> String {
        match self.end() {
            Ok(held) => panic!("{} in the place of the error {expected}", held.answer),
            Err((kind, message)) => {
                assert_eq!(kind, expected, "{message}");
                message
            }
        }
    }

    /// A wait that has ended without an answer of the cluster.
    #[track_caller]
    pub(super) fn times_out(self) {
        let outcome = self.outcome();
        assert!(outcome.as_ref().is_err_and(|kind| kind == "busy" || kind == "unavailable"), "{outcome:?}");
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
    pub(super) name: Value,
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

    /// Ends a level whose lock is lost. A library may report the loss once more.
    #[track_caller]
    pub(super) fn release_lost(&self) {
        let outcome = self.ask("release", json!({})).outcome();
        assert!(outcome.as_ref().err().is_none_or(|kind| kind == "lost"), "{outcome:?}");
    }

    #[track_caller]
    pub(super) fn set_note(&self, value: &str) {
        self.ask("set_note", json!({ "value": value })).done();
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

    #[track_caller]
    pub(super) fn believes_at_most(&self, end: Instant) -> Option<Instant> {
        let belief = self.believed_until();
        let beyond = belief.map_or(Duration::ZERO, |belief| belief.saturating_duration_since(end));
        assert!(beyond.is_zero(), "it believes {beyond:?} longer than it may");
        belief
    }

    /// Waits until it is believed in for longer than a request that was sent before this instant allows.
    pub(super) fn until_renewed_after(&self, instant: Instant) {
        until("a renewal lengthens the lease", || {
            std::thread::sleep(PACE);
            (self.believed_until().expect("a valid lock") > allowed(instant, self.driver.ttl)).then_some(())
        });
    }

    pub(super) fn until_renewed(&self) {
        self.until_renewed_after(Instant::now());
    }

    /// Waits until it is lost. Until then it must not be believed in beyond this end.
    pub(super) fn until_given_up_by(&self, end: Instant) {
        let signal = self.ask("await_lost", json!({}));
        until("it gives up", || {
            std::thread::sleep(PACE);
            self.believes_at_most(end).is_none().then_some(())
        });
        signal.done();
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
