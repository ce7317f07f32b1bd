//! No port presents a certificate that its clients would refuse in place of a good one, or says that it is ready with one.

use palisade_tls::issue::{Subject, Validity};
use rustix::process::Signal;
use serde_json::json;

use super::{HTTP, LIST, api, bearer, gate, http, https};
use crate::fencing::gate::Resource;
use crate::proxy::kit::Proxy;
use crate::security::tls_files::openssl;
use crate::support::shell::has;
use crate::support::tls_kit::{FILES, authority, until_logged};
use crate::support::{Cluster, format_alone, one_cluster, until};

const SERVES: &str = "--tls-certificate front/tls.crt --tls-key front/tls.key";

#[test]
fn the_http_api_of_a_node_uses_the_certificates_that_the_node_uses_and_works_only_for_known_callers() {
    let _one = one_cluster();
    let peers = "tls_peer_authorities = \"../further/ca.crt\"\ntls_peer_authorities_only = false\n\
        tokens = \"../tokens\"";
    let mut cluster = Cluster::format_steady(&format!("tls = \"require\"\n{HTTP}{FILES}{peers}"));
    cluster.prints(
        "for ca in ca further; do palisade certs init $ca; done
        for n in 1 2 3; do palisade certs node --ca ca --id $n --host 127.0.0.1 node-$n/tls; done
        palisade certs token app token > tokens",
    );
    cluster.start_all();
    let address = api(&cluster, 1);
    let serves = |trusts: &str, token: &str| {
        let caller = || https(&cluster, trusts, &address).with(token);
        until("a caller is served", || (caller().post(LIST, &json!({})).status == 200).then_some(()));
    };
    // A new token makes the API open new connections to the nodes.
    let new_token = |name: &str| {
        cluster.prints(&format!("rm token; palisade certs token {name} token >> tokens"));
        bearer(&cluster)
    };
    serves("ca", &bearer(&cluster));
    let daily = json!({"schedule": "0 4 * * *", "zone": "UTC"});
    https(&cluster, "ca", &address).post("/v1/jobs/slot", &daily).is(401, "unauthenticated");
    let mut revoked = https(&cluster, "ca", &address).with(&bearer(&cluster));
    revoked.post("/v1/jobs/slot", &daily).ok();
    cluster.prints(": > tokens");
    until("the token is revoked", || (revoked.post("/v1/jobs/slot", &daily).status == 401).then_some(()));

    // The node refuses both of these files.
    cluster.prints("palisade certs init next; cp next/ca.crt node-1/tls; palisade certs node --ca next --id 1 --host other node-1/tls");
    cluster.signal_node(1, Signal::HUP);
    until_logged(&cluster, 1, "the old ones stay in use");
    serves("ca", &new_token("second"));

    cluster.prints("for n in 1 2 3; do cat ca/ca.crt next/ca.crt > both; mv both node-$n/tls/ca.crt; done");
    (2..=3).for_each(|node| until_logged(&cluster, node, "new certificates are in use"));
    cluster.prints(
        "for n in 1 2 3; do palisade certs node --ca next --id $n --host 127.0.0.1 node-$n/tls; done",
    );
    until_logged(&cluster, 1, "new certificates are in use");
    serves("next", &new_token("third"));

    let plain = Proxy::start(&cluster, "plain", "");
    has(
        &plain.tcp().with(&bearer(&cluster)).post(LIST, &json!({})).is(503, "unavailable").to_string(),
        "--ca-file",
    );
    for probe in ["/readyz", "/readyz/traffic"] {
        until(probe, || plain.get(probe).text.starts_with("not ready: the nodes require TLS").then_some(()));
    }
}

#[test]
fn a_proxy_and_a_gate_are_not_ready_from_the_end_of_their_certificate_until_they_have_a_new_one() {
    let _one = one_cluster();
    let cluster = Cluster::start_steady("");
    let (ca, host) = (authority(&cluster, "ca"), Subject::server(&["127.0.0.1"]).unwrap());
    let issue = |validity| drop(ca.issue(&host, validity, &cluster.path("front")).unwrap());
    issue(Validity::days(1));
    let (proxy, (gate, [_, of_gate])) =
        (Proxy::start(&cluster, "a", SERVES), gate(&cluster, &Resource::start(), SERVES));
    let probes = [(&proxy.address, "/readyz"), (&proxy.address, "/readyz/traffic"), (&of_gate, "/healthz")];
    let all_say = |status, text: &str| {
        for (address, path) in probes {
            until(path, || {
                Some(http(address).get(path)).filter(|it| it.status == status && it.text.contains(text))
            });
        }
    };
    all_say(200, "");
    issue(Validity::seconds(9));
    all_say(503, "certificate has expired");
    for process in [&proxy.process, &gate] {
        until("the log", || process.stderr().contains("a certificate expired").then_some(()));
    }
    has(&proxy.unix().get("/metrics").text, "palisade_certificate_expires_seconds{role=\"proxy\"");
    has(&http(&of_gate).get("/metrics").text, "palisade_certificate_expires_seconds{role=\"gate\"");
    issue(Validity::days(1));
    all_say(200, "");

    let all_count = |refused: u8| {
        let series = format!("palisade_credential_files_refused{{files=\"certificates\"}} {refused}\n");
        until("the proxy", || proxy.unix().get("/metrics").text.contains(&series).then_some(()));
        until("the gate", || http(&of_gate).get("/metrics").text.contains(&series).then_some(()));
    };
    all_count(0);
    cluster.prints("echo junk > front/tls.crt");
    all_count(1);
    all_say(200, "");
    has(&proxy.unix().get("/status").text, "the new certificates are refused");
    has(&http(&of_gate).get("/healthz").text, "warning: the new certificates are refused");
}

/// A root and an intermediate. `front EXTENSIONS` issues a certificate, and `chain` appends the intermediate to it.
const CHAIN: &str = r#"
[ -d ca ] || { root ca; leaf middle ca /CN=middle basicConstraints=CA:TRUE; cp ca/tls.crt ca/ca.crt; }
front() { leaf new middle /CN=front "$(printf "$1")"; }
chain() { cat middle/tls.crt >> new/tls.crt; }
GOOD=subjectAltName=IP:127.0.0.1
"#;

#[test]
fn a_proxy_and_a_gate_keep_their_certificate_if_the_new_one_is_worse() {
    let _one = one_cluster();
    let cluster = Cluster::format("");
    let issue = |script: &str| {
        let file = "cat new/tls.crt new/tls.key > next; mv next front.pem";
        openssl(&cluster.path(""), &format!("{CHAIN}{script}; {file}"))
    };
    if !issue("front $GOOD; chain") {
        return;
    }
    let (resource, serves) = (Resource::start(), "--tls-certificate front.pem");
    let (proxy, (gate, [of_gate, _])) =
        (Proxy::start(&cluster, "a", serves), gate(&cluster, &resource, serves));
    for (script, said) in [
        (
            "front subjectAltName=DNS:other; chain",
            "not valid for any host of the current certificate (127.0.0.1)",
        ),
        ("front $GOOD", "the intermediate cn:middle is missing"),
        ("front \"$GOOD\\nextendedKeyUsage=clientAuth\"; chain", "not meant for a server"),
        ("front $GOOD; again middle ca -days 0 | ended >> new/tls.crt", "an intermediate of this"),
    ] {
        issue(script);
        resource.go.send(()).unwrap();
        for (process, address) in [(&proxy.process, &proxy.address), (&gate, &of_gate)] {
            until(said, || process.stderr().contains(said).then_some(()));
            assert_eq!(https(&cluster, "ca", address).get("/healthz").status, 200, "{script}");
        }
    }
}

#[test]
fn a_node_whose_chain_ends_at_an_unknown_issuer_is_ready_only_once_a_client_has_accepted_it() {
    let _one = one_cluster();
    let cluster = Cluster::format("");
    let endpoint = format_alone(&cluster.path("alone"));
    let script = "front $GOOD; mv new alone/tls; leaf ops ca /CN=ops keyUsage=digitalSignature
        cp ca/ca.crt ops; cp ca/ca.crt alone/tls";
    if !openssl(&cluster.path(""), &format!("{CHAIN}{script}")) {
        return;
    }
    let file = cluster.path("alone/palisade.toml");
    std::fs::write(&file, format!("tls = \"require\"\n{FILES}{}", std::fs::read_to_string(&file).unwrap()))
        .unwrap();
    let (host, port) = endpoint.split_once(':').unwrap();
    let admin = format!("{host}:{}", port.parse::<u16>().unwrap() + 100);
    let all_say = |text: &str| {
        until("the node listens", || std::net::TcpStream::connect(&admin).ok());
        for probe in ["/readyz", "/readyz/traffic"] {
            until(text, || http(&admin).get(probe).text.starts_with(text).then_some(()));
        }
    };
    let unknown = "this node's certificate chain ends at the unknown issuer cn:middle";
    cluster.ends("palisade serve --check alone > /dev/null", 0, unknown);
    let mut node = cluster.spawn("palisade serve alone");
    all_say(unknown);
    let lock = format!("palisade --endpoints {endpoint} --credentials ops lock --advisory k -- true");
    cluster.ends(&lock, 77, "authentication failed");
    all_say(unknown);
    cluster.prints(&format!("cat middle/tls.crt >> ops/ca.crt; {lock}"));
    all_say("ready");

    node.kill();
    let _node = cluster.spawn("palisade serve alone");
    all_say(unknown);
    cluster.prints("cat middle/tls.crt >> alone/tls/tls.crt");
    all_say("ready");
}
