//! A client of a process that forks: the child has no thread that would answer it.

use std::time::{Duration, Instant};

use palisade_client::blocking::{Client, Session};
use palisade_client::{CallError, ClientConfig, LostReason, Selector, WatchError};
use rustix::process::{WaitOptions, waitpid};

use crate::support::seccomp::fork;
use crate::support::{Cluster, PATIENCE, one_cluster, until};

/// Which of the calls does not say at once that the client has stopped; 0 if all do.
fn wrong(client: &Client, session: &Session, guard: &palisade_client::blocking::Guard) -> u8 {
    let stopped = |error: Option<CallError>| matches!(error, Some(CallError::Stopped));
    let watch = client.watch(Selector::Sessions).start().next_within(PATIENCE);
    let said = [
        !guard.is_valid() && guard.remaining().is_zero() && !session.is_valid(),
        stopped(client.read().locks(None, 10).err()),
        stopped(client.session().open().err()),
        stopped(session.put("p", "v").err()),
        stopped(client.wait_for(async |client| client.status().await).err()),
        matches!(guard.lost_within(PATIENCE), Some(LostReason::Stopped)),
        matches!(watch, Err(WatchError::Stopped)),
    ];
    said.iter().position(|right| !right).map_or(0, |at| u8::try_from(at).unwrap_or(u8::MAX - 1) + 1)
}

#[test]
fn in_a_forked_child_every_call_says_at_once_that_the_client_has_stopped_and_the_parent_keeps_its_lock() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let mut config = ClientConfig::new(cluster.endpoints());
    config.call_timeout = PATIENCE;
    let client = Client::connect(config).expect("a client");
    let session = client.session().ttl(Duration::from_secs(300)).open().expect("a session");
    let guard = session.advisory("k").acquire().expect("a lock");
    let began = Instant::now();
    let child = fork(|| wrong(&client, &session, &guard));
    let status = until("the child ends", || waitpid(Some(child), WaitOptions::NOHANG).expect("a child"));
    assert_eq!(
        status.1.exit_status(),
        Some(0),
        "the first call that said something else, after {:?}",
        began.elapsed()
    );
    assert!(guard.is_valid() && client.describe("k").expect("an answer").value.holding == 1);
    guard.release().expect("it is the parent's");
}
