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

use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use palisade_tls::diagnostic_of;
use palisade_types::{Explain, Refusal};

use crate::blocking;
use crate::cluster::client::Client;
use crate::errors::error::CallError;
use crate::settings::config::ClientConfig;
use crate::settings::credentials::Credentials;

/// Far longer than a start takes on a busy machine.
const START_TIME: Duration = Duration::from_secs(60);

/// A one-node cluster that listens on free ports and keeps its data in a temporary directory.
///
/// The node stops and deletes its data when this value is dropped, or when the test process is killed. The node writes
/// its errors to the test's stderr. To use a cluster that is already running, see [`TestCluster::attach`].
#[derive(Debug)]
pub struct TestCluster {
    /// `None` for an attached cluster.
    node: Option<Child>,
    credentials: Option<Credentials>,
    url: String,
    endpoints: String,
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
            let hint = "install a current palisade, or set PALISADE_BIN to its path";
            let text = format!("cannot start `{} dev --temporary`: {error}", program.display());
            io::Error::new(error.kind(), text.hint(hint))
        };
        let mut command = Command::new(program);
        command.args(["dev", "--temporary"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut node = command.spawn().map_err(failed)?;
        let mut cluster = TestCluster::attach("");
        let ready = cluster.await_ready(node.stdout.take());
        if ready.is_err() {
            // A program that hangs would not notice that its stdin is closed.
            let _ = node.kill();
        }
        cluster.node = Some(node);
        ready.map(|()| cluster).map_err(failed)
    }

    /// Uses a running cluster, which this value never stops or clears. Use it where the `palisade` binary cannot run.
    ///
    /// `endpoints` is a comma-separated list of `HOST:PORT`. This call does not connect.
    pub fn attach(endpoints: impl Into<String>) -> TestCluster {
        TestCluster { node: None, credentials: None, url: String::new(), endpoints: endpoints.into() }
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

    fn await_ready(&mut self, stdout: Option<ChildStdout>) -> io::Result<()> {
        let (send, first_line) = mpsc::channel();
        thread::Builder::new()
            .spawn(move || send.send(stdout.and_then(|out| BufReader::new(out).lines().next())))?;
        let line = first_line.recv_timeout(START_TIME).map_err(|_| io::ErrorKind::TimedOut)?;
        let line = line.ok_or_else(|| io::Error::other("the node exited before it was ready"))??;
        // The values are addresses, which JSON does not escape.
        let field = |name: &str| {
            let value = line.split('"').skip_while(|part| *part != name).nth(2);
            value.map(str::to_owned).ok_or_else(|| io::Error::other(format!("unexpected output {line:?}")))
        };
        (self.url, self.endpoints) = (field("url")?, field("endpoints")?);
        Ok(())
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

impl Drop for TestCluster {
    fn drop(&mut self) {
        // This closes the node's stdin first, which stops it.
        let _ = self.node.as_mut().map(Child::wait);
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
