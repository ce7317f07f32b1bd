//! A gate in this process, and bodies that take their time.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::Path;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::http::{Request, StatusCode};
use http_body_util::BodyExt;
use hyper::body::{Body as HttpBody, Frame};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use palisade_gate::{Config, FENCE_HEADER, Tls};
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::timeout;

pub(crate) const DEADLINE: Duration = Duration::from_secs(30);
/// Long enough that whoever waits for nothing is done.
pub(crate) const HELD_UP: Duration = Duration::from_millis(200);

pub(crate) struct Gate {
    pub(crate) address: SocketAddr,
    pub(crate) admin: SocketAddr,
    pub(crate) client: Client<HttpConnector, Body>,
    stop: Option<oneshot::Sender<()>>,
    ended: tokio::task::JoinHandle<()>,
}

pub(crate) fn config(dir: &Path, upstream: SocketAddr) -> Config {
    Config {
        upstream: format!("http://{upstream}").parse().unwrap(),
        ledger: dir.join("ledger"),
        routes: Vec::new(),
        require_signed: None,
        fence_reads: false,
        answer_within: DEADLINE,
        upstream_max: DEADLINE,
        queue: 100,
        queue_within: DEADLINE,
        body_max: 1000,
        requests_max: 1000,
    }
}

impl Gate {
    pub(crate) async fn start(config: Config) -> Gate {
        Gate::start_with(config, Tls::default()).await
    }

    pub(crate) async fn start_with(config: Config, tls: Tls) -> Gate {
        Gate::buffering(config, tls, 0).await
    }

    pub(crate) async fn buffering(config: Config, tls: Tls, bytes: usize) -> Gate {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let admin = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, at_admin) = (listener.local_addr().unwrap(), admin.local_addr().unwrap());
        let (stop, stopped) = oneshot::channel();
        let ended = tokio::spawn(async move {
            let mut gate = palisade_gate::Gate::open_with(config, tls).unwrap();
            gate.buffer_bodies(bytes);
            gate.serve(listener, admin, async { drop(stopped.await) }).await.unwrap();
        });
        let client = Client::builder(TokioExecutor::new()).build_http();
        Gate { address, admin: at_admin, client, stop: Some(stop), ended }
    }

    /// Ends as if asked to; its ledger can be opened again afterwards.
    pub(crate) async fn end(mut self) {
        self.stop.take().unwrap().send(()).unwrap();
        drop(self.client);
        timeout(DEADLINE, self.ended).await.unwrap().unwrap();
    }

    pub(crate) async fn put(
        &self,
        path: &str,
        fence: Option<&str>,
        body: impl Into<Body>,
    ) -> (StatusCode, Value) {
        let mut request = Request::put(format!("http://{}{path}", self.address));
        if let Some(fence) = fence {
            request = request.header(FENCE_HEADER, fence.as_bytes());
        }
        let asked = self.client.request(request.body(body.into()).unwrap());
        let response = timeout(DEADLINE, asked).await.unwrap().unwrap();
        let status = response.status();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (status, serde_json::from_slice(&body).unwrap_or(Value::Null))
    }

    pub(crate) async fn read(&self, path: &str, fence: &str) -> StatusCode {
        let request = Request::get(format!("http://{}{path}", self.address)).header(FENCE_HEADER, fence);
        timeout(DEADLINE, self.client.request(request.body(Body::empty()).unwrap()))
            .await
            .unwrap()
            .unwrap()
            .status()
    }

    pub(crate) async fn get(&self, address: SocketAddr, path: &str) -> String {
        let request = Request::get(format!("http://{address}{path}")).body(Body::empty()).unwrap();
        let response = timeout(DEADLINE, self.client.request(request)).await.unwrap().unwrap();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        String::from_utf8(body.to_vec()).unwrap()
    }
}

/// A body that goes on as long as there is a sender.
pub(crate) struct Channel(pub(crate) tokio::sync::mpsc::UnboundedReceiver<Bytes>);

impl HttpBody for Channel {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        self.0.poll_recv(cx).map(|chunk| chunk.map(|chunk| Ok(Frame::data(chunk))))
    }
}

/// A body of unknown length.
pub(crate) struct Chunks(pub(crate) Vec<Bytes>);

impl HttpBody for Chunks {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        Poll::Ready(self.0.pop().map(|chunk| Ok(Frame::data(chunk))))
    }
}
