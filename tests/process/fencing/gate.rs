//! `palisade gate` as a process that is killed.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

use rustix::process::Signal;

use crate::support::shell::has;
use crate::support::{PATIENCE, Process, finish, free_ports, palisade, until};

/// A resource that tells of each request it has got, and answers when it is let.
pub(crate) struct Resource {
    pub(crate) port: u16,
    pub(crate) came: Receiver<String>,
    pub(crate) go: Sender<()>,
}

impl Resource {
    pub(crate) fn start() -> Resource {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        let (tell, came) = channel();
        let (go, let_go) = channel::<()>();
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let mut request = BufReader::new(stream);
                let body = read_request(&mut request);
                let _ = tell.send(body);
                let _ = let_go.recv_timeout(PATIENCE);
                let answer = "HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
                let _ = request.get_mut().write_all(answer.as_bytes());
            }
        });
        Resource { port, came, go }
    }
}

fn read_request(request: &mut BufReader<TcpStream>) -> String {
    let mut length = 0;
    loop {
        let mut line = String::new();
        request.read_line(&mut line).unwrap();
        if line.trim().is_empty() {
            break;
        }
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length: ") {
            length = value.trim().parse().unwrap();
        }
    }
    let mut body = vec![0; length];
    request.read_exact(&mut body).unwrap();
    String::from_utf8(body).unwrap()
}

/// Reads a page.
pub(crate) fn get(port: u16, path: &str) -> String {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    write!(stream, "GET {path} HTTP/1.1\r\nHost: gate\r\nConnection: close\r\n\r\n").unwrap();
    answer(stream)
}

pub(crate) const CLUSTER: &str = "77b1c0de00c0ffee";

/// Takes over with these headers, and returns the gate's answer.
pub(crate) fn take_over_with(gate: u16, headers: &str) -> String {
    answer(request(gate, "OPTIONS /", headers, ""))
}

pub(crate) fn take_over(gate: u16, fence: &str) -> String {
    take_over_with(gate, &format!("Palisade-Fence: {fence}\r\nPalisade-Cluster: {CLUSTER}\r\n"))
}

/// Sends a write on its way.
pub(crate) fn send(gate: u16, fence: &str, body: &str) -> TcpStream {
    send_with(gate, &format!("Palisade-Fence: {fence}\r\n"), body)
}

/// The same with these headers, which begin with the fence. The path is the fence's key.
pub(crate) fn send_with(gate: u16, headers: &str, body: &str) -> TcpStream {
    let (key, _) = headers.strip_prefix("Palisade-Fence: ").unwrap().split_once('@').unwrap();
    request(gate, &format!("PUT /{key}"), headers, body)
}

fn request(gate: u16, line: &str, headers: &str, body: &str) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", gate)).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    let length = body.len();
    write!(
        stream,
        "{line} HTTP/1.1\r\nHost: gate\r\nConnection: close\r\n{headers}Content-Length: {length}\r\n\r\n{body}"
    )
    .unwrap();
    stream
}

pub(crate) fn answer(mut stream: TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

pub(crate) fn start(dir: &Path, gate: u16, resource: u16, upstream_max: &str) -> Process {
    start_with(dir, gate, resource, upstream_max, &[])
}

fn in_dir(dir: &Path) -> std::process::Command {
    let mut command = palisade();
    command.arg("gate").arg("--dir").arg(dir);
    command
}

/// Starts a gate with these arguments beside. Each path is protected by the key of the same name.
pub(crate) fn start_with(dir: &Path, gate: u16, resource: u16, upstream_max: &str, more: &[&str]) -> Process {
    if !dir.join("ledger.redb").exists() {
        assert_eq!(finish(in_dir(dir).arg("--new-ledger")).code, Some(0));
    }
    let mut command = in_dir(dir);
    command.args(["--protect", "/{key}={key}"]);
    command.args(["--listen", &format!("127.0.0.1:{gate}")]);
    command.args(["--upstream", &format!("http://127.0.0.1:{resource}")]);
    command.args(["--answer-within", upstream_max, "--upstream-max", upstream_max]);
    command.args(more);
    let mut process = Process::start(&mut command);
    assert!(process.line().starts_with("ready:"));
    process
}

#[test]
fn a_killed_gate_forgets_no_floor_and_holds_back_what_may_overtake_a_write_on_its_way() {
    let dir = tempfile::tempdir().unwrap();
    let resource = Resource::start();
    let port = free_ports();
    let mut gate = start(dir.path(), port, resource.port, "60s");
    // Epoch 7 is on its way when the gate is killed.
    has(&take_over(port, "k@7/7"), "HTTP/1.1 204");
    let first = send(port, "k@7/7", "seven");
    assert_eq!(resource.came.recv_timeout(PATIENCE).unwrap(), "seven");
    gate.signal(Signal::KILL);
    gate.wait();
    drop(first);
    resource.go.send(()).unwrap();

    let mut gate = start(dir.path(), port, resource.port, "60s");
    let stale = answer(send(port, "k@6/6", "six"));
    assert!(stale.starts_with("HTTP/1.1 412") && stale.contains("do not retry"), "{stale}");
    resource.go.send(()).unwrap();
    let same = answer(send(port, "k@7/7", "seven again"));
    assert!(same.starts_with("HTTP/1.1 200"), "{same}");
    assert_eq!(resource.came.recv_timeout(PATIENCE).unwrap(), "seven again");
    let newer = take_over(port, "k@8/8");
    assert!(newer.starts_with("HTTP/1.1 503") && newer.contains("unknown outcome"), "{newer}");

    // With an end of that time in sight, the newer one passes in the end.
    gate.signal(Signal::TERM);
    assert!(gate.wait().success());
    let _gate = start(dir.path(), port, resource.port, "2s");
    resource.go.send(()).unwrap();
    until("epoch 8 takes over", || take_over(port, "k@8/8").starts_with("HTTP/1.1 204").then_some(()));
    has(&answer(send(port, "k@8/8", "eight")), "HTTP/1.1 200");
    assert_eq!(resource.came.recv_timeout(PATIENCE).unwrap(), "eight");
    let stale = answer(send(port, "k@7/7", "seven"));
    assert!(stale.starts_with("HTTP/1.1 412"), "{stale}");
    assert!(resource.came.recv_timeout(Duration::ZERO).is_err(), "nothing else was forwarded");
}

#[test]
fn a_second_gate_on_the_same_ledger_and_one_beyond_loopback_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let (port, other) = (free_ports(), free_ports());
    let _gate = start(dir.path(), port, 9, "60s");
    let mut second = in_dir(dir.path());
    second.args(["--protect", "/=k"]);
    second.args(["--upstream", "http://127.0.0.1:9", "--listen", &format!("127.0.0.1:{other}")]);
    let refused = finish(&mut second);
    assert_eq!(refused.code, Some(78), "{}", refused.stderr);
    assert!(refused.stderr.contains("ledger"), "{}", refused.stderr);
    let mut open = in_dir(dir.path());
    open.args(["--protect", "/=k"]);
    open.args(["--upstream", "http://127.0.0.1:9", "--listen", &format!("0.0.0.0:{other}")]);
    let refused = finish(&mut open);
    assert_eq!(refused.code, Some(78), "{}", refused.stderr);
    assert!(refused.stderr.contains("--insecure"), "{}", refused.stderr);
}

#[test]
fn a_gate_starts_only_with_protect_and_a_ledger_that_was_created_on_purpose() {
    let root = tempfile::tempdir().unwrap();
    let (dir, serve) = (root.path().join("gate"), "--upstream http://127.0.0.1:9 --protect /=k");
    let exits = |options: &str, code: i32, words: &str| {
        let end = finish(in_dir(&dir).args(options.split(' ')));
        assert_eq!(end.code, Some(code), "{options}: {}", end.stderr);
        has(&(end.stdout + &end.stderr), words);
    };
    let is_missing = || {
        for options in [serve, &format!("--adopt {CLUSTER}")] {
            exits(options, 78, "--new-ledger");
        }
    };
    is_missing();
    std::fs::create_dir(&dir).unwrap();
    is_missing();
    std::fs::write(dir.join("ledger.redb"), "").unwrap();
    is_missing();
    exits("--new-ledger", 0, "created");
    exits("--new-ledger", 78, "already has a ledger");
    exits(&format!("{serve} --new-ledger"), 78, "already has a ledger");
    exits("--upstream http://127.0.0.1:9", 64, "--protect");
}

#[test]
fn the_command_in_the_refusal_of_another_cluster_adopts_that_cluster() {
    let root = tempfile::tempdir().unwrap();
    let (dir, port) = (root.path().join("the gate"), free_ports());
    let other = |fence| {
        take_over_with(port, &format!("Palisade-Fence: {fence}\r\nPalisade-Cluster: 00000000deadbeef\r\n"))
    };
    let mut gate = start(&dir, port, 9, "60s");
    has(&take_over(port, "k@7/7"), "HTTP/1.1 204");
    let refused = other("k@2/2");
    has(&refused, "HTTP/1.1 409");
    let adopt = refused.split('`').nth(1).unwrap().strip_prefix("palisade").unwrap();
    // The second adoption must not forget the new cluster's floor.
    for status in ["HTTP/1.1 204", "HTTP/1.1 412"] {
        gate.signal(Signal::TERM);
        assert!(gate.wait().success());
        let mut shell = std::process::Command::new("sh");
        let end = finish(shell.args(["-c", &format!("\"$0\"{adopt}"), env!("CARGO_BIN_EXE_palisade")]));
        assert_eq!(end.code, Some(0), "{}", end.stderr);
        gate = start(&dir, port, 9, "60s");
        has(&other("k@1/1"), status);
        has(&other("k@2/2"), "HTTP/1.1 204");
        has(&take_over(port, "k@8/8"), "HTTP/1.1 409");
    }
}
