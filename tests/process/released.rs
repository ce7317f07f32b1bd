//! The commands of the last release and of this build, while a cluster with TLS and an access policy is upgraded.
//! `clients/released.rs` has the upgrade under load.

use rustix::process::Signal;

use crate::cluster::forming::until_says;
use crate::support::asking::until_newest;
use crate::support::releases::last_release;
use crate::support::shell::has;
use crate::support::{Cluster, finish, half_the_host, until};

const SECURED: &str = r#"tls = "require"
tls_certificate = "../node/tls.crt"
tls_key = "../node/tls.key"
tls_authorities = "../node/ca.crt"
tokens = "../tokens"
admins = ["cn:root"]"#;

#[test]
#[ignore = "needs the last release"]
fn certificates_tokens_and_permissions_hold_during_the_upgrade() {
    let Some(release) = last_release() else { return };
    let _half = half_the_host();
    let mut cluster = Cluster::format_released(&release, 1, SECURED);
    cluster.prints(
        r#"./old certs init ca; ./old certs node --ca ca --host 127.0.0.1 node; ./old certs token nightly token > tokens
        for name in root app; do ./old certs client --ca ca $name $name; done
        echo 'allow = [{ who = ["cn:app", "token:nightly"], may = ["lock", "put", "read"], keys = ["ours/"] },
            { who = ["cn:root"], may = ["read"], keys = [""] }, { who = ["cn:root"], may = ["members"] }]' > access.toml"#,
    );
    (1..=3).for_each(|node| cluster.start_node_of(node, &release.join("palisade")));
    until_succeeds(&cluster, "./old --credentials root access apply access.toml");
    let mut holder =
        cluster.spawn("./old --credentials app lock --ttl 5m --owner veteran --advisory --hold ours/held");
    holder.line();
    for upgraded in 0..=3 {
        if upgraded > 0 {
            cluster.stop_node(upgraded);
            cluster.start_node(upgraded);
        }
        (1..=3).for_each(|node| until_says(cluster.port(node), "/readyz", " 200 "));
        // Node 1 is upgraded first and node 3 last, so both builds lead a mixed cluster.
        for leader in [3, 1] {
            until_succeeds(&cluster, &format!("./old --credentials root transfer --to {leader}"));
            for (one, other) in [("palisade", "./old"), ("./old", "palisade")] {
                has_its_permissions(&cluster, one);
                sees_the_work_of(&cluster, one, other);
            }
        }
    }
    holder.signal(Signal::TERM);
    assert_eq!(holder.wait().code(), Some(0), "{}", holder.stderr());
}

#[test]
#[ignore = "needs the last release"]
fn policies_tokens_pools_and_limits_of_the_release_hold_after_the_upgrade() {
    let Some(release) = last_release() else { return };
    let _half = half_the_host();
    let mut cluster = Cluster::format_released(&release, 2, SECURED);
    cluster.prints(
        r#"./old certs init ca; ./old certs node --ca ca --host 127.0.0.1 node; ./old certs token nightly token > tokens
        ./old certs client --ca ca root root
        echo 'allow = [{ who = ["*"], may = ["lock", "read", "operate"], keys = [""] }]' > access.toml"#,
    );
    (1..=3).for_each(|node| cluster.start_node_of(node, &release.join("palisade")));
    let [old, new] = ["./old", "palisade"].map(|program| format!("{program} --credentials root"));
    let with =
        |file| format!("palisade --authorities ca/ca.crt --token-file {file} lock --advisory k -- true");
    let edit = |n| format!(r#"printf '\n[[limit]]\nprefix = "{n}"\nkeys = 1\n' >> copy"#);
    until_succeeds(&cluster, &format!("{old} limits set ttl-max=20m"));
    cluster.prints(&format!(
        "{old} access apply access.toml; {old} access token add stored stored
        {old} lock --advisory --of 4 gpus -- true; {old} pool resize gpus 8; {old} access show > copy
        {}; {old} access apply copy; {}; {new} access apply copy; {new} access token add early early
        {old} access token revoke nightly",
        edit(1),
        edit(2)
    ));
    upgrade_all(&mut cluster);
    until_succeeds(&cluster, &format!("{old} lock --advisory --ttl 20m --of 4 gpus -- true"));
    cluster.prints(&format!(
        "{}; {new} access apply copy; {old} access show; {old} access token revoke early; {old} access token list; {}",
        edit(3),
        with("stored")
    ));
    cluster.ends(&with("token"), 77, "has no effect");
    cluster.ends(&format!("{old} lock --advisory --of 3 gpus -- true"), 64, "pool resize");
    cluster.ends(&format!("{old} lock --advisory --ttl 21m a -- true"), 64, "limits set ttl-max=21m");
}

#[test]
#[ignore = "needs the last release"]
fn members_registrations_and_steps_of_the_release_keep_running_through_the_upgrade() {
    let Some(release) = last_release() else { return };
    let _half = half_the_host();
    let mut cluster = Cluster::format_released(&release, 1, "");
    (1..=3).for_each(|node| cluster.start_node_of(node, &release.join("palisade")));
    until_succeeds(&cluster, "./old reserve deploy --advisory --reservation run-7 --reason release");
    let wrappers =
        ["share orders --advisory --of 1", "put web here", "lock deploy --advisory --reservation run-7"];
    let mut running = wrappers.map(|wrapper| {
        cluster.spawn(&format!("./old {wrapper} --ttl 1m -- sh -c 'echo began; exec sleep 1h'"))
    });
    running.iter_mut().for_each(|wrapper| assert_eq!(wrapper.line(), "began"));
    let grants = "palisade --json locks | jq -c '[.key, .epoch, .holding]'; palisade --json ls | jq .session";
    let before = cluster.prints(grants);
    upgrade_all(&mut cluster);
    assert_eq!(cluster.prints(grants), before);
    for wrapper in &mut running {
        assert_eq!(wrapper.ended(), None, "{}", wrapper.stderr());
        wrapper.signal(Signal::TERM);
        wrapper.wait();
    }
    cluster.ends("palisade lock -n --advisory deploy -- true", 1, "run-7");
    cluster.prints("./old unreserve deploy --reservation run-7; palisade lock -n --advisory deploy -- true");
}

#[test]
#[ignore = "needs the last release"]
fn jobs_keep_their_slots_and_grace_and_none_runs_again_after_the_upgrade() {
    let Some(release) = last_release() else { return };
    let _half = half_the_host();
    let mut cluster = Cluster::format_released(&release, 1, "");
    (1..=3).for_each(|node| cluster.start_node_of(node, &release.join("palisade")));
    until_succeeds(&cluster, "./old job expect nightly --schedule '0 0 29 2 *' --zone UTC --grace 2h");
    let starts = |program: &str| {
        format!(
            "export TZ=UTC PALISADE_MAX_EARLY=5m
            {program} once nightly --schedule '0 0 29 2 *' -q --timeout 1h -- printenv PALISADE_SLOT
            for slot in 2027-03 2027-03-08T04+0100 v42; do
                {program} once other --timeout 1h --slot $slot -- printenv PALISADE_SLOT
            done
            {program} once failed --slot s --tries 1 -- sh -c 'echo s; exit 3' 2>/dev/null || test $? = 3"
        )
    };
    assert_eq!(cluster.prints(&starts("./old")).lines().count(), 5);
    let jobs = "palisade --json jobs | jq -c '[.key, .slot, .state, .epoch, .schedule, ([.recent[] | [.slot, .state]] | sort)]'";
    let before = cluster.prints(jobs);
    has(&before, "7200000");
    assert_eq!(cluster.prints(&starts("palisade")), "");
    upgrade_all(&mut cluster);
    until_newest(&cluster, 1);
    assert_eq!(cluster.prints(&format!("({}) 2>&1", starts("palisade"))), "");
    assert_eq!(cluster.prints(jobs), before);
    assert_eq!(cluster.prints(&starts("./old")), "");
    assert_eq!(cluster.prints("palisade once other --slot 2027-03-08T03+0000 -- echo again"), "");
}

fn upgrade_all(cluster: &mut Cluster) {
    for node in 1..=3 {
        cluster.stop_node(node);
        cluster.start_node(node);
        until_says(cluster.port(node), "/readyz", " 200 ");
    }
}

fn until_succeeds(cluster: &Cluster, line: &str) {
    until(line, || (finish(&mut cluster.shell(line)).code == Some(0)).then_some(()));
}

fn has_its_permissions(cluster: &Cluster, program: &str) {
    for who in ["--credentials app", "--authorities ca/ca.crt --token-file token"] {
        cluster.ends(&format!("{program} {who} lock -n --advisory ours/held -- true"), 1, "veteran");
        cluster.ends(&format!("{program} {who} lock --advisory theirs -- true"), 77, "not allowed");
    }
}

/// A command also works inside the other build's `put`, `elect` and `once`.
fn sees_the_work_of(cluster: &Cluster, one: &str, other: &str) {
    let prints = |script: String| cluster.prints(&format!("export PALISADE_CREDENTIALS=app; {script}"));
    let epoch = prints(format!("{other} lock --advisory ours/k -- printenv PALISADE_EPOCH"));
    has(&prints(format!("{one} --json describe ours/k")), &format!("\"epoch\":{epoch},"));
    assert_eq!(prints(format!("{other} put ours/p here -- {one} get ours/p")), "here");
    prints(format!("{other} elect ours/e --value v -- {one} check"));
    let once = format!("once ours/j --slot {epoch} --");
    prints(format!("{other} {once} {one} note set {epoch}"));
    assert_eq!(prints(format!("{one} {once} echo again; {other} note get ours/j")), epoch);
}
