//! The work that goes on during an upgrade. The command and each library hold one lock throughout. Meanwhile, they take
//! turns at adding 1 to a counter, which only its lock protects.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use serde_json::json;

use super::Site;
use crate::clients::driver::{Driver, Held};
use crate::clients::meddler::locked;
use crate::clients::worker::EndsStorm;
use crate::support::{Cluster, finish, until};

/// The default.
pub(super) const TTL: Duration = Duration::from_secs(30);
const COMMAND: &str = "command";
/// Each library also locks so many keys of its own, one after the other.
const ORDERS: usize = 8;

struct Turn {
    worker: String,
    epoch: u64,
    /// The value that the worker found in the counter.
    count: u64,
}

pub(super) struct Load<'a> {
    workers: Vec<&'a str>,
    held: Vec<Held<'a>>,
    turns: &'a Mutex<Vec<Turn>>,
    is_over: &'a AtomicBool,
}

fn turn_of_the_command(cluster: &Cluster, command: &str) -> impl FnMut() -> Turn + use<> {
    let add = format!(
        "n=$({command} get count); {command} set count $((n + 1)) >/dev/null; echo $PALISADE_EPOCH $n"
    );
    let mut line = cluster.shell(&format!("{command} lock --resource test://turn turn -- sh -ec '{add}'"));
    move || {
        let end = finish(&mut line);
        assert_eq!(end.code, Some(0), "{}", end.stderr);
        let (epoch, count) = end.stdout.split_once(' ').expect("two numbers");
        Turn { worker: COMMAND.to_owned(), epoch: number(epoch), count: number(count) }
    }
}

fn turn_of_a_library(driver: &Driver) -> impl FnMut() -> Turn {
    let (mut orders, mut epochs) = ((0..ORDERS).cycle(), BTreeMap::new());
    move || {
        // The cluster may have evicted this key's record since the last grant.
        let key = format!("order/{}/{}", driver.owner, orders.next().expect("a cycle"));
        let order = driver.lock(&key);
        let before = epochs.insert(key.clone(), order.epoch());
        assert!(before < Some(order.epoch()), "{key} has the epoch {} after {before:?}", order.epoch());
        order.release();

        let lock = driver.lock("turn");
        let count = number(driver.run("get", json!({ "key": "count" }))["value"].as_str().expect("a value"));
        driver.run("write", json!({ "set": { "count": (count + 1).to_string() } }));
        lock.release();
        Turn { worker: driver.owner.clone(), epoch: lock.epoch(), count }
    }
}

fn number(text: &str) -> u64 {
    text.parse().unwrap_or_else(|e| panic!("{text:?}: {e}"))
}

/// Keeps the command and the drivers at work while `change` runs, and then checks all that they saw.
pub(super) fn under_load(
    site: &mut Site,
    command: &str,
    drivers: &[Driver],
    change: impl FnOnce(&mut Site, &Load),
) {
    site.cluster.prints(&format!("{command} set count 0"));
    let mut holder = site.cluster.spawn(&format!("{command} lock --advisory --hold held/{COMMAND}"));
    holder.line();
    let (turns, is_over) = Default::default();
    let load = Load {
        workers: drivers.iter().map(|driver| driver.owner.as_str()).chain([COMMAND]).collect(),
        held: drivers.iter().map(|driver| driver.lock(&format!("held/{}", driver.owner))).collect(),
        turns: &turns,
        is_over: &is_over,
    };
    let work = |turn: &mut dyn FnMut() -> Turn| {
        let _ends = EndsStorm(&is_over);
        while !is_over.load(Ordering::Relaxed) {
            let turn = turn();
            locked(&turns).push(turn);
        }
    };
    let mut of_the_command = turn_of_the_command(&site.cluster, command);
    std::thread::scope(|threads| {
        let _ends = EndsStorm(&is_over);
        threads.spawn(|| work(&mut of_the_command));
        for driver in drivers {
            threads.spawn(|| work(&mut turn_of_a_library(driver)));
        }
        load.until_further();
        change(site, &load);
    });

    load.until_renewed();
    load.held.iter().for_each(Held::release);
    assert_eq!(site.cluster.object(&format!("describe held/{COMMAND}"))["holding"], 1);
    holder.signal(Signal::TERM);
    assert_eq!(holder.wait().code(), Some(0), "{}", holder.stderr());

    // An overlap of two turns, a lost or repeated write, a stale read and a fence that fell would each break this order.
    let mut turns = locked(&turns);
    turns.sort_by_key(|turn| turn.epoch);
    assert!(turns.is_sorted_by(|one, next| one.epoch < next.epoch), "an epoch was granted twice");
    for (Turn { worker, epoch, count }, expected) in turns.iter().zip(0..) {
        assert_eq!(*count, expected, "the count that {worker} read at epoch {epoch}");
    }
    assert_eq!(site.cluster.prints(&format!("{command} get count")), turns.len().to_string());
}

impl Load<'_> {
    /// Waits until each worker has had further turns.
    pub(super) fn until_further(&self) {
        let before = locked(self.turns).len();
        for worker in &self.workers {
            until(&format!("{worker} has further turns"), || {
                assert!(!self.is_over.load(Ordering::Relaxed), "a worker has failed");
                let turns = locked(self.turns)[before..].iter().filter(|turn| turn.worker == *worker).count();
                (turns >= 3).then_some(())
            });
        }
    }

    /// Waits until each library has renewed the lock that it holds.
    pub(super) fn until_renewed(&self) {
        let now = Instant::now();
        self.held.iter().for_each(|lock| lock.until_renewed_after(now));
    }
}
