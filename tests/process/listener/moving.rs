//! Callers of the HTTP API go through the steps of docs/security/tls.md, "Move a running cluster to TLS".

use serde_json::{Value, json};

use super::{HTTP, api, bearer, http, https, lock};
use crate::proxy::kit::{Answer, Proxy};
use crate::support::tls_kit::{FILES, configure};
use crate::support::{Cluster, one_cluster, until};

const ACQUIRE: &str = "/v1/locks/acquire";
const RENEW: &str = "/v1/sessions/renew";

fn served(mut ask: impl FnMut() -> Answer) -> Value {
    until("the caller is served", || Some(ask()).filter(|answer| answer.status != 503)).ok()
}

fn restart(cluster: &mut Cluster, node: u16, tls: &str) {
    cluster.stop_node(node);
    configure(cluster, node, "tls", tls);
    cluster.start_node(node);
}

fn plain_clients(cluster: &Cluster) -> u64 {
    (1..=3).map(|node| cluster.metric(node, "palisade_plain_clients")).sum()
}

#[test]
fn a_node_and_a_proxy_serve_callers_with_and_without_tls_and_only_those_without_count_as_plain() {
    let _one = one_cluster();
    let mut cluster = Cluster::format_steady(&format!("tls = \"off\"\n{HTTP}{FILES}tokens = \"../tokens\""));
    cluster.prints(
        "palisade certs init ca; palisade certs gate --ca ca --host 127.0.0.1 front; palisade certs token app token > tokens
        for n in 1 2 3; do palisade certs node --ca ca --id $n --host 127.0.0.1 node-$n/tls; done",
    );
    cluster.start_all();
    let old = json!({"session": served(|| http(&api(&cluster, 1)).post(ACQUIRE, &lock("old")))["session"]});
    for node in 1..=3 {
        // Until the last step, the leader may have no TLS.
        restart(&mut cluster, node, "accept");
        let address = api(&cluster, node);
        served(|| http(&address).post(RENEW, &old));
        until("it takes traffic", || (http(&address).get("/readyz/traffic").status == 200).then_some(()));
    }

    let options =
        "--accept-plain --authorities ca/ca.crt --tls-certificate front/tls.crt --tls-key front/tls.key";
    let (proxy, token) = (Proxy::start(&cluster, "a", options), bearer(&cluster));
    let (mut plain, mut secured) = (Vec::new(), Vec::new());
    for address in [api(&cluster, 1), proxy.address.clone()] {
        let (mut without, mut with) = (http(&address), https(&cluster, "ca", &address).with(&token));
        served(|| without.post(RENEW, &old));
        let new = json!({"session": served(|| with.post(ACQUIRE, &lock(&address)))["session"]});
        plain.push(without);
        secured.push((with, new));
    }
    until("the plain callers are counted", || (plain_clients(&cluster) > 0).then_some(()));
    drop(plain);
    until("no client is plain", || (plain_clients(&cluster) == 0).then_some(()));

    for node in [3, 2] {
        restart(&mut cluster, node, "require");
        secured.iter_mut().for_each(|(caller, new)| drop(served(|| caller.post(RENEW, new))));
    }
    restart(&mut cluster, 1, "require");
    let address = api(&cluster, 1);
    served(|| https(&cluster, "ca", &address).with(&token).post(RENEW, &secured[0].1));
    http(&address).post(RENEW, &old).is(400, "bad_request");
}
