//! Bad hosts and bad input: a clear message and the right exit status, and nothing touched.

use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use palisade_client::ClientConfig;
use palisade_client::blocking::Client;

use crate::disk_faults::with_partition;
use crate::support::seccomp::{failing, with_files, with_memlock, without, without_exact_waits};
use crate::support::shell::has;
use crate::support::{
    Finished, Process, finish, format, format_alone, free_ports, note, one_cluster, palisade,
};

/// A formatted node that nobody runs.
struct Node {
    dir: tempfile::TempDir,
    base: u16,
}

impl Node {
    fn new() -> Node {
        let dir = tempfile::tempdir().expect("a directory for temporary files");
        let base = free_ports();
        let end = finish(&mut format(&dir.path().join("node"), base, 1));
        assert_eq!(end.code, Some(0), "{}", end.stderr);
        Node { dir, base }
    }

    fn path(&self) -> std::path::PathBuf {
        self.dir.path().join("node")
    }

    /// Changes the configuration file.
    fn configure(&self, change: impl FnOnce(String) -> String) {
        let file = self.path().join("palisade.toml");
        let text = std::fs::read_to_string(&file).expect("format has written it");
        std::fs::write(&file, change(text)).expect("writing the configuration");
    }
}

fn serve(dir: &Path) -> Command {
    let mut command = palisade();
    command.arg("serve").arg(dir);
    command
}

/// It ended with this status and a message that says all of this.
fn refused(end: &Finished, code: i32, says: &[&str]) {
    let Finished { code: seen, stderr, .. } = end;
    assert_eq!(*seen, Some(code), "{stderr}");
    for word in says {
        assert!(stderr.contains(word), "{word:?} is not in: {stderr}");
    }
}

/// On a host that stands in the way of io_uring, a node that demands it says so. Any other takes threads, and says why.
fn takes_threads(dir: &Path, host: impl Fn(&mut Command) -> &mut Command, refusal: &str, why: &str) {
    let endpoint = format_alone(dir);
    refused(&finish(host(serve(dir).env("PALISADE_IO", "io_uring"))), 71, &[refusal]);
    let mut node = Process::start(host(serve(dir).env_remove("PALISADE_IO")));
    gives_lock(&mut node, &endpoint);
    let status = finish(palisade().args(["--endpoints", &endpoint, "status"])).stdout;
    assert!(status.contains("io threads") && status.contains(why), "{status}");
    assert!(node.stderr().contains("io=threads") && node.stderr().contains(why), "{}", node.stderr());
}

#[test]
fn a_kernel_that_refuses_io_uring_is_named() {
    let _one = one_cluster();
    for call in [libc::SYS_io_uring_setup, libc::SYS_io_uring_enter, libc::SYS_io_uring_register] {
        let dir = tempfile::tempdir().unwrap();
        takes_threads(&dir.path().join("node"), |serve| without(serve, call), "io_uring", "not permitted");
    }
}

#[test]
fn the_log_keeps_its_ring_where_glommio_lacks_locked_memory() {
    if !rustix::process::geteuid().is_root() {
        return note(
            "SKIPPED: the rings of other tests count against the locked memory of any user but root",
        );
    }
    let (_one, dir) = (one_cluster(), tempfile::tempdir().unwrap());
    let path = dir.path().join("node");
    let endpoint = format_alone(&path);
    for io in ["auto", "io_uring"] {
        let mut node = Process::start(with_memlock(serve(&path).env("PALISADE_IO", io), 64 << 10));
        gives_lock(&mut node, &endpoint);
        has(&node.stderr(), "io=io_uring");
    }
}

/// Only some kernels count a ring as locked memory, so a filter gives their answer.
#[test]
fn too_little_lockable_memory_for_any_ring_is_named() {
    let (_one, dir) = (one_cluster(), tempfile::tempdir().unwrap());
    takes_threads(
        &dir.path().join("node"),
        |serve| failing(serve, libc::SYS_io_uring_setup, libc::ENOMEM),
        "LimitMEMLOCK",
        "locked memory",
    );
}

#[test]
fn a_file_system_without_o_direct_is_named() {
    struct Mounted(tempfile::TempDir);
    impl Drop for Mounted {
        fn drop(&mut self) {
            finish(Command::new("umount").arg("--lazy").arg(self.0.path()));
        }
    }
    let (_one, at) = (one_cluster(), Mounted(tempfile::tempdir().unwrap()));
    if finish(Command::new("mount").args(["-t", "ramfs", "none"]).arg(at.0.path())).code != Some(0) {
        return note("SKIPPED: only root can mount a ramfs");
    }
    takes_threads(&at.0.path().join("node"), |serve| serve, "O_DIRECT", "O_DIRECT");
}

#[test]
fn a_node_changes_its_form_at_a_start_and_keeps_its_epochs() {
    let (_one, dir) = (one_cluster(), tempfile::tempdir().unwrap());
    let path = dir.path().join("node");
    let endpoint = format_alone(&path);
    let config = std::fs::read_to_string(path.join("palisade.toml")).unwrap();
    let asks = |words: &[&str]| -> serde_json::Value {
        let end = finish(palisade().args(["--endpoints", &endpoint, "--json"]).args(words));
        serde_json::from_str(&end.stdout).unwrap()
    };
    let mut epochs = Vec::new();
    for io in ["threads", "io_uring", "threads"] {
        std::fs::write(path.join("palisade.toml"), format!("io = \"{io}\"\n{config}")).unwrap();
        let mut node = Process::start(serve(&path).env_remove("PALISADE_IO"));
        gives_lock(&mut node, &endpoint);
        assert_eq!(asks(&["status"])["io"], io);
        let seen = asks(&["describe", "k"]);
        epochs.insert(0, seen["epoch"].clone());
        let mut kept =
            Vec::from_iter(seen["transitions"].as_array().unwrap().iter().map(|it| it["epoch"].clone()));
        kept.dedup();
        assert_eq!(kept, epochs, "the grants that were made with the other kind of I/O");
    }
    refused(&finish(serve(&path).env("PALISADE_IO", "aio")), 78, &["PALISADE_IO", "\"threads\""]);
}

/// A node alone, on this host as the closure makes it, gives a lock and goes on.
fn serves(dir: &Path, host: impl FnOnce(&mut Command) -> &mut Command) -> Process {
    let endpoint = format_alone(dir);
    let mut node = Process::start(host(&mut serve(dir)));
    gives_lock(&mut node, &endpoint);
    node
}

fn gives_lock(node: &mut Process, endpoint: &str) {
    let mut lock = palisade();
    lock.args(["--timeout", "30s", "--endpoints", endpoint, "lock", "--advisory", "k", "--", "true"]);
    let end = finish(&mut lock);
    assert_eq!(end.code, Some(0), "{}{}", end.stderr, node.stderr());
    assert!(node.ended().is_none());
}

/// As an older container runtime does it, which answers EPERM to whatever it does not know.
#[test]
fn a_node_serves_where_exact_waits_are_refused() {
    let _one = one_cluster();
    let dir = tempfile::tempdir().unwrap();
    serves(&dir.path().join("node"), without_exact_waits);
}

/// The executor lists the devices it knows, and a partition such as this is none of them.
/// On ext4 the log's writes sync themselves, which the file system that loses writes cannot see.
#[test]
fn the_device_is_flushed_between_every_request_and_its_grant() {
    let _one = one_cluster();
    with_partition(|at| {
        let device = rustix::fs::stat(at).unwrap().st_dev;
        // Only whole disks count flushes, in the 16th field.
        let stat =
            format!("/sys/dev/block/{}:{}/../stat", rustix::fs::major(device), rustix::fs::minor(device));
        let flushes =
            || std::fs::read_to_string(&stat).unwrap().split_whitespace().nth(15).unwrap().to_owned();
        let endpoint = format_alone(&at.join("node"));
        let mut node = Process::start(&mut serve(&at.join("node")));
        gives_lock(&mut node, &endpoint);
        let client = Client::connect(ClientConfig::new([endpoint])).unwrap();
        let session = client.session().open().unwrap();
        for _ in 0..100 {
            let before = flushes();
            let guard = session.advisory("k").acquire().unwrap();
            assert_ne!(flushes(), before);
            guard.release().unwrap();
        }
    });
}

#[test]
fn a_node_serves_on_a_partition_of_a_loop_device() {
    let _one = one_cluster();
    with_partition(|at| _ = serves(&at.join("node"), |serve| serve));
}

/// Each of their connections is a descriptor that a client could have had.
#[test]
fn idle_visitors_of_the_administration_port_keep_no_client_out() {
    let _one = one_cluster();
    let dir = tempfile::tempdir().unwrap();
    let endpoint = format_alone(&dir.path().join("node"));
    let (host, port) = endpoint.split_once(':').unwrap();
    let administration = (host, port.parse::<u16>().unwrap() + 100);
    let mut node = Process::start(with_files(&mut serve(&dir.path().join("node")), 256));
    let visit = || std::net::TcpStream::connect(administration).ok();
    let _first = crate::support::until("the node listens", visit);
    let _idle: Vec<_> = (0..300).map(|_| visit()).collect();
    gives_lock(&mut node, &endpoint);
    assert!(!node.stderr().contains("cannot accept connections"), "{}", node.stderr());
}

#[test]
fn a_user_who_may_lock_little_memory_is_told_of_no_trouble() {
    if !rustix::process::geteuid().is_root() {
        return note("SKIPPED: only root can start a process of another user");
    }
    let _one = one_cluster();
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node");
    format_alone(&path);
    let chown = finish(Command::new("chown").args(["-R", "65534:65534"]).arg(dir.path()));
    assert_eq!(chown.code, Some(0), "{}", chown.stderr);
    let mut node = Process::start(with_memlock(serve(&path).uid(65_534).gid(65_534), 1 << 20));
    crate::support::until("it serves", || node.stderr().contains("serving as the leader").then_some(()));
    assert!(node.ended().is_none());
    let said = node.stderr();
    // A slow disk may be told of.
    let is_trouble =
        |line: &str| line.contains("memory") && (line.contains("WARN") || line.contains("ERROR"));
    assert!(!said.lines().any(is_trouble), "{said}");
}

/// As it happens where root formats it, and a service runs as a user of its own.
#[test]
fn a_directory_of_another_user_is_named_with_its_owner_and_what_to_do() {
    if !rustix::process::geteuid().is_root() {
        return note("SKIPPED: only root can start a process of another user");
    }
    let node = Node::new();
    let open = std::fs::Permissions::from_mode(0o755);
    std::fs::set_permissions(node.dir.path(), open.clone()).unwrap();
    for inside in [false, true] {
        if inside {
            std::fs::set_permissions(node.path(), open.clone()).unwrap();
        }
        let end = finish(serve(&node.path()).uid(65_534).gid(65_534));
        refused(&end, 71, &["belongs to user 0", "runs as user 65534", "chown -R 65534"]);
    }
}

#[test]
fn a_port_that_is_taken_is_named() {
    let node = Node::new();
    for port in [node.base + 1, node.base + 101] {
        let _taken = TcpListener::bind(("127.0.0.1", port)).expect("a port that was free a moment ago");
        refused(&finish(&mut serve(&node.path())), 71, &[&port.to_string(), "taken"]);
    }
}

#[test]
fn a_directory_that_another_node_uses_is_left_alone() {
    let node = Node::new();
    let mut first = Process::start(&mut serve(&node.path()));
    crate::support::until("the node listens", || {
        std::net::TcpStream::connect(("127.0.0.1", node.base + 1)).ok()
    });
    refused(&finish(&mut serve(&node.path())), 78, &["in use"]);
    assert!(first.ended().is_none(), "the first one goes on");
}

#[test]
fn what_is_no_nodes_directory_is_told_apart() {
    let dir = tempfile::tempdir().unwrap();
    refused(&finish(&mut serve(&dir.path().join("nowhere"))), 78, &["nowhere", "palisade format"]);
    refused(&finish(&mut serve(dir.path())), 78, &["not formatted"]);
    std::fs::write(dir.path().join("thesis.tex"), "x").unwrap();
    refused(&finish(&mut serve(dir.path())), 78, &["thesis.tex"]);
    refused(&finish(&mut format(dir.path(), 7400, 1)), 78, &["not empty"]);
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1, "nothing was written");
    let node = Node::new();
    refused(&finish(&mut format(&node.path(), node.base, 1)), 78, &["already formatted"]);
}

#[test]
fn a_configuration_with_an_unknown_key_or_open_to_the_world_is_refused() {
    let node = Node::new();
    node.configure(|text| format!("segment_byte = 3\n{text}"));
    refused(&finish(&mut serve(&node.path())), 78, &["segment_byte", "palisade.toml"]);
    let node = Node::new();
    node.configure(|text| text.replace("listen = \"127.0.0.1:", "listen = \"0.0.0.0:"));
    refused(&finish(&mut serve(&node.path())), 78, &["insecure"]);
}

#[test]
fn arguments_that_make_no_sense_end_with_64() {
    for arguments in [
        &["frobnicate"][..],
        &["lock"],
        &["lock", "--ttl", "soon", "--advisory", "k", "--", "true"],
        &["format", "--cluster", "c", "--node", "9", "--peers", "1=127.0.0.1:1", "/nonexistent/dir"],
        &["format", "--cluster", "c", "--node", "1", "--peers", "1", "/nonexistent/dir"],
        &["locks", "--limit", "0"],
        &["sessions", "--after", "x"],
        &["describe", "--endpoints", "nowhere", "k"],
    ] {
        let end = finish(palisade().args(arguments));
        assert_eq!(end.code, Some(64), "{arguments:?}: {}", end.stderr);
        assert!(!end.stderr.is_empty());
    }
    let help = finish(palisade().arg("--help"));
    assert_eq!(help.code, Some(0));
    assert!(help.stdout.contains("lock"));
}

#[test]
fn a_cluster_out_of_reach_ends_with_69_within_the_timeout() {
    // One port where nobody listens, one where somebody accepts and says nothing.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoints = format!("127.0.0.1:{},{}", free_ports() + 1, silent.local_addr().unwrap());
    for arguments in [
        &["lock", "-n", "--advisory", "k", "--", "true"][..],
        &["describe", "k"],
        &["locks"],
        &["sessions"],
        &["status"],
    ] {
        let mut command = palisade();
        let end = finish(command.args(["--timeout", "1s", "--endpoints", &endpoints]).args(arguments));
        assert_eq!(end.code, Some(69), "{arguments:?}: {}", end.stderr);
        // The client reports the limit that it has used. `status` reports each endpoint instead.
        match arguments {
            ["status"] => has(&end.stdout, "unreachable"),
            _ => has(&end.stderr, "no usable cluster within 1.0 s"),
        }
    }
}
