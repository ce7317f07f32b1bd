//! A cluster of one node that serves the HTTP API itself: a second cluster, or one that a case may stop and change.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};

use serde_json::json;

use super::language::succeeds;
use super::meddler::CLUSTER_ID;
use super::stage::post;
use crate::support::{Process, format_alone, our_program, palisade, program, until};

/// Its directory is `node`, in a folder that also has the files of the case.
pub(super) struct Alone {
    pub(super) http: String,
    pub(super) endpoint: SocketAddr,
    process: Option<Process>,
    folder: tempfile::TempDir,
}

impl Alone {
    pub(super) fn start() -> Alone {
        Alone::listening_above_its_address(0)
    }

    /// Nothing listens at the address that this node advertises, so a client cannot bypass a relay.
    pub(super) fn hidden() -> Alone {
        Alone::listening_above_its_address(2)
    }

    fn listening_above_its_address(ports: u16) -> Alone {
        let folder = tempfile::tempdir().expect("a folder");
        let mut endpoint: SocketAddr = format_alone(&folder.path().join("node")).parse().expect("an address");
        endpoint.set_port(endpoint.port() + ports);
        let http = SocketAddr::new(endpoint.ip(), endpoint.port() + 1).to_string();
        let mut alone = Alone { http, endpoint, process: None, folder };
        alone.restart();
        alone
    }

    pub(super) fn allow_long_ttls(&self) {
        let endpoint = self.endpoint.to_string();
        succeeds(palisade().args([
            "--endpoints",
            &endpoint,
            "--timeout",
            "1m",
            "limits",
            "set",
            "ttl-max=1h",
        ]));
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    pub(super) fn kill(&mut self) {
        self.process = None;
    }

    /// Returns when the node is ready for traffic.
    pub(super) fn restart(&mut self) {
        self.kill();
        let mut serve = palisade();
        serve.env("PALISADE_HTTP", &self.http).env("PALISADE_SEGMENT_BYTES", "1048576");
        serve.env("PALISADE_LISTEN", self.endpoint.to_string());
        serve.env("PALISADE_HTTP_ENDPOINTS", self.endpoint.to_string());
        let process =
            self.process.insert(Process::start(serve.arg("serve").arg(self.folder.path().join("node"))));
        until("the node is ready", || {
            assert!(process.ended().is_none(), "{}", process.last_words());
            (ask_admin(self.endpoint, "/readyz/traffic")?.split(' ').nth(1) == Some("200")).then_some(())
        });
    }

    /// A metric that has no labels.
    pub(super) fn metric(&self, name: &str) -> u64 {
        until(name, || {
            let text = ask_admin(self.endpoint, "/metrics")?;
            text.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok())
        })
    }

    pub(super) fn cluster_id(&self) -> String {
        post(&self.http, CLUSTER_ID, json!({}))["cluster"].as_str().expect("an ID").to_owned()
    }

    /// Runs a script in its folder, with this build as `palisade`.
    pub(super) fn prints(&self, script: &str) -> String {
        let ours = Path::new(our_program()).parent().expect("a folder");
        let mut shell = program("sh");
        shell.args(["-ec", &format!("PATH=$0:$PATH; {script}")]).arg(ours).current_dir(&self.folder);
        succeeds(shell.env("PALISADE_ENDPOINTS", self.endpoint.to_string()))
    }
}

/// The whole response of a node's admin port.
fn ask_admin(endpoint: SocketAddr, path: &str) -> Option<String> {
    let mut stream = TcpStream::connect((endpoint.ip(), endpoint.port() + 100)).ok()?;
    let (request, mut answer) = (format!("GET {path} HTTP/1.0\r\n\r\n"), String::new());
    stream.write_all(request.as_bytes()).and(stream.read_to_string(&mut answer)).ok()?;
    Some(answer)
}

impl Drop for Alone {
    fn drop(&mut self) {
        if let Some(process) = self.process.as_ref().filter(|_| std::thread::panicking()) {
            eprintln!("--- the single node\n{}", process.stderr());
        }
    }
}
