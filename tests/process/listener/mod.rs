//! What all HTTP ports have in common: those of a node, a proxy and a gate.

mod certificates;
mod hangup;
mod moving;

use std::net::{Shutdown, TcpStream};

use palisade_tls::rustls::{ClientConnection, StreamOwned};
use serde_json::{Value, json};

use crate::fencing::gate::Resource;
use crate::proxy::kit::{Caller, Proxy, waiting_for};
use crate::support::shell::has;
use crate::support::tls_kit::{Link, connect, settings};
use crate::support::{Cluster, Process, free_ports, one_cluster, until};

const HTTP: &str = "http = \"127.0.0.1:0\"\n";
const LIST: &str = "/v1/locks/list";

/// Where a node serves the HTTP API since its last start.
fn api(cluster: &Cluster, node: u16) -> String {
    until("the node serves HTTP", || {
        let log = cluster.log_of(node);
        Some(log.rsplit_once("serving the HTTP API address=")?.1.split_once('\n')?.0.to_owned())
    })
}

fn admin(cluster: &Cluster, node: u16) -> String {
    format!("127.0.0.1:{}", cluster.port(node) + 100)
}

fn http(address: &str) -> Caller<TcpStream> {
    Caller::on(connect(address))
}

/// A caller that trusts the `ca.crt` of this directory.
fn https(cluster: &Cluster, trusts: &str, address: &str) -> Caller<StreamOwned<ClientConnection, TcpStream>> {
    Caller::on(Link::open(address, &settings(&cluster.path(trusts))).tls)
}

fn bearer(cluster: &Cluster) -> String {
    format!("Authorization: Bearer {}", cluster.prints("cat token").trim())
}

fn lock(key: &str) -> Value {
    json!({"key": key, "advisory": true, "open": {"ttl_ms": 300_000}})
}

/// A gate with few descriptors, and the addresses of its two ports.
fn gate(cluster: &Cluster, resource: &Resource, options: &str) -> (Process, [String; 2]) {
    let port = free_ports();
    let addresses = [port, port + 100].map(|port| format!("127.0.0.1:{port}"));
    let options =
        format!("--listen {} --upstream http://127.0.0.1:{} {options}", addresses[0], resource.port);
    cluster.prints("[ -d gate ] || palisade gate --dir gate --new-ledger");
    let mut gate = Process::start(
        &mut cluster.shell(&format!("ulimit -n 128; exec palisade gate --dir gate --protect /=k {options}")),
    );
    gate.line();
    (gate, addresses)
}

#[test]
fn every_port_follows_rfc_9112_and_outlives_more_idle_connections_than_it_has_room_for() {
    let _one = one_cluster();
    let cluster = Cluster::start_steady(&format!("{HTTP}http_connections_max = 24"));
    let (proxy, resource) = (Proxy::start(&cluster, "a", "--connections-max 24"), Resource::start());
    let (_gate, [front, back]) = gate(&cluster, &resource, "");
    let mut idle = Vec::new();
    for address in [&back, &front, &proxy.address, &api(&cluster, 1), &admin(&cluster, 1)] {
        idle.push((0..140).map(|_| http(address)).collect::<Vec<_>>());
        resource.go.send(()).unwrap();
        let mut caller = http(address);
        caller.write("GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n");
        caller.stream.get_ref().shutdown(Shutdown::Write).unwrap();
        assert_eq!(caller.answer().status, 200, "{address}");
        assert_eq!(idle.last_mut().unwrap()[0].rest(), "", "{address}");
        for hosts in ["", "Host: localhost\r\nHost: 127.0.0.1\r\n"] {
            let answer = http(address).write(&format!("GET /healthz HTTP/1.1\r\n{hosts}\r\n")).answer();
            assert_eq!(answer.status, 400, "{address}: {hosts}");
        }
    }
    assert_eq!(http(&api(&cluster, 1)).metric("connections_max"), 24);

    let half_closed = |claim: &Value| {
        let mut caller = proxy.tcp();
        caller.send("/v1/locks/acquire", claim).stream.get_ref().shutdown(Shutdown::Write).unwrap();
        caller.answer()
    };
    assert_eq!(half_closed(&waiting_for("k")).ok()["state"], "granted");
    // Nobody else could release this claim, so it must not stay in the queue.
    has(&half_closed(&waiting_for("k")).text, "keep the connection open");
    cluster.until_waiting("k", 0);
    let known =
        json!({"key": "k", "advisory": true, "wait_ms": 60_000, "session": proxy.holder("own"), "ticket": 2});
    assert_eq!(half_closed(&known).status, 202);
}

#[test]
fn the_administration_port_shows_values_and_notes_only_with_a_setting() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_steady(HTTP);
    cluster.prints("sed -i '1i admin_port_values = true' node-2/palisade.toml");
    cluster.start_all();
    cluster.prints("palisade lock --advisory noted -- palisade note set hidden");
    let _holders = ["put put hidden", "elect elected --value hidden"]
        .map(|line| cluster.spawn(&format!("palisade {line}")));
    for (path, key, status) in [
        ("notes/get", Some("noted"), 403),
        ("notes/list", None, 403),
        ("keys/get", Some("put"), 403),
        ("keys/list", None, 403),
        ("elections/leader", Some("elected"), 403),
        ("locks/describe", Some("elected"), 200),
    ] {
        let mut request = key.map_or(json!({}), |key| json!({"key": key}));
        request["consistency"] = "stale".into();
        let read = |address: String| http(&address).post(&format!("/v1/{path}"), &request);
        for address in [admin(&cluster, 2), api(&cluster, 1)] {
            until(path, || read(address.clone()).text.contains("hidden").then_some(()));
        }
        let answer = read(admin(&cluster, 1));
        assert!(answer.status == status && !answer.text.contains("hidden"), "{path}: {answer:?}");
    }
    let found = http(&admin(&cluster, 1)).post("/v1/keys/search", &json!({"consistency": "stale"}));
    assert!(found.ok()["items"][0]["key"] == "put" && !found.text.contains("hidden"), "{found:?}");
}

#[test]
fn a_proxy_warns_of_two_keys_that_protect_one_resource() {
    let _one = one_cluster();
    let cluster = Cluster::start_steady("");
    let proxy = Proxy::start(&cluster, "a", "");
    for key in ["one", "other"] {
        proxy.post("/v1/locks/acquire", &json!({"key": key, "resource": "table"})).ok();
    }
    until("the warning", || proxy.process.stderr().contains("protects the same resource").then_some(()));
    assert_eq!(proxy.tcp().metric("resource_conflicts_total"), 1);
}
