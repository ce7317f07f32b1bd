//! Directories that are not what they were: old copies, second copies, formatted anew, another's. Each is refused
//! with what to do, the rest of the cluster goes on.

use std::path::Path;
use std::process::Command;

use crate::support::{Cluster, Finished, Process, finish, format, one_cluster, palisade, until};

fn copy(from: &Path, to: &Path) {
    let end = finish(Command::new("cp").arg("-a").arg(from).arg(to));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
}

fn serve(dir: &Path) -> Process {
    Process::start(palisade().arg("serve").arg(dir))
}

/// It ends by itself, with the status of a directory that is not what it should be. Returns what it has logged.
fn ends_with(mut process: Process, says: &str) -> String {
    let status = process.wait();
    let Finished { code, stderr, .. } = process.finished(status);
    assert_eq!(code, Some(78), "{stderr}");
    assert!(stderr.contains(says), "{says:?} is not in: {stderr}");
    stderr
}

/// All of these nodes have applied what a quorum has now committed, and have it on their disks.
fn serves(cluster: &Cluster, nodes: &[u16]) {
    let endpoints: Vec<String> = nodes.iter().map(|n| cluster.endpoint(*n)).collect();
    let mut command = cluster.command(["lock", "--advisory", "k", "--", "true"]);
    let lock = command.env("PALISADE_ENDPOINTS", endpoints.join(",")).status();
    assert!(lock.expect("it runs").success(), "{}", cluster.logs());
    // The others may have granted it before a node that was just started listens.
    nodes.iter().for_each(|node| cluster.until_listening(*node));
    let index = |node: &u16, which: &str| cluster.metric(*node, which);
    let most = nodes.iter().map(|n| index(n, "palisade_applied_index")).max().expect("some nodes");
    let reached = |which: &str| nodes.iter().all(|n| index(n, which) >= most);
    until("all hold it", || {
        (reached("palisade_applied_index") && reached("palisade_durable_index")).then_some(())
    });
}

/// What a leader holds it does not tell its followers, so nobody could hold that against a copy of its directory.
fn follower(cluster: &Cluster) -> u16 {
    let leads = |n: &u16| cluster.metric(*n, "palisade_leads") == 1;
    // Nodes count their gauges now and then.
    let leader = until("one leads", || (1..=3).find(leads));
    leader % 3 + 1
}

#[test]
fn an_old_copy_of_a_directory_is_refused_by_all_and_ends() {
    let _alone = one_cluster();
    let mut cluster = Cluster::start_steady("");
    serves(&cluster, &[1, 2, 3]);
    let (dir, old) = (cluster.node_dir(3), cluster.path("backup"));
    cluster.kill_node(3);
    copy(&dir, &old);
    cluster.start_node(3);
    serves(&cluster, &[1, 2, 3]);
    cluster.kill_node(3);
    std::fs::rename(&dir, cluster.path("newest")).unwrap();
    copy(&old, &dir);
    // Also when it is tried again, and when the others have been started since.
    ends_with(serve(&dir), "replace the node, using a new node ID");
    cluster.kill_and_restart(1);
    cluster.kill_and_restart(2);
    serves(&cluster, &[1, 2]);
    ends_with(serve(&dir), "replace the node, using a new node ID");
    // Vouching does not overrule the peers' proof.
    cluster.prints("palisade log vouch node-3");
    ends_with(serve(&dir), "runs from an old copy");
    // What was not copied is as good as before.
    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::rename(cluster.path("newest"), &dir).unwrap();
    cluster.start_node(3);
    serves(&cluster, &[1, 2, 3]);
}

/// Node 3 is away while 1 and 2 acknowledge something; 2 is started from an older copy while 1 is away; then 2 and 3 do not
/// know better than to go on without it.
#[test]
#[ignore = "slow: .ci/long asks for it"]
fn who_alone_holds_what_was_acknowledged_says_so_and_how_to_save_it() {
    let _alone = one_cluster();
    let mut cluster = Cluster::start_steady("");
    serves(&cluster, &[1, 2, 3]);
    cluster.kill_node(3);
    let (dir, old) = (cluster.node_dir(2), cluster.path("backup"));
    cluster.kill_node(2);
    copy(&dir, &old);
    cluster.start_node(2);
    // The last of several: what came before it is on record as committed.
    (0..5).for_each(|_| serves(&cluster, &[1, 2]));
    let acknowledged = cluster.metric(1, "palisade_applied_index");
    cluster.kill_node(1);
    cluster.kill_node(2);
    std::fs::remove_dir_all(&dir).unwrap();
    copy(&old, &dir);
    cluster.start_node(2);
    cluster.start_node(3);
    serves(&cluster, &[2, 3]);
    // Node 1 will tell node 2 what its directory is. Of the histories that are left, the one with the later leader goes on.
    if cluster.metric(3, "palisade_leads") == 0 {
        let end = finish(&mut cluster.command(["transfer", "--to", "3"]));
        assert_eq!(end.code, Some(0), "{}", end.stderr);
        serves(&cluster, &[2, 3]);
    }

    for round in 0..2 {
        let holder = cluster.node_dir(1);
        let log = ends_with(serve(&holder), "holds acknowledged data that the cluster lacks");
        let told = log.lines().find(|line| line.contains("backup --offline")).expect("a way out");
        let command = told.split('`').find(|part| part.starts_with("palisade backup")).expect("a command");
        let file = cluster.path(&format!("saved-{round}"));
        let command = command.replace("FILE", &file.display().to_string());
        let binary = palisade().get_program().to_owned();
        let command = command.replacen("palisade", &format!("{} --json", binary.display()), 1);
        let saved = finish(Command::new("sh").arg("-c").arg(&command));
        assert_eq!(saved.code, Some(0), "{command}: {}", saved.stderr);
        let saved: serde_json::Value = serde_json::from_str(saved.stdout.trim()).expect("a line of JSON");
        assert!(saved["index"].as_u64() >= Some(acknowledged), "{saved}, {acknowledged} were acknowledged");
    }
}

#[test]
fn a_copy_of_a_directory_is_not_let_in_beside_the_original() {
    let _alone = one_cluster();
    let mut cluster = Cluster::start_steady("");
    serves(&cluster, &[1, 2, 3]);
    let node = follower(&cluster);
    let others: Vec<u16> = (1..=3).filter(|n| *n != node).collect();
    let clone = cluster.path("clone");
    copy(&cluster.node_dir(node), &clone);
    let file = clone.join("palisade.toml");
    let text = std::fs::read_to_string(&file).unwrap();
    let listen = |n: u16| format!("listen = \"127.0.0.1:{}\"", cluster.base() + n);
    assert!(text.contains(&listen(node)), "{text}");
    std::fs::write(&file, text.replace(&listen(node), &listen(4))).unwrap();
    let second = serve(&clone);
    let twice = format!("node {node} has another process");
    until("the copy is told", || second.stderr().contains(&twice).then_some(()));
    until("and the others say so", || cluster.log_of(others[0]).contains(&twice).then_some(()));
    serves(&cluster, &[1, 2, 3]);
    // Once the original has gone, what it has acknowledged meanwhile tells the two apart.
    cluster.kill_node(node);
    ends_with(second, "replace the node, using a new node ID");
    serves(&cluster, &others);
}

/// Of a virtual machine, say: nothing but its contents tells it from a node that was killed.
#[test]
fn a_directory_that_was_copied_while_its_node_ran_is_refused_when_the_node_had_gone_on() {
    let _alone = one_cluster();
    let mut cluster = Cluster::start_steady("");
    serves(&cluster, &[1, 2, 3]);
    let follower = follower(&cluster);
    let (dir, old) = (cluster.node_dir(follower), cluster.path("backup"));
    cluster.kill_node(follower);
    cluster.start_node(follower);
    serves(&cluster, &[1, 2, 3]);
    copy(&dir, &old);
    serves(&cluster, &[1, 2, 3]);
    cluster.kill_node(follower);
    std::fs::remove_dir_all(&dir).unwrap();
    copy(&old, &dir);
    for _ in 0..2 {
        ends_with(serve(&dir), "replace the node, using a new node ID");
    }
    let others: Vec<u16> = (1..=3).filter(|n| *n != follower).collect();
    serves(&cluster, &others);
}

/// Only the leader's memory tells this copy from the original.
#[test]
fn a_refused_copy_stays_out_after_all_nodes_restart_and_its_original_can_return() {
    let _alone = one_cluster();
    for can_dial in [true, false] {
        let mut cluster = Cluster::start_steady("");
        serves(&cluster, &[1, 2, 3]);
        let node = follower(&cluster);
        let (dir, other, leader) = (cluster.node_dir(node), node % 3 + 1, (node + 1) % 3 + 1);
        copy(&dir, &cluster.path("copy"));
        cluster.kill_node(other);
        serves(&cluster, &[leader, node]);
        cluster.kill_node(node);
        cluster.prints(&format!("mv node-{node} original; mv copy node-{node}"));
        if !can_dial {
            let (right, wrong) = (cluster.endpoint(leader), cluster.endpoint(5));
            cluster.prints(&format!("sed -i s/{right}/{wrong}/ node-{node}/palisade.toml"));
        }
        ends_with(serve(&dir), "runs from an old copy");
        cluster.kill_all();
        cluster.start_node(other);
        ends_with(serve(&dir), "at an earlier start");
        let check = finish(palisade().args(["serve", "--check"]).arg(&dir));
        assert!(check.code == Some(78) && check.stderr.contains("old copy"), "{}", check.stderr);
        let verified = finish(palisade().args(["log", "verify"]).arg(&dir));
        assert!(verified.code == Some(78) && verified.stdout.contains("old copy"), "{}", verified.stdout);

        // Files that are copied over the refused directory leave the mark there.
        cluster
            .prints(&format!("mv node-{node}/REFUSED original; rm -r node-{node}; mv original node-{node}"));
        ends_with(serve(&dir), "palisade log vouch");
        cluster.prints(&format!("palisade log vouch node-{node}"));
        cluster.start_node(node);
        serves(&cluster, &[node, other]);
    }
}

#[test]
fn a_directory_formatted_anew_ends_where_the_cluster_is_formed() {
    let _alone = one_cluster();
    let mut cluster = Cluster::start_steady("");
    serves(&cluster, &[1, 2, 3]);
    cluster.kill_node(2);
    let dir = cluster.node_dir(2);
    std::fs::remove_dir_all(&dir).unwrap();
    ends_with(serve(&dir), "palisade format");
    assert_eq!(finish(&mut format(&dir, cluster.base(), 2)).code, Some(0));
    ends_with(serve(&dir), "replace");
    serves(&cluster, &[1, 3]);
}

#[test]
fn a_node_of_another_cluster_is_refused_and_the_cluster_goes_on() {
    let _alone = one_cluster();
    let mut cluster = Cluster::start_steady("");
    serves(&cluster, &[1, 2, 3]);
    cluster.kill_node(3);
    let foreign = cluster.path("foreign");
    let peers: Vec<String> = (1..=3).map(|n| format!("{n}=127.0.0.1:{}", cluster.base() + n)).collect();
    let mut other = palisade();
    other.args(["format", "--cluster", "other", "--node", "3", "--peers", &peers.join(",")]).arg(&foreign);
    assert_eq!(finish(&mut other).code, Some(0));
    let process = serve(&foreign);
    until("it is told", || process.stderr().contains("belongs to cluster").then_some(()));
    serves(&cluster, &[1, 2]);
}

#[test]
fn two_directories_that_were_swapped_are_refused() {
    let _alone = one_cluster();
    let mut cluster = Cluster::start_steady("");
    serves(&cluster, &[1, 2, 3]);
    for node in [2, 3] {
        cluster.kill_node(node);
    }
    // The configuration stays with the host, all else is the other's.
    let (two, three) = (cluster.node_dir(2), cluster.node_dir(3));
    let file = |dir: &Path| dir.join("palisade.toml");
    let (of_two, of_three) = (std::fs::read(file(&two)).unwrap(), std::fs::read(file(&three)).unwrap());
    std::fs::write(file(&two), of_three).unwrap();
    std::fs::write(file(&three), of_two).unwrap();
    for dir in [&two, &three] {
        ends_with(serve(dir), "swapped");
    }
}

#[test]
fn a_second_process_is_refused_also_when_the_lock_file_was_deleted() {
    let _alone = one_cluster();
    let cluster = Cluster::start_steady("");
    serves(&cluster, &[1, 2, 3]);
    ends_with(serve(&cluster.node_dir(1)), "in use");
    std::fs::remove_file(cluster.node_dir(1).join("LOCK")).unwrap();
    ends_with(serve(&cluster.node_dir(1)), "in use");
    serves(&cluster, &[1, 2, 3]);
}
