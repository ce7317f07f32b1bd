//! `palisade certs`, and clients, `dev` and the gate with its files.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use palisade_client::{AuthenticationCause, CallError, ClientConfig, Credentials, blocking};
use palisade_tls::issue::{Authority, Subject, Validity};
use rustix::process::Signal;
use serde_json::Value;

use crate::support::numbers::{epoch_in, is_next};
use crate::support::requirements::is_installed;
use crate::support::{
    Cluster, Finished, Process, finish, free_ports, half_the_host, one_cluster, our_program, palisade, until,
};

/// `palisade` in this directory. Its timeout is beyond the patience of the tests, so no refusal may wait for it.
fn at(dir: &Path, line: &str) -> Command {
    let mut command = palisade();
    command.current_dir(dir).env("PALISADE_TIMEOUT", "10m").args(line.split_whitespace());
    command
}

#[track_caller]
fn ends(command: &mut Command, code: i32, says: &str) -> Finished {
    let end = finish(command);
    let all = format!("{}\n{}", end.stdout, end.stderr);
    assert!(end.code == Some(code) && all.contains(says), "{command:?}: {:?}: {all}", end.code);
    end
}

fn certs(dir: &Path, line: &str) -> String {
    ends(&mut at(dir, &format!("certs {line}")), 0, "next").stdout
}

fn tool(name: &str, dir: &Path, line: &str) -> Option<Command> {
    if !is_installed(name) {
        return None;
    }
    let mut command = Command::new(name);
    command.current_dir(dir).args(line.split(' '));
    Some(command)
}

/// Three nodes that require TLS, set up as the output of `certs` says, with a client `good` and a `token`.
fn secured() -> Cluster {
    let mut cluster = Cluster::format("tokens = \"../tokens\"");
    let dir = cluster.path("");
    for line in ["init ca", "init other", "client --ca ca app good"] {
        certs(&dir, line);
    }
    fs::write(dir.join("tokens"), certs(&dir, "token nightly token")).unwrap();
    for node in 1..=3 {
        // Only the first can be reached as localhost.
        let more = if node == 1 { ",localhost" } else { "" };
        let said = certs(&dir, &format!("node --ca ca --id {node} --host 127.0.0.1{more} issued"));
        fs::rename(dir.join("issued"), cluster.node_dir(node).join("tls")).unwrap();
        let file = cluster.node_dir(node).join("palisade.toml");
        let settings = &said[said.find("\n  tls = ").unwrap()..];
        fs::write(&file, format!("{settings}\n{}", fs::read_to_string(&file).unwrap())).unwrap();
    }
    cluster.start_all();
    ends(&mut client(&cluster, "--credentials good locks"), 0, "");
    cluster
}

fn client(cluster: &Cluster, line: &str) -> Command {
    let mut command = at(&cluster.path(""), line);
    command.env("PALISADE_ENDPOINTS", cluster.endpoints().join(","));
    command
}

#[test]
fn what_is_issued_is_private_and_passes_a_strict_verifier() {
    let dir = tempfile::tempdir().unwrap();
    let dir = dir.path();
    let json = |line: &str| serde_json::from_str::<Value>(&certs(dir, &format!("{line} --json"))).unwrap();
    let authority = json("init ca --days 30");
    for (line, name, purpose) in [
        ("node --id 2 --host A.example --host ::1", Some("uri:palisade:node:2"), "sslserver -verify_ip ::1"),
        ("node --host a.example", Some("uri:palisade:node"), "sslclient"),
        ("client reports", Some("cn:reports"), "sslclient"),
        ("client uri:spiffe://prod/a", Some("uri:spiffe://prod/a"), "sslclient"),
        ("gate --host 127.0.0.1", None, "sslserver"),
    ] {
        let made = json(&format!("{line} --ca ca out"));
        assert_eq!((made["names"][0].as_str(), &made["not_after"]), (name, &authority["not_after"]));
        let verify = format!("verify -x509_strict -CAfile out/ca.crt -purpose {purpose} out/tls.crt");
        if let Some(mut openssl) = tool("openssl", dir, &verify) {
            ends(&mut openssl, 0, "OK");
        }
    }
    certs(dir, "token nightly token");
    for file in ["ca/ca.key", "out/tls.key", "token"] {
        assert_eq!(dir.join(file).metadata().unwrap().permissions().mode() & 0o777, 0o600, "{file}");
    }
    certs(dir, "init new");
    certs(dir, "client --ca new reports out");
    let read = |file: &str| fs::read_to_string(dir.join(file)).unwrap();
    assert_eq!(read("out/ca.crt"), read("ca/ca.crt") + &read("new/ca.crt"), "a renewal drops no authority");
    assert_eq!(fs::read_dir(dir.join("out")).unwrap().count(), 3);

    let before = ["ca/ca.key", "ca/ca.crt", "token"].map(read);
    for (line, code, says) in [
        ("init ca", 1, "never overwritten"),
        ("token nightly token", 1, "never overwritten"),
        ("client --ca new a ca", 64, "another output directory"),
        ("client --ca out a x", 78, "certs init"),
        ("client --ca ca uri:palisade:node:1 x", 64, "is reserved for nodes"),
        ("client --ca ca spiffe://a x", 64, "uri:"),
        ("node --ca ca --host a:7400 x", 64, "without a port"),
    ] {
        ends(&mut at(dir, &format!("certs {line}")), code, says);
    }
    assert!(before == ["ca/ca.key", "ca/ca.crt", "token"].map(read) && !dir.join("x").exists());
}

#[test]
fn commands_work_with_credentials_and_end_with_77_and_the_cause_without() {
    let _one = one_cluster();
    let mut cluster = secured();
    let dir = cluster.path("");
    for line in ["status", "member list", "backup file"] {
        ends(client(&cluster, line).env("PALISADE_CREDENTIALS", "good"), 0, "");
    }
    // The command inherits the credentials, also in another directory, and not the variable that an option replaced.
    for line in [
        "--credentials good lock --advisory k",
        "--credentials good put k v",
        "--authorities ca/ca.crt --token-file token once job --slot 1",
        "--authorities ca/ca.crt --certificate good/tls.crt --certificate-key good/tls.key elect e --value v",
    ] {
        let inner = ["--", "sh", "-c", "cd / && \"$0\" check", our_program()];
        ends(client(&cluster, line).args(inner).env("PALISADE_AUTHORITIES", "missing"), 0, "");
    }
    let [first, second] = [1, 2].map(|node| format!("localhost:{}", cluster.base() + node));
    for _ in 0..4 {
        ends(&mut client(&cluster, &format!("--credentials good --endpoints {second},{first} locks")), 0, "");
    }

    // A node that is down does not keep the others' answer from being final.
    cluster.kill_node(3);
    certs(&dir, "client --ca other app foreign");
    certs(&dir, "token nightly unlisted");
    let authority = Authority::open(&dir.join("ca")).unwrap();
    authority.issue(&Subject::client("app").unwrap(), Validity::seconds(-60), &dir.join("old")).unwrap();
    for (line, says) in [
        ("status", "TLS"),
        ("--authorities ca/ca.crt watch k", "certificate"),
        ("--authorities ca/ca.crt --token-file unlisted member list", "token"),
        ("--credentials old lock --advisory k -- true", "renew the certificate"),
        ("--credentials foreign observe e", "this client does not trust"),
        ("--credentials foreign --authorities ca/ca.crt backup none", "does not trust the CA"),
        (&format!("--credentials good --endpoints {second} locks"), "not valid for localhost"),
    ] {
        ends(&mut client(&cluster, line), 77, says);
    }
    ends(&mut client(&cluster, "--credentials missing locks"), 78, "missing/ca.crt");
    ends(&mut client(&cluster, "--certificate good/tls.crt locks"), 78, "without a CA file");

    let mut config = ClientConfig::new(cluster.endpoints());
    config.credentials = Some(Credentials::from_dir(dir.join("old")).unwrap());
    let client = blocking::Client::connect(config).unwrap();
    let error = client.status().unwrap_err();
    assert!(
        matches!(&error, CallError::Authentication(e) if e.cause == AuthenticationCause::Refused),
        "{error}"
    );
    assert!(error.is_final());
    certs(&dir, "client --ca ca app old");
    until("the same client works with the renewed files", || client.status().ok());
}

#[test]
fn a_holder_a_waiter_and_a_watch_outlast_bad_files_and_move_to_a_renewed_certificate() {
    let _half = half_the_host();
    let cluster = secured();
    let dir = cluster.path("");
    // Each has its own files, so that three kinds of bad ones are tried at once.
    let start = |own: &str, line: &str| {
        certs(&dir, &format!("client --ca ca app {own}"));
        Process::start(&mut client(&cluster, &format!("--credentials {own} --log debug {line}")))
    };
    let says = |process: &Process, text: &str| until(text, || process.stderr().contains(text).then_some(()));
    let mut holder = start("holder", "lock --advisory k --hold");
    let epoch = epoch_in(&holder.line(), "k");
    let mut waiter = start("waiter", "lock --advisory k --owner second --hold");
    until("a waiter", || {
        finish(&mut client(&cluster, "--credentials good describe k")).stdout.contains("second").then_some(())
    });
    cluster.until_applied("--credentials good");
    let mut watch = start("watch", "watch --json --key k");
    while !watch.line().contains("listed") {}

    certs(&dir, "client --ca other app holder");
    certs(&dir, "client --ca ca renamed waiter");
    fs::write(dir.join("watch/tls.crt"), "-----BEGIN CERT").unwrap();
    says(&holder, "does not trust the CA");
    says(&waiter, "lacks the name cn:app");
    says(&watch, "keeping the old ones");

    for (own, process) in [("holder", &holder), ("waiter", &waiter), ("watch", &watch)] {
        assert!(!process.stderr().contains("reconnecting"), "{}", process.stderr());
        certs(&dir, &format!("client --ca ca app {own}"));
    }
    says(&watch, "reconnecting");
    for process in [&holder, &waiter] {
        until("a new connection", || {
            process.stderr().split_once("reconnecting")?.1.contains(" connected").then_some(())
        });
    }
    holder.signal(Signal::TERM);
    assert_eq!(holder.wait().code(), Some(0), "{}", holder.stderr());
    assert!(is_next(epoch, epoch_in(&waiter.line(), "k")));
    let changes = [watch.line(), watch.line()];
    assert!(changes[0].contains("released") && changes[1].contains("granted"), "{changes:?}");
}

#[test]
fn dev_says_what_to_export_and_a_client_with_tls_never_uses_a_plain_node() {
    let _one = one_cluster();
    let (dir, port) = (tempfile::tempdir().unwrap(), free_ports());
    let start = |flag: &str| {
        let line = format!("dev --nodes 1 --dir d --port {port} {flag}");
        let mut dev = Process::start(at(dir.path(), &line).env("PALISADE_CREDENTIALS", "of-another-cluster"));
        dev.line();
        dev
    };
    let locks = || at(dir.path(), &format!("--endpoints 127.0.0.1:{} locks", port + 1));
    let mut dev = start("--tls");
    let export = until("what to export", || {
        Some(dev.stderr().split_once("export ")?.1.split_once('\n')?.0.to_owned())
    });
    let (name, value) = export.split_once('=').unwrap();
    ends(locks().env(name, value.trim_matches('\'')), 0, "");
    ends(&mut locks(), 77, "TLS");
    dev.signal(Signal::TERM);
    dev.wait();

    let _dev = start("");
    ends(&mut locks(), 0, "");
    ends(locks().env(name, value.trim_matches('\'')), 77, "does not use TLS");
}

#[test]
fn a_gate_started_as_certs_says_serves_curl_only_with_a_certificate() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_ports() + 1);
    let dir = dir.path();
    certs(dir, "init ca");
    certs(dir, "client --ca ca app app");
    let said = certs(dir, "gate --ca ca --host 127.0.0.1 gate");
    // Its own administration port serves as the resource.
    let gate = |scheme: &str, more: &str| {
        let admin = port + 100;
        let addresses = format!("--listen 127.0.0.1:{port} --upstream {scheme}://127.0.0.1:{admin}");
        at(dir, &format!("gate --dir d --protect /=k {addresses} {more}"))
    };
    ends(&mut at(dir, "gate --dir d --new-ledger"), 0, "created");
    ends(&mut gate("https", ""), 64, "--upstream-ca-file");
    ends(&mut gate("http", "--upstream-authorities ca/ca.crt"), 64, "use an https:// URL in --upstream");
    ends(
        &mut gate("http", "--tls-certificate gate/tls.crt --tls-key app/tls.key"),
        78,
        "does not match the certificate",
    );
    let mut gate = Process::start(&mut gate("http", said.lines().last().unwrap()));
    gate.line();
    let line = format!("-sSf --noproxy * --cacert ca/ca.crt https://127.0.0.1:{port}/healthz");
    let Some(mut curl) = tool("curl", dir, &line) else { return };
    assert_ne!(finish(&mut curl).code, Some(0));
    ends(curl.args(["--cert", "app/tls.crt", "--key", "app/tls.key"]), 0, "ok");
}
