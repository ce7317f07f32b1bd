//! Runs a real one-node cluster for your own tests.
//!
//! ```no_run
//! use palisade_client::blocking::Client;
//! use palisade_client::testing::TestCluster;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = TestCluster::start()?;
//! let client = Client::connect(cluster.config())?;
//! assert!(!client.is_locked("report")?);
//! # Ok(())
//! # }
//! ```

use std::io::{self, BufRead, BufReader};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use crate::config::ClientConfig;

/// Far longer than a start takes on a busy machine.
const START_TIME: Duration = Duration::from_secs(60);

/// A one-node cluster that listens on free ports and keeps its data in a temporary directory.
///
/// The node stops and deletes its data when this value is dropped, or when the test process is killed. The node writes
/// its errors to the test's stderr.
#[derive(Debug)]
pub struct TestCluster {
    node: Child,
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
            let hint = "hint: install a current palisade, or set PALISADE_BIN to its path";
            let text = format!("cannot start `{} dev --temporary`: {error}; {hint}", program.display());
            io::Error::new(error.kind(), text)
        };
        let mut command = Command::new(program);
        command.args(["dev", "--temporary"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let node = command.spawn().map_err(failed)?;
        let mut cluster = TestCluster { node, url: String::new(), endpoints: String::new() };
        if let Err(error) = cluster.await_ready() {
            // A program that hangs would not notice that its stdin is closed.
            let _ = cluster.node.kill();
            return Err(failed(error));
        }
        Ok(cluster)
    }

    fn await_ready(&mut self) -> io::Result<()> {
        let (stdout, (send, first_line)) = (self.node.stdout.take(), mpsc::channel());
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
        ClientConfig { reads_environment: false, ..ClientConfig::new([&self.endpoints]) }
    }

    /// Returns the node's address as `HOST:PORT`. Pass it to a program under test, for example in `PALISADE_ENDPOINTS`.
    pub fn endpoints(&self) -> &str {
        &self.endpoints
    }

    /// Returns the URL of the node's HTTP API.
    pub fn url(&self) -> &str {
        &self.url
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        // This closes the node's stdin first, which stops it.
        let _ = self.node.wait();
    }
}
