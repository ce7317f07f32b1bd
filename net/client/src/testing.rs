//! Provides a real cluster for your own tests, and lets a test take a lock away from its holder.
//!
//! ```no_run
//! use palisade_client::blocking::Client;
//! use palisade_client::testing::TestCluster;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = TestCluster::start()?;
//! let client = Client::connect(cluster.config())?;
//! let guard = client.session().open()?.advisory("report").acquire()?;
//! cluster.revoke("report")?;
//! assert!(guard.lost_within(std::time::Duration::from_secs(5)).is_some());
//! # Ok(())
//! # }
//! ```

use std::io::{self, BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use palisade_tls::diagnostic_of;
use palisade_types::{Explain, Refusal};

use crate::blocking;
use crate::cluster::client::Client;
use crate::errors::error::CallError;
use crate::settings::config::ClientConfig;
use crate::settings::credentials::Credentials;
use crate::settings::fixtures::Fixture;

/// Far longer than a start takes on a busy machine.
const START_TIME: Duration = Duration::from_secs(60);
const USE_CURRENT: &str = "install a current palisade, or set PALISADE_BIN to its path";

/// A one-node cluster that listens on free ports and keeps its data in a temporary directory.
///
/// The node stops and deletes its data when this value is dropped, or when the test process is killed. The node writes
/// its errors to the test's stderr. To use a cluster that is already running, see [`TestCluster::attach`].
///
/// While this value exists, a client of the cluster that the environment names fails with [`CallError::Config`], so that
/// a test cannot reach your real cluster.
#[derive(Debug)]
pub struct TestCluster {
    /// `None` for an attached cluster.
    node: Option<Mutex<Node>>,
    credentials: Option<Credentials>,
    url: String,
    endpoints: String,
    _running: Fixture,
}

/// The process of `palisade dev --temporary`.
#[derive(Debug)]
struct Node {
    process: Child,
    lines: mpsc::Receiver<io::Result<String>>,
}

impl Node {
    fn start(program: &Path) -> io::Result<Node> {
        let mut command = Command::new(program);
        command.args(["dev", "--temporary"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let ((send, lines), mut process) = (mpsc::channel(), command.spawn()?);
        let mut output = process.stdout.take().into_iter().flat_map(|out| BufReader::new(out).lines());
        let node = Node { process, lines };
        thread::Builder::new().spawn(move || output.try_for_each(|line| send.send(line)))?;
        Ok(node)
    }

    /// The values of these fields in the next line. They are addresses or words, which JSON does not escape.
    fn read<const N: usize>(&mut self, names: [&str; N]) -> io::Result<[String; N]> {
        let values = self.next_line().and_then(|line| {
            let values = names.map(|name| line.split('"').skip_while(|part| *part != name).nth(2));
            match values.contains(&None) {
                true => Err(io::Error::other(format!("unexpected output {line:?}"))),
                false => Ok(values.map(|value| value.unwrap_or_default().to_owned())),
            }
        });
        // A program that hangs would not notice that its stdin is closed.
        values.inspect_err(|_| drop(self.process.kill()))
    }

    fn next_line(&self) -> io::Result<String> {
        self.lines.recv_timeout(START_TIME).map_err(|error| match error {
            mpsc::RecvTimeoutError::Timeout => io::ErrorKind::TimedOut.into(),
            mpsc::RecvTimeoutError::Disconnected => io::Error::other("the node exited before it was ready"),
        })?
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // This closes the node's stdin first, which stops it.
        let _ = self.process.wait();
    }
}

impl TestCluster {
    /// Runs `palisade dev --temporary`, and blocks until the node is ready.
    ///
    /// The binary is taken from `PALISADE_BIN` if that variable is set. Otherwise, `palisade` must be on the `PATH`.
    ///
    /// # Errors
    /// Fails if the binary is missing, or if the node does not become ready.
    pub fn start() -> io::Result<TestCluster> {
        let named = std::env::var_os("PALISADE_BIN").filter(|path| !path.is_empty());
        TestCluster::start_program(named.unwrap_or_else(|| "palisade".into()))
    }

    /// Runs `dev --temporary` with the given `palisade` binary, and blocks until the node is ready.
    ///
    /// # Errors
    /// Fails for the same reasons as [`TestCluster::start`].
    pub fn start_program(program: impl AsRef<Path>) -> io::Result<TestCluster> {
        let program = program.as_ref();
        let failed = |error: io::Error| {
            let text = format!("cannot start `{} dev --temporary`: {error}", program.display());
            io::Error::new(error.kind(), text.hint(USE_CURRENT))
        };
        let mut node = Node::start(program).map_err(failed)?;
        let [url, endpoints] = node.read(["url", "endpoints"]).map_err(failed)?;
        Ok(TestCluster { node: Some(Mutex::new(node)), url, ..TestCluster::attach(endpoints) })
    }

    /// Uses a running cluster, which this value never stops or clears. Use it where the `palisade` binary cannot run.
    ///
    /// `endpoints` is a comma-separated list of `HOST:PORT`. This call does not connect.
    pub fn attach(endpoints: impl Into<String>) -> TestCluster {
        let endpoints: String = endpoints.into();
        let _running = Fixture::begin(&endpoints);
        TestCluster { node: None, credentials: None, url: String::new(), endpoints, _running }
    }

    /// Sets the credentials for an attached cluster. [`TestCluster::revoke`] needs the `operate` permission.
    #[must_use]
    pub fn with_credentials(mut self, credentials: Credentials) -> TestCluster {
        self.credentials = Some(credentials);
        self
    }

    /// Makes all current holders of a lock, pool, election or job lose it. Their sessions and other locks stay valid.
    ///
    /// The call blocks until the cluster has ended the grants, and also works in an async test. The cluster notifies
    /// each holder immediately, so wait for [`crate::Guard::lost`] or for the work to stop.
    ///
    /// # Errors
    /// Fails with [`io::ErrorKind::NotFound`] if nobody holds the key. Also fails if the cluster is unavailable or
    /// rejects the request.
    pub fn revoke(&self, key: &str) -> io::Result<()> {
        let revoke = || {
            let client = blocking::Client::connect(self.config()).map_err(failed)?;
            client.wait_for(async |client| revoke_holders(client, key).await)
        };
        // A blocking call would panic on the thread of an async test.
        let result = thread::scope(|scope| scope.spawn(revoke).join());
        let result = result.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        result.map_err(|error| {
            io::Error::new(error.kind(), diagnostic_of(&error).context(format!("cannot revoke `{key}`")))
        })
    }

    /// Stops the node, so that clients meet an outage, and blocks until the node has stopped.
    ///
    /// # Errors
    /// Fails for an attached cluster, and if the `palisade` binary is too old.
    pub fn interrupt(&self) -> io::Result<()> {
        self.order("interrupt")
    }

    /// Starts an interrupted node again, with its data and addresses, and blocks until the node is ready.
    ///
    /// # Errors
    /// Fails for the same reasons as [`TestCluster::interrupt`].
    pub fn resume(&self) -> io::Result<()> {
        self.order("resume")
    }

    fn order(&self, order: &str) -> io::Result<()> {
        let node = self
            .node
            .as_ref()
            .ok_or_else(|| io::Error::other(format!("cannot {order} an attached cluster")))?;
        let mut node = node.lock().unwrap_or_else(PoisonError::into_inner);
        let sent = node.process.stdin.iter_mut().try_for_each(|stdin| writeln!(stdin, "{order}"));
        sent.and_then(|()| node.read(["state"])).map(drop).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot {order} the cluster: {error}").hint(USE_CURRENT))
        })
    }

    /// Returns a configuration for an async or blocking client of this cluster. The configuration ignores
    /// `PALISADE_CLUSTER_ID`.
    pub fn config(&self) -> ClientConfig {
        let config = ClientConfig::new(self.endpoints.split(',').map(str::trim));
        ClientConfig { reads_environment: false, credentials: self.credentials.clone(), ..config }
    }

    /// Returns the addresses as `HOST:PORT`, separated by commas. Pass them to a program in `PALISADE_ENDPOINTS`.
    pub fn endpoints(&self) -> &str {
        &self.endpoints
    }

    /// Returns the URL of the node's HTTP API. The URL of an attached cluster is unknown, and empty.
    pub fn url(&self) -> &str {
        &self.url
    }
}

fn failed(error: impl Explain) -> io::Error {
    io::Error::other(error.explain())
}

async fn revoke_holders(client: &Client, key: &str) -> io::Result<()> {
    let operator = client.operator("test").map_err(failed)?;
    let describe = async || client.describe(key).await.map(|answer| answer.value).map_err(failed);
    let mut state = describe().await?;
    if state.holding == 0 {
        return Err(io::Error::new(io::ErrorKind::NotFound, "nobody holds the key"));
    }
    // A description lists only the first holders. Grants with later epochs are successors, and stay.
    let (last_epoch, mut left) = (state.epoch, state.holding as usize);
    loop {
        let is_complete = state.holders.len() == state.holding as usize;
        state.holders.retain(|holder| holder.epoch <= last_epoch);
        for holder in &state.holders {
            match operator.force_release(key, holder.epoch, "revoked by a test").await {
                Ok(_) | Err(CallError::Refused(Refusal::NotHeld { .. })) => left = left.saturating_sub(1),
                Err(error) => return Err(failed(error)),
            }
        }
        if is_complete || left == 0 {
            return Ok(());
        }
        if state.holders.is_empty() {
            return Err(io::Error::other(
                "the key has too many new holders to list the remaining old holders",
            ));
        }
        state = describe().await?;
    }
}
