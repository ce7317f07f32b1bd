//! Passes a request to its operation, and does what every request needs.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use palisade_client::upstream::ClusterPin;
use palisade_listener::{Peer, Serving};
use palisade_types::Explain;

use crate::answer::{JSON, Part};
use crate::call::{Arrival, Call, Origin};
use crate::operation::{Handle, Handling, Operation};
use crate::pool::Entry;
use crate::problem::{Code, Problem};
use crate::quota::Lane;
use crate::routes::{batch, health};
use crate::shared::Shared;
use crate::{body, echo, page, pin, routes};

/// What the head of a request asks for, and may have.
enum Target<'a> {
    File(Response),
    Operation(&'a Operation, Option<Arc<Entry>>),
}

/// A handler that has started.
enum Begun {
    Json(Handling<Part>),
    Other(Handling),
}

pub(crate) async fn answer(
    shared: &Arc<Shared>,
    origin: &Origin,
    serving: Serving,
    request: Request,
) -> Response {
    let (operation, echo) = (routes::find(request.uri().path()), echo::of(request.headers()));
    let parsed = pin::of(request.headers());
    let pin = parsed.as_ref().ok().copied().flatten();
    let mut result = match begin(shared, operation, origin, serving, parsed, request).await {
        Ok(Begun::Json(handling)) => handling.await.map(|part| part.respond(JSON)),
        Ok(Begun::Other(handling)) => handling.await,
        Err(problem) => Err(problem),
    };
    let (known, status) =
        (&shared.pool.layout, result.as_ref().map_or_else(|problem| problem.code.status(), Response::status));
    let names_cluster =
        operation.is_some_and(|operation| operation.method == Method::POST) && is_of_cluster(status);
    // The proxy may have found during this call that its cluster was replaced.
    if let Some(Err(problem)) = pin.filter(|_| names_cluster).map(|pin| pin::refuse_other(pin, known)) {
        result = Err(problem);
    }
    let mut response = result.unwrap_or_else(|problem| {
        shared.metrics.refused(problem.code);
        let mut response = problem.respond();
        if let Some(operation) = operation.filter(|_| problem.code == Code::NoMethod) {
            let allowed = if operation.method == Method::GET { "GET, HEAD" } else { "POST" };
            response.headers_mut().insert(header::ALLOW, HeaderValue::from_static(allowed));
        }
        response
    });
    if names_cluster && let Some(cluster) = known.identity().and_then(|it| origin.cluster_header(it)) {
        response.headers_mut().insert(pin::HEADER, cluster);
    }
    if let Some(echo) = echo {
        response.headers_mut().insert(echo::ANSWER, echo);
    }
    shared.metrics.answered(operation.map_or("other", |operation| operation.path), response.status());
    response
}

/// Whether an answer with this status speaks for the cluster. A caller must not settle on a cluster that rejects it.
fn is_of_cluster(status: StatusCode) -> bool {
    status.is_success()
        || [StatusCode::CONFLICT, StatusCode::GONE, StatusCode::MISDIRECTED_REQUEST].contains(&status)
}

/// Returns the request's handler, and frees what the handler does not need while that memory is still in the CPU's cache.
/// Keeps a body only for a caller whom the nodes accept.
async fn begin(
    shared: &Arc<Shared>,
    operation: Option<&Operation>,
    origin: &Origin,
    serving: Serving,
    pin: Result<Option<ClusterPin>, Problem>,
    request: Request,
) -> Result<Begun, Problem> {
    let (head, body) = request.into_parts();
    let (operation, entry, body) = match target(shared, operation, origin, serving.link.peer, &head).await {
        Ok(Target::Operation(operation, Some(entry))) => {
            let bytes_max = match operation.lane {
                Lane::Lists => body::list_bytes_max(shared.pool.layout.shards()),
                _ => body::BODY_BYTES_MAX,
            };
            (operation, Some(entry), body::receive(body, bytes_max).await?)
        }
        other => {
            Box::pin(body::discard(body)).await;
            match other? {
                Target::File(file) => return Ok(Begun::Other(Box::pin(std::future::ready(Ok(file))))),
                Target::Operation(operation, _) => (operation, None, Bytes::new()),
            }
        }
    };
    let (shared, lane, headers) = (Arc::clone(shared), operation.lane, head.headers);
    let arrival = Arrival { shared, serving, entry, lane, quota: operation.quota, pin, headers };
    match &operation.handle {
        Handle::Page(start) => Ok(Begun::Other(start(arrival))),
        Handle::Json(start) => start(admit(operation, arrival).await?, &body).map(Begun::Json),
        Handle::Call(start) => start(admit(operation, arrival).await?, &body).map(Begun::Other),
    }
}

async fn admit(operation: &Operation, arrival: Arrival) -> Result<Call, Problem> {
    let mut call = operation.check_quota(arrival.admit().await?)?;
    if !operation.keeps_headers {
        call.headers = HeaderMap::new();
    }
    Ok(call)
}

async fn target<'a>(
    shared: &Shared,
    operation: Option<&'a Operation>,
    origin: &Origin,
    peer: Peer,
    head: &Parts,
) -> Result<Target<'a>, Problem> {
    let file = page::file(&head.method, head.uri.path());
    // A batch checks that all its calls are reads.
    let is_for_page = |operation: &Operation| operation.read.is_some() || operation.path == batch::PATH;
    origin.ingress.precheck(&head.headers, file.is_some() || operation.is_some_and(is_for_page))?;
    if origin.ingress.lacks_tls && !operation.is_some_and(|operation| operation.is_public) {
        return Err(Problem::new(Code::BadRequest, "this port requires TLS".hint("use https://"))
            .because("needs_tls"));
    }
    if let Some(file) = file {
        return Ok(Target::File(file));
    }
    let no_path = || {
        Problem::new(
            Code::NoPath,
            "the Palisade HTTP API has no such path".hint("GET /openapi.json lists the paths"),
        )
    };
    let operation = operation.ok_or_else(no_path)?;
    if operation.method != if head.method == Method::HEAD { &Method::GET } else { &head.method } {
        let why = format!("{} does not support this method", operation.path)
            .hint(format!("use {}", operation.method));
        return Err(Problem::new(Code::NoMethod, why));
    }
    if operation.path == health::METRICS
        && let Some(public) =
            Box::pin(health::metrics_for_unchecked(shared, origin, peer, &head.headers)).await
    {
        return Ok(Target::File(public));
    }
    if operation.is_public {
        return Ok(Target::Operation(operation, None));
    }
    let entry = origin.identify(shared, peer, &head.headers, operation.is_for_holders()).await?;
    Ok(Target::Operation(operation, Some(entry)))
}
