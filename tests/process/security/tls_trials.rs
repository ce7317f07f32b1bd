//! A node tries its certificates before they harm: at its start, at a reload, and on request.

use std::fs;

use rustix::process::Signal;

use crate::security::tls_files::openssl;
use crate::support::tls_kit::{FILES, configure, until_logged};
use crate::support::{Cluster, Finished, Process, finish, one_cluster, palisade, until};

/// Makes a directory like one that an earlier release has served.
pub(crate) fn as_if_released(cluster: &mut Cluster, node: u16) {
    let mut plain =
        Process::start(palisade().env("PALISADE_TLS", "off").arg("serve").arg(cluster.node_dir(node)));
    until("it has started", || {
        plain.stderr().contains("waiting to connect to all initial members").then_some(())
    });
    plain.kill();
    fs::remove_file(cluster.node_dir(node).join("PASSED")).expect("a record");
}

/// A root and an intermediate, and a good certificate for each node. `node N EXTENSIONS` issues another.
const CERTIFICATES: &str = r#"
node() { leaf new middle /CN=node "$(printf "$2")"; cat middle/tls.crt >> new/tls.crt; mkdir -p node-$1/tls; cp new/* node-$1/tls; }
if [ ! -d ca ]; then
    root ca; leaf middle ca /CN=middle basicConstraints=CA:TRUE; leaf ops ca /CN=ops keyUsage=digitalSignature
    mkdir new; cp ca/tls.crt new/ca.crt; cp new/ca.crt ops
    for n in 1 2 3; do node $n subjectAltName=IP:127.0.0.1,URI:palisade:node:$n; done
fi
"#;

const GOOD: &str = "node 1 subjectAltName=IP:127.0.0.1,URI:palisade:node:1";
/// How a certificate of node 1 is made, and what is said of it.
const FLAWS: [(&str, &str); 6] = [
    ("node 1 subjectAltName=IP:127.0.0.1", "is for a client, not for node 1"),
    ("node 1 subjectAltName=IP:127.0.0.1,URI:palisade:node:2", "for node 2, not for node 1"),
    (
        "node 1 'extendedKeyUsage=serverAuth\\nsubjectAltName=IP:127.0.0.1,URI:palisade:node:1'",
        "usage clientAuth",
    ),
    (
        "node 1 'extendedKeyUsage=clientAuth\\nsubjectAltName=IP:127.0.0.1,URI:palisade:node:1'",
        "usage serverAuth",
    ),
    (
        "leaf node-1/tls middle /CN=1 subjectAltName=IP:127.0.0.1,URI:palisade:node:1",
        "ends at the issuer cn:middle",
    ),
    ("node 1 subjectAltName=DNS:elsewhere,URI:palisade:node:1", "not valid for 127.0.0.1"),
];

fn issue(cluster: &Cluster, script: &str) -> bool {
    openssl(&cluster.path(""), &format!("{CERTIFICATES}{script}"))
}

fn run(cluster: &Cluster, arguments: &str) -> Finished {
    finish(&mut cluster.shell(&format!("exec palisade {arguments}")))
}

#[test]
fn a_certificate_that_others_would_refuse_replaces_none_that_works_with_or_without_a_restart() {
    let _one = one_cluster();
    let mut cluster = Cluster::format(&format!("tls = \"require\"\n{FILES}"));
    if !issue(&cluster, "") {
        return;
    }
    cluster.start_node(1);
    until_logged(&cluster, 1, "waiting to connect to all initial members");
    let good = run(&cluster, "serve --check node-1");
    assert_eq!((good.code, good.stderr.as_str()), (Some(0), ""));
    for (script, said) in FLAWS {
        issue(&cluster, script);
        cluster.signal_node(1, Signal::HUP);
        until_logged(&cluster, 1, said);
        let end = run(&cluster, "serve --check node-1");
        assert!(end.code == Some(78) && end.stderr.contains(said), "{script}: {}", end.stderr);
    }
    assert!(!cluster.stop_node(1).contains("new certificates are in use"));
    for (script, said) in FLAWS {
        issue(&cluster, script);
        let end = run(&cluster, "serve node-1");
        assert!(end.code == Some(78) && end.stderr.contains(said), "{script}: {}", end.stderr);
    }
    // What an earlier release has served with goes on, and `status` warns of it.
    fs::remove_file(cluster.node_dir(1).join("PASSED")).unwrap();
    cluster.start_node(1);
    let status = format!("--credentials ops --endpoints {} status", cluster.endpoint(1));
    until_logged(&cluster, 1, "peers or clients will refuse this node's certificate");
    cluster.kill_node(1);
    fs::remove_file(cluster.node_dir(1).join("PASSED")).unwrap();
    issue(&cluster, FLAWS[0].0);
    cluster.start_node(1);
    let warns = |text| until(text, || run(&cluster, &status).stdout.contains(text).then_some(()));
    warns("is for a client");
    assert_eq!(run(&cluster, "serve --check node-1").code, Some(78));
    // What a reload has passed counts as much as what a start has.
    issue(&cluster, GOOD);
    until("the record", || {
        fs::read_to_string(cluster.node_dir(1).join("PASSED")).ok()?.contains("member").then_some(())
    });
    issue(&cluster, FLAWS[1].0);
    warns("new certificates are refused");
    cluster.kill_node(1);
    assert_eq!(run(&cluster, "serve node-1").code, Some(78));
}

#[test]
fn a_move_to_tls_stops_at_its_first_bad_certificate_and_status_shows_the_links() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_with(&format!("tls = \"off\"\n{FILES}"));
    if !issue(&cluster, FLAWS[0].0) {
        return;
    }
    let link_of_first = |cluster: &Cluster, text: &str| {
        let status = format!("--endpoints {} status", cluster.endpoint(1));
        until(text, || run(cluster, &status).stdout.contains(text).then_some(()));
    };
    link_of_first(&cluster, "leader node");
    cluster.stop_node(1);
    configure(&cluster, 1, "tls", "accept");
    for (script, _) in FLAWS {
        issue(&cluster, script);
        assert_eq!(run(&cluster, "serve node-1").code, Some(78), "{script}");
    }
    issue(
        &cluster,
        &format!("{GOOD}; {{ again new middle -days 0 | ended; cat middle/tls.crt; }} > node-1/tls/tls.crt"),
    );
    assert!(run(&cluster, "serve node-1").stderr.contains("has expired"));
    issue(&cluster, "node 1 subjectAltName=IP:127.0.0.1,DNS:service,URI:palisade:node:1");
    cluster.start_node(1);
    link_of_first(&cluster, "tls accept");
    issue(&cluster, GOOD);
    until_logged(&cluster, 1, "lacks a host name that the old certificate had");
    link_of_first(&cluster, "plain link to node 2  plain link to node 3");
    cluster.stop_node(3);
    link_of_first(&cluster, "no link to node 3: Connection refused");
}

#[test]
fn with_members_limited_to_their_own_authority_that_of_the_clients_makes_none() {
    let _one = one_cluster();
    let peers = "tls_peer_authorities = \"../middle/tls.crt\"";
    let mut cluster = Cluster::format(&format!("tls = \"require\"\n{peers}\n{FILES}"));
    let script = "leaf node-2/tls ca /CN=2 subjectAltName=IP:127.0.0.1,URI:palisade:node:2";
    if !issue(&cluster, script) {
        return;
    }
    for start in ["palisade serve --check node-2", "palisade serve node-2"] {
        cluster.ends(start, 78, "`tls_peer_authorities_only = false`");
    }
    cluster.prints("sed -i '1i tls_peer_authorities_only = false' node-2/palisade.toml");
    cluster.start_all();
    until_logged(&cluster, 1, "linked to a peer peer=3");
    until_logged(
        &cluster,
        2,
        "the peer refused this node: the certificate is not from a CA in `tls_peer_authorities`",
    );
    assert!(!cluster.log_of(1).contains("linked to a peer peer=2"));
}

#[test]
fn a_member_loses_its_links_when_its_ca_leaves_the_file_for_nodes() {
    let _one = one_cluster();
    let mut cluster =
        Cluster::format(&format!("tls = \"require\"\ntls_peer_authorities = \"../peers.crt\"\n{FILES}"));
    cluster.prints(
        "for ca in kept gone; do palisade certs init $ca; done; cat kept/ca.crt gone/ca.crt > peers.crt
        for n in 1 2; do palisade certs node --ca kept --id $n --host 127.0.0.1 node-$n/tls; done
        palisade certs node --ca gone --id 3 --host 127.0.0.1 node-3/tls
        for n in 1 2 3; do cp peers.crt node-$n/tls/ca.crt; done",
    );
    cluster.start_all();
    until_logged(&cluster, 1, "linked to a peer peer=3");
    cluster.prints("cp kept/ca.crt next; mv next peers.crt");
    until_logged(&cluster, 1, "the link to a peer is lost peer=3");
    until_logged(&cluster, 3, "the peer refused this node: the certificate is not from a CA in");
}

#[test]
fn only_the_end_of_a_certificate_that_is_needed_is_warned_of_and_not_long_before() {
    let _one = one_cluster();
    let mut cluster = Cluster::format(&format!("tls = \"require\"\n{FILES}"));
    let script = "
        { again node-1/tls middle -days 1; again middle ca -days 0 | ended; cat middle/tls.crt; } > chain; mv chain node-1/tls/tls.crt
        openssl x509 -in ca/tls.crt -key ca/tls.key -days -1 >> node-1/tls/ca.crt
        { again node-2/tls middle; again middle ca -days 0 | ended; } > chain; mv chain node-2/tls/tls.crt";
    if !issue(&cluster, script) {
        return;
    }
    cluster.start_node(1);
    until_logged(&cluster, 1, "waiting to connect to all initial members");
    let end = run(&cluster, &format!("--credentials ops --endpoints {} status", cluster.endpoint(1)));
    assert!(
        end.stdout.contains("expires in 23 hours") && !end.stderr.contains("warning"),
        "{}{}",
        end.stdout,
        end.stderr
    );
    let end = run(&cluster, "serve --check node-2");
    assert!(end.code == Some(78) && end.stderr.contains("intermediate"), "{}", end.stderr);
}

#[test]
fn the_recipe_for_openssl_gives_a_node_and_a_client() {
    if !crate::support::requirements::installed(&["openssl"]) {
        return;
    }
    let _one = one_cluster();
    let mut cluster = Cluster::format(&format!("tls = \"require\"\n{FILES}"));
    let all = crate::cli::readme::examples("docs/security/tls.md", &["sh"]).into_iter().map(|it| it.command);
    let recipe: Vec<String> = all.skip_while(|line| !line.starts_with("umask ")).collect();
    cluster.prints(&format!("{}\npalisade serve --check node-1", recipe.join("\n")));
    cluster.start_node(1);
    until_logged(&cluster, 1, "waiting to connect to all initial members");
    let end = run(&cluster, &format!("--credentials ops --endpoints {} status", cluster.endpoint(1)));
    assert!(
        end.stdout.contains("tls require") && !end.stdout.contains("warning"),
        "{}{}",
        end.stdout,
        end.stderr
    );
}
