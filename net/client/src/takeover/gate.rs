//! The takeover at a gate: one `OPTIONS` request that carries the fence.

use std::sync::Arc;
use std::time::Duration;
use std::{fmt, io};

use bytes::Bytes;
use http_body_util::{BodyExt, Empty};
use hyper::header::HOST;
use hyper::{Request, StatusCode, Uri};
use hyper_util::rt::TokioIo;
use palisade_tls::{diagnostic_of, provider, rustls, server_name};
use palisade_types::{ClusterIdentity, Diagnostic, Explain, Fence, Signature};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use crate::errors::takeover_error::TakeOverCause;
use crate::sessions::shared::Shared;
use crate::settings::credentials::Credentials;

const ANSWER_TIME: Duration = Duration::from_secs(60);
const BODY_BYTES_MAX: usize = 64 * 1024;

type Failure = (TakeOverCause, Diagnostic);
type Answer = (StatusCode, Vec<u8>);

#[derive(Clone, PartialEq)]
pub(super) struct Gate {
    url: Uri,
    /// `HOST:PORT`.
    endpoint: String,
    uses_tls: bool,
}

/// It leaves out the query, which can contain a secret.
impl fmt::Display for Gate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}{}", self.url.scheme_str().unwrap_or_default(), self.authority(), self.url.path())
    }
}

impl Gate {
    pub(super) fn parse(text: &str) -> Result<Gate, Diagnostic> {
        let invalid = |why: &str| {
            format!("invalid gate URL: {why}").hint("give a URL such as http://gate.example:8080/")
        };
        let url: Uri = text.parse().map_err(|error| invalid(&format!("{error}")))?;
        let (Some(scheme @ ("http" | "https")), Some(authority)) = (url.scheme_str(), url.authority()) else {
            return Err(invalid("it must begin with http:// or https://"));
        };
        let (uses_tls, host) = (scheme == "https", authority.host());
        let port = match authority.as_str().strip_prefix(host) {
            _ if authority.as_str().contains('@') => return Err(invalid("it cannot contain a user name")),
            _ if host.is_empty() => return Err(invalid("it has no host")),
            Some("" | ":") => Some(if uses_tls { 443 } else { 80 }),
            _ => authority.port_u16(),
        };
        let endpoint = format!("{host}:{}", port.ok_or_else(|| invalid("the port is not valid"))?);
        Ok(Gate { url, endpoint, uses_tls })
    }

    fn authority(&self) -> &str {
        self.url.authority().map_or("", |authority| authority.as_str())
    }

    pub(super) async fn take_over(
        &self,
        shared: &Shared,
        fence: &Fence,
        cluster: ClusterIdentity,
        signature: Option<Signature>,
    ) -> Result<(), Failure> {
        let query = self.url.query().map(|query| format!("?{query}")).unwrap_or_default();
        let mut request = Request::options(format!("{}{query}", self.url.path()))
            .header(HOST, self.authority())
            .header("palisade-fence", fence.to_ascii())
            .header("palisade-cluster", cluster.to_string());
        if let Some(signature) = signature {
            request = request.header("palisade-signature", signature.to_string());
        }
        let request =
            request.body(Empty::new()).map_err(|it| (TakeOverCause::Other, it.to_string().explain()))?;
        // The caller's runtime may have no I/O. Dropping the set ends the task.
        let mut task = JoinSet::new();
        {
            let _inside = shared.runtime.enter();
            task.spawn(self.clone().send(request, shared.dialer.credentials()));
        }
        match shared.runtime.timeout(ANSWER_TIME, task.join_next()).await {
            Some(Some(Ok(answer))) => judge(&answer.map_err(|error| unanswered(&error))?),
            Some(_) => Err((TakeOverCause::Other, "the client has stopped".explain())),
            None => Err((TakeOverCause::Unavailable, format!("no answer within {ANSWER_TIME:?}").explain())),
        }
    }

    async fn send(
        self,
        request: Request<Empty<Bytes>>,
        credentials: Option<Credentials>,
    ) -> io::Result<Answer> {
        let stream = palisade_dial::connect(&self.endpoint, ANSWER_TIME, 0).await?;
        if !self.uses_tls {
            return exchange(stream, request).await;
        }
        let name =
            server_name(&self.endpoint).ok_or_else(|| io::Error::other("invalid host name for TLS"))?;
        exchange(TlsConnector::from(tls(credentials).await?).connect(name, stream).await?, request).await
    }
}

/// The client's own CAs and certificate, or else the system's CAs.
async fn tls(credentials: Option<Credentials>) -> io::Result<Arc<rustls::ClientConfig>> {
    if let Some(credentials) = credentials
        && let Some(own) = credentials.fresh().await.tls.clone()
    {
        return Ok(own);
    }
    let mut roots = rustls::RootCertStore::empty();
    roots.add_parsable_certificates(
        tokio::task::spawn_blocking(rustls_native_certs::load_native_certs).await?.certs,
    );
    let builder =
        rustls::ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
    Ok(Arc::new(builder.map_err(io::Error::other)?.with_root_certificates(roots).with_no_client_auth()))
}

async fn exchange(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Empty<Bytes>>,
) -> io::Result<Answer> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
    let answer = async {
        let (head, mut rest) = sender.send_request(request).await?.into_parts();
        let mut body = Vec::new();
        while body.len() < BODY_BYTES_MAX
            && let Some(frame) = rest.frame().await
        {
            body.extend(frame?.into_data().unwrap_or_default());
        }
        Ok::<_, hyper::Error>((head.status, body))
    };
    // A failure of the connection also fails the answer.
    let drive = async {
        let _ = connection.await;
        std::future::pending().await
    };
    tokio::select! {
        answer = answer => answer.map_err(|error| match std::error::Error::source(&error) {
            Some(source) => io::Error::other(format!("{error}: {source}")),
            None => io::Error::other(error),
        }),
        never = drive => never,
    }
}

fn unanswered(error: &io::Error) -> Failure {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
        Some(tls) => (TakeOverCause::NotAllowed, format!("TLS failed: {tls}").explain()),
        None => (TakeOverCause::Unavailable, diagnostic_of(error)),
    }
}

/// A gate may pass the request on after it has taken over, so an error of the service behind it is a success.
fn judge((status, body): &Answer) -> Result<(), Failure> {
    if body.starts_with(b"this gate requires TLS") {
        return Err((TakeOverCause::Other, "the gate requires TLS".hint("use an https:// URL")));
    }
    let said: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    let cause = match (status.as_u16(), said["error"].as_str()) {
        (400.., Some("superseded")) => TakeOverCause::Superseded,
        (400.., Some("other_cluster")) => TakeOverCause::OtherCluster,
        (400.., Some("bad_signature" | "unsigned" | "unverified")) => TakeOverCause::NotAllowed,
        (400.., Some("bad_cluster" | "bad_fence" | "bad_path" | "wrong_key")) | (300..400, _) => {
            TakeOverCause::Other
        }
        (502..=504, _) => TakeOverCause::Unavailable,
        _ => return Ok(()),
    };
    let why = said["message"].as_str().map_or_else(|| format!("the answer is {status}"), str::to_owned);
    Err((cause, why.explain()))
}
