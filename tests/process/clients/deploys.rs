//! A worker of the storm that runs jobs, and is closed and started again at random moments.
//!
//! A job locks its items with quarantine, one after the other. Like much real code, it skips an item that it cannot lock
//! during a close, and never looks at a signal. Every lock is released, so no key may end up in quarantine.

use std::time::{Duration, Instant};

use palisade_types::Rng;
use serde_json::json;

use super::driver::Driver;
use super::judge::Grant;
use super::meddler::locked;
use super::stage::post;
use super::worker::{EndsStorm, Field};

pub(super) const ITEMS: usize = 3;

fn key_of(item: usize) -> String {
    format!("item-{item}")
}

pub(super) fn deploy_repeatedly(kind: &str, start: impl Fn(&str) -> Driver, field: &Field, mut random: Rng) {
    let _ends = EndsStorm(&field.is_over);
    for life in (0..).take_while(|_| field.goes_on()) {
        let (job, close_at) = (format!("{kind}-job-{life}"), random.below(2 * ITEMS as u64) as usize);
        let client = start(&job);
        let run = client.ask("job", json!({ "key": job, "slot": "a", "blind": true })).done();
        if run.ask("led", json!({ "times": 1 })).outcome().is_err() {
            continue;
        }
        let (mut close, mut how, mut is_whole) = (None, "return", true);
        for (item, grants) in field.items.iter().enumerate() {
            let asked =
                client.ask("lock", json!({ "key": key_of(item), "quarantine": true, "timeout_ms": 3000 }));
            close = close.or_else(|| (close_at == 2 * item).then(|| client.ask("close", json!({}))));
            let lock = asked.end();
            close = close.or_else(|| (close_at == 2 * item + 1).then(|| client.ask("close", json!({}))));
            match lock {
                Ok(lock) => {
                    let (worker, epoch, asked, received) =
                        (job.clone(), lock.epoch(), lock.sent, lock.received);
                    std::thread::sleep(Duration::from_millis(random.below(100)));
                    let believed_until = Some(Instant::now());
                    locked(grants).push(Grant {
                        worker,
                        epoch,
                        is_shared: false,
                        asked,
                        received,
                        believed_until,
                    });
                    lock.ask("release", json!({})).answer();
                }
                // The storm has caused this failure, and no library can know that the job needed the call.
                Err((error, _)) if error == "busy" || error == "unavailable" => {
                    (how, is_whole) = ("fail", false);
                    break;
                }
                Err(_) => is_whole = false,
            }
        }
        run.ask("finish", json!({ "how": how })).answer();
        close.unwrap_or_else(|| client.ask("close", json!({}))).answer();
        locked(&field.jobs).push((job, is_whole));
        field.count(format!("restarts of {kind}"));
        drop(client);
        std::thread::sleep(Duration::from_millis(random.below(1500)));
    }
}

/// Compares what the workers did with what the cluster has recorded.
pub(super) fn audit(field: &Field, proxy: &str) -> Vec<String> {
    let mut faults = Vec::new();
    for (job, is_whole) in &*locked(&field.jobs) {
        let state = post(proxy, "/v1/jobs/runs", json!({ "key": job }))["items"][0]["state"].take();
        field.count(format!("{} jobs that are {state}", if *is_whole { "whole" } else { "partial" }));
        if state == "done" && !is_whole {
            faults.push(format!("{job} skipped an item, and is recorded as done"));
        }
    }
    for item in 0..ITEMS {
        let lock = post(proxy, "/v1/locks/describe", json!({ "key": key_of(item) }));
        if lock["holding"] != 0 {
            faults.push(format!("a key is blocked although no work was interrupted: {lock}"));
        }
    }
    faults
}
