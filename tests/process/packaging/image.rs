//! The image, run with the settings and the names of the Kubernetes manifests.
#![allow(clippy::unwrap_used, reason = "a test may fail")]

use std::fs;

use serde_json::{Value, json};

use crate::support::pods::{Pod, Site};
use crate::support::requirements::installed;
use crate::support::{half_the_host, until};

const SETTINGS: &str = include_str!("../../../packaging/kubernetes/settings.env");
const CONTAINERFILE: &str = include_str!("../../../packaging/Containerfile");
/// Two clients compete for a lock. Each records its grant while it holds the lock, or else its failure.
const LOAD: &str = r#"
    compete() {
        while :; do
            palisade lock --resource r k -- sh -c 'echo $PALISADE_EPOCH $PALISADE_SIGNATURE' || echo failed $?
        done >>/var/lib/palisade/grants
    }
    compete & compete"#;

fn start_node(site: &Site, ordinal: usize, host_number: usize) -> Pod {
    let name = format!("palisade-{ordinal}");
    let environment: Vec<&str> = SETTINGS.lines().filter(|line| !line.starts_with('#')).collect();
    let pod = site.start(&name, &format!("10.0.0.{host_number}"), &environment, None);
    let domain = "palisade.svc.cluster.local";
    site.publish(&pod, &format!("{name}.palisade-nodes.{domain} palisade.{domain}"));
    pod
}

/// Waits for ten more grants. All so far must be signed, each with a higher epoch than the one before.
fn await_grants(site: &Site) {
    let count = || {
        let text = fs::read_to_string(site.volume("client").join("grants")).unwrap_or_default();
        let epoch = |line: &str| match line.trim_end().split_once(' ') {
            Some((epoch, signature)) if signature.len() == 128 => epoch.parse().unwrap(),
            _ => panic!("not a signed grant: {line}"),
        };
        let epochs: Vec<u64> =
            text.split_inclusive('\n').filter(|line| line.ends_with('\n')).map(epoch).collect();
        assert!(epochs.is_sorted_by(|a, b| a < b), "{epochs:?}");
        epochs.len()
    };
    let before = count();
    until("ten more grants", || (count() >= before + 10).then_some(()));
}

/// Waits until exactly these nodes are members, and all vote. Returns the leader.
fn await_voters(pod: &Pod, nodes: &[usize]) -> usize {
    until(&format!("the voters are {nodes:?}"), || {
        let list = pod.run("palisade --json member list").stdout;
        let rows: Vec<Value> = list.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let votes = |node: &usize| rows.iter().any(|row| row["node"] == *node && row["suffrage"] == "voter");
        let leader = rows.iter().find(|row| row["leads"] == true)?["node"].as_u64()?;
        (rows.len() == nodes.len() && nodes.iter().all(votes)).then(|| leader.try_into().unwrap())
    })
}

/// The last stage of the Containerfile, in the form that an image stores it.
fn settings_of_the_containerfile() -> Value {
    let stage = CONTAINERFILE.split_once("FROM scratch\n").unwrap().1;
    let set = |words: &str| words.split(' ').map(|word| (word, json!({}))).collect::<Value>();
    let settings = stage.lines().filter_map(|line| match line.split_once(' ')? {
        ("COPY", _) => None,
        ("USER", user) => Some(("User", json!(user))),
        ("ENV", variables) => Some(("Env", variables.split(' ').collect())),
        ("EXPOSE", ports) => Some(("ExposedPorts", set(ports))),
        ("VOLUME", paths) => Some(("Volumes", set(paths))),
        ("ENTRYPOINT", words) => Some(("Entrypoint", serde_json::from_str(words).unwrap())),
        ("CMD", words) => Some(("Cmd", serde_json::from_str(words).unwrap())),
        _ => panic!("not compared with the image: {line}"),
    });
    settings.collect()
}

#[test]
#[ignore = "needs root, runc and umoci: .ci/long calls it"]
fn confined_nodes_form_a_cluster_that_outlasts_a_lost_volume_and_new_addresses() {
    if !installed(&["runc", "umoci", "busybox", "dnsmasq"]) {
        return;
    }
    let _half = half_the_host();
    let site = Site::make();
    assert_eq!(site.image_settings(), settings_of_the_containerfile());

    let mut pods: Vec<Pod> = (0..3).map(|ordinal| start_node(&site, ordinal, 10 + ordinal)).collect();
    until("the first node waits", || {
        pods[0].run("wget -qO- http://127.0.0.1:7500/healthz").code.filter(|code| *code == 0)
    });
    pods[0].output("palisade format /var/lib/palisade");
    pods.iter_mut().for_each(Pod::await_ready);
    pods[0].output("grep '^Uid:.65532' /proc/1/status && grep 'locked memory *65536 *65536' /proc/1/limits");
    pods[0].output("grep '^== ring ' /usr/share/doc/palisade/NOTICES");
    pods[0].output("TZ=Asia/Tokyo palisade once j --slot hour -- env | grep 'SLOT=.*+0900'");
    assert!(pods[0].run("touch /tmp/file").stderr.contains("Read-only file system"));
    let status = pods[0].output("palisade --json status");
    assert_eq!(status.matches("\"threads\"").count(), 3, "{status}");

    let environment = ["PALISADE_ENDPOINTS=palisade.palisade.svc:7400", "PALISADE_TIMEOUT=50s"];
    let _client = site.start("client", "10.0.0.3", &environment, Some(LOAD));
    await_grants(&site);

    // The leader is killed, and its volume is lost.
    let mut nodes = [1, 2, 3];
    let lost = await_voters(&pods[0], &nodes) - 1;
    drop(pods.remove(lost));
    fs::remove_dir_all(site.volume(&format!("palisade-{lost}"))).unwrap();
    pods.insert(lost, start_node(&site, lost, 20));
    pods[lost].await_ready();
    nodes[lost] = 4;
    await_voters(&pods[lost], &nodes);
    await_grants(&site);

    // Grants while a node is down show that the other two have found each other.
    for ordinal in (0..3).rev() {
        pods.remove(ordinal).stop();
        await_grants(&site);
        pods.insert(ordinal, start_node(&site, ordinal, 30 + ordinal));
        pods[ordinal].await_ready();
    }
    await_voters(&pods[0], &nodes);

    // The replacement signs its grants too.
    until("node 4 leads", || (pods[0].run("palisade transfer --to 4").code == Some(0)).then_some(()));
    await_grants(&site);
}
