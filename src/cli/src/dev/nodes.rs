//! The nodes of a cluster on this machine, for `dev` and `demo`: `serve` processes of this executable, bound
//! to our life, restarted when they die.

use std::net::SocketAddrV4;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use palisade_datadir::config::HttpAddress;
use palisade_datadir::config::inherit::Inherited;
use palisade_os::{clock, stdio};
use palisade_types::Explain;
use rustix::process::{Pid, Signal};
use tokio::process::{Child, Command};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use super::layout::Layout;
use super::node_log::{Logs, NodeOutput};
use crate::connect;
use crate::exit::{self, Failure};
use crate::process::why_not_started;
use crate::sys;

const BACKOFF_MIN: Duration = Duration::from_millis(100);
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// A node that ran so long starts again at the shortest back-off.
const SETTLED: Duration = Duration::from_secs(10);
/// Where glibc reads how its allocator is to behave.
const MALLOC_TUNABLES: &str = "GLIBC_TUNABLES";
/// So many ends in a row before the cluster was ever ready, and we give up.
const FIRST_TRIES: u32 = 5;
/// How long a node may take to hand over and stop.
const STOP_TIME: Duration = Duration::from_secs(5);
const SHOWS_VALUES: &str = "PALISADE_ADMIN_PORT_VALUES";

/// Which `PALISADE_*` variables the nodes get.
#[derive(Clone, Copy)]
pub(crate) enum Settings {
    /// Those of this process.
    Inherited,
    /// The same, and those that make the nodes listen on all interfaces.
    Exposed,
    Only(&'static [(&'static str, &'static str)]),
}

/// Nodes that run until they are stopped. When this process ends, whatever ends it, they are killed.
pub(crate) struct Nodes {
    /// Who started them, as it calls itself on stderr.
    name: &'static str,
    stop: watch::Sender<bool>,
    runners: JoinSet<()>,
    reports: mpsc::UnboundedReceiver<Report>,
}

impl Nodes {
    /// Starts those of a layout whose directories are prepared, each with its address for HTTP if there are any. To be
    /// called on the main thread.
    pub(crate) fn start(
        name: &'static str,
        layout: &Layout,
        logs: &Logs,
        http: &[SocketAddrV4],
        settings: Settings,
    ) -> Nodes {
        let (stop, stopping) = watch::channel(false);
        let (report, reports) = mpsc::unbounded_channel();
        let program = own_program();
        let mut runners = JoinSet::new();
        for node in 1..=layout.nodes {
            let (program, report) = (program.clone(), report.clone());
            let (dir, log_file, logs) = (layout.node_dir(node), layout.log_file(node), logs.clone());
            let http = http.get(node as usize - 1).copied();
            let port = layout.first_port(node);
            let runner = NodeRunner { node, port, http, settings, dir, log_file, program, logs, report };
            runners.spawn(runner.run(stopping.clone()));
        }
        Nodes { name, stop, runners, reports }
    }

    /// Returns once the cluster answers.
    ///
    /// # Errors
    /// When a node ends again and again, with its own exit code.
    pub(crate) async fn ready(&mut self, layout: &Layout) -> Result<(), Failure> {
        self.until(connect::until_usable(self.name, layout.endpoints(), layout.cluster())).await
    }

    /// Like [`Nodes::ready`], with another test of readiness.
    pub(crate) async fn until(
        &mut self,
        ready: impl Future<Output = Result<(), Failure>>,
    ) -> Result<(), Failure> {
        let mut ready = std::pin::pin!(ready);
        loop {
            tokio::select! {
                end = &mut ready => return end,
                Some(report) = self.reports.recv() => {
                    self.say(&report);
                    if report.ends_in_a_row >= FIRST_TRIES {
                        return Err(report.failure());
                    }
                }
            }
        }
    }

    /// Says on stderr what happens to nodes, for ever. May be dropped at any point.
    pub(crate) async fn watch(&mut self) -> std::convert::Infallible {
        loop {
            match self.reports.recv().await {
                Some(report) => self.say(&report),
                // No runner ends before it is told to.
                None => std::future::pending().await,
            }
        }
    }

    fn say(&self, report: &Report) {
        let Report { node, end, after, again, .. } = report;
        let next = match again {
            Some(again) => format!("restarting it in {:.1} s", again.as_secs_f64()),
            None => "not restarting it".to_owned(),
        };
        let (after, end) = (after.as_secs_f64(), describe_end(end));
        stdio::say(format_args!("{}: node {node} {end} after {after:.1} s; {next}", self.name));
    }

    /// Stops them all and returns when they have ended.
    pub(crate) async fn stop(&mut self) {
        self.stop.send_replace(true);
        while self.runners.join_next().await.is_some() {}
    }
}

fn describe_end(end: &Result<ExitStatus, std::io::Error>) -> String {
    match end {
        Ok(status) => match (status.code(), status.signal()) {
            (Some(code), _) => format!("exited with status {code}"),
            (None, Some(signal)) => format!("was killed by signal {signal}"),
            (None, None) => "exited".to_owned(),
        },
        Err(e) => format!("could not be started: {}", why_not_started(e)),
    }
}

/// This executable, also when its file has been replaced meanwhile.
pub(crate) fn own_program() -> PathBuf {
    match std::env::current_exe() {
        Ok(path) if path.exists() => path,
        _ => PathBuf::from("/proc/self/exe"),
    }
}

/// A node ended.
struct Report {
    node: u32,
    end: Result<ExitStatus, std::io::Error>,
    after: Duration,
    ends_in_a_row: u32,
    /// When it is started again, if it is.
    again: Option<Duration>,
}

impl Report {
    /// What it means for a cluster that was never ready.
    fn failure(&self) -> Failure {
        let code = self.end.as_ref().ok().and_then(ExitStatus::code).and_then(|c| u8::try_from(c).ok());
        let message = format!("node {} failed to start", self.node).hint("see the node's messages above");
        Failure::new(code.filter(|c| *c != 0).unwrap_or(exit::SOFTWARE), message)
    }
}

/// Keeps one node running.
struct NodeRunner {
    node: u32,
    port: u32,
    http: Option<SocketAddrV4>,
    settings: Settings,
    dir: PathBuf,
    program: PathBuf,
    logs: Logs,
    /// Where it logs, if it is to a file.
    log_file: PathBuf,
    report: mpsc::UnboundedSender<Report>,
}

impl NodeRunner {
    async fn run(self, mut stopping: watch::Receiver<bool>) {
        let mut ends_in_a_row = 0;
        let mut again = BACKOFF_MIN;
        while !*stopping.borrow() {
            let started = clock::now();
            let end = match self.spawn() {
                Ok((mut child, mut said)) => {
                    let ended = tokio::select! {
                        end = child.wait() => Some(end),
                        () = told(&mut stopping) => None,
                    };
                    let Some(end) = ended else {
                        stop(&mut child).await;
                        return said.drain().await;
                    };
                    said.drain().await;
                    // Of one that was killed the last words say nothing.
                    if end.as_ref().is_ok_and(|status| status.code().is_some()) {
                        said.show_end(self.node);
                    }
                    end
                }
                Err(e) => Err(e),
            };
            if clock::now().since(started) >= SETTLED {
                (ends_in_a_row, again) = (0, BACKOFF_MIN);
            }
            ends_in_a_row += 1;
            // Another start does not help: it has left the cluster, or its directory is of no use.
            let is_final = ends_in_a_row >= FIRST_TRIES
                && end.as_ref().is_ok_and(|status| status.code() == Some(exit::CONFIG.into()));
            let after = clock::now().since(started);
            let report =
                Report { node: self.node, end, after, ends_in_a_row, again: (!is_final).then_some(again) };
            // Once nobody listens we are being stopped.
            let _ = self.report.send(report);
            if is_final {
                return;
            }
            tokio::select! {
                () = tokio::time::sleep(again) => (),
                () = told(&mut stopping) => (),
            }
            again = (again * 2).min(BACKOFF_MAX);
        }
    }

    /// Starts the node. It lives in a process group of its own, so that Ctrl-C reaches us alone, and dies with us.
    fn spawn(&self) -> std::io::Result<(Child, NodeOutput)> {
        let mut command = std::process::Command::new(&self.program);
        command.arg0("palisade").arg("serve").arg(&self.dir).process_group(0).stdin(Stdio::null());
        // These are meant for the process that they were given to.
        command
            .env_remove(crate::forming::PEERS)
            .env_remove(crate::forming::LISTEN)
            .env_remove("NOTIFY_SOCKET")
            .env_remove(HttpAddress::VARIABLE);
        if let Settings::Only(settings) = self.settings {
            for (name, _) in
                std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"PALISADE_"))
            {
                command.env_remove(name);
            }
            command.envs(settings.iter().copied());
        }
        // Not in the file, so that an older build can still serve the directory.
        command.envs(self.http.map(|address| (HttpAddress::VARIABLE, address.to_string())));
        if let Settings::Exposed = self.settings {
            command.env(crate::forming::LISTEN, format!("0.0.0.0:{}", self.port));
            command.envs(
                self.http.map(|address| (HttpAddress::VARIABLE, format!("0.0.0.0:{}", address.port()))),
            );
            command.env(crate::forming::INSECURE, "yes");
        }
        // The web UI of a development cluster shows values, unless its user has decided otherwise.
        let is_set = std::env::var_os(SHOWS_VALUES).is_some() && !matches!(self.settings, Settings::Only(_))
            || Inherited::read(&self.dir).is_ok_and(|own| own.has("admin_port_values"));
        if !is_set {
            command.env(SHOWS_VALUES, "yes");
        }
        // Tables in huge pages, where the host allows it to those who ask: see docs/deploy/sizing.md.
        if std::env::var_os(MALLOC_TUNABLES).is_none() {
            command.env(MALLOC_TUNABLES, "glibc.malloc.hugetlb=1");
        }
        let mut said = self.logs.direct(&mut command, self.node, &self.log_file)?;
        sys::die_with_parent(&mut command);
        let mut child = Command::from(command).spawn()?;
        said.follow(&mut child);
        Ok((child, said))
    }
}

/// Returns once everything is to stop.
async fn told(stopping: &mut watch::Receiver<bool>) {
    let _ = stopping.wait_for(|s| *s).await;
}

/// Asks a node to stop, and kills it if it does not.
async fn stop(child: &mut Child) {
    if let Some(pid) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
        let _ = rustix::process::kill_process(pid, Signal::TERM);
    }
    if tokio::time::timeout(STOP_TIME, child.wait()).await.is_err() {
        let _ = child.kill().await;
    }
}
