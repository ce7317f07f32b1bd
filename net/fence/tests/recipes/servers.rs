//! The servers that recipes are tested against: started for a test, reachable from this machine alone, gone with it.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

const DEADLINE: Duration = Duration::from_secs(60);

/// A program on the path; else says what is SKIPPED.
pub(crate) fn find(program: &str, package: &str) -> Option<PathBuf> {
    let places = std::env::var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&places).map(|dir| dir.join(program)).find(|path| path.is_file());
    if found.is_none() {
        // Not by `eprintln`, of which a test that passes shows nothing: whoever runs the tests is to see it.
        let _ = writeln!(std::io::stderr(), "SKIPPED: {program} is not installed ({package})");
    }
    found
}

fn wait_until(what: &str, mut ready: impl FnMut() -> bool) {
    let until = Instant::now() + DEADLINE;
    while !ready() {
        assert!(Instant::now() < until, "{what} is not ready");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// An object store that speaks S3 and heeds the conditions of a put.
pub(crate) struct ObjectStore {
    child: Child,
    port: u16,
}

/// Moto checks a put's condition and stores the object in two steps. On the threads of its own server two puts can
/// both pass the check, which S3 rules out. So it serves one request at a time here.
const SERIAL_MOTO: &str = "
import sys
from moto.server import DomainDispatcherApplication, create_backend_app, run_simple
run_simple('127.0.0.1', int(sys.argv[1]), DomainDispatcherApplication(create_backend_app), threaded=False)
";

impl ObjectStore {
    pub(crate) fn start() -> Option<ObjectStore> {
        let program = find("moto_server", "net/fence/tests/recipes/requirements.txt, by pip")?;
        let python = Some(program.with_file_name("python3")).filter(|python| python.is_file());
        let port = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let child = Command::new("setpriv")
            .args(["--pdeathsig", "KILL"])
            .arg(python.unwrap_or_else(|| "python3".into()))
            .args(["-c", SERIAL_MOTO, &port.to_string()])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap();
        let store = ObjectStore { child, port };
        wait_until("the object store", || TcpStream::connect(("127.0.0.1", port)).is_ok());
        Some(store)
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
