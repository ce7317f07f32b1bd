//! `--fence-at` against a mock gate, and the cluster that a grant names.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc::{self, Receiver};

use palisade_client::{Client, ClientConfig, LeadError};
use serde_json::Value;

use crate::support::asking::run;
use crate::support::shell::has;
use crate::support::{Cluster, Process, one_cluster};

const LOCK: &str = "palisade --timeout 1m lock --resource r";

/// A gate's URL, and the heads of its requests. The path `/STATUS/ERROR` selects the answer.
fn gate() -> (String, Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let (url, (tell, heads)) =
        (format!("http://{}", listener.local_addr().expect("a port")), mpsc::channel());
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let lines = BufReader::new(&stream).lines().map_while(Result::ok);
            let head = Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n");
            let words = Vec::from_iter(head.split([' ', '/', '?']).map(str::to_owned));
            if tell.send(head).is_err() {
                return;
            }
            let body = match &*words[3] {
                "silent" => continue,
                "tls" => "this gate requires TLS".to_owned(),
                "long" => "x".repeat(1 << 20),
                error => format!(r#"{{"error":"{error}","message":"said {error}"}}"#),
            };
            let _ = write!(stream, "HTTP/1.1 {} X\r\ncontent-length: {}\r\n\r\n{body}", words[2], body.len());
        }
    });
    (url, heads)
}

fn id_of(cluster: &Cluster) -> String {
    let status = cluster.prints("palisade --timeout 1m set probe v >&2; palisade --json status");
    let first: Value = serde_json::from_str(status.lines().next().expect("a line")).expect("JSON");
    first["cluster"].as_str().expect("an ID").to_owned()
}

#[test]
fn every_wrapper_takes_over_at_each_gate_with_its_fence_and_cluster() {
    let _one = one_cluster();
    let (cluster, (url, heads)) = (Cluster::start(), gate());
    let id = id_of(&cluster);
    let gates = format!("--fence-at '{url}/200/first?q' --fence-at {url}/405/second");
    for wrapper in [
        &*format!("{LOCK} ' blank'"),
        &format!("{LOCK} --of 2 pool"),
        "palisade elect --value v election",
        "palisade once --slot s job",
    ] {
        let said =
            cluster.prints(&format!("{wrapper} {gates} -- printenv PALISADE_FENCE PALISADE_FENCE_CLUSTER"));
        let (fence, variable) = said.split_once('\n').expect("two lines");
        assert_eq!(variable, id);
        for path in ["/200/first?q", "/405/second"] {
            let host = url.trim_start_matches("http://");
            let head = format!(
                "OPTIONS {path} HTTP/1.1\nhost: {host}\npalisade-fence: {fence}\npalisade-cluster: {id}"
            );
            assert_eq!(heads.try_recv(), Ok(head));
        }
        assert!(!fence.starts_with(' '));
    }
    let mut holder = Process::start(&mut cluster.shell(&format!("exec {LOCK} held --hold {gates}")));
    has(&holder.line(), &format!(r#""cluster":"{id}""#));
    assert_eq!(heads.try_iter().count(), 2);
}

#[test]
fn a_failed_takeover_runs_nothing_frees_the_key_and_exits_by_its_cause() {
    let _one = one_cluster();
    let (cluster, (url, _heads)) = (Cluster::start(), gate());
    id_of(&cluster);
    for (path, status, words) in [
        ("412/superseded", 84, "said superseded"),
        ("409/other_cluster", 78, "said other_cluster"),
        ("400/bad_cluster", 78, "said bad_cluster"),
        ("400/bad_fence", 78, "said bad_fence"),
        ("400/bad_path", 78, "said bad_path"),
        ("403/wrong_key", 78, "said wrong_key"),
        ("400/bad_signature", 77, "said bad_signature"),
        ("403/unsigned", 77, "said unsigned"),
        ("403/unverified", 77, "said unverified"),
        ("400/tls", 78, "requires TLS"),
        ("301/moved", 78, "said moved"),
        ("503/long", 69, "503"),
        ("200/silent", 69, "cannot take over"),
    ] {
        // The next turn does not wait, so it fails if the key is still held.
        cluster.ends(&format!("{LOCK} -n k --fence-at {url}/{path} -- echo ran"), status, words);
    }
    for path in ["200/superseded", "404/unknown", "500/long", "501/unknown"] {
        assert_eq!(cluster.prints(&format!("{LOCK} -n k --fence-at {url}/{path} -- echo ran")), "ran");
    }
    let once = "palisade once -n --tries 1 --slot s job";
    cluster.ends(&format!("{once} --fence-at {url}/503/down -- echo ran"), 69, "said down");
    assert_eq!(cluster.prints(&format!("{once} -- echo ran")), "ran");
    for bad in ["127.0.0.1:1", "ftp://127.0.0.1/", "http://u:p@127.0.0.1:1/", "http://127.0.0.1:99999/"] {
        cluster.ends(&format!("{LOCK} k --fence-at {bad} -- echo ran"), 64, "invalid gate URL");
    }
    cluster.ends(&format!("palisade lock --advisory a --fence-at {url} -- echo ran"), 64, "--advisory");
}

#[test]
fn a_candidate_campaigns_again_only_if_a_later_takeover_can_succeed() {
    let _one = one_cluster();
    let (cluster, (url, heads)) = (Cluster::start(), gate());
    id_of(&cluster);
    run(async {
        let client = Client::connect(ClientConfig::new(cluster.endpoints())).expect("a client");
        let lead = |path| client.session().lead("election", "v").fence_at(format!("{url}/{path}"));
        let end = lead("409/other_cluster").run(async |_| Err("it has led")).await;
        assert!(matches!(end, Err(LeadError::Campaign(_))), "{end:?}");
        let three = tokio::task::spawn_blocking(move || heads.iter().take(3).count());
        tokio::select! {
            end = lead("503/down").run(async |_| Err("it has led")) => panic!("{end:?}"),
            _ = three => {}
        }
    });
}

#[test]
fn a_grant_names_the_cluster_that_was_formed_or_restored_after_the_client_connected() {
    let _one = one_cluster();
    let mut cluster = Cluster::format("");
    cluster.start_node(1);
    cluster.until_listening(1);
    let mut config = ClientConfig::new(cluster.endpoints());
    config.call_timeout = std::time::Duration::from_secs(60);
    let client = Client::connect(config).expect("a client");
    let grant = || {
        let client = client.clone();
        std::thread::spawn(move || {
            run(async {
                let guard = client.fenced("k", "r").acquire().await.expect("a lock");
                let shared = guard.downgrade().await.expect("a downgrade");
                assert_eq!(shared.fence().cluster(), Some(shared.cluster()));
                let id = shared.cluster().to_string();
                shared.release().await.expect("a release");
                id
            })
        })
    };
    let first = grant();
    crate::support::until("the client has greeted", || client.known_cluster());
    (2..=3).for_each(|node| cluster.start_node(node));
    let old = id_of(&cluster);
    assert_eq!(first.join().expect("a grant"), old);

    cluster.prints("palisade backup saved");
    cluster.kill_all();
    let peers = [1, 2, 3].map(|peer| format!("{peer}={}", cluster.endpoint(peer))).join(",");
    for node in 1..=3 {
        let options = format!("--no-wait --keep-old --cluster test --node {node} --peers {peers}");
        cluster.prints(&format!("palisade restore {options} saved node-{node}"));
    }
    cluster.start_all();
    let new = id_of(&cluster);
    assert_ne!(new, old);
    assert_eq!(cluster.prints(&format!("{LOCK} other -- printenv PALISADE_FENCE_CLUSTER")), new);
    let session = crate::support::until("a new session", || run(client.session().open()).ok());
    assert_eq!(run(session.fenced("new", "n").acquire()).expect("a lock").cluster().to_string(), new);
}
