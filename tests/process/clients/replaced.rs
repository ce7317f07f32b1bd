//! Every proxy is replaced while clients hold 10,000 locks.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use super::driver::{Asked, Driver, Held, epoch_of};
use super::language::Language;
use super::stage::{Proxy, list};
use crate::support::{Cluster, half_the_host, until};

const LOCKS: usize = 10_000;
/// A session holds at most 1,000.
const CLIENTS: usize = 12;
const AT_A_TIME: usize = 50;
const TTL: Duration = Duration::from_secs(10);

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn no_lock_is_lost_when_every_proxy_is_replaced() {
    let languages = Language::installed();
    if languages.is_empty() {
        return;
    }
    let _half = half_the_host();
    let cluster = Cluster::start_steady("");
    let mut proxies = [5, 6, 7].map(|port| Proxy::start(cluster.command([""; 0]), cluster.endpoint(port)));
    proxies.iter_mut().for_each(Proxy::until_serving);
    let client = |number: usize| {
        let urls = [0, 1, 2].map(|n| proxies[(number + n) % proxies.len()].address.as_str()).join(",");
        let mut driver = languages[number % languages.len()].driver();
        Driver::start(driver.env("PALISADE_URL", urls), &format!("client-{number}"), TTL)
    };
    let clients: Vec<Driver> = (0..CLIENTS).map(client).collect();
    let key = |number: usize| format!("key-{number}");
    let mut locks: Vec<Held> = Vec::new();
    for first in (0..LOCKS).step_by(AT_A_TIME) {
        let asked: Vec<Asked> =
            (first..first + AT_A_TIME).map(|n| clients[n % CLIENTS].wait_for(&key(n))).collect();
        locks.extend(asked.into_iter().map(Asked::done));
    }

    for (proxy, signal) in proxies.iter_mut().zip([Signal::KILL, Signal::TERM, Signal::KILL]) {
        proxy.process.signal(signal);
        proxy.process.wait();
        proxy.start_again();
        proxy.until_serving();
    }
    // Whatever the old proxies had renewed has run out by then, at the clients and at the cluster.
    let outlived = Instant::now() + TTL * 2;
    for lock in &locks[..CLIENTS] {
        until("a lease goes on", || (lock.believed_until().expect("a valid lock") > outlived).then_some(()));
    }

    let asked: Vec<Asked> = locks.iter().map(|lock| lock.ask("valid", json!({}))).collect();
    assert_eq!(
        asked.into_iter().map(Asked::done).filter(|valid| valid.answer["valid"] == true).count(),
        LOCKS
    );
    let rows = list(&proxies[0].address, "/v1/locks/list", "key");
    let held = rows.iter().filter(|row| row["holding"] == 1);
    let held: BTreeMap<&str, u64> = held.map(|row| (row["key"].as_str().unwrap(), epoch_of(row))).collect();
    let kept = locks.iter().enumerate().filter(|(n, lock)| held.get(key(*n).as_str()) == Some(&lock.epoch()));
    assert_eq!(kept.count(), LOCKS);
}
