//! Nodes that start from variables: an operator begins their cluster, and they replace a member whose volume is lost.

use std::fs;
use std::io::{Read, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;

use palisade::join::{Newcomer, join};
use palisade::volume;
use palisade_client::{Client, ClientConfig, ClusterReport, NodeId, Suffrage};
use palisade_tls::issue::{Authority, Subject, Validity};
use rustix::process::Signal;

use crate::support::containers::output_of;
use crate::support::{Permit, Process, finish, free_ports, one_cluster, palisade, until};

/// A leader soon notices that a member is gone.
const QUICK: &str =
    "heartbeat_ms = 30\nelection_min_ms = 300\nelection_max_ms = 500\nsuspect_after_ms = 400\n";

/// What an empty node says while nobody has begun a cluster.
const WAITS: &str = "to create a new cluster, run `palisade format ";

/// Three places for a node, each with an address and a volume.
struct Pods {
    running: [Option<Process>; 3],
    dir: tempfile::TempDir,
    base: u16,
    _permit: Permit,
}

impl Pods {
    fn empty() -> Pods {
        let _permit = one_cluster();
        Pods {
            running: [None, None, None],
            dir: tempfile::tempdir().expect("a directory"),
            base: free_ports(),
            _permit,
        }
    }

    /// A running cluster with short timeouts.
    fn formed() -> Pods {
        let mut pods = Pods::empty();
        for pod in 1..=3 {
            let format =
                ["format", "--cluster", "test", "--node", &pod.to_string(), "--peers", &pods.peers()];
            assert_eq!(finish(palisade().args(format).arg(pods.volume(pod))).code, Some(0));
            let file = pods.volume(pod).join("palisade.toml");
            fs::write(&file, QUICK.to_owned() + &fs::read_to_string(&file).expect("a file")).expect("a file");
            pods.start(pod);
        }
        (1..=3).for_each(|pod| pods.until_ready(pod));
        pods
    }

    fn address(&self, pod: u16) -> String {
        format!("localhost:{}", self.base + pod)
    }

    fn peers(&self) -> String {
        [1, 2, 3].map(|pod| format!("{pod}={}", self.address(pod))).join(",")
    }

    fn volume(&self, pod: u16) -> PathBuf {
        self.dir.path().join(pod.to_string())
    }

    fn serve(&self, pod: u16) -> Command {
        let mut command = serve(&self.volume(pod), &self.peers());
        command.env("PALISADE_NODE", pod.to_string()).env("PALISADE_REPLACE", "yes");
        command
    }

    fn format(&self, pod: u16) -> Command {
        beside(&self.serve(pod), &["format"])
    }

    /// Waits until these nodes say this, and checks that they have left their volumes empty.
    fn stay_empty(&self, pods: &[u16], text: &str) {
        for pod in pods {
            self.until_says(*pod, text);
            self.until_says(*pod, " 503 ");
            assert!(!self.volume(*pod).join("IDENTITY").exists());
        }
    }

    fn start(&mut self, pod: u16) {
        self.running[usize::from(pod) - 1] = Some(Process::start(&mut self.serve(pod)));
    }

    /// The process is killed when it is dropped.
    fn take(&mut self, pod: u16) -> Process {
        self.running[usize::from(pod) - 1].take().expect("it runs")
    }

    fn lose(&mut self, pod: u16) {
        self.take(pod).kill();
        fs::remove_dir_all(self.volume(pod)).expect("a volume");
    }

    fn until_says(&self, pod: u16, text: &str) {
        until_says(self.base + pod, "/readyz", text);
    }

    fn until_ready(&self, pod: u16) {
        self.until_says(pod, " 200 ");
    }

    fn client<T>(&self, work: impl AsyncFnOnce(Client) -> T) -> T {
        let config = ClientConfig::new([1, 2, 3].map(|pod| self.address(pod)));
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        runtime.block_on(async { work(Client::connect(config).expect("a client")).await })
    }

    fn report(&self) -> ClusterReport {
        until("a leader", || self.client(async |client| client.members().await.ok())).value
    }

    /// The members, all of which must vote.
    fn voters(&self) -> Vec<u32> {
        let members = self.report().members;
        assert!(members.iter().all(|row| row.member.suffrage == Suffrage::Voter), "{members:?}");
        members.iter().map(|row| row.member.node.0).collect()
    }

    fn remove(&self, node: u32) {
        let remove = async |client: Client| {
            client.operator("test")?.change_voters(None, Some(NodeId(node)), "test").await
        };
        until("the removal", || self.client(remove).ok());
    }

    /// Leaves the volume as a replacement that was killed after its format does.
    fn format_replacement(&self, pod: u16, node: u32) -> palisade_wal::Identity {
        let (report, address) = (self.report(), self.address(pod));
        volume::begin_replacing(&self.volume(pod), report.charter.cluster).expect("a mark");
        let members = report.members.iter().map(|row| (row.member.node, row.member.address.to_string()));
        let voters = members.filter(|(_, other)| *other != address).collect();
        let newcomer = Newcomer { node: NodeId(node), address, listen: None, insecure: false };
        join(&self.volume(pod), &report.charter, &voters, &newcomer).expect("a directory")
    }

    fn comes_back(&mut self, pod: u16, voters: [u32; 3]) {
        self.start(pod);
        self.until_ready(pod);
        assert_eq!(self.voters(), voters);
        assert!(!volume::is_replacing(&self.volume(pod)));
    }
}

impl Drop for Pods {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.running.iter().flatten().for_each(|process| eprintln!("---\n{}", process.stderr()));
        }
    }
}

fn serve(dir: &Path, peers: &str) -> Command {
    let mut command = palisade();
    command.arg("serve").arg(dir).env("PALISADE_PEERS", peers).env("PALISADE_CLUSTER_NAME", "test");
    command
}

/// Another command with the variables and the directory of `serve`, as `kubectl exec` runs it.
fn beside(serve: &Command, words: &[&str]) -> Command {
    let mut command = palisade();
    command.args(words).args(serve.get_args().last());
    command.envs(serve.get_envs().filter_map(|(name, value)| Some((name, value?))));
    command
}

/// Runs `palisade format` for the node of this `serve` command.
pub(crate) fn begin(serve: &Command) {
    output_of(&mut beside(serve, &["format"]));
}

/// Waits until the administration of the node at `port` has this in its answer.
pub(crate) fn until_says(port: u16, path: &str, text: &str) {
    until(&format!("{path} of port {port} says {text:?}"), || {
        let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port + 100)).ok()?;
        stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).ok()?;
        answer.contains(text).then_some(())
    });
}

#[track_caller]
fn refused(command: &mut Command, text: &str) {
    let end = finish(command);
    assert!(end.code == Some(78) && end.stderr.contains(text), "{:?}: {}", end.code, end.stderr);
}

#[test]
fn one_format_forms_a_cluster_once() {
    let mut pods = Pods::empty();
    fs::create_dir_all(pods.volume(1).join("lost+found")).unwrap();
    pods.start(1);
    pods.stay_empty(&[1], WAITS);
    begin(&pods.serve(1));
    pods.until_says(1, "waiting to connect to initial members");
    let identity = fs::read(pods.volume(1).join("IDENTITY")).unwrap();
    pods.take(1).kill();
    refused(pods.serve(1).env("PALISADE_CLUSTER_NAME", "other"), "never taken part");
    (1..=3).for_each(|pod| pods.start(pod));
    (1..=3).for_each(|pod| pods.until_ready(pod));
    assert_eq!(pods.voters(), [1, 2, 3]);

    pods.take(1).kill();
    refused(pods.serve(1).env("PALISADE_PEERS", "read at every start"), "PALISADE_PEERS");
    pods.start(1);
    pods.until_ready(1);
    assert_eq!(fs::read(pods.volume(1).join("IDENTITY")).unwrap(), identity);
}

#[test]
fn after_the_loss_of_all_volumes_the_nodes_wait_for_an_operator() {
    let mut pods = Pods::formed();
    let lost = pods.report().charter.identity();
    // The first two see the old cluster before its last volume is lost.
    (1..=2).for_each(|pod| pods.lose(pod));
    (1..=2).for_each(|pod| pods.start(pod));
    pods.stay_empty(&[1, 2], "no quorum");
    refused(&mut pods.format(1), "already belongs to a cluster");
    pods.lose(3);
    pods.start(3);
    pods.stay_empty(&[1, 2, 3], WAITS);
    until("the log says it too", || pods.running[2].as_ref()?.stderr().contains(WAITS).then_some(()));
    let status = finish(palisade().args(["status", "--endpoints", &pods.address(1)]));
    assert!(status.code == Some(69) && status.stderr.contains("empty data directory"), "{}", status.stderr);

    begin(&pods.serve(2));
    (1..=3).for_each(|pod| pods.until_ready(pod));
    assert_ne!(pods.report().charter.identity(), lost);
    (1..=3).for_each(|pod| refused(&mut pods.format(pod), "already formatted"));
}

#[test]
fn a_single_node_waits_for_an_operator_whenever_its_volume_is_empty() {
    let pods = Pods::empty();
    let mut command = serve(&pods.volume(1), &format!("1={}", pods.address(1)));
    command.env("PALISADE_NODE", "1").env("PALISADE_REPLACE", "yes");
    for _ in 0..2 {
        let mut node = Process::start(&mut command);
        pods.stay_empty(&[1], WAITS);
        begin(&command);
        pods.until_ready(1);
        node.kill();
        fs::remove_dir_all(pods.volume(1)).unwrap();
    }
}

#[test]
fn empty_nodes_do_not_follow_a_node_that_was_formatted_with_other_values() {
    let mut pods = Pods::empty();
    (2..=3).for_each(|pod| pods.start(pod));
    let four = format!("{},4={}", pods.peers(), pods.address(4));
    for (name, value) in [("PALISADE_CLUSTER_NAME", "other"), ("PALISADE_PEERS", &four)] {
        let mut other = pods.serve(1);
        begin(other.env(name, value));
        let mut other = Process::start(&mut other);
        pods.stay_empty(&[2, 3], "formatted with other values");
        refused(&mut pods.format(2), "formatted with other values");
        other.kill();
        fs::remove_dir_all(pods.volume(1)).unwrap();
        pods.stay_empty(&[2, 3], WAITS);
    }
    // Nor does a node follow a format of its own directory with other values.
    begin(pods.serve(2).env("PALISADE_CLUSTER_NAME", "other"));
    assert_eq!(pods.take(2).wait().code(), Some(78));
}

#[test]
fn empty_nodes_do_not_follow_a_restored_node_and_can_be_restored_while_they_wait() {
    let mut pods = Pods::formed();
    let (backup, endpoints) =
        (pods.dir.path().join("saved"), [1, 2, 3].map(|pod| pods.address(pod)).join(","));
    let ask = |words: &[&str]| {
        output_of(palisade().args(["--timeout", "1m", "--endpoints", &endpoints]).args(words))
    };
    let backup = backup.to_str().unwrap();
    ask(&["set", "k", "kept"]);
    ask(&["backup", backup]);
    (1..=3).for_each(|pod| pods.lose(pod));
    (1..=3).for_each(|pod| pods.start(pod));
    pods.stay_empty(&[1, 2, 3], WAITS);

    let mut slow = Process::start(&mut beside(&pods.serve(1), &["restore", "--wait", "1h", backup]));
    until("the restore waits", || slow.stderr().contains("waiting").then_some(()));
    // A restore writes the log before the identity.
    let segment = pods.volume(1).join("shard-0000/wal-0000000000000001");
    fs::write(&segment, "").unwrap();
    pods.stay_empty(&[1], "another process is writing");
    fs::remove_file(segment).unwrap();
    slow.kill();
    output_of(&mut beside(&pods.serve(1), &["restore", "--keep-old", "--no-wait", backup]));
    pods.stay_empty(&[2, 3], "restore this node from the same backup");
    refused(&mut pods.format(2), "was restored");

    for pod in 2..=3 {
        output_of(&mut beside(&pods.serve(pod), &["restore", "--no-wait", backup]));
    }
    (1..=3).for_each(|pod| pods.until_ready(pod));
    assert_eq!(ask(&["get", "k"]).trim(), "kept");
}

#[test]
fn a_mounted_file_forms_a_node_stays_as_it_is_and_counts_at_every_start() {
    let (pods, mount) = (Pods::empty(), tempfile::tempdir().unwrap());
    let (file, volume) = (mount.path().join("palisade.toml"), pods.volume(1));
    fs::create_dir_all(volume.join(".snapshot")).unwrap();
    std::os::unix::fs::symlink(&file, volume.join("palisade.toml")).unwrap();
    for (io, variable) in [("threads", None), ("nonsense", Some("threads"))] {
        let text = format!("io = \"{io}\"\n[peers]\n1 = \"{}\"\n", pods.address(1));
        fs::write(&file, &text).unwrap();
        let mut command = serve(&volume, "");
        command.env("PALISADE_NODE", "1").envs(variable.map(|io| ("PALISADE_IO", io)));
        let _node = Process::start(&mut command);
        if variable.is_none() {
            begin(&command);
        }
        pods.until_ready(1);
        until_says(pods.base + 1, "/status", "threads");
        assert_eq!(fs::read_to_string(volume.join("palisade.toml")).unwrap(), text);
    }
    refused(&mut serve(&volume, ""), "`io`");
}

#[test]
fn a_lost_volume_is_replaced_only_where_allowed_and_until_no_founder_is_left() {
    let mut pods = Pods::formed();
    let charter = pods.report().charter;
    pods.lose(2);
    refused(pods.serve(2).env_remove("PALISADE_REPLACE"), "start with PALISADE_REPLACE=yes");
    refused(pods.serve(2).env("PALISADE_CLUSTER_NAME", "other"), "belong to the cluster test");
    refused(&mut pods.format(2), "already belongs to a cluster");
    let four = format!("{},4={}", pods.peers(), pods.address(4));
    refused(pods.serve(4).env("PALISADE_PEERS", four), "no member to replace");
    assert!(!pods.volume(2).exists() && !pods.volume(4).exists());
    pods.comes_back(2, [1, 3, 4]);
    let inherited = fs::read_to_string(pods.volume(2).join("inherited.toml")).expect("the leader's settings");
    assert!(inherited.contains("election_min_ms"), "{inherited}");
    for (pod, voters) in [(2, [1, 3, 5]), (1, [3, 5, 6]), (3, [5, 6, 7])] {
        pods.lose(pod);
        pods.comes_back(pod, voters);
    }
    assert_eq!(pods.report().charter, charter);
}

#[test]
fn a_replacement_goes_on_after_each_of_its_steps() {
    let mut pods = Pods::formed();
    for (steps, node) in (1..=5).zip(4..) {
        pods.lose(3);
        let identity = pods.format_replacement(3, node);
        if steps == 1 {
            fs::remove_file(pods.volume(3).join("IDENTITY")).unwrap();
            refused(&mut pods.format(3), "is replacing a member");
        }
        if steps >= 3 {
            pods.remove(node - 1);
        }
        if steps >= 4 {
            let address = pods.address(3);
            let add = async |client: Client| {
                client
                    .operator("test")?
                    .add_member(identity.node, identity.incarnation, &address, "test")
                    .await
            };
            until("the addition", || pods.client(add).ok());
        }
        if steps == 5 {
            let learner = Process::start(&mut pods.serve(3));
            until("its start", || learner.stderr().contains("starting").then_some(()));
        }
        pods.comes_back(3, [1, 2, node]);
    }
    // Killed between its promotion and the removal of the mark.
    pods.take(3).kill();
    volume::begin_replacing(&pods.volume(3), pods.report().charter.cluster).unwrap();
    pods.comes_back(3, [1, 2, 8]);
}

#[test]
fn a_member_that_answers_stays_and_a_directory_that_has_taken_part_is_kept() {
    let mut pods = Pods::formed();
    let mut twin = pods.serve(4);
    twin.env("PALISADE_NODE", "3").env("PALISADE_LISTEN", format!("127.0.0.1:{}", pods.base + 4));
    let mut twin = Process::start(&mut twin);
    pods.until_says(4, "and still answers");
    twin.kill();
    assert!(!pods.volume(4).exists());
    assert_eq!(pods.voters(), [1, 2, 3]);

    pods.take(3).kill();
    pods.remove(3);
    let identity = fs::read(pods.volume(3).join("IDENTITY")).unwrap();
    refused(&mut pods.serve(3), "has left the cluster");
    assert!(volume::discard(&pods.volume(3)).is_err());
    assert_eq!(fs::read(pods.volume(3).join("IDENTITY")).unwrap(), identity);
    fs::remove_file(pods.volume(3).join("IDENTITY")).unwrap();
    refused(&mut pods.serve(3), "so nothing was changed");

    fs::remove_dir_all(pods.volume(3)).unwrap();
    pods.comes_back(3, [1, 2, 4]);
}

#[test]
fn a_mistaken_format_makes_no_second_cluster_and_its_node_replaces_once_there_is_a_quorum() {
    let mut pods = Pods::formed();
    pods.take(3).kill();
    pods.take(2).kill();
    pods.lose(1);
    fs::rename(pods.volume(2), pods.volume(9)).unwrap();
    begin(&pods.serve(1));
    (1..=2).for_each(|pod| pods.start(pod));
    (1..=2).for_each(|pod| pods.until_says(pod, "waiting to connect to initial members"));
    pods.start(3);
    pods.until_says(3, "no leader");
    until_says(pods.base + 3, "/status", "\"cluster\":\"");
    for pod in 1..=2 {
        let mut founder = pods.take(pod);
        assert_eq!(founder.wait().code(), Some(75), "{}", founder.stderr());
        refused(pods.serve(pod).env_remove("PALISADE_REPLACE"), "start with PALISADE_REPLACE=yes");
        pods.start(pod);
    }
    for pod in 1..=2 {
        pods.stay_empty(&[pod], "no quorum: 1 of 3 nodes answers");
        until_says(pods.base + pod, "/healthz", " 200 ");
    }
    let mut waiting = pods.take(2);
    waiting.signal(Signal::TERM);
    assert_eq!(waiting.wait().code(), Some(0));

    fs::remove_dir_all(pods.volume(2)).unwrap();
    fs::rename(pods.volume(9), pods.volume(2)).unwrap();
    pods.start(2);
    pods.until_ready(1);
    assert_eq!(pods.voters(), [2, 3, 4]);
}

#[test]
fn a_node_finds_its_number_by_the_name_of_its_host_although_no_name_resolves() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_ports() + 1);
    let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
    if host.contains('.') {
        return crate::support::note("SKIPPED: the number by a host's name needs a name of one label");
    }
    // The resolver refuses an empty label without asking any server.
    let mut command = serve(dir.path(), &format!("1=x{host}..invalid:{port},2={host}..invalid:{port}"));
    begin(command.env("PALISADE_LISTEN", format!("127.0.0.1:{port}")));
    let _node = Process::start(&mut command);
    until_says(port, "/status", "\"missing\":[1]");
}

#[test]
fn wrong_variables_are_refused_before_anything_is_written() {
    let dir = tempfile::tempdir().unwrap();
    let peers = format!("1=127.0.0.1:{}", free_ports() + 1);
    for (name, value, text) in [
        ("PALISADE_PEERS", "localhost:1", "ID=HOST:PORT"),
        ("PALISADE_PEERS", "1=localhost", "host:port"),
        ("PALISADE_CLUSTER_NAME", " ", "must be set too"),
        ("PALISADE_NODE", "", "set PALISADE_NODE"),
        ("PALISADE_NODE", "2", "not in the list of peers"),
        ("PALISADE_LISTEN", "7400", "IP:PORT"),
        ("PALISADE_LISTEN", "0.0.0.0:7400", "PALISADE_INSECURE=yes"),
        ("PALISADE_REPLACE", "perhaps", "yes or no"),
    ] {
        let mut command = serve(dir.path(), &peers);
        refused(command.env("PALISADE_NODE", "1").env(name, value), text);
        let end = finish(&mut beside(&command, &["format"]));
        assert!(matches!(end.code, Some(64 | 78)), "{name}={value}: {}", end.stderr);
    }
    fs::write(dir.path().join("thesis.tex"), "x").unwrap();
    refused(serve(dir.path(), &peers).env("PALISADE_NODE", "1"), "so nothing was changed");
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1);
}

#[test]
fn a_founder_that_loses_its_volume_before_the_last_has_started_is_met_again() {
    let mut pods = Pods::empty();
    begin(&pods.serve(1));
    (1..=2).for_each(|pod| pods.start(pod));
    let first = pods.take(1);
    until("two have met", || first.stderr().contains("linked to a peer").then_some(()));
    let status =
        finish(palisade().args(["status", "--endpoints", &[1, 2, 3].map(|pod| pods.address(pod)).join(",")]));
    assert!(status.stderr.contains("start all initial members"), "{}", status.stderr);
    pods.lose(2);
    pods.until_says(1, "initial members [2, 3]");
    pods.start(3);
    pods.until_says(1, "initial members [2]");
    pods.comes_back(2, [1, 2, 3]);
}

#[test]
fn a_node_replaces_itself_with_its_own_certificate_unless_that_holds_its_old_number() {
    let mut pods = Pods::empty();
    let dir = pods.dir.path().to_owned();
    let authority = Authority::create(&dir.join("ca"), Validity::days(90)).unwrap();
    for (name, number) in [("any", None), ("third", Some(NodeId(3)))] {
        authority
            .issue(&Subject::node(number, &["localhost"]).unwrap(), Validity::days(90), &dir.join(name))
            .unwrap();
    }
    let serve = |pods: &Pods, pod, name: &str| {
        let mut command = pods.serve(pod);
        for (variable, file) in [("CERTIFICATE", "tls.crt"), ("KEY", "tls.key"), ("AUTHORITIES", "ca.crt")] {
            command.env(format!("PALISADE_TLS_{variable}"), dir.join(name).join(file));
        }
        // The second is for commands in the node's container, and holds no certificate.
        command.env("PALISADE_TLS", "require").env("PALISADE_CREDENTIALS", dir.join("ca"));
        command
    };
    pods.running = [1, 2, 3].map(|pod| Some(Process::start(&mut serve(&pods, pod, "any"))));
    begin(&serve(&pods, 1, "any"));
    (1..=3).for_each(|pod| pods.until_ready(pod));
    pods.lose(3);
    refused(&mut beside(&serve(&pods, 3, "any"), &["format"]), "already belongs to a cluster");
    refused(&mut pods.format(3), "whether the cluster exists");
    refused(&mut serve(&pods, 3, "third"), "for node 3, not for node 4");
    pods.running[2] = Some(Process::start(&mut serve(&pods, 3, "any")));
    pods.until_ready(3);
    let node = pods.take(3);
    until("only now is the old member removed", || {
        node.stderr().contains("removed the member whose volume was lost").then_some(())
    });
}

/// The shell line of the service `format` in the Compose file.
fn format_as_compose(pods: &Pods) {
    let file = include_str!("../../../packaging/compose.yaml");
    let line = file.lines().find_map(|line| line.trim().strip_prefix("command: [\"")?.strip_suffix("\"]"));
    let line = line.expect("a command").replace("$$", "$").replace("/var/lib/palisade", "\"$1\"");
    let (serve, mut shell) = (pods.serve(1), Command::new("sh"));
    shell.args(["-c", &line.replacen("palisade", "\"$0\"", 1)]).arg(serve.get_program()).arg(pods.volume(1));
    output_of(shell.env_clear().envs(serve.get_envs().filter_map(|(name, value)| Some((name, value?)))));
}

#[test]
fn the_one_shot_service_of_compose_begins_a_cluster_and_is_harmless_afterwards() {
    let mut pods = Pods::empty();
    (2..=3).for_each(|pod| pods.start(pod));
    format_as_compose(&pods);
    pods.comes_back(1, [1, 2, 3]);
    (2..=3).for_each(|pod| pods.until_ready(pod));
    let charter = pods.report().charter;
    format_as_compose(&pods);
    pods.lose(1);
    format_as_compose(&pods);
    pods.comes_back(1, [2, 3, 4]);
    assert_eq!(pods.report().charter, charter);
}
