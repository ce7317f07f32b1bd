//! The manifests and the compose file, judged by the programs that they are written for. No container runs here.

use std::process::Command;

use serde_json::Value;

use crate::support::containers::{installed, output_of};
use crate::support::network::Switch;
use crate::support::{Process, finish, half_the_host, until};

const PACKAGING: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/packaging");
const API_SERVER: &str = "kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1 \
    --advertise-address 10.0.0.1 --service-cluster-ip-range 10.0.1.0/24 --cert-dir . --token-auth-file tokens \
    --service-account-issuer test --service-account-key-file key --service-account-signing-key-file key";
const KUBECTL: &str = "kubectl --kubeconfig /dev/null --cache-dir cache --server https://127.0.0.1:6443 \
    --certificate-authority apiserver.crt --token test --warnings-as-errors";

#[test]
#[ignore = "needs root and the programs of Kubernetes: .ci/long calls it"]
fn an_api_server_accepts_the_manifests_under_the_restricted_policy() {
    if !installed(&["etcd", "kube-apiserver", "kubectl", "openssl"]) {
        return;
    }
    let _half = half_the_host();
    let dir = tempfile::tempdir().unwrap();
    let switch = Switch::make().unwrap();
    let host = switch.plug("10.0.0.1").unwrap();
    let shell = |line: &str| {
        let mut command = host.runs(Command::new("sh").arg("-c").arg(format!("exec {line}")));
        command.current_dir(&dir);
        command
    };
    let kubectl = |words: &str| shell(&format!("{KUBECTL} {words}"));
    output_of(shell("cp -r \"$0/kubernetes\" .").arg(PACKAGING));
    output_of(&mut shell("openssl ecparam -name prime256v1 -genkey -noout -out key"));
    std::fs::write(dir.path().join("tokens"), "test,admin,1,system:masters\n").unwrap();
    let _etcd = Process::start(&mut shell(
        "etcd --listen-client-urls http://127.0.0.1:2379 --advertise-client-urls http://127.0.0.1:2379",
    ));
    let mut server = Process::start(&mut shell(API_SERVER));
    until("the API server is ready", || {
        assert!(server.ended().is_none(), "{}", server.last_words());
        let listens = server.stderr().contains("Serving securely");
        (listens && finish(&mut kubectl("get --raw /readyz")).code == Some(0)).then_some(())
    });

    // A dry run would not create the namespace that the other objects need.
    output_of(&mut kubectl("apply -f kubernetes/namespace.yaml"));
    let apply = "apply --dry-run=server --validate=strict -o name -k kubernetes";
    let accepted = output_of(&mut kubectl(apply));
    let mut kinds: Vec<&str> = accepted.lines().filter_map(|line| line.split(['.', '/']).next()).collect();
    kinds.sort_unstable();
    assert_eq!(
        kinds.join(" "),
        "configmap namespace networkpolicy poddisruptionbudget service service service statefulset"
    );

    // The policy is in force: a pod with more rights is refused.
    output_of(&mut shell("sed -i /allowPrivilegeEscalation/d kubernetes/statefulset.yaml"));
    let end = finish(&mut kubectl(apply));
    assert!(end.code != Some(0) && end.stderr.contains("PodSecurity"), "{}", end.stderr);
}

#[test]
#[ignore = "needs Docker Compose: .ci/long calls it"]
fn compose_reads_three_nodes_that_are_named_as_their_peers_expect() {
    if !installed(&["docker-compose"]) {
        return;
    }
    let mut compose = Command::new("docker-compose");
    compose.args(["config", "--format", "json"]).current_dir(PACKAGING);
    let project: Value = serde_json::from_str(&output_of(&mut compose)).unwrap();
    let services = project["services"].as_object().unwrap();
    assert_eq!(services.len(), 3);
    let peers: Vec<String> = services.keys().zip(1..).map(|(name, n)| format!("{n}={name}:7400")).collect();
    for (name, service) in services {
        assert_eq!(service["hostname"], *name);
        assert_eq!(service["environment"]["PALISADE_PEERS"], peers.join(","));
    }
}

#[test]
fn the_manifests_name_the_image_of_this_version() {
    for (file, before) in
        [("compose.yaml", "image: palisade:"), ("kubernetes/kustomization.yaml", "newTag: ")]
    {
        let text = std::fs::read_to_string(format!("{PACKAGING}/{file}")).unwrap();
        assert!(text.contains(&format!("{before}{}\n", env!("CARGO_PKG_VERSION"))), "{file}");
    }
}

/// Stands in for `kubectl`. The file of a pod holds its revision, and for how many more looks it is not ready.
const PODS: &str = r#"#!/bin/sh
pod=${4#pod/}
case $3$* in
  delete*) grep -qv ' 0$' $(ls palisade-? | grep -v $pod) && [ "$(cut -d ' ' -f 2 $pod)" = 0 ] && echo "too early" >> deleted
    echo $pod >> deleted; echo new 1 > $pod ;;
  *replicas*) echo 3 ;;
  *eneration*) echo 1 ;;
  *updateRevision*) echo new ;;
  *revision-hash*) cut -d ' ' -f 1 $pod ;;
  *) read revision left < $pod; if [ $left = 0 ]; then echo True; else echo $revision $((left - 1)) > $pod; fi ;;
esac
"#;

#[test]
fn a_rollout_takes_no_pod_that_serves_while_another_is_down() {
    let manifest = std::fs::read_to_string(format!("{PACKAGING}/kubernetes/statefulset.yaml")).unwrap();
    assert!(manifest.contains("updateStrategy: { type: OnDelete }"));
    for (pods, option, deleted) in [
        ("old 0,old 0,old 0", "", "palisade-0 palisade-1 palisade-2"),
        ("old 0,new 0,old 99", "", "palisade-2 palisade-0"),
        ("new 4,old 0,new 0", "", "palisade-1"),
        ("new 0,new 0,new 0", "--all", "palisade-0 palisade-1 palisade-2"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        for (n, pod) in pods.split(',').enumerate() {
            std::fs::write(dir.path().join(format!("palisade-{n}")), format!("{pod}\n")).unwrap();
        }
        let script = "echo \"$1\" > kubectl; echo > sleep; chmod +x kubectl sleep; PATH=$PWD:$PATH \"$0/kubernetes/roll\" $2 >&2; xargs < deleted";
        let said =
            output_of(Command::new("sh").args(["-ec", script, PACKAGING, PODS, option]).current_dir(&dir));
        assert_eq!(said.trim(), deleted, "{pods}");
    }
}
