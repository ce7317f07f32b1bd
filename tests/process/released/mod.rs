//! This build beside the released ones: as nodes of one cluster, as clients of each other's nodes, and on their data.

mod left_out;
mod new_keys;
mod paths;
mod schedules;
mod usage;

use std::path::{Path, PathBuf};

use palisade_client::ClusterVersion;
use rustix::process::Signal;
use serde_json::json;

use crate::cluster::forming::until_says;
use crate::cluster::kill::everybody_caught_up;
use crate::proxy::kit::Proxy;
use crate::storage::backup::{lines, now, restore};
use crate::storage::snapshots::{SETTINGS, Told, client, nothing_is_lost, work};
use crate::support::asking::{all_at, eventually, run, status};
use crate::support::browser::{Browser, section};
use crate::support::night::{holder, is_installed};
use crate::support::releases::Release::{self, Fifth, First, Fourth, Second, Seventh, Sixth, Third};
use crate::support::shell::{has, line_with};
use crate::support::{Cluster, PATIENCE, finish, half_the_host, our_program, until};

fn program_of(release: Release) -> Option<PathBuf> {
    Some(release.folder()?.join("palisade"))
}

/// Three nodes that this program has formatted. In their shell `./old` is the released one.
fn formatted(by: &Path, old: &Path, settings: &str) -> Cluster {
    let cluster = Cluster::format_by(by, settings);
    std::os::unix::fs::symlink(old, cluster.path("old")).expect("a link");
    cluster
}

#[test]
#[ignore = "needs the released programs"]
fn a_cluster_of_the_first_release_is_upgraded_node_by_node() {
    is_upgraded_node_by_node(First);
}

#[test]
#[ignore = "needs the released programs"]
fn a_cluster_of_the_second_release_is_upgraded_node_by_node() {
    is_upgraded_node_by_node(Second);
}

#[test]
#[ignore = "needs the released programs"]
fn a_cluster_of_the_third_release_is_upgraded_node_by_node() {
    is_upgraded_node_by_node(Third);
}

#[test]
#[ignore = "needs the released programs"]
fn a_cluster_of_the_fourth_release_is_upgraded_node_by_node() {
    is_upgraded_node_by_node(Fourth);
}

#[test]
#[ignore = "needs the released programs"]
fn a_cluster_of_the_fifth_release_is_upgraded_node_by_node() {
    is_upgraded_node_by_node(Fifth);
}

#[test]
#[ignore = "needs the released programs"]
fn a_cluster_of_the_sixth_release_is_upgraded_node_by_node() {
    is_upgraded_node_by_node(Sixth);
}

#[test]
#[ignore = "needs the released programs"]
fn a_cluster_of_the_seventh_release_is_upgraded_node_by_node() {
    is_upgraded_node_by_node(Seventh);
}

fn is_upgraded_node_by_node(release: Release) {
    let Some(old) = program_of(release) else { return };
    let _half = half_the_host();
    let mut cluster = formatted(&old, &old, SETTINGS);
    (1..=3).for_each(|node| cluster.start_node_of(node, &old));
    let mut holder =
        cluster.spawn("./old lock --timeout 1m --ttl 10m --owner veteran --advisory --hold held");
    holder.line();
    both_command_lines_work(&cluster, release);
    for node in 1..=3 {
        if node == 1 {
            run(installs_a_snapshot(&mut cluster, 1, Path::new(our_program())));
        } else {
            cluster.stop_node(node);
            cluster.start_node(node);
        }
        run(everybody_caught_up(&cluster));
        // Node 3 is the last of the release.
        for leader in [3, 1] {
            cluster.prints(&format!("palisade transfer --to {leader}"));
            both_command_lines_work(&cluster, release);
        }
        if node < 3 && release < Fourth {
            cluster.ends("palisade set mode safe", 1, "needs cluster version 7");
            cluster.ends("palisade job pause j --reason r", 1, "needs cluster version");
        }
        if node < 3 && release == Third {
            run(all_at(&cluster, ClusterVersion::LIMITS));
            a_reused_ticket_is_answered(&cluster, 200);
        } else if node < 3 && release < Third {
            cluster.ends("palisade limits set sessions=1M", 1, "needs cluster version 6");
            cluster.ends("palisade lock --advisory --of 2 pool -- true", 1, "version");
        }
        if node == 2 {
            run(installs_a_snapshot(&mut cluster, 3, &old));
        }
    }
    run(all_at(&cluster, ClusterVersion::NEWEST));
    if release >= Third {
        a_reused_ticket_is_answered(&cluster, 409);
    }
    cluster.prints("palisade limits set sessions=1M");
    old_commands_read_lasting_keys(&cluster, release);
    old_commands_meet_what_is_out_of_service(&cluster, release);
    let class = if release >= Third { "class     pool" } else { "advisory" };
    has(&cluster.prints("palisade lock --advisory --of 2 pool -- ./old describe pool"), class);
    if release != First {
        has(&cluster.prints("./old audit; ./old acts"), "limits-changed");
    }
    both_command_lines_work(&cluster, release);
    holder.signal(Signal::TERM);
    assert_eq!(holder.wait().code(), Some(0), "{}", holder.stderr());
}

fn old_commands_read_lasting_keys(cluster: &Cluster, release: Release) {
    let mut watch = cluster.spawn("./old watch mode");
    line_with(&mut watch, "changes:");
    cluster.prints("palisade set mode safe; palisade limits set lasting-keys=7");
    has(&watch.line(), "mode");
    assert_eq!(cluster.prints("./old get mode"), "safe");
    has(&cluster.prints("./old ls"), "mode");
    if release != First {
        cluster.prints("./old audit; ./old acts");
    }
    if release >= Third {
        has(&cluster.prints("./old limits"), "sessions");
    }
    cluster.prints("palisade delete mode");
    has(&watch.line(), "mode");
}

#[test]
#[ignore = "needs the released programs"]
fn in_front_of_the_third_release_the_page_searches_by_prefix_and_says_so() {
    let Some(old) = program_of(Third).filter(|_| is_installed("chromium")) else { return };
    let _half = half_the_host();
    let mut cluster = formatted(&old, &old, "");
    (1..=3).for_each(|node| cluster.start_node_of(node, &old));
    let _holder = holder(&cluster, "veteran", "invoices/run");
    cluster.ends("palisade locks --search run", 1, "");
    let proxy = Proxy::start(&cluster, "proxy", "");
    let mut browser = Browser::start(&cluster.path("browser"));
    browser.open(&format!("http://{}/#/find/invoices", proxy.address));
    browser.sees("main", &["only key prefixes"]);
    browser.sees(&section("Keys"), &["invoices/run", "veteran"]);
    browser.value("document.querySelector('main a').click()");
    browser.sees(&section("Holders"), &["veteran"]);
    assert_eq!(browser.value("document.querySelectorAll('.problem').length"), 0);
    assert!(browser.errors.is_empty(), "{:?}", browser.errors);
}

/// By the proxies of both builds. A node must answer as the released ones do, for as long as any is left.
fn a_reused_ticket_is_answered(cluster: &Cluster, status: u16) {
    for program in ["palisade", "./old"] {
        let proxy = Proxy::start_of(program, cluster, "proxy", "");
        let session = proxy.holder("by HTTP");
        let note = |value| {
            proxy
                .post("/v1/notes/set", &json!({"session": session, "ticket": 2, "holds": 1, "value": value}))
                .status
        };
        assert_eq!(["one", "two", "one"].map(note), [200, status, 200], "{program}");
        proxy.post("/v1/sessions/close", &json!({"session": session})).ok();
    }
}

/// Each sees what the other does, and is refused the key that the veteran holds.
fn both_command_lines_work(cluster: &Cluster, release: Release) {
    for (one, other) in [("palisade", "./old"), ("./old", "palisade")] {
        let epoch = cluster.prints(&format!("{one} lock --resource r k -- printenv PALISADE_EPOCH"));
        has(&cluster.prints(&format!("{other} --json describe k")), &format!("\"epoch\":{epoch},"));
        assert_eq!(cluster.prints(&format!("{one} put p here -- {other} get p")), "here");
        cluster.prints(&format!("{one} elect e --value v -- {other} check; {one} status"));
        assert_eq!(cluster.prints(&format!("{one} member list")).matches(" voter ").count(), 3);
        cluster.ends(&format!("{one} lock -n --advisory held -- true"), 1, "veteran");
        if release != First {
            let once = format!("once j --slot {epoch} --");
            let script =
                format!("{one} {once} {other} note set {epoch}; {other} {once} echo again; {one} note get j");
            assert_eq!(cluster.prints(&script), epoch);
        }
        if release >= Fourth {
            cluster.prints(&format!("{one} set lasting {epoch}"));
            assert_eq!(cluster.prints(&format!("{other} get lasting")), epoch);
        }
    }
}

/// A node is away for longer than the log reaches, and comes back as this build.
async fn installs_a_snapshot(cluster: &mut Cluster, node: u16, build: &Path) {
    everybody_caught_up(cluster).await;
    cluster.stop_node(node);
    let session = client(cluster.endpoints()).session().open().await.expect("a session");
    let mut told = Told::default();
    work(&session, &mut told, 600).await;
    cluster.start_node_of(node, build);
    eventually("the node installs a snapshot", || async {
        status(cluster, node).await?;
        (cluster.metric(node, "palisade_snapshots_installed_total") > 0).then_some(())
    })
    .await;
    everybody_caught_up(cluster).await;
    nothing_is_lost(cluster, node, &told).await;
    session.close().await.expect("a close");
}

fn old_commands_meet_what_is_out_of_service(cluster: &Cluster, release: Release) {
    if release != First {
        cluster.prints("palisade job pause j --reason moving; ./old describe j");
        cluster.ends(
            "./old once j --slot paused -- echo ran",
            if release < Fourth { 64 } else { 75 },
            "is paused by",
        );
        has(&cluster.prints("palisade job resume j; ./old acts; palisade acts"), "resume j by");
    }
    if release >= Third {
        cluster.prints(
            "./old lock --advisory --of 1 gpu -- palisade pool drain gpu 0 --reason r; ./old pool list",
        );
        cluster.ends("./old lock -n --advisory --of 1 gpu -- echo ran", 1, "all places are drained");
    }
}

#[test]
#[ignore = "needs the released programs"]
fn directories_and_backups_of_the_first_release_are_opened() {
    data_is_opened(First);
}

#[test]
#[ignore = "needs the released programs"]
fn directories_and_backups_of_the_second_release_are_opened() {
    data_is_opened(Second);
}

#[test]
#[ignore = "needs the released programs"]
fn directories_and_backups_of_the_third_release_are_opened() {
    data_is_opened(Third);
}

#[test]
#[ignore = "needs the released programs"]
fn directories_and_backups_of_the_fourth_release_are_opened() {
    data_is_opened(Fourth);
}

#[test]
#[ignore = "needs the released programs"]
fn directories_and_backups_of_the_fifth_release_are_opened() {
    data_is_opened(Fifth);
}

#[test]
#[ignore = "needs the released programs"]
fn directories_and_backups_of_the_sixth_release_are_opened() {
    data_is_opened(Sixth);
}

#[test]
#[ignore = "needs the released programs"]
fn directories_and_backups_of_the_seventh_release_are_opened() {
    data_is_opened(Seventh);
}

fn data_is_opened(release: Release) {
    let Some(old) = program_of(release) else { return };
    let _half = half_the_host();
    let mut cluster = formatted(&old, &old, SETTINGS);
    (1..=3).for_each(|node| cluster.start_node_of(node, &old));
    // What comes before the work is in a snapshot, what comes after it in the log.
    let leave = |cluster: &Cluster, key: &str| {
        let command = if release == First { "true" } else { "./old note set kept" };
        cluster.prints(&format!("./old --timeout 1m lock --resource {key} {key} -- {command}"));
        if release >= Fourth {
            cluster.prints(&format!("./old set {key} lasts"));
        }
    };
    let is_kept = |cluster: &Cluster| {
        for key in ["early", "late"] {
            let seen = cluster.object(&format!("--timeout 1m describe {key}"));
            assert!(seen["class"] == "fenced" && seen["resource"] == key, "{seen}");
            assert!(release == First || seen["note"]["value"] == "kept", "{seen}");
            assert!(release < Fourth || cluster.prints(&format!("palisade get {key}")) == "lasts");
            let lock = format!("palisade lock --resource {key} {key} -- printenv PALISADE_EPOCH");
            assert!(cluster.prints(&lock).parse::<u64>().expect("an epoch") > 1);
        }
    };
    leave(&cluster, "early");
    run(async {
        let session = client(cluster.endpoints()).session().ttl(PATIENCE).open().await.expect("a session");
        let mut told = Told::default();
        work(&session, &mut told, 60).await;
        eventually("a snapshot", || async { status(&cluster, 1).await.filter(|s| s.snapshot.0 > 0) }).await;
        leave(&cluster, "late");
        everybody_caught_up(&cluster).await;
        cluster.stop_node(1);
        cluster.prints(
            "./old backup running; ./old backup --offline node-1 stopped; palisade log verify node-1",
        );
        cluster.prints("palisade backup ours; palisade backup --force --offline node-1 ours-stopped");
        // The backup before an upgrade may be taken with the new program, and restored after a rollback.
        for backup in ["ours", "ours-stopped"].into_iter().filter(|_| release >= Seventh) {
            let node = "--no-wait --cluster test --node 1 --peers 1=127.0.0.1:7401";
            has(
                &cluster.prints(&format!("./old restore {backup} {backup}.node {node} 2>&1")),
                "copied these settings",
            );
        }
        cluster.kill_all();
        cluster.start_all();
        everybody_caught_up(&cluster).await;
        for node in 1..=3 {
            nothing_is_lost(&cluster, node, &told).await;
        }
        session.close().await.expect("the session has outlived its nodes");
    });
    if release >= Fourth {
        has(&cluster.prints("palisade history early"), "released");
    }
    is_kept(&cluster);
    for backup in ["running", "stopped"] {
        cluster.kill_all();
        let as_of = now().to_string();
        for node in 1..=3 {
            std::fs::remove_dir_all(cluster.node_dir(node)).expect("a directory");
            lines(&restore(&cluster, &cluster.path(backup), node, &as_of));
        }
        cluster.start_all();
        is_kept(&cluster);
    }
}

#[test]
#[ignore = "needs the released programs"]
fn the_third_release_shows_a_warning_whose_reason_it_does_not_know() {
    let Some(old) = program_of(Third) else { return };
    let _half = half_the_host();
    let mut cluster = formatted(Path::new(our_program()), &old, r#"tokens = "../tokens""#);
    cluster.prints("palisade certs token nightly token > tokens");
    cluster.start_all();
    cluster.prints("palisade lock --advisory k -- true");
    (1..=3).for_each(|node| cluster.until_listening(node));
    cluster.prints("echo 'new sha256:12zz' >> tokens");
    until("the warning", || {
        finish(&mut cluster.shell("./old status")).stdout.contains("the new tokens are refused").then_some(())
    });
}

#[test]
#[ignore = "needs the released programs"]
fn certificates_tokens_and_rights_of_the_second_release_hold_during_the_upgrade() {
    const SECURED: &str = r#"tls = "require"
tls_certificate = "../node/tls.crt"
tls_key = "../node/tls.key"
tls_authorities = "../node/ca.crt"
tokens = "../tokens"
admins = ["cn:root"]"#;
    let Some(old) = program_of(Second) else { return };
    let _half = half_the_host();
    let mut cluster = formatted(&old, &old, SECURED);
    cluster.prints(
        r#"./old certs init ca; ./old certs node --ca ca --host 127.0.0.1 node; ./old certs token nightly token > tokens
        for name in root app; do ./old certs client --ca ca $name $name; done
        echo 'allow = [{ who = ["cn:app", "token:nightly"], may = ["lock"], keys = ["ours/"] },
            { who = ["cn:root"], may = ["read"], keys = [""] }, { who = ["cn:root"], may = ["members"] }]' > access.toml"#,
    );
    (1..=3).for_each(|node| cluster.start_node_of(node, &old));
    let apply = "./old --credentials root access apply access.toml";
    until("the cluster has its version", || {
        (finish(&mut cluster.shell(apply)).code == Some(0)).then_some(())
    });
    let mut holder = cluster.spawn("./old --credentials app lock --ttl 10m --advisory --hold ours/held");
    holder.line();
    for upgraded in 0..=3 {
        if upgraded > 0 {
            cluster.stop_node(upgraded);
            cluster.start_node(upgraded);
        }
        (1..=3).for_each(|node| until_says(cluster.base() + node, "/readyz", " 200 "));
        for leader in [3, 1] {
            cluster.prints(&format!("./old --credentials root transfer --to {leader}"));
            for program in ["palisade", "./old"] {
                for who in ["--credentials app", "--authorities ca/ca.crt --token-file token"] {
                    cluster.prints(&format!("{program} {who} lock --advisory ours/k -- true"));
                    cluster.ends(
                        &format!("{program} {who} lock --advisory theirs -- true"),
                        77,
                        "not allowed",
                    );
                }
            }
        }
    }
    holder.signal(Signal::TERM);
    assert_eq!(holder.wait().code(), Some(0), "{}", holder.stderr());
}

#[test]
#[ignore = "needs the released programs"]
fn notes_wait_for_the_last_node_of_the_first_release_whose_clients_work_on_and_whose_nodes_do_not() {
    let Some(old) = program_of(First) else { return };
    let _half = half_the_host();
    let mut cluster = formatted(Path::new(our_program()), &old, SETTINGS);
    (1..=3).for_each(|node| cluster.start_node_of(node, &old));
    new_commands_work_without_notes(&cluster);
    for node in 1..=2 {
        cluster.stop_node(node);
        cluster.start_node(node);
    }
    run(everybody_caught_up(&cluster));
    for leader in [3, 1] {
        cluster.prints(&format!("palisade transfer --to {leader}"));
        new_commands_work_without_notes(&cluster);
    }
    cluster.stop_node(3);
    cluster.start_node(3);
    run(all_at(&cluster, ClusterVersion::NEWEST));
    old_commands_work_on_noted_keys(&cluster);
    cluster.stop_node(3);
    cluster.start_node_of(3, &old);
    let end = cluster.ended_node(3);
    assert_eq!(end.code, Some(78), "{}", end.stderr);
}

fn new_commands_work_without_notes(cluster: &Cluster) {
    cluster.ends("palisade once j --slot s -- echo ran", 1, "needs cluster version 4");
    cluster.ends("palisade lock --resource r plain -- palisade note set x", 1, "needs cluster version 4");
    assert_eq!(cluster.prints("palisade note get plain; palisade locks --notes"), "");
    assert_eq!(cluster.object("describe plain")["class"], "fenced");
    assert_eq!(cluster.prints("palisade --json locks"), cluster.prints("./old --json locks"));
    let mut watch = cluster.spawn("palisade watch plain");
    line_with(&mut watch, "changes:");
    cluster.prints("palisade retire plain");
    line_with(&mut watch, "retired");
}

fn old_commands_work_on_noted_keys(cluster: &Cluster) {
    let lock = "lock --advisory noted --";
    cluster
        .prints(&format!("palisade {lock} palisade note set one; palisade once j --slot s -- ./old check"));
    cluster.until_applied("");
    let mut watch = cluster.spawn("./old watch noted");
    line_with(&mut watch, "changes:");
    cluster.prints(&format!("palisade {lock} palisade note set two; ./old {lock} palisade check"));
    for what in ["granted", "released", "granted", "released"] {
        has(&watch.line(), what);
    }
    has(&cluster.prints("./old describe noted"), "class     advisory");
    has(&cluster.prints("./old describe j"), "class     fenced");
    cluster.ends("./old lock --resource r j -- echo ran", 64, "is a job");
    // The old wrapper passes the outer secret on.
    cluster.ends(
        &format!("palisade {lock} ./old lock --advisory i -- palisade note set x"),
        64,
        "does not hold a key",
    );
    assert_eq!(cluster.prints("palisade note get noted"), "two");
    for (wrapper, asker) in [("palisade", "./old"), ("./old", "palisade")] {
        let save = "sh -c 'export -p | grep PALISADE_ > held'";
        cluster.ends(&format!("{wrapper} {lock} {save}; . ./held; {asker} check"), 84, "lost noted");
    }
}

#[test]
#[ignore = "needs the released programs"]
fn no_release_before_shards_serves_a_directory_with_shards_or_is_a_client_of_their_cluster() {
    let _half = half_the_host();
    let mut cluster = Cluster::format_sharded(2, "election_max_ms = 2000");
    let Some(programs) = [First, Second].map(program_of).into_iter().collect::<Option<Vec<_>>>() else {
        return;
    };
    for old in &programs {
        let old = old.display();
        cluster.ends(&format!("{old} serve node-1"), 78, "IDENTITY has format 2, newer than this build");
        cluster.ends(&format!("{old} backup --offline node-1/1 file"), 78, "IDENTITY has format 2");
    }
    cluster.start_all();
    cluster.prints("palisade lock --timeout 1m --advisory k -- true");
    for old in &programs {
        let end = finish(&mut cluster.shell(&format!("{} --timeout 2s locks", old.display())));
        assert!(end.code != Some(0) && end.stdout.is_empty(), "{}", end.stdout);
        has(&end.stderr, "this cluster has 2 shards, but this client does not support shards");
    }
}

#[test]
#[ignore = "needs the released programs"]
fn shards_of_the_seventh_release_are_backed_up_with_a_warning_that_they_show_different_moments() {
    let Some(old) = program_of(Seventh) else { return };
    let _half = half_the_host();
    let mut cluster = Cluster::format_sharded(2, "");
    (1..=3).for_each(|node| cluster.start_node_of(node, &old));
    has(&cluster.prints("palisade --timeout 1m backup saved 2>&1"), "do not show the same moment");
    has(&cluster.prints("palisade backup --verify saved"), "can be restored: shard 1");
}
