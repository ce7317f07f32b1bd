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
use palisade_gate::{CLUSTER_HEADER, Config, FENCE_HEADER, Tls};
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::sync::oneshot;
use tokio::time::timeout;

pub(crate) const DEADLINE: Duration = Duration::from_secs(30);
/// Long enough that whoever waits for nothing is done.
pub(crate) const HELD_UP: Duration = Duration::from_millis(200);

pub(crate) const CLUSTER: &str = "77b1c0de00c0ffee";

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
        adopt_command: "adopt".to_owned(),
        routes: ["/=k", "/of/{key}={key}"].map(|route| route.parse().unwrap()).into(),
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

    pub(crate) async fn take_over(&self, fence: &str) -> (StatusCode, Value) {
        self.ask("OPTIONS /", &[(FENCE_HEADER, fence), (CLUSTER_HEADER, CLUSTER)], "").await
    }

    /// Takes over and then writes, as a holder does. Returns the first refusal, or the answer to the write.
    pub(crate) async fn put(
        &self,
        path: &str,
        fence: Option<&str>,
        body: impl Into<Body>,
    ) -> (StatusCode, Value) {
        let Some(fence) = fence else { return self.ask(&format!("PUT {path}"), &[], body).await };
        match self.take_over(fence).await {
            (StatusCode::NO_CONTENT, _) => self.write(path, fence, body).await,
            refused => refused,
        }
    }

    pub(crate) async fn write(&self, path: &str, fence: &str, body: impl Into<Body>) -> (StatusCode, Value) {
        self.ask(&format!("PUT {path}"), &[(FENCE_HEADER, fence)], body).await
    }

    /// `line` is a method and a path.
    pub(crate) async fn ask(
        &self,
        line: &str,
        headers: &[(&str, &str)],
        body: impl Into<Body>,
    ) -> (StatusCode, Value) {
        let (method, path) = line.split_once(' ').unwrap();
        let request = Request::builder().method(method).uri(format!("http://{}{path}", self.address));
        let request =
            headers.iter().fold(request, |request, (name, value)| request.header(*name, value.as_bytes()));
        let asked = self.client.request(request.body(body.into()).unwrap());
        let response = timeout(DEADLINE, asked).await.unwrap().unwrap();
        let status = response.status();
        let body = response.into_body().collect().await.unwrap().to_bytes();
        (status, serde_json::from_slice(&body).unwrap_or(Value::Null))
    }

    /// A read that takes over.
    pub(crate) async fn read(&self, path: &str, fence: &str) -> StatusCode {
        self.ask(&format!("GET {path}"), &[(FENCE_HEADER, fence), (CLUSTER_HEADER, CLUSTER)], "").await.0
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
