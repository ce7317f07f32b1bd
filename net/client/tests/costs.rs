//! What a cycle of acquire and release costs the program, in counts.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::sync::mpsc;
use std::thread;

use palisade_client::{Client, Session};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use crate::kit::Server;

const TASKS: u64 = 64;
/// Of each task. All together are more than a small cache of resources would hold.
const KEYS: u64 = 40;

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

/// Each task takes and releases each of its keys.
async fn round(session: &Session, keys: Vec<Vec<String>>) {
    let mut tasks = JoinSet::new();
    for keys in keys {
        let session = session.clone();
        tasks.spawn(async move {
            for key in &keys {
                session.fenced(key, key).acquire().await.unwrap().release().await.unwrap();
            }
        });
    }
    tasks.join_all().await;
}

#[test]
fn a_fenced_cycle_allocates_less_than_a_kilobyte() {
    // Only this thread's allocations are counted, so the server has another, and the client has none of its own.
    let ((endpoint_in, endpoint), (_stop, stopped)) = (mpsc::channel(), oneshot::channel::<()>());
    thread::spawn(move || {
        runtime().block_on(async {
            let server = Server::start().await;
            endpoint_in.send(server.endpoint.clone()).unwrap();
            let _ = stopped.await;
        });
    });
    let (runtime, mut config) = (runtime(), crate::kit::config([endpoint.recv().unwrap()]));
    config.uses_callers_runtime = true;
    let session =
        runtime.block_on(async { Client::connect(config).unwrap().session().open().await.unwrap() });
    let keys = Vec::from_iter((0..TASKS).map(|task| (0..KEYS).map(|key| format!("{task}/{key}")).collect()));
    runtime.block_on(round(&session, keys.clone()));
    let all = allocation_counter::measure(|| runtime.block_on(round(&session, keys)));
    let (count, bytes) = (all.count_total / (TASKS * KEYS), all.bytes_total / (TASKS * KEYS));
    assert!(count <= 10 && bytes < 1_000, "{count} allocations of {bytes} bytes");
}
