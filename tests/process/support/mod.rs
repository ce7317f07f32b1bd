//! Processes, clusters and waiting.

pub(crate) mod asking;
pub(crate) mod browser;
pub(crate) mod containers;
pub(crate) mod manual;
pub(crate) mod network;
pub(crate) mod night;
pub(crate) mod numbers;
pub(crate) mod pods;
pub(crate) mod prometheus;
pub(crate) mod releases;
pub(crate) mod requirements;
pub(crate) mod seccomp;
pub(crate) mod sharing;
pub(crate) mod shell;
pub(crate) mod sys;
pub(crate) mod tls_kit;

use std::ffi::OsStr;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::LazyLock;
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use palisade_types::shard_of;
use rustix::process::{Pid, Signal};

use crate::support::network::{Host, run_at};
pub(crate) use crate::support::sharing::{
    Permit, free_ports, half_the_host, many_free_ports, one_cluster, the_demo,
};
use crate::support::sys::hear_signals;

/// The program under test: `PALISADE_TEST_PROGRAM`, or else the one that was built with the tests.
pub(crate) fn our_program() -> &'static str {
    static GIVEN: LazyLock<Option<String>> = LazyLock::new(|| std::env::var("PALISADE_TEST_PROGRAM").ok());
    GIVEN.as_deref().unwrap_or(env!("CARGO_BIN_EXE_palisade"))
}

/// Longer than anything here takes on a busy machine; nothing waits so long unless it is broken.
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);
/// The shortest and the longest pause between two looks at something that cannot be waited for.
const LOOK_AGAIN: Duration = Duration::from_millis(5);
const LOOK_AGAIN_MAX: Duration = Duration::from_millis(100);

/// Half of the timeouts that are shipped, for clusters in which one election more does no harm.
const QUICK_ELECTIONS: &str =
    "heartbeat_ms = 50\nelection_min_ms = 500\nelection_max_ms = 1000\nsuspect_after_ms = 750";
/// With the timeouts that are shipped, no silence is suspected before they end.
pub(crate) const CALM: &str = "suspect_after_ms = 2000";
/// A node fills a segment with zeros and syncs it before it serves, and all clusters share one disk.
const SMALL_SEGMENTS: &str = "segment_bytes = 4194304";

/// Says something that is seen also when the test passes.
pub(crate) fn note(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}

/// Looks until there is something to see.
pub(crate) fn until<T>(what: &str, mut look: impl FnMut() -> Option<T>) -> T {
    let deadline = Instant::now() + PATIENCE;
    loop {
        let began = Instant::now();
        if let Some(seen) = look() {
            return seen;
        }
        assert!(Instant::now() < deadline, "not within {PATIENCE:?}: {what}");
        // A look may start a process, and without a pause to match it would take a CPU from all other tests.
        std::thread::sleep((began.elapsed() * 2).clamp(LOOK_AGAIN, LOOK_AGAIN_MAX));
    }
}

/// The `palisade` of this build, without anything of the user's environment that would change it.
pub(crate) fn palisade() -> Command {
    program(our_program())
}

/// The same for another program.
pub(crate) fn program(path: impl AsRef<OsStr>) -> Command {
    hear_signals();
    let mut command = Command::new(path);
    for (name, _) in std::env::vars_os() {
        // Those that stay let the same tests run on either form of the disk, and with socket cores.
        let ours = name.to_string_lossy().starts_with("PALISADE_")
            && name != "PALISADE_IO"
            && name != "PALISADE_SOCKET_CORES";
        if ours || name == "RUST_LOG" || name == "NOTIFY_SOCKET" {
            command.env_remove(name);
        }
    }
    if http_threads() > 1 {
        command.envs(
            ["PALISADE_HTTP_THREADS", "PALISADE_PROXY_THREADS"]
                .map(|name| (name, http_threads().to_string())),
        );
    }
    command
}

/// How many threads serve HTTP in each node and proxy, unless a test says otherwise.
pub(crate) fn http_threads() -> u64 {
    std::env::var("PALISADE_TEST_HTTP_THREADS").map_or(1, |count| count.parse().expect("a number of threads"))
}

/// What a finished process left.
pub(crate) struct Finished {
    pub(crate) code: Option<i32>,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// Runs a command to its end, which must come.
pub(crate) fn finish(command: &mut Command) -> Finished {
    let mut process = Process::start(command);
    let status = process.wait();
    process.finished(status)
}

/// Who runs with this variable in the environment it was started with.
pub(crate) fn marked(name: &str, value: &str) -> Vec<Pid> {
    let mark = format!("{name}={value}");
    let entries = std::fs::read_dir("/proc").expect("proc").flatten();
    let pids = entries.filter_map(|e| Pid::from_raw(e.file_name().to_str()?.parse().ok()?));
    let marked = |pid: &Pid| {
        let environment = std::fs::read(format!("/proc/{}/environ", pid.as_raw_nonzero()));
        // Of who has ended and is not reaped nothing is read.
        environment.is_ok_and(|all| all.split(|byte| *byte == 0).any(|one| one == mark.as_bytes()))
    };
    pids.filter(marked).collect()
}

/// Waits until a process is in one of these states of proc(5).
pub(crate) fn until_state(pid: Pid, states: &str) {
    until(&format!("process {} is in a state of {states}", pid.as_raw_pid()), || {
        let stat = std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_pid())).ok()?;
        states.contains(stat.rsplit_once(") ")?.1.chars().next()?).then_some(())
    });
}

/// A running process: killed when dropped, its output gathered.
pub(crate) struct Process {
    child: Child,
    lines: Receiver<String>,
    seen: Vec<String>,
    stderr: Arc<Mutex<String>>,
}

impl Process {
    /// Starts it without stdin.
    pub(crate) fn start(command: &mut Command) -> Process {
        Process::start_saying(command, Stdio::piped())
    }

    /// The same with another stderr, of which nothing is gathered.
    pub(crate) fn start_saying(command: &mut Command, stderr: Stdio) -> Process {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(stderr);
        let mut child = command.spawn().unwrap_or_else(|e| panic!("{command:?}: {e}"));
        let stdout = child.stdout.take().expect("stdout is piped");
        let (line_in, lines) = channel();
        std::thread::spawn(move || {
            for line in BufReader::new(stdout).lines().map_while(Result::ok) {
                if line_in.send(line).is_err() {
                    break;
                }
            }
        });
        let stderr = Arc::new(Mutex::new(String::new()));
        if let Some(mut errors) = child.stderr.take() {
            let gathered = stderr.clone();
            std::thread::spawn(move || {
                let mut bytes = [0; 4096];
                while let Ok(n @ 1..) = errors.read(&mut bytes) {
                    gathered
                        .lock()
                        .expect("nobody panics with it")
                        .push_str(&String::from_utf8_lossy(&bytes[..n]));
                }
            });
        }
        Process { child, lines, seen: Vec::new(), stderr }
    }

    /// Its process id.
    pub(crate) fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }

    /// What it has written to stderr so far.
    pub(crate) fn stderr(&self) -> String {
        self.stderr.lock().expect("nobody panics with it").clone()
    }

    /// The next line of its stdout.
    pub(crate) fn line(&mut self) -> String {
        match self.lines.recv_timeout(PATIENCE) {
            Ok(line) => {
                self.seen.push(line.clone());
                line
            }
            Err(e) => panic!("no line on stdout: {e}; before: {:?}; stderr: {}", self.seen, self.stderr()),
        }
    }

    /// Sends a signal to it alone.
    pub(crate) fn signal(&self, signal: Signal) {
        rustix::process::kill_process(self.pid(), signal)
            .expect("a child that is not reaped can be signalled");
    }

    /// Whether it has ended.
    pub(crate) fn ended(&mut self) -> Option<ExitStatus> {
        self.child.try_wait().expect("a child can be waited for")
    }

    /// Waits for its end.
    pub(crate) fn wait(&mut self) -> ExitStatus {
        let deadline = Instant::now() + PATIENCE;
        loop {
            if let Some(status) = self.ended() {
                return status;
            }
            assert!(Instant::now() < deadline, "does not end; stderr: {}", self.stderr());
            std::thread::sleep(LOOK_AGAIN);
        }
    }

    /// All that it has written to stderr, once it has ended.
    pub(crate) fn last_words(&mut self) -> String {
        let status = self.wait();
        self.finished(status).stderr
    }

    /// SIGKILL, and gone.
    pub(crate) fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// The rest of its output, once it has ended.
    pub(crate) fn finished(&mut self, status: ExitStatus) -> Finished {
        while let Ok(line) = self.lines.recv_timeout(PATIENCE) {
            self.seen.push(line);
        }
        // The other thread ends with the pipe; its last bytes may take a moment.
        until("the end of stderr", || (Arc::strong_count(&self.stderr) == 1).then_some(()));
        Finished { code: status.code(), stdout: self.seen.join("\n"), stderr: self.stderr() }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Three nodes formatted by hand, each a `palisade serve` of its own.
pub(crate) struct Cluster {
    dir: tempfile::TempDir,
    /// The address under which the nodes listen.
    address: String,
    /// The host they run on, if it is not this one.
    host: Option<String>,
    base: u16,
    shards: u16,
    nodes: Vec<Option<Process>>,
}

impl Cluster {
    /// Formats and starts three nodes.
    pub(crate) fn start() -> Cluster {
        Cluster::start_with("")
    }

    /// The same with these lines in each node's configuration.
    pub(crate) fn start_with(settings: &str) -> Cluster {
        Cluster::format(settings).started()
    }

    /// The same with the timeouts that are shipped: where failover time is the subject, a leader must stay, or
    /// leadership is handed over, which may take as long as an election.
    pub(crate) fn start_steady(settings: &str) -> Cluster {
        Cluster::format_steady(settings).started()
    }

    /// Three such nodes on another host, under an address that it has.
    pub(crate) fn start_within(host: &Host, address: &str) -> Cluster {
        Cluster::format_within(host, address, "").started()
    }

    /// Formats them with these lines in their configurations, and starts none.
    pub(crate) fn format_within(host: &Host, address: &str, settings: &str) -> Cluster {
        Cluster::format_at(
            Path::new(our_program()),
            Some(host.name().to_owned()),
            address,
            &format!("{CALM}\n{settings}"),
            1,
        )
    }

    /// Formats and starts three nodes with so many shards.
    pub(crate) fn start_sharded(shards: u32) -> Cluster {
        Cluster::format_sharded(shards, "").started()
    }

    /// Formats them and starts none. Elections are as quick as in [`Cluster::format`], unless the lines name a timeout.
    pub(crate) fn format_sharded(shards: u32, settings: &str) -> Cluster {
        let is_timed = settings.contains("election_m") || settings.contains("suspect_after_ms");
        let settings = format!("{}\n{settings}", if is_timed { "" } else { QUICK_ELECTIONS });
        Cluster::format_at(
            Path::new(our_program()),
            None,
            "127.0.0.1",
            &settings,
            shards.try_into().expect("a few"),
        )
    }

    fn started(mut self) -> Cluster {
        self.start_all();
        self
    }

    /// Formats three nodes, with these lines in their configurations, and starts none.
    pub(crate) fn format(settings: &str) -> Cluster {
        Cluster::format_steady(&format!("{QUICK_ELECTIONS}\n{settings}"))
    }

    /// The same with the timeouts that are shipped, or that the lines name. Unless they name `suspect_after_ms`, a silent
    /// leader is borne for an election timeout: beside other tests, any process may pause for longer than is shipped.
    pub(crate) fn format_steady(settings: &str) -> Cluster {
        let calm = if settings.contains("suspect_after_ms") { "" } else { CALM };
        Cluster::format_by(Path::new(our_program()), &format!("{calm}\n{settings}"))
    }

    /// The same by another build.
    pub(crate) fn format_by(build: &Path, settings: &str) -> Cluster {
        Cluster::format_at(build, None, "127.0.0.1", settings, shards().try_into().expect("a few"))
    }

    /// Three nodes that were formatted in `dir`, of which the first listens at `first`. Starts none.
    pub(crate) fn adopt(dir: tempfile::TempDir, first: SocketAddr, shards: u16) -> Cluster {
        let (address, base) = (first.ip().to_string(), first.port() - 1);
        Cluster { dir, address, host: None, base, shards, nodes: vec![None, None, None] }
    }

    /// Starts three nodes that do not run.
    pub(crate) fn start_all(&mut self) {
        for node in 1..=3 {
            self.start_node(node);
        }
    }

    /// Kills with SIGKILL whoever runs.
    pub(crate) fn kill_all(&mut self) {
        for mut process in self.nodes.iter_mut().filter_map(Option::take) {
            process.kill();
        }
    }

    /// What a node left that has ended by itself; nothing while it runs.
    pub(crate) fn end_of(&mut self, node: u16) -> Option<Finished> {
        let place = &mut self.nodes[usize::from(node) - 1];
        let status = place.as_mut().expect("the node was started").ended()?;
        place.take().map(|mut process| process.finished(status))
    }

    fn format_at(build: &Path, host: Option<String>, address: &str, settings: &str, shards: u16) -> Cluster {
        let segments = if settings.contains("segment_bytes") { "" } else { SMALL_SEGMENTS };
        let dir = tempfile::tempdir().expect("a directory for temporary files");
        let base = if shards > 1 { many_free_ports() } else { free_ports() };
        let mut cluster = Cluster { dir, address: address.to_owned(), host, base, shards, nodes: Vec::new() };
        for node in 1..=3 {
            let mut format = format_at(build, &cluster.node_dir(node), &cluster.endpoints(), node);
            if shards > 1 {
                format.args(["--shards", &shards.to_string()]);
            }
            if cluster.host.is_some() {
                format.arg("--insecure");
            }
            let end = finish(&mut format);
            assert_eq!(end.code, Some(0), "{}", end.stderr);
            let file = cluster.node_dir(node).join("palisade.toml");
            let text = std::fs::read_to_string(&file).expect("format wrote it");
            std::fs::write(&file, format!("{segments}\n{settings}\n{text}")).expect("a configuration");
            cluster.nodes.push(None);
        }
        cluster
    }

    /// Starts a node that does not run.
    pub(crate) fn start_node(&mut self, node: u16) {
        self.start_node_saying(node, Stdio::piped());
    }

    /// The same with another stderr, of which nothing is gathered.
    pub(crate) fn start_node_saying(&mut self, node: u16, stderr: Stdio) {
        self.serve(palisade(), node, stderr);
    }

    /// Starts a node with another build.
    pub(crate) fn start_node_of(&mut self, node: u16, build: &Path) {
        self.serve(program(build), node, Stdio::piped());
    }

    fn serve(&mut self, mut serve: Command, node: u16, stderr: Stdio) {
        serve.arg("serve").arg(self.node_dir(node));
        let process = match &self.host {
            Some(host) => Process::start_saying(&mut run_at(host, &serve), stderr),
            None => Process::start_saying(&mut serve, stderr),
        };
        let place = &mut self.nodes[usize::from(node) - 1];
        assert!(place.is_none(), "node {node} runs");
        *place = Some(process);
    }

    /// Starts a node that has joined: the next behind all there were.
    pub(crate) fn start_newcomer(&mut self, node: u16) {
        assert_eq!(usize::from(node), self.nodes.len() + 1, "newcomers follow each other");
        self.nodes.push(None);
        self.start_node(node);
    }

    /// Kills a node with SIGKILL and starts it again.
    pub(crate) fn kill_and_restart(&mut self, node: u16) {
        self.kill_node(node);
        self.start_node(node);
    }

    /// Kills a node with SIGKILL.
    pub(crate) fn kill_node(&mut self, node: u16) {
        self.nodes[usize::from(node) - 1].take().expect("the node runs").kill();
    }

    /// Stops a node with SIGTERM, which must end well. Returns what it has logged.
    pub(crate) fn stop_node(&mut self, node: u16) -> String {
        let mut process = self.nodes[usize::from(node) - 1].take().expect("the node runs");
        process.signal(Signal::TERM);
        let status = process.wait();
        let end = process.finished(status);
        assert_eq!(end.code, Some(0), "{}", end.stderr);
        format!("{}{}", end.stdout, end.stderr)
    }

    /// Waits for a node to end by itself.
    pub(crate) fn ended_node(&mut self, node: u16) -> Finished {
        let mut process = self.nodes[usize::from(node) - 1].take().expect("the node runs");
        let status = process.wait();
        process.finished(status)
    }

    /// The process of a node that runs.
    pub(crate) fn process(&self, node: u16) -> &Process {
        self.nodes[usize::from(node) - 1].as_ref().expect("the node runs")
    }

    /// What a node that runs has written to stderr.
    pub(crate) fn log_of(&self, node: u16) -> String {
        self.process(node).stderr()
    }

    /// The port from which those of the nodes count.
    pub(crate) fn base(&self) -> u16 {
        self.base
    }

    /// Sends a signal to a node that runs.
    pub(crate) fn signal_node(&self, node: u16, signal: Signal) {
        self.process(node).signal(signal);
    }

    /// Where a node keeps its files.
    pub(crate) fn node_dir(&self, node: u16) -> PathBuf {
        self.dir.path().join(format!("node-{node}"))
    }

    /// A path of one's own beside the nodes.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// The first port of a node, also of one that is yet to join. Those of its other shards follow it.
    pub(crate) fn port(&self, node: u16) -> u16 {
        self.base + node * self.shards - (self.shards - 1)
    }

    /// Where clients connect to a node.
    pub(crate) fn endpoint(&self, node: u16) -> String {
        format!("{}:{}", self.address, self.port(node))
    }

    /// Where all nodes listen.
    pub(crate) fn endpoints(&self) -> Vec<String> {
        (1..=3).map(|n| self.endpoint(n)).collect()
    }

    /// Waits until a node's administration port takes connections.
    pub(crate) fn until_listening(&self, node: u16) {
        until("it listens", || TcpStream::connect((Ipv4Addr::LOCALHOST, self.port(node) + 100)).ok());
    }

    /// What a node's administration port answers, status and all.
    pub(crate) fn ask(&self, node: u16, path: &str) -> String {
        let mut stream =
            TcpStream::connect((Ipv4Addr::LOCALHOST, self.port(node) + 100)).expect("the admin port");
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).expect("a request");
        let mut answer = String::new();
        stream.read_to_string(&mut answer).expect("an answer");
        answer
    }

    /// A number that a node's administration port reports, summed over its labels.
    pub(crate) fn metric(&self, node: u16, name: &str) -> u64 {
        let answer = self.ask(node, "/metrics");
        let values = answer.lines().filter_map(|line| {
            let (series, value) = line.rsplit_once(' ')?;
            (series.split('{').next() == Some(name)).then(|| value.parse::<u64>().expect("a whole number"))
        });
        let values: Vec<u64> = values.collect();
        assert!(!values.is_empty(), "{name} is not in: {answer}");
        values.iter().sum()
    }

    /// The node that leads the shard of this key, and says so.
    pub(crate) fn leader_of(&self, key: &str) -> u16 {
        let series = format!("\npalisade_leads{{core=\"{}\"}} 1\n", shard_of(key, self.shards.into()).0);
        until("a leader", || (1..=3).find(|node| self.ask(*node, "/metrics").contains(&series)))
    }

    /// `palisade` with this cluster as its endpoints.
    pub(crate) fn command<I, S>(&self, arguments: I) -> Command
    where
        I: IntoIterator<Item = S>,
        S: AsRef<OsStr>,
    {
        let mut command = palisade();
        command.env("PALISADE_ENDPOINTS", self.endpoints().join(",")).args(arguments);
        command
    }

    /// What the nodes have written to stderr, for messages.
    pub(crate) fn logs(&self) -> String {
        let logs = self.nodes.iter().enumerate().filter_map(|(i, node)| {
            let all = node.as_ref()?.stderr();
            let tail: Vec<&str> = all.lines().rev().take(15).collect();
            let tail: Vec<&str> = tail.into_iter().rev().collect();
            Some(format!("--- node {}\n{}", i + 1, tail.join("\n")))
        });
        logs.collect::<Vec<_>>().join("\n")
    }
}

/// A failed test tells what the nodes saw.
impl Drop for Cluster {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("{}", self.logs());
        }
    }
}

/// Formats a node of a cluster of one. Returns where it will listen.
pub(crate) fn format_alone(dir: &Path) -> String {
    let endpoint = format!("127.0.0.1:{}", free_ports() + 1);
    let mut command = palisade();
    command.args(["format", "--cluster", "test", "--node", "1", "--peers", &format!("1={endpoint}")]);
    let end = finish(command.arg(dir));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    endpoint
}

/// `palisade format` of one of three nodes.
pub(crate) fn format(dir: &Path, base: u16, node: u16) -> Command {
    let endpoints: Vec<String> = (1..=3).map(|n| format!("127.0.0.1:{}", base + n)).collect();
    format_at(Path::new(our_program()), dir, &endpoints, node)
}

fn format_at(build: &Path, dir: &Path, endpoints: &[String], node: u16) -> Command {
    let peers: Vec<String> = endpoints.iter().zip(1..).map(|(address, n)| format!("{n}={address}")).collect();
    let mut command = program(build);
    command
        .args(["format", "--cluster", "test", "--node", &node.to_string(), "--peers", &peers.join(",")])
        .arg(dir);
    command
}

/// How many shards a cluster has unless its test says so.
pub(crate) fn shards() -> u32 {
    std::env::var("PALISADE_TEST_SHARDS").map_or(1, |shards| shards.parse().expect("a number of shards"))
}
