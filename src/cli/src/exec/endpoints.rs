//! Tells the `palisade` commands under a wrapper where the cluster is now.
//!
//! The environment of a running command cannot be changed, and the nodes in its `PALISADE_ENDPOINTS` may all be replaced
//! while the command runs. The wrapper follows the members, and answers on a socket with two lines: the endpoints that
//! it has put into the environment, and the current endpoints.

use std::convert::Infallible;
use std::io::Write;
use std::time::Duration;

use palisade_client::Client;
use palisade_types::address;
use tokio::io::AsyncReadExt;
use tokio::net::UnixListener;

use super::answers::{self, Answers};
use crate::args::{DEFAULT_ENDPOINTS, variable};
use crate::exit::{self, Failure};

const ENDPOINTS: &str = "PALISADE_ENDPOINTS";
const URL: &str = "PALISADE_URL";
const DEV_URL: &str = "http://127.0.0.1:7701,http://127.0.0.1:7702,http://127.0.0.1:7703";
/// The socket has the name of the socket for `palisade check`, and this suffix.
const SUFFIX: &str = "-nodes";
/// A wrapper that is stopped delays a command for so long.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
const ANSWER_BYTES_MAX: u64 = 128 << 10;

/// The wrapper's end.
pub(crate) struct EndpointSocket<'a> {
    listener: UnixListener,
    client: &'a Client,
    inherited: String,
}

impl<'a> EndpointSocket<'a> {
    pub(crate) fn open(beside: &Answers, client: &'a Client) -> Result<EndpointSocket<'a>, Failure> {
        let listener = UnixListener::bind(answers::address(&format!("{}{SUFFIX}", beside.name())))
            .map_err(|e| Failure::new(exit::OS, format!("cannot open a socket for the command: {e}")))?;
        Ok(EndpointSocket { listener, client, inherited: client.current_endpoints().join(",") })
    }

    /// What the command needs in its environment. A library has no default URL beside the endpoints, so the command
    /// also gets that URL if the wrapper has reached `palisade dev` without any variable.
    pub(crate) fn variables(&self) -> Vec<(&'static str, String)> {
        let is_dev = [ENDPOINTS, URL].into_iter().all(|name| variable(name).is_none())
            && address::split(&self.inherited)
                .any(|node| address::split(DEFAULT_ENDPOINTS).any(|it| it == node));
        [(ENDPOINTS, self.inherited.clone())]
            .into_iter()
            .chain(is_dev.then(|| (URL, DEV_URL.to_owned())))
            .collect()
    }

    /// Never waits for a reader, because the answer fits into the empty socket.
    pub(crate) async fn serve(self) -> Infallible {
        loop {
            match self.listener.accept().await {
                Ok((asker, _)) => {
                    let answer =
                        format!("{}\n{}\n", self.inherited, self.client.current_endpoints().join(","));
                    let _ = asker.into_std().and_then(|mut asker| asker.write_all(answer.as_bytes()));
                }
                Err(_) => tokio::time::sleep(answers::REST).await,
            }
        }
    }
}

/// The current endpoints, if `given` are the endpoints that the wrapper around this process has passed on.
pub(crate) async fn of_wrapper(given: &[String], within: Duration) -> Option<Vec<String>> {
    let (name, mut answer) = (variable(answers::VARIABLE)? + SUFFIX, String::new());
    let exchange =
        async { answers::connect(&name).await?.take(ANSWER_BYTES_MAX).read_to_string(&mut answer).await };
    tokio::time::timeout(within.min(ANSWER_WITHIN), exchange).await.ok()?.ok()?;
    let (inherited, current) = answer.strip_suffix('\n')?.split_once('\n')?;
    // A command that names other endpoints may mean another cluster.
    (inherited == given.join(",")).then(|| address::split(current).map(str::to_owned).collect())
}
