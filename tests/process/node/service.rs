//! A node under a service manager, and as the first process of a container.

use std::fs;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::process::Command;

use rustix::fs::{CWD, Mode, mkfifoat};
use rustix::process::{Pid, Signal, kill_process};

use crate::cluster::forming::until_says;
use crate::support::{PATIENCE, Process, finish, format, format_alone, free_ports, note, palisade, until};

/// The messages up to the first that contains `text`.
fn heard(manager: &UnixDatagram, text: &str) -> String {
    manager.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let (mut all, mut bytes) = (String::new(), [0; 4096]);
    until(text, || {
        let len = match manager.recv(&mut bytes) {
            // A receive with a timeout is not restarted after a signal.
            Err(e) if e.kind() == std::io::ErrorKind::Interrupted => return None,
            result => result.unwrap_or_else(|e| panic!("{text}: {e}; before: {all}")),
        };
        all = format!("{all}{}\n", String::from_utf8_lossy(&bytes[..len]));
        all.contains(text).then(|| all.clone())
    })
}

/// Formats a node whose recovery never ends, because it opens a pipe without a writer. Returns its port.
fn format_endless(dir: &Path) -> u16 {
    let endpoint = format_alone(dir);
    let file = dir.join("shard-0000/HARDSTATE");
    fs::remove_file(&file).expect("format wrote it");
    mkfifoat(CWD, &file, Mode::RWXU).expect("a pipe");
    endpoint.parse::<std::net::SocketAddr>().expect("an address").port()
}

#[test]
fn the_manager_hears_of_the_start_of_what_is_missing_and_of_the_stop() {
    let (dir, base) = (tempfile::tempdir().unwrap(), free_ports());
    let socket = dir.path().join("notify");
    let manager = UnixDatagram::bind(&socket).unwrap();
    let start = |node: u16, socket: &Path| {
        let dir = dir.path().join(node.to_string());
        assert_eq!(finish(&mut format(&dir, base, node)).code, Some(0));
        Process::start(palisade().arg("serve").arg(dir).env("NOTIFY_SOCKET", socket))
    };
    let mut node = start(1, &socket);
    heard(&manager, "READY=1");
    std::net::TcpStream::connect(("127.0.0.1", base + 1)).unwrap();
    // A socket that is missing or malformed stops no node.
    let _second = start(2, &dir.path().join("missing"));
    heard(&manager, "STATUS=forming: waiting to connect to initial members [");
    let _third = start(3, Path::new("relative"));
    heard(&manager, "STATUS=ready");
    node.signal(Signal::TERM);
    heard(&manager, "STOPPING=1");
    assert_eq!(node.wait().code(), Some(0));
}

#[test]
fn a_long_recovery_asks_for_more_time_and_can_be_stopped() {
    let dir = tempfile::tempdir().unwrap();
    let port = format_endless(dir.path());
    let name = format!("palisade-test-{}", std::process::id());
    let manager = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    let mut node =
        Process::start(palisade().arg("serve").arg(dir.path()).env("NOTIFY_SOCKET", format!("@{name}")));
    until_says(port, "/healthz", " 200 ");
    for _ in 0..3 {
        let said = heard(&manager, "EXTEND_TIMEOUT_USEC=");
        assert!(said.contains("STATUS=recovering") && !said.contains("READY"), "{said}");
    }
    node.signal(Signal::INT);
    assert!(!heard(&manager, "STOPPING=1").contains("READY"));
    assert_eq!(node.wait().code(), Some(0));
}

/// The children of a process, including those that have ended and are not reaped.
fn children(parent: Pid) -> Vec<Pid> {
    let line = format!("\nPPid:\t{}\n", parent.as_raw_nonzero());
    let all = fs::read_dir("/proc").expect("proc").flatten();
    all.filter(|entry| fs::read_to_string(entry.path().join("status")).is_ok_and(|text| text.contains(&line)))
        .filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?))
        .collect()
}

#[test]
fn as_process_1_a_node_reaps_orphans_and_stops_while_it_reads_its_log() {
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--pid", "--kill-child"]);
        command
    };
    if !unshare().arg("true").output().is_ok_and(|end| end.status.success()) {
        return note("SKIPPED: a node as process 1 needs root and unshare");
    }
    let dir = tempfile::tempdir().unwrap();
    let port = format_endless(dir.path());
    for signal in [Signal::TERM, Signal::INT] {
        let script = r#"(sleep 600 &); exec "$0" serve "$1""#;
        let mut outside = Process::start(
            unshare().args(["sh", "-c", script]).arg(palisade().get_program()).arg(dir.path()),
        );
        until_says(port, "/readyz", "recovering");
        let node = children(outside.pid())[0];
        kill_process(children(node)[0], Signal::KILL).unwrap();
        until("the orphan is reaped", || children(node).is_empty().then_some(()));
        kill_process(node, signal).unwrap();
        assert_eq!(outside.wait().code(), Some(0), "{}", outside.stderr());
    }
}
