//! One connection from its first byte to its close: the handshake, and HTTP.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::http::{Request, StatusCode, Version, header};
use axum::response::{IntoResponse, Response};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use palisade_tls::rustls::{CommonState, ServerConfig};
use palisade_tls::{Side, explain_io};
use palisade_types::Diagnostic;
use tokio::io::AsyncWriteExt;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;

use crate::link::{Io, Link, Serving, Traffic};
use crate::server::Server;

/// The longest head of a request, and the most that is buffered of a body. hyper refuses a longer head with 431.
const HEAD_BYTES_MAX: usize = 64 << 10;
/// The first byte of a handshake. No HTTP request begins with it.
const HANDSHAKE: u8 = 0x16;
/// How long a client that still sends has to read the last answer or alert.
const LINGER: Duration = Duration::from_secs(1);

/// What answers the requests of a port.
pub trait Service: Send + Sync + 'static {
    /// The certificates with which a handshake is made. They may be replaced before it is complete.
    type Certificates: Send;
    /// What the service knows of one connection.
    type Client: Send + Sync;

    /// Called when a client begins a handshake. `None` if the port has no TLS.
    fn certificates(&self) -> Option<(Arc<ServerConfig>, Self::Certificates)>;

    /// A connection is ready for requests, with or without TLS. `None` closes it.
    fn connected(&self, link: &Link, tls: Option<(Self::Certificates, &CommonState)>)
    -> Option<Self::Client>;

    /// Keep `serving` until the answer is complete, or the connection counts as idle.
    fn answer(
        &self,
        client: &Self::Client,
        serving: Serving,
        request: Request<Body>,
    ) -> impl Future<Output = Response> + Send;

    /// Completes when the client's certificate no longer counts. The request in progress is then its last.
    fn revoked(&self, _client: &Self::Client) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }

    fn handshake_failed(&self, from: SocketAddr, why: &Diagnostic) {
        tracing::info!(%from, why = why.to_string(), "a handshake failed");
    }

    /// A new connection was closed, because all others are busy.
    fn had_no_room(&self) {}

    /// Descriptors that the service holds for its clients. Each counts as a connection.
    fn other_descriptors(&self) -> usize {
        0
    }
}

pub(crate) async fn converse(server: Arc<Server>, service: Arc<impl Service>, link: Arc<Link>) {
    let opened = tokio::select! {
        opened = open(&*service, &link) => opened,
        () = server.stopping() => None,
    };
    let Some((mut io, client)) = opened else { return };
    // After an error the socket is not shut down: the service may still watch it through another descriptor.
    if speak_http(&server, &*service, &link, &mut *io, client).await.is_ok() {
        tokio::select! {
            biased;
            () = linger(&mut *io) => {}
            () = server.stopping() => {}
        }
    }
}

/// Makes the handshake, if the port has TLS and the client begins one.
async fn open<S: Service>(service: &S, link: &Arc<Link>) -> Option<(Box<dyn Io>, S::Client)> {
    let traffic = Traffic(Arc::clone(link));
    if let Some(from) = link.address
        && link.peek().await? == HANDSHAKE
        && let Some((config, certificates)) = service.certificates()
    {
        // Boxed, so that the task of a connection stays small.
        return match Box::pin(TlsAcceptor::from(config).accept(traffic).into_fallible()).await {
            Ok(stream) => {
                link.rest();
                let client = service.connected(link, Some((certificates, stream.get_ref().1)))?;
                Some((Box::new(stream), client))
            }
            Err((error, mut traffic)) => {
                service.handshake_failed(from, &explain_io(&error, Side::Server)?.text);
                linger(&mut traffic).await;
                None
            }
        };
    }
    Some((Box::new(traffic), service.connected(link, None)?))
}

async fn speak_http<S: Service>(
    server: &Server,
    service: &S,
    link: &Arc<Link>,
    io: &mut dyn Io,
    client: S::Client,
) -> hyper::Result<()> {
    let client = &client;
    let answer = service_fn(move |request: Request<Incoming>| {
        let serving = link.serve();
        async move {
            if !names_one_host(&request) {
                return Ok(bad_host());
            }
            Ok::<_, Infallible>(service.answer(client, serving, request.map(Body::new)).await)
        }
    });
    let mut builder = http1::Builder::new();
    // The server's sweep keeps the time limits. The head and the body of an answer leave in one write.
    builder.max_buf_size(HEAD_BYTES_MAX).header_read_timeout(None).half_close(true).writev(false);
    let mut connection = pin!(builder.serve_connection(TokioIo::new(io), answer));
    tokio::select! {
        biased;
        () = service.revoked(client) => {}
        end = &mut connection => return end,
        () = server.stopping() => {}
    }
    connection.as_mut().graceful_shutdown();
    connection.await
}

/// RFC 9112, section 3.2. With two, a load balancer and this server could each take another one.
fn names_one_host(request: &Request<Incoming>) -> bool {
    match request.headers().get_all(header::HOST).iter().count() {
        0 => request.version() == Version::HTTP_10,
        count => count == 1,
    }
}

fn bad_host() -> Response {
    (
        StatusCode::BAD_REQUEST,
        [(header::CONNECTION, "close")],
        "the request must have exactly one Host header\n",
    )
        .into_response()
}

/// Closing a socket with unread bytes resets it, and the client would lose the last that it was sent.
async fn linger(io: &mut dyn Io) {
    let _ = io.shutdown().await;
    let _ = timeout(LINGER, tokio::io::copy(io, &mut tokio::io::sink())).await;
}
