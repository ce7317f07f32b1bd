//! The launcher: nodes on loopback with their data on a disk, each a `palisade serve` of its own, so that a run
//! can kill and start them one by one. Nodes are counted from 0 here, and from 1 on disk and in messages.

pub(crate) mod delay;
mod dir;
pub(crate) mod others;
pub(crate) mod pin;
pub(crate) mod running;

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use clap::Args;

pub(crate) use dir::DataDir;

use crate::error::{BenchError, Result};
use crate::measure::metrics::{self, ADMIN_PORT_OFFSET};
use crate::process::{Process, log_tail, own_program, poll};
use crate::tls::{self, Secured};
use crate::wire::Part;
use crate::wire::connect::find_leader;

/// How long an election, or a node's start, may take.
pub(crate) const READY_TIME: Duration = Duration::from_secs(60);
const POLICY_TIME: Duration = Duration::from_secs(15);
/// How long the nodes of the round before may take to give up their ports.
const PORTS_TIME: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(2);
const RESTART_POLL: Duration = Duration::from_millis(100);
const CONFIG_FILE: &str = "palisade.toml";
/// Ends the settings of a run in a node's configuration, and marks the node as one that the next run may wipe.
const MARK: &str = "# set by the benchmark above\n";
/// Huge pages for tables, as `palisade dev` asks for.
const MALLOC_TUNABLES: (&str, &str) = ("GLIBC_TUNABLES", "glibc.malloc.hugetlb=1");
const SIGNING_KEY_FILE: &str = "fence.pem";
/// How the Base64 of every private Ed25519 key begins.
const ED25519_PKCS8: &str = "MC4CAQAwBQYDK2VwBCIEI";
const NODES_MAX: usize = 9;
pub(crate) const DEFAULT_ENDPOINTS: &str = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403";

/// The cluster that is put under load.
#[derive(Args, Clone, Debug)]
pub(crate) struct Target {
    /// Nodes of a running cluster to ask for the leader, separated by commas.
    #[arg(long, env = "PALISADE_ENDPOINTS", value_delimiter = ',', default_value = DEFAULT_ENDPOINTS)]
    pub(crate) endpoints: Vec<String>,
    /// The processes of its nodes, where they run on this machine: accounts for their CPU time.
    #[arg(long, value_delimiter = ',')]
    pub(crate) pids: Vec<u32>,
    /// Starts a cluster of so many nodes for the run instead.
    #[arg(long, conflicts_with = "Access", value_parser = clap::value_parser!(u32).range(1..=NODES_MAX as i64))]
    pub(crate) nodes: Option<u32>,
    /// Applies this access policy to the cluster that the run starts. With --against, only the new build gets it.
    #[arg(long, value_name = "FILE", requires = "nodes")]
    pub(crate) policy: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) launch: Launch,
}

/// How a run starts a cluster of its own.
#[derive(Args, Clone, Debug)]
pub(crate) struct Launch {
    /// The executable of the nodes that are started [default: palisade beside this one].
    #[arg(long, value_name = "PATH")]
    pub(crate) palisade: Option<PathBuf>,
    /// Where that cluster keeps its data: on a disk [default: in the user's cache, removed at the end].
    #[arg(long, value_name = "DIR")]
    pub(crate) dir: Option<PathBuf>,
    /// Its node i listens on this port plus i.
    #[arg(long, default_value_t = 7900)]
    pub(crate) port: u16,
    /// Its nodes sign fences.
    #[arg(long)]
    pub(crate) sign: bool,
    /// So many threads of each node serve the clients' sockets [default: as PALISADE_SOCKET_CORES says].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(..64))]
    pub(crate) socket_cores: Option<u32>,
    /// Only commands that know shards set it.
    #[arg(skip = 1_u32)]
    pub(crate) shards: u32,
    /// How long bytes take from one node to another. Only for one shard.
    #[arg(skip)]
    pub(crate) delay: Option<Duration>,
}

impl Target {
    /// Does a run with the endpoints and the processes of the cluster. One of the run's own is started first, and
    /// its nodes are started again when they die.
    pub(crate) fn with<T>(&self, tls: bool, run: impl FnOnce(&[String], &[u32]) -> Result<T>) -> Result<T> {
        let Some(nodes) = self.nodes else { return run(&self.endpoints, &self.pids) };
        let mut cluster = Cluster::format(nodes as usize, &self.launch, tls)?;
        cluster.start_all()?;
        self.policy.iter().try_for_each(|file| cluster.apply_policy(file))?;
        let (endpoints, pids) = (cluster.endpoints(), cluster.pids());
        thread::scope(|scope| {
            let (_running, over) = mpsc::channel::<()>();
            let cluster = &mut cluster;
            scope.spawn(move || {
                while over.recv_timeout(RESTART_POLL) == Err(RecvTimeoutError::Timeout) {
                    cluster.restart_dead();
                }
            });
            run(&endpoints, &pids)
        })
    }
}

impl Launch {
    /// Nodes with default settings, in a directory that is removed at the end.
    pub(crate) fn plain(palisade: Option<PathBuf>, port: u16) -> Launch {
        Launch { palisade, dir: None, port, sign: false, socket_cores: None, shards: 1, delay: None }
    }

    /// The server's executable: the one given, or the one beside ours.
    pub(crate) fn program(&self) -> Result<PathBuf> {
        if let Some(path) = &self.palisade {
            return Ok(path.clone());
        }
        let path = own_program()?.with_file_name("palisade");
        match path.exists() {
            true => Ok(path),
            false => Err(BenchError::Usage(format!("{} is not there: say --palisade PATH", path.display()))),
        }
    }
}

/// The nodes of a run, some of which are up. Dropping it kills them.
pub(crate) struct Cluster {
    /// Before `dir`, so that they have ended when that is removed.
    processes: Vec<Option<Process>>,
    dir: DataDir,
    program: PathBuf,
    port: u16,
    shards: u32,
    secured: Option<Secured>,
    delay: Option<delay::Delay>,
    /// The environment of the nodes.
    variables: Vec<(&'static str, String)>,
    /// Where each node serves the HTTP API from its next start on, if it does.
    pub(crate) http: Vec<String>,
}

impl Cluster {
    /// Formats so many nodes, in place of those that an earlier run has left; none is started.
    pub(crate) fn format(nodes: usize, launch: &Launch, tls: bool) -> Result<Cluster> {
        let mut cluster = Cluster {
            processes: (0..nodes).map(|_| None).collect(),
            program: launch.program()?,
            dir: DataDir::claim(launch.dir.as_deref())?,
            port: launch.port,
            shards: launch.shards,
            delay: None,
            secured: None,
            variables: Vec::from_iter(launch.socket_cores.map(|n| ("PALISADE_SOCKET_CORES", n.to_string()))),
            http: Vec::new(),
        };
        cluster.check_ports()?;
        cluster.wipe()?;
        cluster.delay =
            launch.delay.map(|time| delay::Delay::start(&cluster.endpoints(), time)).transpose()?;
        let address = |node| {
            if cluster.delay.is_some() {
                delay::delayed(&cluster.endpoint(node))
            } else {
                cluster.endpoint(node)
            }
        };
        let peers: Vec<String> = (0..nodes).map(|n| format!("{}={}", n + 1, address(n))).collect();
        for node in 0..nodes {
            let mut command = Command::new(&cluster.program);
            command.args(["format", "--cluster", "bench", "--node", &(node + 1).to_string()]);
            command.args(["--shards", &launch.shards.to_string(), "--listen", &cluster.endpoint(node)]);
            command.args(["--peers", &peers.join(",")]).arg(cluster.node_dir(node));
            let output = command.output().map_err(|e| BenchError::io(cluster.program.display(), e))?;
            if !output.status.success() {
                let why = String::from_utf8_lossy(&output.stderr);
                return Err(BenchError::Cluster(format!("format, {}: {}", output.status, why.trim())));
            }
        }
        // Marked first, so that the next run can wipe them whatever fails here.
        cluster.configure("")?;
        cluster.secured = tls.then(|| Secured::issue(cluster.dir.path(), nodes)).transpose()?;
        cluster.configure("")?;
        if launch.sign {
            cluster.give_signing_key()?;
        }
        Ok(cluster)
    }

    /// The key is all zeros: nobody relies on these signatures, and every key costs the same.
    fn give_signing_key(&mut self) -> Result<()> {
        let pem = format!("-----BEGIN {0}-----\n{ED25519_PKCS8:A<64}\n-----END {0}-----\n", "PRIVATE KEY");
        for node in 0..self.processes.len() {
            let path = self.node_dir(node).join(SIGNING_KEY_FILE);
            fs::write(&path, &pem)
                .and_then(|()| fs::set_permissions(&path, fs::Permissions::from_mode(0o600)))
                .map_err(|e| BenchError::io(path.display(), e))?;
        }
        self.variables.push(("PALISADE_FENCE_SIGNING_KEY", SIGNING_KEY_FILE.to_owned()));
        Ok(())
    }

    /// Another cluster on these ports would be measured in place of this one.
    fn check_ports(&self) -> Result<()> {
        let of_node = |first: usize| {
            (first..first + self.shards as usize).chain([first + usize::from(ADMIN_PORT_OFFSET)])
        };
        for port in (0..self.processes.len()).map(|node| self.first_port(node)).flat_map(of_node) {
            let address = format!("127.0.0.1:{port}");
            poll(PORTS_TIME, POLL, || TcpListener::bind(&address).ok()).ok_or_else(|| {
                BenchError::Cluster(format!("{address} is not free: choose another --port"))
            })?;
        }
        Ok(())
    }

    /// Removes only nodes that bear the mark. `palisade format` refuses any other directory that is not empty.
    fn wipe(&self) -> Result<()> {
        let config = |node| fs::read_to_string(self.node_dir(node).join(CONFIG_FILE)).unwrap_or_default();
        for node in (0..NODES_MAX).filter(|node| config(*node).contains(MARK)) {
            let dir = self.node_dir(node);
            fs::remove_dir_all(&dir).map_err(|e| BenchError::io(dir.display(), e))?;
            // There need not be any.
            let _ = fs::remove_file(self.log(node));
            let _ = fs::remove_dir_all(self.dir.path().join(tls::DIR));
        }
        Ok(())
    }

    /// Writes these lines into every node's configuration, in place of those of the last call.
    pub(crate) fn configure(&self, settings: &str) -> Result<()> {
        for node in 0..self.processes.len() {
            let path = self.node_dir(node).join(CONFIG_FILE);
            let fail = |e| BenchError::io(path.display(), e);
            let text = fs::read_to_string(&path).map_err(fail)?;
            let formatted = text.split_once(MARK).map_or(text.as_str(), |(_, formatted)| formatted);
            let tls = self.secured.as_ref().map(|_| tls_settings(node)).unwrap_or_default();
            fs::write(&path, format!("{tls}{settings}\n{MARK}{formatted}")).map_err(fail)?;
        }
        Ok(())
    }

    /// Starts a node that is down. It ends with the thread that started it.
    pub(crate) fn start(&mut self, node: usize) -> Result<()> {
        let mut command = Command::new(&self.program);
        command.arg("serve").arg(self.node_dir(node)).envs(self.variables.clone());
        command.envs(self.http.get(node).map(|address| ("PALISADE_HTTP", address)));
        if std::env::var_os(MALLOC_TUNABLES.0).is_none() {
            command.env(MALLOC_TUNABLES.0, MALLOC_TUNABLES.1);
        }
        self.processes[node] = Some(Process::logged(&mut command, &self.log(node))?);
        Ok(())
    }

    /// Starts all nodes, and waits until each of them names a leader of every shard.
    pub(crate) fn start_all(&mut self) -> Result<()> {
        let nodes = 0..self.processes.len();
        nodes.clone().try_for_each(|node| self.start(node))?;
        let shards = self.shards;
        for (node, part) in nodes.clone().flat_map(|node| Part::all(shards).map(move |part| (node, part))) {
            let endpoint = part.endpoints(&[self.endpoint(node)]);
            let ready =
                poll(READY_TIME, 5 * POLL, || match nodes.clone().find(|node| self.has_died(*node)) {
                    Some(dead) => Some(Err(self.failure(dead, "has ended"))),
                    None => find_leader(&endpoint).map(Ok),
                });
            ready.ok_or_else(|| self.failure(node, "knows no leader"))??;
        }
        Ok(())
    }

    /// Applies an access policy. The first attempts can fail, because a new cluster must raise its version first.
    pub(crate) fn apply_policy(&self, file: &Path) -> Result<()> {
        let (mut command, mut why) = (self.command(), Vec::new());
        command.envs(tls::current().map(|settings| ("PALISADE_CREDENTIALS", settings.dir.clone())));
        command.args(["access", "apply"]).arg(file);
        let applied = poll(POLICY_TIME, RESTART_POLL, || {
            let output = command.output().ok()?;
            why = output.stderr;
            output.status.success().then_some(())
        });
        applied.ok_or_else(|| BenchError::Cluster(String::from_utf8_lossy(&why).trim().to_owned()))
    }

    fn has_died(&mut self, node: usize) -> bool {
        self.processes[node].as_mut().and_then(Process::status).is_some()
    }

    fn restart_dead(&mut self) {
        for node in 0..self.processes.len() {
            if self.has_died(node)
                && let Err(error) = self.start(node)
            {
                eprintln!("palisade-bench: {error}");
                self.kill(node);
            }
        }
    }

    /// Ends a node with SIGKILL, and waits for that.
    pub(crate) fn kill(&mut self, node: usize) {
        self.processes[node] = None;
    }

    pub(crate) fn pid(&self, node: usize) -> Result<u32> {
        self.processes[node].as_ref().map(Process::pid).ok_or_else(|| self.failure(node, "is down"))
    }

    /// The processes of the nodes that are up.
    pub(crate) fn pids(&self) -> Vec<u32> {
        self.processes.iter().flatten().map(Process::pid).collect()
    }

    /// The node that says that it leads. Asks by the metrics, which take no place among the clients.
    pub(crate) fn leader(&self) -> Option<usize> {
        let mut up = (0..self.processes.len()).filter(|node| self.processes[*node].is_some());
        up.find(|node| metrics::read(&self.endpoint(*node), "palisade_leads") == Some(1))
    }

    pub(crate) fn metric(&self, node: usize, name: &str) -> Result<u64> {
        self.wait_for(node, name, 0, Duration::ZERO)
    }

    /// A metric of a node, once it has reached a value.
    pub(crate) fn wait_for(&self, node: usize, name: &str, least: u64, timeout: Duration) -> Result<u64> {
        let read = || metrics::read(&self.endpoint(node), name).filter(|value| *value >= least);
        poll(timeout, POLL, read).ok_or_else(|| self.failure(node, &format!("reports no {name} >= {least}")))
    }

    fn failure(&self, node: usize, what: &str) -> BenchError {
        BenchError::Cluster(format!("node {} {what}\n{}", node + 1, log_tail(&self.log(node))))
    }

    pub(crate) fn endpoint(&self, node: usize) -> String {
        format!("127.0.0.1:{}", self.first_port(node))
    }

    /// Each shard has a port, and all of them stay clear of the administration ports.
    fn first_port(&self, node: usize) -> usize {
        let (shards, admin) = (self.shards as usize, usize::from(ADMIN_PORT_OFFSET));
        let apart = if self.processes.len() * shards <= admin { shards } else { admin + 1 };
        usize::from(self.port) + 1 + node * apart
    }

    pub(crate) fn shards(&self) -> u32 {
        self.shards
    }

    pub(crate) fn endpoints(&self) -> Vec<String> {
        (0..self.processes.len()).map(|node| self.endpoint(node)).collect()
    }

    /// Where the run may keep files of its own.
    pub(crate) fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// A command of the server's executable, as a client of this cluster.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.program);
        command.env("PALISADE_ENDPOINTS", self.endpoints().join(","));
        command
    }

    pub(crate) fn node_dir(&self, node: usize) -> PathBuf {
        self.dir.path().join(format!("node-{}", node + 1))
    }

    fn log(&self, node: usize) -> PathBuf {
        self.node_dir(node).with_extension("log")
    }
}

fn tls_settings(node: usize) -> String {
    let [trusted, own, key] = tls::files(&tls::node_dir(Path::new(".."), node));
    format!(
        "tls = \"require\"\ntls_authorities = {trusted:?}\ntls_certificate = {own:?}\ntls_key = {key:?}\n"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes that nobody can start, each with the configuration `listen = 1`.
    fn formatted(test: &str, nodes: usize, port: u16) -> Cluster {
        let processes = (0..nodes).map(|_| None).collect();
        let dir = DataDir::temporary(test);
        let cluster = Cluster {
            processes,
            dir,
            program: "/bin/false".into(),
            port,
            shards: 1,
            delay: None,
            secured: None,
            variables: Vec::new(),
            http: Vec::new(),
        };
        for node in 0..nodes {
            fs::create_dir_all(cluster.node_dir(node)).unwrap();
            fs::write(cluster.node_dir(node).join(CONFIG_FILE), "listen = 1\n").unwrap();
        }
        cluster
    }

    #[test]
    fn settings_are_replaced_and_what_format_wrote_stays() {
        let cluster = formatted("settings", 1, 7900);
        cluster.configure("a = 1").unwrap();
        cluster.configure("b = 2").unwrap();
        let text = fs::read_to_string(cluster.node_dir(0).join(CONFIG_FILE)).unwrap();
        assert_eq!(text, format!("b = 2\n{MARK}listen = 1\n"));
    }

    #[test]
    fn only_nodes_of_an_earlier_run_are_wiped() {
        let cluster = formatted("wipe", 2, 7900);
        cluster.configure("").unwrap();
        fs::write(cluster.node_dir(1).join(CONFIG_FILE), "listen = 1\n").unwrap();
        cluster.wipe().unwrap();
        assert_eq!([0, 1].map(|node| cluster.node_dir(node).exists()), [false, true]);
    }

    #[test]
    fn nodes_listen_at_the_ports_behind_the_one_given() {
        let mut cluster = formatted("ports", 2, 7900);
        assert_eq!(cluster.endpoints(), ["127.0.0.1:7901", "127.0.0.1:7902"]);
        assert!(cluster.pid(1).is_err());
        for (shards, second) in [(4, "127.0.0.1:7905"), (64, "127.0.0.1:8002")] {
            cluster.shards = shards;
            assert_eq!(cluster.endpoint(1), second);
        }
    }

    #[test]
    fn a_port_that_is_taken_and_a_program_that_is_no_server_are_errors() {
        let taken = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut cluster = formatted("errors", 1, taken.local_addr().unwrap().port() - 1);
        assert!(cluster.check_ports().unwrap_err().to_string().contains("is not free"));
        assert!(cluster.start_all().unwrap_err().to_string().contains("node 1 has ended"));
    }
}
