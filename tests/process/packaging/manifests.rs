//! The manifests and the compose file, judged by the programs that they are written for. No container runs here.

use std::process::Command;

use serde_json::Value;

use crate::support::containers::output_of;
use crate::support::network::Switch;
use crate::support::requirements::installed;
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
    let mut services = project["services"].as_object().unwrap().clone();
    let (format, first) = (services.remove("format").unwrap(), &services["palisade-1"]);
    assert_eq!((&format["environment"], &format["volumes"]), (&first["environment"], &first["volumes"]));
    assert_eq!(format["restart"], "no");
    assert_eq!(first["depends_on"]["format"]["condition"], "service_completed_successfully");
    assert_eq!(services.len(), 3);
    let peers: Vec<String> = services.keys().zip(1..).map(|(name, n)| format!("{n}={name}:7400")).collect();
    for (name, service) in &services {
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
[ ! -e fails ] || case $* in *$(cat fails)*) echo Unreachable >&2; exit 1 ;; esac
case $3$* in
  delete*) grep -qv ' 0$' /dev/null $(ls palisade-? | grep -v $pod) && [ "$(cut -d ' ' -f 2 $pod)" = 0 ] && echo "too early" >> deleted
    echo $pod >> deleted; echo new 1 > $pod ;;
  exec*wget*) [ -e $pod.blocks ] ;;
  exec*) [ ! -e forbidden ] || { echo Forbidden >&2; exit 1; }; shift 7; exec "$@" ;;
  *SUSPENDED*) [ ! -e suspended ] || echo yes ;;
  *running*) [ -e $pod.crashed ] || echo running ;;
  *replicas*) ls palisade-? | grep -c . ;;
  *eneration*) echo 1 ;;
  *updateRevision*) echo new ;;
  *revision-hash*) cut -d ' ' -f 1 $pod ;;
  *) read revision left < $pod; if [ $left = 0 ]; then echo True; else echo False; echo $revision $((left - 1)) > $pod; fi ;;
esac
"#;

/// Stands in for `palisade` in a pod. It exits with each status in the file `answers`, and repeats the last one.
const ADVISER: &str = r#"#!/bin/sh
read status rest < answers; echo ${rest:-$status} > answers
echo "answer $status to $* $PALISADE_CERTIFICATE"; exit $status
"#;

/// Runs the shell commands of `setup`, and then `roll`. Returns the output of `roll`, and the pods that it deleted,
/// followed by `failed` if it failed.
fn roll(pods: &str, setup: &str, option: &str) -> (String, String) {
    let dir = tempfile::tempdir().expect("a directory");
    for (n, pod) in pods.split(',').enumerate() {
        std::fs::write(dir.path().join(format!("palisade-{n}")), format!("{pod}\n"))
            .expect("a file for the script");
    }
    let script = r#"echo "$1" > kubectl; echo "$2" > palisade; echo > sleep; chmod +x kubectl palisade sleep
        echo 0 > answers; : > deleted; eval "$3"
        PATH=$PWD:$PATH "$0/kubernetes/roll" $4 > said 2>&1 || echo failed >> deleted; xargs < deleted"#;
    let args = ["-ec", script, PACKAGING, PODS, ADVISER, setup, option];
    let deleted = output_of(Command::new("sh").args(args).current_dir(&dir));
    (
        std::fs::read_to_string(dir.path().join("said")).expect("a file for the script"),
        deleted.trim().to_owned(),
    )
}

#[test]
fn a_rollout_waits_for_a_safe_restart_and_warns_where_the_check_does_not_apply() {
    let (ready, broken) = ("old 0,new 0,new 0", "old 99,new 0,new 0");
    let tls = "export PALISADE_TLS=require PALISADE_TLS_CERTIFICATE=node.crt";
    for (pods, setup, words, warns) in [
        (ready, "echo 1 1 1 1 1 1 1 0 > answers", "answer 0 to status --may-restart palisade-0", false),
        (ready, "echo 69 69 77 69 69 77 0 > answers", "waiting to restart palisade-0: answer 69", false),
        (ready, "echo 64 1 64 0 > answers", "waiting to restart palisade-0: answer 1", false),
        (ready, tls, "node.crt", false),
        (ready, "touch forbidden; export ROLL_CHECK=no", "ROLL_CHECK", true),
        ("old 0", "echo 1 > answers", "fewer than three", true),
        ("old 0,new 0", "echo 1 > answers", "fewer than three", true),
        (broken, "echo 1 1 1 1 1 1 1 0 > answers; touch palisade-0.blocks", "answer 0", false),
        (broken, "echo 1 0 > answers", "answer 0", false),
        (broken, "echo 1 > answers; touch palisade-0.crashed", "all pods are ready", false),
    ] {
        let (said, deleted) = roll(pods, setup, "");
        assert!(said.contains(words) && said.contains("warning: ") == warns, "{setup}: {said}");
        assert_eq!(deleted, "palisade-0", "{setup}");
    }
}

#[test]
fn a_rollout_that_gets_no_answer_or_no_consent_fails_and_restarts_nothing() {
    let (ready, broken) = ("old 0,new 0,new 0", "old 99,new 0,new 0");
    for (pods, setup, words) in [
        (ready, "echo 77 > answers", "answer 77"),
        (ready, "touch forbidden", "Forbidden"),
        (broken, "touch forbidden", "ROLL_CHECK=no"),
        (broken, "echo 1 > answers", "ROLL_CHECK=no"),
        (ready, "echo SUSPENDED > fails", "Unreachable"),
        (ready, "echo eneration > fails", "Unreachable"),
        (ready, "echo revision-hash > fails", "Unreachable"),
    ] {
        let (said, deleted) = roll(pods, setup, "");
        assert!(said.contains(words) && deleted == "failed", "{setup}: {deleted}: {said}");
    }
}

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
        assert_eq!(roll(pods, "", option).1, deleted, "{pods}");
    }
}
