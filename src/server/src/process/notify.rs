//! Tells the service manager how the node is, by the datagrams of sd_notify(3).

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use palisade_os::stdio;

use crate::admin::readiness::NodeHealth;
use crate::views::Cores;

/// How often a starting node reports. It bounds the delay of `READY=1`.
const WHILE_STARTING: Duration = Duration::from_millis(200);
/// How often a running node checks whether its status has changed.
const WHILE_RUNNING: Duration = Duration::from_secs(1);
/// Each report of a starting node asks for 30 s more, so a long log does not fail the start.
const MORE_TIME: &str = "EXTEND_TIMEOUT_USEC=30000000";

/// The way to the service manager.
pub(crate) struct Notifier {
    socket: UnixDatagram,
    address: SocketAddr,
    /// No report may follow `STOPPING=1`.
    stopping: Mutex<bool>,
}

impl Notifier {
    /// Starts reporting if `NOTIFY_SOCKET` is set. A node runs without reports if that socket is unusable.
    pub(crate) fn start(cores: &Cores) -> Option<Arc<Notifier>> {
        let name = std::env::var_os("NOTIFY_SOCKET").filter(|name| !name.is_empty())?;
        Notifier::start_at(&name, cores.clone())
            .inspect_err(|error| stdio::say(format_args!("palisade: cannot use NOTIFY_SOCKET: {error}")))
            .ok()
    }

    fn start_at(name: &OsStr, cores: Cores) -> io::Result<Arc<Notifier>> {
        let address = match name.as_bytes() {
            [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
            [b'/', ..] => SocketAddr::from_pathname(name)?,
            _ => return Err(io::Error::other("the value must begin with / or @")),
        };
        let socket = UnixDatagram::unbound()?;
        // A manager that does not read must not delay a stop.
        socket.set_nonblocking(true)?;
        let notifier = Arc::new(Notifier { socket, address, stopping: Mutex::new(false) });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
        let reporter = Arc::clone(&notifier);
        std::thread::Builder::new()
            .name("notify".into())
            .spawn(move || runtime.block_on(reporter.report(&cores)))?;
        Ok(notifier)
    }

    /// A report that could not be sent is repeated in the next round.
    async fn report(&self, cores: &Cores) {
        let mut told = None;
        loop {
            let runs = cores.iter().all(|core| core.heartbeat.age().is_some());
            let health = NodeHealth::gather(cores).await.whole();
            let status = match (health.trouble(), &health.warning) {
                (Some(trouble), _) => trouble.to_string(),
                (None, Some(warning)) => format!("ready; {warning}"),
                (None, None) => "ready".to_owned(),
            };
            // A line break would begin another assignment.
            let status = format!("STATUS={}", status.trim_end().replace('\n', " "));
            if !runs {
                self.send(&format!("{MORE_TIME}\n{status}"), false);
            } else if told.as_ref() != Some(&status) {
                let ready = if told.is_none() { "READY=1\n" } else { "" };
                if self.send(&format!("{ready}{status}"), false) {
                    told = Some(status);
                }
            }
            tokio::time::sleep(if runs { WHILE_RUNNING } else { WHILE_STARTING }).await;
        }
    }

    /// Sends the last report.
    pub(crate) fn stopping(&self) {
        self.send("STOPPING=1\nSTATUS=stopping", true);
    }

    fn send(&self, message: &str, is_last: bool) -> bool {
        let mut stopping = self.stopping.lock().unwrap_or_else(PoisonError::into_inner);
        let sent = !*stopping && self.socket.send_to_addr(message.as_bytes(), &self.address).is_ok();
        *stopping |= is_last;
        sent
    }
}
