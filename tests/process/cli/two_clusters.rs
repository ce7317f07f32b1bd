//! Endpoints that lead to two clusters. Two clients that begin at different ones would both get the same lock.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::process::Command;

use palisade_client::{ClientConfig, blocking};

use crate::support::network::Network;
use crate::support::sys::KEEPS_CLUSTER_ID;
use crate::support::{
    Process, finish, format_alone, free_ports, one_cluster, our_program, palisade, program, until,
};

const TRY_LOCK: [&str; 6] = ["lock", "-n", "--advisory", "k", "--", "true"];

/// A running cluster of one node.
struct Alone {
    endpoint: String,
    id: String,
    node: Process,
    _dir: tempfile::TempDir,
}

impl Alone {
    fn start() -> Alone {
        let dir = tempfile::tempdir().expect("a directory for temporary files");
        let endpoint = format_alone(dir.path());
        Alone::serve(dir, endpoint)
    }

    fn start_at(endpoint: String) -> Alone {
        let dir = tempfile::tempdir().expect("a directory for temporary files");
        let peers = format!("1={endpoint}");
        let options = ["format", "--cluster", "test", "--node", "1", "--peers", &peers];
        let end = finish(palisade().args(options).arg(dir.path()));
        assert_eq!(end.code, Some(0), "{}", end.stderr);
        Alone::serve(dir, endpoint)
    }

    fn serve(dir: tempfile::TempDir, endpoint: String) -> Alone {
        let node = Process::start(palisade().arg("serve").arg(dir.path()));
        let id = until("it leads", || {
            let end = finish(palisade().args(["--endpoints", &endpoint, "--json", "status"]));
            let status: serde_json::Value = serde_json::from_str(&end.stdout).ok()?;
            status["cluster"].as_str().filter(|_| end.code == Some(0)).map(str::to_owned)
        });
        Alone { endpoint, id, node, _dir: dir }
    }
}

/// `palisade` with the endpoints of these clusters, and with this id unless it is empty.
fn through(clusters: &[&Alone], id: &str) -> Command {
    let endpoints: Vec<&str> = clusters.iter().map(|cluster| &*cluster.endpoint).collect();
    let mut command = palisade();
    command.env("PALISADE_ENDPOINTS", endpoints.join(",")).env("PALISADE_CLUSTER_ID", id);
    command
}

/// Checks that a command has ended with the status and the message for a mixture of these clusters.
fn assert_refused(what: &str, (code, said): (Option<i32>, &str), clusters: [&Alone; 2]) {
    let names = |it: &&Alone| said.contains(&it.endpoint) && said.contains(&it.id);
    let tells = said.contains("belong to 2 different clusters") && said.contains("set PALISADE_CLUSTER_ID");
    assert!(code == Some(78) && tells && clusters.iter().all(names), "{what}: {code:?}: {said}");
}

#[test]
fn every_command_refuses_endpoints_of_two_clusters() {
    let _one = one_cluster();
    let (one, other) = (Alone::start(), Alone::start());
    let commands = [
        "status",
        "status --may-restart 1",
        "lock --advisory k -- true",
        "elect e --value v -- true",
        "put p v -- true",
        "once j --slot 1 -- true",
        "set s v",
        "get s",
        "ls",
        "locks",
        "jobs",
        "describe k",
        "why k",
        "history k",
        "sessions",
        "usage",
        "audit",
        "watch",
        "observe e",
        "pool list",
        "member list",
        "access show",
        "limits",
        "proxy --listen 127.0.0.1:0",
    ];
    for order in [[&one, &other], [&other, &one]] {
        for command in commands {
            let end = finish(through(&order, "").args(command.split(' ')));
            assert_refused(command, (end.code, &end.stderr), order);
        }
    }
    let status = finish(through(&[&one, &other], "").arg("status"));
    assert!([&one, &other].iter().all(|it| status.stdout.contains(&it.endpoint)), "{}", status.stdout);
    for cluster in [&one, &other] {
        assert_eq!(finish(through(&[cluster], "").args(["get", "s"])).code, Some(1));
    }
}

#[test]
fn a_dead_or_hung_address_beside_one_cluster_is_skipped() {
    let _one = one_cluster();
    let ours = Alone::start();
    let hung = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let others =
        [format!("127.0.0.1:{}", free_ports() + 1), hung.local_addr().expect("an address").to_string()];
    for other in others {
        let endpoints = format!("{other},{}", ours.endpoint);
        let end = finish(through(&[], "").env("PALISADE_ENDPOINTS", endpoints).args(TRY_LOCK));
        assert_eq!(end.code, Some(0), "{}", end.stderr);
    }
}

#[test]
fn a_host_name_with_the_addresses_of_two_clusters_is_refused() {
    let _one = one_cluster();
    let Some(_privileged) = Network::make() else { return };
    let port = free_ports() + 1;
    let clusters = ["127.0.0.1", "127.0.0.2"].map(|host| Alone::start_at(format!("{host}:{port}")));
    let hosts = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&hosts, "127.0.0.1 both.test\n127.0.0.2 both.test\n").expect("a temporary file");
    for verb in [&TRY_LOCK[..], &["status"], &["proxy", "--listen", "127.0.0.1:0"]] {
        let mut command = program("unshare");
        command
            .args(["--mount", "sh", "-ec", r#"mount --bind "$0" /etc/hosts; exec "$@""#])
            .arg(hosts.path());
        let end =
            finish(command.args([our_program(), "--endpoints", &format!("both.test:{port}")]).args(verb));
        assert_refused(verb[0], (end.code, &end.stderr), clusters.each_ref());
    }
}

#[test]
fn a_proxy_exits_when_a_second_cluster_starts_at_its_endpoints() {
    let _one = one_cluster();
    let base = free_ports();
    let [first, second, http] = [1, 2, 3].map(|offset| format!("127.0.0.1:{}", base + offset));
    let mut command = through(&[], "");
    command.env("PALISADE_ENDPOINTS", format!("{first},{second}"));
    let mut proxy = Process::start(command.args(["proxy", "--threads", "2", "--listen", &http]));
    proxy.line();
    let one = Alone::start_at(first);
    until("the proxy serves the first cluster", || {
        let end = finish(program("curl").args([
            "-s",
            "--noproxy",
            "*",
            "--json",
            "{}",
            &format!("http://{http}/v1/cluster/id"),
        ]));
        end.stdout.contains(&one.id).then_some(())
    });
    let other = Alone::start_at(second);
    let status = proxy.wait();
    let end = proxy.finished(status);
    assert_refused("proxy", (end.code, &end.stderr), [&one, &other]);
}

#[test]
fn clients_that_name_their_cluster_exclude_each_other_and_so_do_their_commands() {
    let _one = one_cluster();
    let (ours, other) = (Alone::start(), Alone::start());
    let named = || through(&[&ours, &other], &ours.id);
    let mut holder = Process::start(named().args(["lock", "--hold", "--advisory", "k"]));
    holder.line();
    // Each client draws the endpoint at which it begins.
    for _ in 0..12 {
        let outer = ["lock", "--advisory", "outer", "--", our_program()];
        let end = finish(named().args(outer).args(TRY_LOCK));
        assert!(end.code == Some(1) && end.stderr.contains("k: held by"), "{}", end.stderr);
    }
    let untouched = finish(through(&[&other], &other.id).args(["--json", "locks"]));
    assert_eq!((untouched.code, &*untouched.stdout), (Some(0), ""));
}

#[test]
fn another_cluster_never_stands_in_for_the_one_that_is_named() {
    let _one = one_cluster();
    let (mut ours, other) = (Alone::start(), Alone::start());
    ours.node.kill();
    let stranger = format!("{} belongs to cluster {}", other.endpoint, other.id);
    let verbs: [(&[&str], i32); 4] =
        [(&TRY_LOCK, 69), (&["describe", "k"], 69), (&["watch"], 69), (&["status"], 78)];
    for (verb, code) in verbs {
        let end = finish(through(&[&ours, &other], &ours.id).args(["--timeout", "1s"]).args(verb));
        assert!(end.code == Some(code) && end.stderr.contains(&stranger), "{verb:?}: {}", end.stderr);
        let end = finish(through(&[&other], "test").args(verb));
        assert!(
            end.code == Some(64) && end.stderr.contains("PALISADE_CLUSTER_ID"),
            "{verb:?}: {}",
            end.stderr
        );
    }
    let not_utf8 = OsStr::from_bytes(b"\xa0");
    assert_eq!(
        finish(through(&[&other], "").env("PALISADE_CLUSTER_ID", not_utf8).args(TRY_LOCK)).code,
        Some(64)
    );
}

#[test]
fn a_cluster_that_was_formed_anew_at_the_same_addresses_is_another_one() {
    let _one = one_cluster();
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    let endpoint = format!("127.0.0.1:{}", free_ports() + 1);
    let form = |name: &str| {
        let mut serve = palisade();
        serve.envs([
            ("PALISADE_CLUSTER_NAME", "prod"),
            ("PALISADE_NODE", "1"),
            ("PALISADE_PEERS", &format!("1={endpoint}")),
        ]);
        crate::cluster::forming::begin(serve.arg("serve").arg(dir.path().join(name)));
        let node = Process::start(&mut serve);
        let ids = until("it leads, and has its IDs", || {
            let end = finish(palisade().args(["--endpoints", &endpoint, "--json", "status"]));
            let status: serde_json::Value = serde_json::from_str(&end.stdout).ok()?;
            let id = |field: &str| status[field].as_str().filter(|_| end.code == Some(0)).map(str::to_owned);
            Some([id("cluster_id")?, id("cluster")?])
        });
        (node, ids)
    };
    let lock = |id: &str, timeout: &str| {
        finish(
            palisade()
                .env("PALISADE_CLUSTER_ID", id)
                .args(["--endpoints", &endpoint, "--timeout", timeout])
                .args(TRY_LOCK),
        )
    };
    let (mut first, [format, id]) = form("first");
    let both = format!("{format}-{id}");
    assert_eq!([&id, &both, &format].map(|id| lock(id, "60s").code), [Some(0); 3]);
    first.kill();
    let (_second, [same_format, new_id]) = form("second");
    assert_eq!(same_format, format);
    for end in [lock(&id, "1s"), lock(&both, "1s")] {
        assert!(
            end.code == Some(69) && end.stderr.contains(&format!("belongs to cluster {new_id}")),
            "{}",
            end.stderr
        );
    }
}

#[test]
fn the_library_logs_a_node_of_another_cluster_once() {
    let _one = one_cluster();
    let other = Alone::start();
    let end =
        finish(through(&[&other], &"1".repeat(32)).args(["--log", "warn", "--timeout", "2s"]).args(TRY_LOCK));
    assert_eq!(end.stderr.matches("this node belongs to another cluster").count(), 1, "{}", end.stderr);
}

#[test]
fn check_asks_the_cluster_of_its_wrapper_and_the_command_may_still_use_another() {
    let _one = one_cluster();
    let (ours, other) = (Alone::start(), Alone::start());
    // Each client draws the endpoint at which it begins.
    let script = "for n in 1 2 3 4 5 6 7 8; do $0 --endpoints $1,$2 check || exit; done
        $0 --endpoints $2 lock --advisory inner -- $0 check || exit
        $0 --endpoints $2 --timeout 300ms check; echo $?";
    let command = ["--", "sh", "-c", script, our_program(), &ours.endpoint, &other.endpoint];
    let verbs: [&[&str]; 3] =
        [&["lock", "--advisory", "k"], &["elect", "e", "--value", "v"], &["put", "p", "v"]];
    for verb in verbs {
        let end = finish(through(&[&ours], "").args(verb).args(command));
        assert_eq!((end.code, end.stdout.trim()), (Some(0), "69"), "{verb:?}: {}", end.stderr);
    }
}

/// Not a test by itself: a Rust program that logs warnings, and holds a lock until it is lost. The variable has its
/// endpoints, and behind a space the cluster that it names itself.
#[test]
fn rust_program() {
    let Ok(given) = std::env::var(KEEPS_CLUSTER_ID) else { return };
    tracing_subscriber::fmt().with_env_filter("warn").with_writer(std::io::stderr).init();
    let config = match given.split_once(' ') {
        Some((endpoints, id)) => ClientConfig::new([endpoints]).only_cluster(id).unwrap(),
        None => ClientConfig::new([given]),
    };
    let client = blocking::Client::connect(config).unwrap_or_else(|error| panic!("{error}"));
    let guard = client.session().open().unwrap().advisory("k").acquire().unwrap();
    eprintln!("holds in {} as {}.", client.status().unwrap().cluster.unwrap(), guard.session());
    client.wait_for(async |_| std::future::pending::<()>().await);
}

fn start_rust_program(given: &str, inherited: &str) -> Process {
    let mut command = program(std::env::current_exe().expect("this executable"));
    command.args(["--exact", "cli::two_clusters::rust_program", "--nocapture"]);
    Process::start(command.env(KEEPS_CLUSTER_ID, given).env("PALISADE_CLUSTER_ID", inherited))
}

/// The rest of the line that a program has written behind these words.
fn said(program: &Process, words: &str) -> String {
    until(words, || Some(program.stderr().split_once(words)?.1.split_once('\n')?.0.to_owned()))
}

#[test]
fn a_rust_program_uses_the_cluster_that_it_names_or_else_that_of_its_environment() {
    let _one = one_cluster();
    let (ours, other) = (Alone::start(), Alone::start());
    let both = format!("{},{}", other.endpoint, ours.endpoint);
    // Each client draws the endpoint at which it begins.
    for round in 0..8 {
        let program = match round % 4 {
            0 => start_rust_program(&format!("{both} {}", ours.id), &other.id),
            _ => start_rust_program(&both, &ours.id),
        };
        let held = said(&program, "holds in ");
        let session =
            held.strip_prefix(&format!("{} as ", ours.id)).expect("our cluster").trim_end_matches('.');
        assert_eq!(finish(through(&[&ours], "").args(["evict", session, "--reason", "next"])).code, Some(0));
        assert!(said(&program, "lost a session").contains(session), "{}", program.stderr());
    }
    let malformed = said(&start_rust_program(&both, "production"), "PALISADE_CLUSTER_ID: ");
    assert!(malformed.starts_with("\"production\" is not a cluster ID"), "{malformed}");
    said(&start_rust_program(&both, ""), "belong to 2 different clusters");
}
