//! Takes connections. A handshake has a task of its own and uses none of the room for clients, so one that stalls holds
//! up nobody.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use crate::tls::{self, Accepted, Tls};

/// The most handshakes in progress. A further one ends the oldest.
const HANDSHAKES_MAX: usize = 512;
/// How long one may take.
const HANDSHAKE_WITHIN: Duration = Duration::from_secs(10);
/// Where a connection could not be taken: the process has too many files open, mostly.
const PAUSE: Duration = Duration::from_millis(50);

/// The listener with its handshakes. Dropping it ends them.
pub(crate) struct Acceptor {
    listener: TcpListener,
    tls: Tls,
    handshakes: JoinSet<Option<Accepted>>,
    oldest_first: VecDeque<AbortHandle>,
}

impl Acceptor {
    pub(crate) fn new(listener: TcpListener, tls: Tls) -> Acceptor {
        Acceptor { listener, tls, handshakes: JoinSet::new(), oldest_first: VecDeque::new() }
    }

    /// The next client that may send requests.
    pub(crate) async fn next(&mut self) -> Accepted {
        loop {
            let taken = tokio::select! {
                biased;
                Some(done) = self.handshakes.join_next() => match done {
                    Ok(Some(accepted)) => return accepted,
                    _ => continue,
                },
                taken = self.listener.accept() => taken,
            };
            self.oldest_first.retain(|handshake| !handshake.is_finished());
            // An error means no room too, and a handshake that ends gives a descriptor back.
            let is_full = taken.is_err() || self.oldest_first.len() >= HANDSHAKES_MAX;
            let evicted = self.oldest_first.pop_front_if(|_| is_full).inspect(AbortHandle::abort);
            match taken {
                Ok((stream, _)) => {
                    // An answer in two pieces does not wait for the first to be acknowledged. Without it all works, only later.
                    let _ = stream.set_nodelay(true);
                    let Some(front) = self.tls.front.clone() else {
                        return Accepted { stream: Box::new(stream), proof: None };
                    };
                    let handshake =
                        async { timeout(HANDSHAKE_WITHIN, tls::accept(front, stream)).await.ok()? };
                    self.oldest_first.push_back(self.handshakes.spawn(handshake));
                }
                Err(_) if evicted.is_some() => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot take a connection");
                    tokio::time::sleep(PAUSE).await;
                }
            }
            // Handshakes in progress go on before more begin.
            tokio::task::yield_now().await;
        }
    }
}
