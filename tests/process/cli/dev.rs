//! `palisade dev`: its HTTP API, what it does when its ports are taken, and its temporary cluster.

use std::io::{BufRead, BufReader};
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::support::network::{NODES, Network};
use crate::support::requirements::is_installed;
use crate::support::shell::has;
use crate::support::{Process, finish, free_ports, marked, one_cluster, palisade, until};

#[test]
fn a_port_that_is_taken_leaves_the_directory_as_it_was() {
    let _one = one_cluster();
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    let dev = |port: u16| {
        let mut command = palisade();
        command.args(["dev", "--nodes", "1", "--port", &port.to_string(), "--dir"]).arg(dir.path());
        command
    };
    let (taken, free) = (free_ports(), free_ports());
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, taken + 1)).expect("a free port");
    let end = finish(&mut dev(taken));
    assert!(end.code == Some(71) && end.stderr.contains("another --port"), "{}", end.stderr);
    let mut running = Process::start(&mut dev(free));
    assert_eq!(running.line(), format!("ready: 127.0.0.1:{}", free + 1));
    running.signal(Signal::TERM);
    running.wait();

    // Now there is data. A start that fails does not wipe it, and says which port it needs.
    let made = format!("created with --nodes 1 --port {free}");
    let end = finish(dev(taken).arg("--fresh"));
    assert!(end.code == Some(71) && end.stderr.contains(&made), "{}", end.stderr);
    drop(listener);
    let end = finish(&mut dev(taken));
    assert!(end.code == Some(78) && end.stderr.contains(&made), "{}", end.stderr);
}

/// What curl says, with the variables that `dev` has printed. Each node is asked once.
fn by_curl(options: &[&str], curl: &str) -> Vec<String> {
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    let mut command = palisade();
    command.args(["dev", "--port", &free_ports().to_string(), "--dir"]).arg(dir.path()).args(options);
    let mut dev = Process::start(&mut command);
    dev.line();
    let exports = until("the variables", || {
        Some(dev.stderr().split_once("for clients: ")?.1.split_once('\n')?.0.to_owned())
    });
    let script = format!(
        r#"{exports}; for url in $(echo "$PALISADE_URL" | tr , ' '); do
            {curl} --retry 9 -sS "$url/v1/locks/acquire" -d '{{"key": "k", "resource": "r"}}'; echo; done"#
    );
    let end = finish(Command::new("sh").args(["-c", &script]));
    dev.signal(Signal::TERM);
    assert!(dev.wait().success() && end.code == Some(0), "{}", end.stderr);
    end.stdout.lines().filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

#[test]
fn every_node_serves_the_http_api_and_with_tls_only_to_a_token() {
    if !is_installed("curl") {
        return;
    }
    let _one = one_cluster();
    let trusting = r#"curl --cacert "$PALISADE_AUTHORITIES""#;
    let with_token = format!(r#"{trusting} -H "Authorization: Bearer $(cat "$PALISADE_TOKEN_FILE")""#);
    for answers in [by_curl(&[], "curl"), by_curl(&["--tls"], &with_token)] {
        assert!(
            answers.iter().filter(|answer| answer.contains(r#""fence":"k@"#)).count() == 1,
            "{answers:?}"
        );
        assert!(
            answers.iter().filter(|answer| answer.contains(r#""code":"held""#)).count() == 2,
            "{answers:?}"
        );
    }
    // The node's own certificate is lent to nobody.
    let answers = by_curl(&["--tls"], trusting);
    assert!(answers.iter().filter(|answer| answer.contains("unauthenticated")).count() == 3, "{answers:?}");
}

#[test]
fn a_taken_port_of_the_http_api_does_not_keep_the_cluster_from_starting() {
    let _one = one_cluster();
    let (dir, port) = (tempfile::tempdir().expect("a directory for temporary files"), free_ports());
    let _taken = TcpListener::bind((Ipv4Addr::LOCALHOST, port + 301)).expect("a free port");
    let mut command = palisade();
    command.args(["dev", "--nodes", "1", "--port", &port.to_string(), "--dir"]).arg(dir.path());
    let mut dev = Process::start(&mut command);
    assert!(dev.line().starts_with("ready: "));
    until("its warning", || dev.stderr().contains("the HTTP API is off").then_some(()));
    dev.signal(Signal::TERM);
    dev.wait();
}

fn temporary(tmp: &Path) -> Command {
    let mut command = palisade();
    command.args(["dev", "--temporary"]).env("TMPDIR", tmp);
    command
}

/// It ends when the child is dropped, which closes its stdin.
fn start(command: &mut Command) -> Child {
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("a process")
}

fn addresses(dev: &mut Child) -> Value {
    let line = BufReader::new(dev.stdout.as_mut().expect("a pipe")).lines().next();
    serde_json::from_str(&line.expect("a line").expect("text")).expect("JSON")
}

fn is_empty(dir: &Path) -> bool {
    std::fs::read_dir(dir).expect("a directory").next().is_none()
}

#[test]
fn temporary_clusters_run_side_by_side_and_leave_nothing() {
    if !is_installed("curl") {
        return;
    }
    let (_one, tmp) = (one_cluster(), tempfile::tempdir().expect("a directory for temporary files"));
    let spoilers = [("PALISADE_TLS", "require"), ("PALISADE_HOLD_VERSION", "1"), ("PALISADE_SHARDS", "none")];
    let mut all = [
        start(&mut temporary(tmp.path())),
        start(temporary(tmp.path()).envs(spoilers)),
        start(temporary(tmp.path()).args(["--shards", "4"])),
    ];
    for (dev, shards) in all.iter_mut().zip([1, 1, 4]) {
        let ready = addresses(dev);
        let [url, endpoints] = ["url", "endpoints"].map(|field| ready[field].as_str().expect("an address"));
        let post = |path: &str, body: &str| {
            finish(Command::new("curl").args(["-sS", &format!("{url}{path}"), "-d", body])).stdout
        };
        // Pools need a newer version of the cluster than the first. No attempt is repeated.
        has(&post("/v1/locks/acquire", r#"{"key": "k", "resource": "r", "of": 2}"#), r#""fence":"k#0@"#);
        has(&post("/v1/keys/shard", r#"{"key": "k"}"#), &format!(r#""shards":{shards}"#));
        has(
            &finish(palisade().args(["--endpoints", endpoints, "--json", "pool", "list"])).stdout,
            r#""held":1"#,
        );
    }
    drop(all[0].stdin.take());
    for (dev, signal) in all[1..].iter().zip([Signal::TERM, Signal::INT]) {
        kill_process(Pid::from_child(dev), signal).expect("a child");
    }
    for dev in &mut all {
        assert!(until("it ends", || dev.try_wait().expect("a child")).success());
    }
    assert!(is_empty(tmp.path()) && marked("TMPDIR", &tmp.path().to_string_lossy()).is_empty());
}

#[test]
fn a_temporary_node_dies_with_its_command() {
    let (_one, tmp) = (one_cluster(), tempfile::tempdir().expect("a directory for temporary files"));
    let processes = || marked("TMPDIR", &tmp.path().to_string_lossy()).len();
    let mut dev = start(&mut temporary(tmp.path()));
    addresses(&mut dev);
    assert_eq!(processes(), 2);
    dev.kill().and(dev.wait()).expect("a child");
    until("the node is gone", || (processes() == 0).then_some(()));
}

#[test]
fn a_temporary_cluster_needs_an_open_stdin_and_takes_no_directory() {
    let tmp = tempfile::tempdir().expect("a directory for temporary files");
    for (options, words) in [(&[][..], "stdin ended"), (&["--dir", "mine"], "cannot be used with")] {
        let end = finish(temporary(tmp.path()).args(options));
        assert_eq!((end.code, &*end.stdout), (Some(64), ""), "{}", end.stderr);
        has(&end.stderr, words);
    }
    assert!(is_empty(tmp.path()));
}

#[test]
fn only_an_exposed_cluster_answers_at_other_addresses() {
    let _one = one_cluster();
    let Some(network) = Network::make() else { return };
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    for options in [&[][..], &["--expose"], &[]] {
        let mut command = palisade();
        command.args(["dev", "--dir"]).arg(dir.path()).args(options);
        let mut dev = Process::start(&mut network.nodes.runs(&command));
        dev.line();
        for port in [7401, 7502, 7703] {
            let mut connect = Command::new("bash");
            connect.args(["-c", &format!("exec 3<>/dev/tcp/{NODES}/{port}")]);
            assert_eq!(
                finish(&mut network.first.runs(&connect)).code == Some(0),
                !options.is_empty(),
                "{port}"
            );
        }
        dev.signal(Signal::TERM);
        dev.wait();
    }
}

#[test]
fn in_the_image_an_error_gives_the_next_step_for_a_container() {
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    for (inside, step) in [("yes", "add `dev --expose`"), ("", "run `palisade format`")] {
        let end = finish(palisade().arg("serve").arg(dir.path()).env("PALISADE_CONTAINER", inside));
        has(&end.stderr, step);
        assert_eq!((end.code, end.stderr.matches("hint: ").count()), (Some(78), 1));
    }
}

#[test]
fn the_development_cluster_is_the_default_only_without_any_address() {
    let _one = one_cluster();
    let Some(network) = Network::make() else { return };
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    let mut dev = Process::start(&mut network.nodes.runs(palisade().args(["dev", "--dir"]).arg(dir.path())));
    dev.line();
    let url_under_lock = |variables: &[(&str, &str)]| {
        let mut lock = palisade();
        lock.args(["lock", "--advisory", "k", "--", "sh", "-c", "echo \"${PALISADE_URL-none}\""]);
        finish(&mut network.nodes.runs(lock.envs(variables.iter().copied())))
    };
    let (url, endpoints) = (("PALISADE_URL", "http://127.0.0.1:1"), ("PALISADE_ENDPOINTS", "127.0.0.1:7401"));
    let refused = url_under_lock(&[url]);
    assert_eq!((refused.code, &*refused.stdout), (Some(64), ""));
    has(&refused.stderr, "needs PALISADE_ENDPOINTS");
    assert_eq!(url_under_lock(&[url, endpoints]).stdout.trim(), url.1);
    assert_eq!(url_under_lock(&[endpoints]).stdout.trim(), "none");
    // The command's libraries would otherwise see only the endpoints.
    for variables in [&[][..], &[("PALISADE_URL", "")]] {
        has(&url_under_lock(variables).stdout, "http://127.0.0.1:7701,");
    }
    dev.signal(Signal::TERM);
    dev.wait();
}
