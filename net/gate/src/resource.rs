//! Requests on their way to the resource, and what is known of those that get no answer.

use std::error::Error;
use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::HeaderValue;
use axum::http::header::{self, HeaderMap, HeaderName};
use axum::http::request::Parts;
use axum::response::Response;
use hyper::body::{Body as HttpBody, Incoming};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::capture_connection;
use hyper_util::rt::TokioExecutor;
use palisade_tls::{Side, explain_io};
use palisade_types::Diagnostic;

use crate::answers::{FENCE_HEADER, SIGNATURE_HEADER};
use crate::body::{Passage, Watched, watched};
use crate::config::Config;
use crate::connector::Connector;
use crate::tls::Tls;

/// How long a connection may take to come about: time for two repeats of its first packet.
const CONNECT_WITHIN: Duration = Duration::from_secs(5);
/// Names a second path to resources that heed it in place of the first.
const OTHER_PATHS: [&str; 2] = ["x-original-url", "x-rewrite-url"];

/// Why there is no answer.
#[derive(Clone, Debug)]
pub(crate) enum NoAnswer {
    /// No connection came about, so the resource has not heard of it.
    NotSent(Diagnostic),
    /// The connection broke when it may have been heard.
    Broken(Diagnostic),
    /// Nothing passed for too long.
    Late,
}

/// The resource, as the gate reaches it.
pub(crate) struct Resource {
    /// For reads, which can be repeated.
    pooled: Client<Connector, Watched>,
    /// A connection for each write: one that was used before may be closed by the resource just when the write is on its way, and
    /// nobody would know whether it was heard.
    single: Client<Connector, Watched>,
}

impl Resource {
    pub(crate) fn new(config: &Config, tls: &Tls) -> Resource {
        // So that a host that is down is told from one that is slow.
        let connector = Connector { within: CONNECT_WITHIN.min(config.answer_within / 2), tls: tls.clone() };
        let client = |idle| {
            let mut client = Client::builder(TokioExecutor::new());
            // A request that may have been heard is never sent again behind our back.
            client.retry_canceled_requests(false).pool_max_idle_per_host(idle);
            client.build(connector.clone())
        };
        Resource { pooled: client(usize::MAX), single: client(0) }
    }

    /// Sends a write on, once, and returns the head of its answer. The write is over when both bodies are.
    pub(crate) async fn write(
        &self,
        config: &Config,
        request: Request,
    ) -> Result<(Response<Incoming>, Passage), NoAnswer> {
        let (parts, body, passage) = prepare(config, request)?;
        let response = send(&self.single, config, Request::from_parts(parts, body), &passage).await?;
        Ok((response, passage))
    }

    /// Sends a read on; once more, if the connection was closed meanwhile and it has no body.
    pub(crate) async fn read(&self, config: &Config, request: Request) -> Result<Response, NoAnswer> {
        let (parts, body, mut passage) = prepare(config, request)?;
        let again = body.is_end_stream().then(|| parts.clone());
        let mut answer = send(&self.pooled, config, Request::from_parts(parts, body), &passage).await;
        if let (Err(NoAnswer::Broken(_)), Some(parts)) = (&answer, again) {
            let (body, second) = watched(Body::empty(), 0);
            answer = send(&self.single, config, Request::from_parts(parts, body), &second).await;
        }
        // Whoever reads may send a body, which goes on as long as it likes.
        tokio::spawn(async move { passage.over().await });
        answer.map(|response| response.map(Body::new))
    }
}

async fn send(
    client: &Client<Connector, Watched>,
    config: &Config,
    mut request: Request<Watched>,
    passage: &Passage,
) -> Result<Response<Incoming>, NoAnswer> {
    let connection = capture_connection(&mut request);
    let answer = tokio::select! {
        answer = client.request(request) => answer.map_err(|e| root_cause(&e)),
        () = passage.pulse.stopped(config.answer_within) => {
            return Err(match connection.connection_metadata().is_some() {
                true => NoAnswer::Late,
                false => NoAnswer::NotSent("the connection attempt timed out".into()),
            });
        }
    };
    passage.pulse.beat();
    match answer {
        // Nobody has asked for another protocol.
        Ok(response) if response.status().is_informational() => Err(NoAnswer::Broken(
            format!("the upstream sent the unexpected status {}", response.status()).into(),
        )),
        Ok(mut response) => {
            strip_hop_by_hop(response.headers_mut());
            Ok(response)
        }
        Err(why) if connection.connection_metadata().is_some() => Err(NoAnswer::Broken(why)),
        Err(why) => Err(NoAnswer::NotSent(why)),
    }
}

/// The request as the resource gets it.
fn prepare(config: &Config, request: Request) -> Result<(Parts, Watched, Passage), NoAnswer> {
    let (mut parts, body) = request.into_parts();
    let (body, passage) = watched(body, config.body_max);
    let uri = config.upstream.at(&parts.uri);
    parts.uri = uri.ok_or_else(|| NoAnswer::NotSent("the path does not form a valid upstream URL".into()))?;
    parts.version = axum::http::Version::HTTP_11;
    let headers = &mut parts.headers;
    strip_hop_by_hop(headers);
    if config.require_signed.is_some() {
        headers.remove(SIGNATURE_HEADER);
    }
    OTHER_PATHS.iter().for_each(|name| drop(headers.remove(*name)));
    if let Ok(host) = HeaderValue::from_str(config.upstream.authority().as_str()) {
        headers.insert(header::HOST, host);
    }
    headers.append(header::VIA, HeaderValue::from_static("1.1 palisade-gate"));
    // Said explicitly, or a GET would lose its body.
    if !body.is_end_stream() && body.size_hint().exact().is_none() {
        headers.insert(header::TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
    }
    Ok((parts, body, passage))
}

/// What belongs to one connection and not to the request (RFC 9110, section 7.6.1).
fn strip_hop_by_hop(headers: &mut HeaderMap) {
    let named: Vec<HeaderName> = headers
        .get_all(header::CONNECTION)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .filter_map(|name| name.trim().parse().ok())
        // To name it there is no way to get rid of it.
        .filter(|name| name != FENCE_HEADER && name != SIGNATURE_HEADER)
        .collect();
    let fixed = [
        header::CONNECTION,
        HeaderName::from_static("keep-alive"),
        HeaderName::from_static("proxy-connection"),
        header::PROXY_AUTHENTICATE,
        header::PROXY_AUTHORIZATION,
        header::TE,
        header::TRAILER,
        header::TRANSFER_ENCODING,
        header::UPGRADE,
    ];
    for name in named.iter().chain(&fixed) {
        headers.remove(name);
    }
}

fn root_cause(e: &(dyn Error + 'static)) -> Diagnostic {
    let mut cause = e;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    let explained = cause.downcast_ref().and_then(|error| explain_io(error, Side::Client));
    explained.map_or_else(|| cause.to_string().into(), |explained| explained.text)
}
