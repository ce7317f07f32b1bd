//! Clients behind the load balancers of docs/deploy/proxy.md.

use rustix::process::Signal;
use serde_json::json;

use crate::clients::balancer::{Balancer, Kind};
use crate::clients::http::Request;
use crate::clients::scene::{SHORT, Scene};
use crate::clients::standby::Standby;
use crate::support::{free_ports, shards};

for_each_client!(uncrowded; nginx_hides_restarts_and_a_hung_proxy, haproxy_hides_restarts_and_a_hung_proxy);

fn nginx_hides_restarts_and_a_hung_proxy(scene: &Scene) {
    hides_restarts_and_a_hung_proxy(scene, Kind::Nginx);
}

fn haproxy_hides_restarts_and_a_hung_proxy(scene: &Scene) {
    hides_restarts_and_a_hung_proxy(scene, Kind::Haproxy);
}

fn hides_restarts_and_a_hung_proxy(scene: &Scene, kind: Kind) {
    if !kind.is_installed() {
        return;
    }
    let first = free_ports();
    let addresses = [first, first + 1].map(|port| format!("127.0.0.1:{port}"));
    let mut proxies = addresses.clone().map(|address| scene.proxy(address));
    let balancer = Balancer::start(kind, addresses);
    // The lease is shorter than the 10 s for which nginx shuns a proxy by default.
    let client = scene.client_at(&balancer.address, SHORT * 3 / 2);
    let lock = client.lock(&scene.key("k"));
    let standby = Standby::begin(scene, &client);

    for proxy in &mut proxies {
        proxy.process.signal(Signal::TERM);
        proxy.process.wait();
        // It is the stopped proxy's turn for one of these.
        ["one", "two"].into_iter().for_each(|note| lock.set_note(note));
        proxy.start_again();
        proxy.until_serving();
    }
    lock.until_renewed();

    // The first proxy has had the watch since the second was stopped.
    proxies[0].process.signal(Signal::STOP);
    (0..2).for_each(|_| lock.until_renewed());
    if kind == Kind::Nginx {
        // It checks no proxy, so chance would decide how often a wait or a watch has to begin again.
        proxies[0].process.signal(Signal::CONT);
    }
    standby.takes_over();
    assert!(lock.is_valid());
}

#[test]
fn the_web_ui_can_read_through_each_balancer() {
    let scene = Scene::new(None, shards());
    for kind in [Kind::Nginx, Kind::Haproxy].into_iter().filter(|kind| kind.is_installed()) {
        let balancer = Balancer::start(kind, [0, 1].map(|n| scene.stage.proxies[n].clone()));
        let read = Request::new("/v1/locks/list", json!({ "limit": 1, "consistency": "stale" }));
        let read =
            read.with("host", &balancer.address).with("origin", &format!("http://{}", balancer.address));
        let answer = read.send(&balancer.address).expect("an answer");
        assert_eq!(answer.status, 200, "{kind:?}: {}", answer.body);
    }
}
