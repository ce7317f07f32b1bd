//! Elects one leader among several workers. A worker leads until it is told to stop or loses the leadership. The next
//! worker takes over immediately if the leader resigns, or within the TTL if the leader dies.
//!
//! ```sh
//! cargo run --example leader_election -p palisade-client -- scheduler 10.0.0.7:9000
//! ```
//!
//! Run the example in two terminals, then stop the leader with Ctrl-C.

use std::time::Duration;

use palisade_client::{
    AcquireError, CallError, Client, ClientConfig, Leadership, LostReason, Session, Termination,
};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// How long the leader's work may take to stop after this process receives a signal.
const STOP_WITHIN: Duration = Duration::from_secs(10);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let mut arguments = std::env::args().skip(1);
    let (Some(election), Some(address)) = (arguments.next(), arguments.next()) else {
        return Err("usage: leader_election ELECTION ADDRESS".into());
    };
    let endpoints = std::env::var("PALISADE_ENDPOINTS")
        .unwrap_or_else(|_| "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403".to_owned());
    let client = Client::connect(ClientConfig::new(endpoints.split(',')))?;
    run(&client, &election, &address, Duration::from_secs(10), |said| println!("{said}")).await
}

/// Campaigns and leads repeatedly, until this process receives SIGTERM or SIGINT.
pub(crate) async fn run(
    client: &Client,
    election: &str,
    address: &str,
    ttl: Duration,
    say: impl Fn(String),
) -> Result<(), Error> {
    let mut end = Termination::listen()?;
    loop {
        let opening = client.session().near(election).ttl(ttl).owner(address).open();
        let session = tokio::select! {
            opened = opening => match opened {
                Ok(session) => session,
                Err(error) if error.is_final() => return Err(error.into()),
                Err(error) => {
                    say(format!("cannot open a session, retrying: {error}"));
                    // Pause before the retry, because a limit in the access policy rejects a session immediately.
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    continue;
                }
            },
            () = end.received() => return Ok(()),
        };
        let mut leading = std::pin::pin!(campaign(&session, election, address, &say));
        tokio::select! {
            // A lost leadership does not come back. The next iteration campaigns in a new session.
            reason = &mut leading => say(format!("no longer the leader: {}", reason?)),
            () = end.received() => {
                // Shut down in order: stop the work, resign, then close the session.
                let (closed, led) = tokio::join!(session.shut_down(STOP_WITHIN), leading);
                say(format!("stopped: {}", led?));
                return Ok(closed?);
            }
        }
    }
}

/// Campaigns once and leads. Returns the reason why the leadership or the campaign ended.
async fn campaign(
    session: &Session,
    election: &str,
    address: &str,
    say: &impl Fn(String),
) -> Result<LostReason, Error> {
    match session.campaign(election, address).lead().await {
        Ok(leadership) => Ok(lead(leadership, say).await),
        Err(AcquireError::Call(CallError::SessionLost(reason))) => Ok(reason),
        Err(error) => Err(error.into()),
    }
}

/// Works until the leadership is lost. Returning drops the leadership, which resigns after the work has stopped.
async fn lead(leadership: Leadership, say: &impl Fn(String)) -> LostReason {
    say(format!("leading under {}", leadership.fence()));
    let lost = leadership.lost();
    tokio::select! {
        reason = lost => reason,
        () = work(&leadership) => unreachable!("the work has no end of its own"),
    }
}

/// The leader's work. Send the fence with every write, because only the fence stops a paused leader from overwriting
/// its successor's data. See the `protected_writer` example.
async fn work(leadership: &Leadership) {
    loop {
        assert!(leadership.fence().epoch().0 > 0);
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}
