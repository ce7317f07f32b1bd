//! TLS and identities on the administration port. Each connection has a task for its handshake, and keeps its permit
//! among the [`Connections`] meanwhile, so a stalled one is closed like any that says nothing.

use std::io::{self, Cursor};
use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::connect_info::Connected;
use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::serve::{IncomingStream, Listener};
use palisade_os::clock;
use palisade_tls::{Side, explain_io, is_tls};
use palisade_types::Caller;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio_rustls::TlsAcceptor;

use super::connections::{Connection, Connections};
use crate::tls::Channel;
use crate::views::CoreView;

const JOINING: &str = "joining: until this node has caught up with a leader, it answers only its `admins`\n";

/// A connection, with or without TLS.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Yields the connections that are ready for HTTP.
pub(super) struct HttpListener(UnboundedReceiver<(Box<dyn Stream>, Origin)>);

impl HttpListener {
    /// Starts a task on the current runtime.
    pub(super) fn start(mut connections: Connections, view: CoreView) -> HttpListener {
        let (sender, receiver) = unbounded_channel();
        tokio::spawn(async move {
            loop {
                let (connection, from) = connections.accept().await;
                let (sender, origin) =
                    (sender.clone(), Origin { from, channel: Channel::Plain, view: view.clone() });
                tokio::spawn(async move { sender.send(negotiate(connection, origin).await?).ok() });
            }
        });
        HttpListener(receiver)
    }
}

async fn negotiate(mut connection: Connection, origin: Origin) -> Option<(Box<dyn Stream>, Origin)> {
    let mut first = [0; 3];
    connection.read_exact(&mut first).await.ok()?;
    let (reader, writer) = tokio::io::split(connection);
    let stream = tokio::io::join(Cursor::new(first).chain(reader), writer);
    let guard = origin.view.guard();
    let Some(set) = guard.certificates().filter(|_| is_tls(&first) == Some(true)) else {
        return Some((Box::new(stream), origin));
    };
    match TlsAcceptor::from(Arc::clone(&set.server)).accept(stream).into_fallible().await {
        Ok(stream) => {
            let channel = guard.channel(&set, stream.get_ref().1, false);
            let channel = channel.inspect_err(|why| guard.refused(&origin.from, why)).ok()?;
            Some((Box::new(stream), Origin { channel, ..origin }))
        }
        Err((error, mut stream)) => {
            guard.refused(&origin.from, &explain_io(&error, Side::Server)?.text);
            // A close with unread bytes would reset the connection, and the alert could be lost.
            stream.shutdown().await.ok()?;
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await.ok()?;
            None
        }
    }
}

impl Listener for HttpListener {
    type Io = Box<dyn Stream>;
    type Addr = Origin;

    async fn accept(&mut self) -> (Self::Io, Origin) {
        self.0.recv().await.expect("the task that accepts never ends")
    }

    fn local_addr(&self) -> io::Result<Origin> {
        Err(io::ErrorKind::Unsupported.into())
    }
}

/// Where a connection comes from, and what its handshake has proved.
#[derive(Clone)]
pub(super) struct Origin {
    from: SocketAddr,
    channel: Channel,
    view: CoreView,
}

impl std::fmt::Debug for Origin {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.from.fmt(f)
    }
}

impl Origin {
    /// Who sends a request. Each is judged anew, so a connection that is kept open outlives no credential.
    pub(super) fn caller(&self, headers: &HeaderMap) -> Result<Arc<Caller>, String> {
        let shown =
            headers.get(header::AUTHORIZATION).and_then(|value| value.as_bytes().split_first_chunk::<7>());
        let token =
            shown.filter(|(scheme, _)| scheme.eq_ignore_ascii_case(b"bearer ")).map(|(_, token)| token);
        let pass =
            self.view.guard().admit(&self.channel, self.from, token.unwrap_or_default(), clock::now())?;
        Ok(pass.caller)
    }
}

impl Connected<IncomingStream<'_, HttpListener>> for Origin {
    fn connect_info(stream: IncomingStream<'_, HttpListener>) -> Origin {
        stream.remote_addr().clone()
    }
}

/// As a handler's argument: the caller would be let in as a client (or 401), and may see the status (or 403).
pub(super) struct Admitted(pub(super) Arc<Caller>);

impl<S: Sync> FromRequestParts<S> for Admitted {
    type Rejection = Response;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Admitted, Response> {
        let ConnectInfo(origin) = parts.extensions.get::<ConnectInfo<Origin>>().expect("the router adds it");
        let caller = origin.caller(&parts.headers).map_err(|why| {
            origin.view.guard().refused(&origin.from, &why);
            let text = format!(
                "{why}\nOn this port, use https with a certificate or with `Authorization: Bearer TOKEN`.\n"
            );
            let headers = [(header::WWW_AUTHENTICATE, "Bearer"), (header::CONNECTION, "close")];
            (StatusCode::UNAUTHORIZED, headers, text).into_response()
        })?;
        let guard = origin.view.guard();
        guard.shows_status(&caller).map(|()| Admitted(Arc::clone(&caller))).map_err(|refusal| {
            if !refusal.is_not_allowed() {
                return (StatusCode::SERVICE_UNAVAILABLE, JOINING).into_response();
            }
            guard.not_allowed(&caller, &refusal);
            (StatusCode::FORBIDDEN, format!("{refusal}\n")).into_response()
        })
    }
}
