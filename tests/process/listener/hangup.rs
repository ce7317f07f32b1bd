//! SIGHUP asks a server to reload, and never stops it.

use rustix::process::Signal;

use crate::cluster::forming::until_says;
use crate::support::{Cluster, free_ports, one_cluster};

#[test]
fn a_node_a_proxy_and_a_gate_without_credential_files_survive_sighup() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let [proxy, gate] = [free_ports(), free_ports()];
    let servers = [
        format!("palisade proxy --listen 127.0.0.1:{proxy}"),
        format!(
            "palisade gate --dir gate --upstream http://127.0.0.1:{proxy} --protect /=k --listen 127.0.0.1:{gate}"
        ),
    ];
    cluster.prints("palisade gate --dir gate --new-ledger");
    for line in servers {
        let mut server = cluster.spawn(&line);
        server.line();
        // Of two pending signals, the one with the lower number is delivered first.
        server.signal(Signal::HUP);
        server.signal(Signal::TERM);
        assert_eq!(server.wait().code(), Some(0), "{line}");
    }
    cluster.signal_node(1, Signal::HUP);
    cluster.prints("palisade --timeout 1m set k v");
    until_says(cluster.port(1), "/readyz", " 200 ");
}
