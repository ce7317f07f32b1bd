//! Ties a session to a connection on the Unix socket, so that the locks of a crashed process pass on at once.
//!
//! Only the kernel's word that the caller's end is closed counts. The tie has a descriptor of its own for that, so
//! nothing that the proxy does to the connection looks like a death, and neither does a caller that only stops sending.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::join_all;
use http_body_util::channel::Channel;
use palisade_types::shards::all_shards;
use palisade_types::{Explain, ShardId};
use schemars::{JsonSchema, SchemaGenerator};
use serde::Deserialize;
use tokio::io::Interest;
use tokio::net::UnixStream;
use tokio::time::{sleep, timeout};

use super::sessions::{end_in, handles_of, renew_parts};
use crate::answer::{Answer, Empty, JSON, Shape, response};
use crate::call::Call;
use crate::fields::Session;
use crate::operation::Operation;
use crate::problem::{Code, Problem};

pub(crate) const PATH: &str = "/v1/sessions/tie";
/// How long the close is repeated, and the pause between its tries. After that the TTL has to end the session.
const CLOSE_WITHIN: Duration = Duration::from_secs(60);
const CLOSE_PAUSE: Duration = Duration::from_millis(100);

pub(super) fn operations() -> Vec<Operation> {
    let summary =
        "Tie a session to this Unix socket connection, so that the session closes with the connection.";
    // A tie belongs to a session, which has its own quota.
    vec![Operation::post(PATH, summary, tie).refuses(&[Code::SessionEnded]).quota(None)]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct OneSession {
    /// The session, or any part of it. All parts with the same secret are tied, including parts that are opened later.
    session: Session,
}

struct Tied(Body);

impl Answer for Tied {
    fn respond(self) -> Response {
        response(StatusCode::OK, JSON, self.0)
    }

    fn shapes(generator: &mut SchemaGenerator) -> Vec<Shape> {
        vec![Shape::json::<Empty>(
            StatusCode::OK,
            "The session is tied. The response sends one line and then stays open.",
            generator,
        )]
    }
}

async fn tie(call: Call, OneSession { session }: OneSession) -> Result<Tied, Problem> {
    let over_tcp =
        "cannot tie a session over TCP, because a closed connection does not prove that the client is dead";
    let socket = call.serving.link.unix_socket().ok_or_else(|| {
        Problem::new(Code::NotAllowed, over_tcp.hint("connect to a proxy's Unix socket"))
            .because("needs_unix_socket")
    })?;
    if is_relayed(&call.headers) {
        let why = "cannot tie a session, because the request appears to come through a web server, which \
                   can close the connection while the client is alive"
            .hint("connect directly to the Unix socket, without `Connection: close` or forwarding headers");
        return Err(Problem::new(Code::NotAllowed, why).because("relayed"));
    }
    let socket = socket
        .map_err(|error| Problem::busy(format_args!("the proxy cannot monitor the connection ({error})")))?;
    // With its second descriptor it counts twice.
    let counted = (call.permit.another()?, call.shared.metrics.ties.count());
    // A caller that dies meanwhile is seen below. One that gets a problem is not tied.
    tokio::select! {
        biased;
        () = call.stopping() => return Err(Problem::stopping()),
        () = hung_up(&socket) => {}
        verified = renew_parts(&call.entry, handles_of(&session).collect()) => drop(verified?),
    }
    let (mut line, body) = Channel::<Bytes, Infallible>::new(1);
    // There is room, and the body is still here.
    let _ = line.send_data(Bytes::from_static(b"{}\n")).await;
    tokio::spawn(async move {
        tokio::select! {
            biased;
            () = call.stopping() => {}
            () = hung_up(&socket) => close(&call, &session).await,
        }
        // The answer ends only now, when the close with which the caller will react means nothing any more.
        drop((line, counted));
    });
    Ok(Tied(Body::new(body)))
}

/// Whether a request bears the marks that web servers leave on what they pass on. nginx by default leaves only the last.
fn is_relayed(headers: &HeaderMap) -> bool {
    ["via", "forwarded", "x-forwarded-for"].iter().any(|name| headers.contains_key(*name))
        || headers
            .get(header::CONNECTION)
            .is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"close"))
}

/// Completes when every process that had the other end has closed it.
async fn hung_up(socket: &UnixStream) {
    while let Ok(ready) = socket.ready(Interest::WRITABLE).await {
        if ready.is_write_closed() {
            return;
        }
        // Forgets that it is writable, so that only news wakes the task again.
        let _ = socket.try_io(Interest::WRITABLE, || Err::<(), _>(io::ErrorKind::WouldBlock.into()));
    }
    // The runtime is ending, which says nothing of the caller.
    std::future::pending().await
}

async fn close(call: &Call, session: &Session) {
    call.shared.metrics.ties_broken.add(1);
    let in_shard = |shard: ShardId| insist(move || end_in(&call.entry, shard, session));
    let everywhere = async {
        // Only an open finds a part that the handle does not name.
        let _expected = call.entry.upstreams.of_session(session.token())?.expect_holder();
        let shards = insist(|| call.entry.shards()).await?;
        join_all(all_shards(shards).map(in_shard)).await.into_iter().try_for_each(|closed| closed)
    };
    match timeout(CLOSE_WITHIN, everywhere).await {
        Ok(Ok(())) => {}
        Ok(Err(problem)) if !problem.facts.to_release.is_empty() => tracing::warn!(
            session = %session.id(),
            "a disconnected client holds a lock with quarantine; its tied session will expire after its TTL"
        ),
        _ => tracing::warn!(
            session = %session.id(),
            "cannot close the tied session of a disconnected client; the session will expire after its TTL"
        ),
    }
}

async fn insist<T, F: Future<Output = Result<T, Problem>>>(ask: impl Fn() -> F) -> Result<T, Problem> {
    loop {
        match ask().await {
            Err(Problem { code: Code::Unavailable | Code::TooManyRequests, .. }) => {}
            end => return end,
        }
        sleep(CLOSE_PAUSE).await;
    }
}
