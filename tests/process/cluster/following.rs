//! Programs that started before all nodes were replaced find the new nodes, even if they were idle meanwhile.

use std::io::Write;
use std::net::TcpStream;
use std::os::unix::net::UnixStream;

use palisade_client::{Client, ClientConfig, Selector};
use palisade_wire::{ClientHello, ServerHello, VERSION};
use serde_json::json;

use super::members::join;
use crate::proxy::kit::{Caller, Proxy};
use crate::support::shell::UNTIL_GO;
use crate::support::tls_kit::frame;
use crate::support::{Cluster, PATIENCE, one_cluster, until};

fn first_hello(cluster: &Cluster, node: u16) -> ServerHello {
    let (mut socket, mut bytes) =
        (until("the port", || TcpStream::connect(cluster.endpoint(node)).ok()), Vec::new());
    ClientHello { version_min: VERSION, version_max: VERSION, cluster: None, credentials: vec![] }
        .encode(&mut bytes);
    socket.write_all(&bytes).expect("a hello");
    frame(&mut socket, |frame| ServerHello::decode(frame).expect("a hello"))
        .expect("a frame")
        .expect("an answer")
}

#[test]
fn proxies_watches_commands_and_restarted_nodes_know_the_new_members() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_sharded(1);
    let proxy = Proxy::start(&cluster, "proxy", "");
    let script = format!(
        "echo held; {UNTIL_GO}; palisade check && palisade set --if-held k v >&2 && \
         ! palisade --endpoints {} --timeout 100ms get k && palisade lock --advisory inner -- printenv PALISADE_ENDPOINTS",
        cluster.endpoint(1)
    );
    let mut job = cluster.spawn(&format!("palisade lock --ttl 5m --advisory job -- sh -c '{script}'"));
    assert_eq!(job.line(), "held");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let mut config = ClientConfig::new(cluster.endpoints());
    config.call_timeout = PATIENCE;
    let client = runtime.block_on(async { Client::connect(config) }).expect("a client");
    for (old, new) in [(1, 4), (2, 5), (3, 6)] {
        runtime.block_on(client.describe("job")).expect("a read");
        join(&mut cluster, &[old + 1], new);
        cluster.prints(&format!(
            "palisade --endpoints {} member replace {old} {new}",
            cluster.endpoint(old + 1)
        ));
        until("the node exits", || cluster.end_of(old));
    }

    let watch = async { tokio::time::timeout(PATIENCE, client.watch(Selector::Keys).start().next()).await };
    runtime.block_on(watch).expect("a node").expect("an item");
    let prefix = json!({"prefix": "a/"});
    until("the proxy watches", || (proxy.post("/v1/watch", &prefix).status == 200).then_some(()));
    std::fs::write(cluster.path("go"), "").expect("a file");
    assert!(job.line().contains(&cluster.endpoint(5)));

    let before =
        until("the last change", || Some(first_hello(&cluster, 4)).filter(|it| it.members[0].node.0 == 4));
    cluster.stop_node(4);
    let (file, socket) = (cluster.node_dir(4).join("palisade.toml"), cluster.path("node.sock"));
    let text = std::fs::read_to_string(&file).expect("a configuration");
    std::fs::write(file, format!("http = \"unix:{}\"\n{text}", socket.display())).expect("a configuration");
    cluster.start_node(4);
    let after = first_hello(&cluster, 4);
    assert_eq!((after.members, after.identity), (before.members, before.identity));
    assert!(after.members_at.is_some());
    until("the node's own API watches", || {
        (Caller::on(UnixStream::connect(&socket).ok()?).post("/v1/watch", &prefix).status == 200)
            .then_some(())
    });
}
