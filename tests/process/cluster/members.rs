//! Members that come and go while clients work (docs/operate/operations.md).

use palisade_client::{Client, ClientConfig};
use palisade_types::Rng;
use rustix::process::Signal;

use crate::cluster::kill::{Ledger, WORKERS, all, work};
use crate::support::asking::eventually;
use crate::support::numbers::is_next;
use crate::support::{Cluster, PATIENCE, finish, half_the_host, note, one_cluster, until};

/// Runs `palisade member` and returns what it says.
fn member(cluster: &Cluster, endpoints: &[u16], arguments: &[&str]) -> String {
    let endpoints: Vec<String> = endpoints.iter().map(|n| cluster.endpoint(*n)).collect();
    let mut command = cluster.command(["member"]);
    let end = finish(command.env("PALISADE_ENDPOINTS", endpoints.join(",")).args(arguments));
    assert_eq!(end.code, Some(0), "{arguments:?}: {}\n{}", end.stderr, cluster.logs());
    end.stdout
}

/// A new node joins the cluster that these belong to, and starts.
pub(crate) fn join(cluster: &mut Cluster, members: &[u16], node: u16) {
    let (address, dir) = (format!("{node}={}", cluster.endpoint(node)), cluster.node_dir(node));
    let add = ["add", &address, dir.to_str().expect("a path in UTF-8")];
    let said = member(cluster, members, &add);
    assert!(said.contains("does not vote yet"), "{said}");
    member(cluster, members, &add);
    cluster.start_newcomer(node);
}

/// Replaces every one of the first three by another, in any order, and ends with nodes 4 to 6. Those who left end by
/// themselves.
fn replace_all(cluster: &mut Cluster, ledger: &Ledger, rng: &mut Rng) {
    let mut members = vec![1_u16, 2, 3];
    for new in 4..=6 {
        let at = rng.below(members.iter().filter(|n| **n <= 3).count() as u64) as usize;
        let old = members.remove(at);
        let before = ledger.read(|a| a.grants);
        join(cluster, &members, new);
        member(cluster, &members, &["replace", &old.to_string(), &new.to_string(), "--reason", "test"]);
        members.push(new);
        until("who has left ends by itself", || cluster.end_of(old)).assert_left(old);
        until("acquires go on", || ledger.read(|a| (a.grants > before + 50).then_some(())));
    }
    let listed = member(cluster, &members, &["list"]);
    assert_eq!(listed.lines().filter(|line| line.contains(" voter ")).count(), 3, "{listed}");
    assert!((4..=6).all(|n| listed.contains(&format!("node {n} "))), "{listed}");
}

trait Left {
    fn assert_left(self, node: u16);
}

impl Left for crate::support::Finished {
    fn assert_left(self, node: u16) {
        let said = format!("node {node} has left the cluster");
        assert!(self.code == Some(78) && self.stderr.contains(&said), "{}", self.stderr);
    }
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn all_three_members_are_replaced_one_by_one_under_load_and_nothing_is_lost() {
    let _half = half_the_host();
    let mut cluster = Cluster::start_with("snapshot_bytes = 262144\nsegment_bytes = 1048576");
    let ledger = Ledger::default();
    let (endpoints, newest) = (cluster.endpoints(), (4..=6).map(|n| cluster.endpoint(n)).collect::<Vec<_>>());
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.expect("a runtime");
    let (done, over) = tokio::sync::oneshot::channel::<()>();
    std::thread::scope(|scope| {
        let ledger = &ledger;
        let working = scope.spawn(move || {
            runtime.block_on(async {
                let mut config = ClientConfig::new(endpoints);
                config.call_timeout = PATIENCE;
                // It was told of the first three only, and is never connected anew by this test.
                let client = Client::connect(config).expect("a client");
                let session = client.session().owner("worker").open().await.expect("a session");
                let workers = (0..WORKERS).map(|w| Box::pin(work(session.clone(), w, ledger))).collect();
                let mut working = std::pin::pin!(all(workers));
                tokio::select! {
                    () = &mut working => unreachable!("workers work for ever"),
                    end = over => end.expect("the replacements did not fail"),
                }
                let fresh = Client::connect(ClientConfig::new(newest)).expect("a client");
                for (key, epoch) in ledger.read(|a| a.epochs.clone()) {
                    let seen = fresh.describe(&key).await.expect("a read").value.epoch;
                    // The worker may have been stopped between a grant and its record.
                    assert!(
                        seen == epoch || is_next(epoch.0, seen.0),
                        "{key}: {seen:?}, acknowledged {epoch:?}"
                    );
                }
            });
        });
        until("workers work", || ledger.read(|a| (a.grants > 20).then_some(())));
        replace_all(&mut cluster, ledger, &mut Rng::new(u64::from(std::process::id())));
        let (grants, gap) = ledger.read(|a| (a.grants, a.longest_gap));
        note(&format!("{grants} grants while all members were replaced; longest interruption {gap:?}"));
        // None of those that are left has formed the cluster, and they find each other again.
        (4..=6).for_each(|node| cluster.kill_node(node));
        (4..=6).for_each(|node| cluster.start_node(node));
        let before = ledger.read(|a| a.grants);
        until("acquires go on", || ledger.read(|a| (a.grants > before + 50).then_some(())));
        done.send(()).expect("workers work");
        working.join().expect("nothing is lost");
    });
}

#[test]
fn members_are_listed_and_what_cannot_be_is_refused_with_the_reason() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_steady("");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    let led = runtime.block_on(crate::support::asking::leader(&cluster));
    let dir = cluster.path("unused");
    let address = format!("3={}", cluster.endpoint(7));
    let refused = |arguments: &[&str], code, says: &str| {
        let end = finish(cluster.command(["member"]).args(arguments));
        assert!(
            end.code == Some(code) && end.stderr.contains(says),
            "{arguments:?}: {:?} {}",
            end.code,
            end.stderr
        );
    };
    refused(&["add", &address, dir.to_str().expect("a path")], 1, "the next ID must be 4 or higher");
    assert!(!dir.exists(), "nothing was written");
    refused(&["add", "x", dir.to_str().expect("a path")], 64, "ID=HOST:PORT");
    let last = format!("{}={}", u32::MAX, cluster.endpoint(7));
    refused(&["add", &last, dir.to_str().expect("a path")], 1, "is too high");
    let (twin, taken) = (cluster.path("twin"), format!("4={}", cluster.endpoint(2)));
    refused(&["add", &taken, twin.to_str().expect("a path")], 64, "`palisade member remove 2`");
    refused(&["replace", "2", "2"], 64, "cannot replace itself");
    refused(&["remove", "9"], 1, "node 9 is not a member");
    // An addition can be repeated as long as its member is there, and no longer.
    let (gone, fourth) = (cluster.path("gone"), format!("4={}", cluster.endpoint(4)));
    let add = ["add", &fourth, gone.to_str().expect("a path")];
    (0..2).for_each(|_| drop(member(&cluster, &[1, 2, 3], &add)));
    refused(&["replace", "4", "2"], 1, "it is a learner, not a voter");
    assert!(cluster.prints("palisade member remove 4 2>&1").contains("update PALISADE_URL"));
    refused(&add, 1, "use a new ID and a new directory, as in `palisade member add 5=");
    refused(&["promote", "2"], 1, "node 2 is already a voter");
    // Two are left, and then one alone; the last stays.
    let others: Vec<u16> = (1..=3).filter(|n| *n != led).collect();
    member(&cluster, &[1, 2, 3], &["remove", &others[0].to_string()]);
    member(&cluster, &[led, others[1]], &["remove", &led.to_string()]);
    let end = finish(
        cluster
            .command(["member", "remove", &others[1].to_string()])
            .env("PALISADE_ENDPOINTS", cluster.endpoint(others[1])),
    );
    assert!(end.code == Some(1) && end.stderr.contains("is the last voter"), "{}", end.stderr);
    // It serves alone, also after a restart, which finds the members in its log.
    cluster.signal_node(others[1], Signal::TERM);
    until("it stops", || cluster.end_of(others[1]));
    cluster.start_node(others[1]);
    runtime.block_on(eventually("it serves alone", || async {
        let mut config = ClientConfig::new([cluster.endpoint(others[1])]);
        config.call_timeout = std::time::Duration::from_secs(5);
        let session = Client::connect(config).expect("a client").session().open().await.ok()?;
        session.advisory("k").acquire().await.ok().map(drop)
    }));
}

#[test]
#[ignore = "slow: .ci/long asks for it"]
fn who_was_away_while_all_others_were_replaced_comes_back() {
    let _one = one_cluster();
    let mut cluster = Cluster::start();
    let lists = |cluster: &Cluster, node: &str| {
        let mut list = cluster.command(["member", "list"]);
        let end = finish(list.env("PALISADE_ENDPOINTS", cluster.endpoint(3)));
        (end.code == Some(0) && end.stdout.contains(node)).then_some(())
    };
    until("it is one of them", || lists(&cluster, "node 3 "));
    cluster.kill_node(3);
    for (members, old, new) in [([1, 2], "1", 4), ([2, 4], "2", 5)] {
        join(&mut cluster, &members, new);
        member(&cluster, &members, &["replace", old, &new.to_string()]);
    }
    // All it remembers are two nodes that are gone; the two there are it has never heard of.
    cluster.start_node(3);
    until("it has caught up", || lists(&cluster, "node 5 "));
}

#[test]
fn the_wait_for_a_learner_ends_with_the_timeout_and_changes_nothing() {
    let _one = one_cluster();
    let cluster = Cluster::start();
    let (address, dir) = (format!("4={}", cluster.endpoint(4)), cluster.node_dir(4));
    member(&cluster, &[1, 2, 3], &["add", &address, dir.to_str().expect("a path")]);
    for command in [
        &mut cluster.command(["member", "replace", "1", "4", "--timeout", "2s"]),
        cluster.command(["member", "promote", "4"]).env("PALISADE_TIMEOUT", "2s"),
    ] {
        let end = finish(command);
        assert!(end.code == Some(1) && end.stderr.contains("gave up after 2.0 s"), "{}", end.stderr);
    }
    let listed = member(&cluster, &[1, 2, 3], &["list"]);
    assert_eq!((listed.matches(" voter ").count(), listed.matches(" learner ").count()), (3, 1), "{listed}");
}

#[test]
fn a_running_node_is_not_moved_to_an_address_at_which_it_does_not_answer() {
    let _one = one_cluster();
    let mut cluster = Cluster::start_steady("");
    cluster.prints("palisade lock --advisory k -- true");
    until("node 3 leads", || {
        (finish(&mut cluster.shell("palisade transfer --to 3")).code == Some(0)).then_some(())
    });
    let [taken, unused] = [2, 7].map(|at| format!("palisade member move 3={}", cluster.endpoint(at)));
    cluster.ends(&taken, 1, "node 2 answers there");
    cluster.ends(&unused, 1, "is running, but does not answer there");
    cluster.kill_node(3);
    assert!(cluster.prints(&format!("{unused} 2>&1")).contains("cannot confirm that node 3"));
}
