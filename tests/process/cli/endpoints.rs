//! Endpoints as people write them, in variables, files and arguments, and what is said where they cannot be right.

use std::process::Command;

use crate::support::network::Network;
use crate::support::{Cluster, Process, finish, free_ports, one_cluster, palisade, until};

/// Longer than a test may take: what ends by itself has not waited.
const FOR_EVER: [&str; 2] = ["--timeout", "1h"];

fn succeeds(command: &mut Command) {
    let end = finish(command);
    assert_eq!(end.code, Some(0), "{command:?}: {}", end.stderr);
}

#[test]
fn a_list_of_endpoints_may_have_blanks_line_ends_and_a_comma_too_many() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let [a, b, c] = <[String; 3]>::try_from(cluster.endpoints()).expect("three nodes");
    let lock = ["lock", "-n", "--advisory", "k", "--", "true"];
    for list in
        [format!("{a}, {b}, {c}"), format!("{a},{b},{c}\n"), format!("{a},{b},"), format!(" {a}\n{b}\n")]
    {
        succeeds(palisade().env("PALISADE_ENDPOINTS", &list).args(lock));
        succeeds(palisade().args(["--endpoints", &list]).args(lock));
    }
}

#[test]
fn a_variable_that_is_set_and_empty_is_not_set() {
    let _one = one_cluster();
    let cluster = Cluster::start_steady("");
    for name in ["PALISADE_TIMEOUT", "PALISADE_JSON", "PALISADE_LOG", "PALISADE_BY", "PALISADE_CLUSTER_ID"] {
        for empty in ["", " \n"] {
            succeeds(cluster.command(["transfer", "--reason", "test"]).env(name, empty));
        }
    }
}

#[test]
fn a_url_and_the_port_of_the_administration_are_told_at_once_with_what_to_write() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    let url = format!("http://{}/", cluster.endpoint(1));
    let end = finish(palisade().args(FOR_EVER).args(["--endpoints", &url, "describe", "k"]));
    assert_eq!(end.code, Some(64), "{}", end.stderr);
    assert!(end.stderr.contains(&format!("write {}\n", cluster.endpoint(1))), "{}", end.stderr);

    let wrong = format!("127.0.0.1:{}", cluster.base() + 101);
    until("the administration listens", || std::net::TcpStream::connect(&wrong).ok());
    let verbs: [&[&str]; 5] = [
        &["describe", "k"],
        &["lock", "-n", "--advisory", "k", "--", "true"],
        &["watch"],
        &["observe", "e"],
        &["status"],
    ];
    for verb in verbs {
        let end = finish(palisade().args(FOR_EVER).args(["--endpoints", &wrong]).args(verb));
        let said = end.stdout + &end.stderr;
        assert_eq!(end.code, Some(69), "{verb:?}: {said}");
        assert!(said.contains("HTTP") && said.contains(&cluster.endpoint(1)), "{verb:?}: {said}");
    }

    // The nodes say so too, of each other.
    cluster.stop_node(3);
    let file = cluster.node_dir(3).join("palisade.toml");
    let text = std::fs::read_to_string(&file).expect("format wrote it");
    std::fs::write(&file, text.replace(&format!("\"{}\"", cluster.endpoint(1)), &format!("\"{wrong}\"")))
        .expect("a file");
    cluster.start_node(3);
    until("node 3 says what is wrong", || cluster.log_of(3).contains("answers in HTTP").then_some(()));
}

#[test]
fn a_node_known_by_a_name_serves_ipv4_and_ipv6() {
    let Some(network) = Network::make() else { return };
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    let port = free_ports() + 1;
    let mut format = palisade();
    format.args(["format", "--cluster", "test", "--node", "1", "--insecure"]);
    succeeds(format.args(["--peers", &format!("1=localhost:{port}")]).arg(dir.path()));
    let mut node = Process::start(&mut network.nodes.runs(palisade().arg("serve").arg(dir.path())));
    for host in ["127.0.0.1", "[::1]", "localhost"] {
        let mut ask = palisade();
        ask.args(["--timeout", "30s", "--endpoints", &format!("{host}:{port}"), "describe", "k"]);
        let end = finish(&mut network.nodes.runs(&ask));
        assert_eq!(end.code, Some(0), "{host}: {} {}", end.stderr, node.stderr());
    }
    assert!(node.ended().is_none());
}

#[test]
fn a_node_at_localhost_is_served_as_it_was_formatted() {
    let _one = one_cluster();
    let dir = tempfile::tempdir().expect("a directory for temporary files");
    let endpoint = format!("localhost:{}", free_ports() + 1);
    let format = ["format", "--cluster", "test", "--node", "1", "--peers", &format!("1={endpoint}")];
    let end = finish(palisade().args(format).arg(dir.path()));
    assert_eq!((end.code, &*end.stderr), (Some(0), ""));
    let _node = Process::start(palisade().arg("serve").arg(dir.path()));
    succeeds(palisade().args(["--timeout", "30s", "--endpoints", &endpoint, "describe", "k"]));
}

#[test]
fn format_warns_of_a_configuration_that_serve_will_refuse() {
    for peers in ["1=db1.example:7400", "1=192.0.2.1:7400"] {
        let dir = tempfile::tempdir().expect("a directory for temporary files");
        let end = finish(
            palisade().args(["format", "--cluster", "test", "--node", "1", "--peers", peers]).arg(dir.path()),
        );
        assert_eq!(end.code, Some(0), "{}", end.stderr);
        assert!(
            end.stderr.contains("will not start") && end.stderr.contains("insecure = true"),
            "{}",
            end.stderr
        );
    }
}
