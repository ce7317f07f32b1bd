//! How connections to the resource are made.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::http::Uri;
use hyper_util::client::legacy::connect::{Connected, Connection};
use hyper_util::rt::TokioIo;
use tower_service::Service;

use crate::tls::{Stream, Tls};

impl Connection for Box<dyn Stream> {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

/// Connects to the host of a URL, whichever of its addresses answers.
#[derive(Clone, Debug)]
pub(crate) struct Connector {
    /// How long a connection may take to come about, with its handshake.
    pub(crate) within: Duration,
    pub(crate) tls: Tls,
}

impl Service<Uri> for Connector {
    type Response = TokioIo<Box<dyn Stream>>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Self::Response>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, uri: Uri) -> Self::Future {
        let usual = if self.tls.has_upstream() { 443 } else { 80 };
        let endpoint = format!("{}:{}", uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(usual));
        let Connector { within, tls } = self.clone();
        let connecting = async move {
            let stream = palisade_dial::connect(&endpoint, within, 0).await?;
            stream.set_nodelay(true)?;
            tls.connect(&endpoint, stream).await.map(TokioIo::new)
        };
        Box::pin(async move { tokio::time::timeout(within, connecting).await? })
    }
}
