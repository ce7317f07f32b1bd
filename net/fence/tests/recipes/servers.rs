//! The servers that recipes are tested against: started for a test, reachable from this machine alone, gone with it.

use std::io::{BufRead, BufReader, Read, Seek, Write};
use std::process::{Child, Command, Stdio};

/// An object store that speaks S3 and heeds the conditions of a put.
pub(crate) struct ObjectStore {
    child: Child,
    port: u16,
}

/// Moto checks a put's condition and stores the object in two steps. On the threads of its own server two puts can
/// both pass the check, which S3 rules out. So it serves one request at a time here.
const SERIAL_MOTO: &str = "
from moto.server import DomainDispatcherApplication, create_backend_app
from werkzeug.serving import make_server
server = make_server('127.0.0.1', 0, DomainDispatcherApplication(create_backend_app), threaded=False)
print(server.server_port, flush=True)
server.serve_forever()
";

impl ObjectStore {
    /// If the `python3` on the path lacks moto, says what is SKIPPED.
    pub(crate) fn start() -> Option<ObjectStore> {
        if !Command::new("python3").args(["-c", "import moto.server"]).status().is_ok_and(|end| end.success())
        {
            // Not by `eprintln`, of which a test that passes shows nothing: whoever runs the tests is to see it.
            let _ = writeln!(
                std::io::stderr(),
                "SKIPPED: python3 needs net/fence/tests/recipes/requirements.txt"
            );
            return None;
        }
        let store = ObjectStore::run(&["python3", "-c", SERIAL_MOTO]);
        Some(store.unwrap_or_else(|why| panic!("the object store did not start: {why}")))
    }

    /// Starts a server that prints its port once it listens. If the server ends instead, the error is its stderr.
    fn run(server: &[&str]) -> Result<ObjectStore, String> {
        // A pipe would fill up with the log of requests.
        let mut log = tempfile::tempfile().unwrap();
        let child = Command::new("setpriv")
            .args(["--pdeathsig", "KILL"])
            .args(server)
            .stdout(Stdio::piped())
            .stderr(log.try_clone().unwrap())
            .spawn()
            .map_err(|error| format!("setpriv: {error}"))?;
        let (mut store, mut line) = (ObjectStore { child, port: 0 }, String::new());
        BufReader::new(store.child.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        store.port = line.trim().parse().map_err(|_| {
            log.rewind().unwrap();
            log.read_to_string(&mut line).unwrap();
            line
        })?;
        Ok(store)
    }

    pub(crate) fn address(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }
}

impl Drop for ObjectStore {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn a_server_that_does_not_start_is_reported_with_its_own_error() {
    let broken = ObjectStore::run(&["sh", "-c", "echo 'No module named flask' >&2; exit 1"]);
    assert_eq!(broken.err().unwrap(), "No module named flask\n");
}
