//! Many calls in one request. Each is admitted, handled and counted like a request of its own.

use std::borrow::Cow;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::http::StatusCode;
use axum::http::header::ORIGIN;
use axum::response::Response;
use futures_util::future::join_all;
use futures_util::stream::{FuturesOrdered, StreamExt};
use palisade_types::Explain;
use schemars::{JsonSchema, SchemaGenerator, json_schema};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use tokio::time::Instant;

use crate::answer::{Answer, JSON, Part, Shape, response};
use crate::body;
use crate::call::Call;
use crate::fields::Object;
use crate::operation::{Handling, Operation};
use crate::precheck;
use crate::problem::{Code, Problem};
use crate::quota::Lane;

const CALLS_MAX: usize = 256;
/// So many calls share a waker, because their answers mostly arrive together. Above 30 futures, `join_all` gives each
/// future a task of its own.
const CALLS_PER_WAKER: usize = 26;
/// The answers to the reads of one batch, together. The longest answers about single keys fit.
const READ_BYTES_MAX: usize = 32 << 20;

/// Finds an operation by its path.
type Find = fn(&str) -> Option<&'static Operation>;

pub(super) fn operations(find: Find) -> Vec<Operation> {
    let handler = move |call, body| batch(find, call, body);
    let summary = "Send several calls in one request.";
    vec![Operation::post_unparsed::<Batch<'_>, _, _>(PATH, summary, handler).lane(Lane::Batches).may_free()]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Batch<'a> {
    /// The calls. They run concurrently, and each call can fail independently. A claim in a batch can join the queue,
    /// but returns without waiting.
    #[schemars(length(min = 1, max = CALLS_MAX))]
    #[serde(borrow)]
    calls: Vec<Object<BatchedCall<'a>>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct BatchedCall<'a> {
    /// The path of the call, such as `/v1/release`. A batch cannot contain renewals, ties, watches, waits, death
    /// reports or other batches.
    /// Such a call gets `bad_request`, as does `/v1/waits/explain`.
    #[serde(borrow)]
    path: Cow<'a, str>,
    /// The request body of the call.
    #[schemars(with = "Option<Map<String, Value>>")]
    #[serde(borrow)]
    body: Option<&'a RawValue>,
}

pub(crate) const PATH: &str = "/v1/batch";

fn parse(body: &[u8]) -> Result<Vec<Object<BatchedCall<'_>>>, Problem> {
    let Batch { calls } = body::parse(body)?;
    if !(1..=CALLS_MAX).contains(&calls.len()) {
        return Err(Problem::bad_field(
            "calls",
            format!("a batch must have 1 to {CALLS_MAX} calls, and this batch has {}", calls.len()),
        ));
    }
    // A body of the wrong type is a fault of the batch, as the schema says.
    let has_bad_body = |Object(call): &Object<BatchedCall<'_>>| !call.body().starts_with(b"{");
    if let Some(at) = calls.iter().position(has_bad_body) {
        return Err(Problem::bad_field(&format!("calls[{at}].body"), "expected an object"));
    }
    Ok(calls)
}

/// A batch at a node's admin port, which serves only reads. `read` is `None` for any other path.
pub(crate) async fn of_reads(
    body: &[u8],
    read: impl Fn(&str, &[u8]) -> Option<Result<Handling<Part>, Problem>>,
) -> Result<Response, Problem> {
    let (calls, read_bytes) = (parse(body)?, AtomicUsize::new(0));
    let other =
        || Problem::new(Code::NoPath, "a node's admin port serves only reads".hint("use the HTTP API"));
    let started: Option<Vec<_>> = calls.iter().map(|Object(call)| read(&call.path, call.body())).collect();
    let answers = started.ok_or_else(other)?.into_iter().map(|started| async {
        let part = async { counted(started?.await?, &read_bytes) };
        part.await.unwrap_or_else(|problem| Part::new(problem.code.status(), &problem))
    });
    Ok(Answers(join_all(answers).await).respond())
}

/// The answer to a read, unless the batch's reads have returned too much.
fn counted(part: Part, read_bytes: &AtomicUsize) -> Result<Part, Problem> {
    if read_bytes.fetch_add(part.1.len(), Ordering::Relaxed) + part.1.len() > READ_BYTES_MAX {
        let why = format!("the reads of a batch can return at most {READ_BYTES_MAX} bytes")
            .hint("send this call again");
        return Err(Problem::new(Code::TooLarge, why).because("batch_reads"));
    }
    Ok(part)
}

async fn batch(find: Find, batch: Call, body: Vec<u8>) -> Result<Answers, Problem> {
    let calls = parse(&body)?;
    let is_read =
        |Object(call): &Object<BatchedCall<'_>>| find(&call.path).is_some_and(|it| it.read.is_some());
    if batch.headers.contains_key(ORIGIN) && !calls.iter().all(is_read) {
        return Err(precheck::not_for_pages());
    }
    let batch = Running { call: batch, began: Instant::now(), read_bytes: AtomicUsize::new(0) };
    let mut groups = FuturesOrdered::new();
    for group in calls.chunks(CALLS_PER_WAKER) {
        groups.push_back(join_all(group.iter().map(|Object(call)| batch.answer(find(&call.path), call))));
    }
    Ok(Answers(groups.concat().await))
}

impl BatchedCall<'_> {
    fn body(&self) -> &[u8] {
        self.body.map_or("{}", RawValue::get).as_bytes()
    }
}

/// What the calls of a batch share.
struct Running {
    call: Call,
    began: Instant,
    read_bytes: AtomicUsize,
}

impl Running {
    async fn answer(&self, operation: Option<&Operation>, call: &BatchedCall<'_>) -> Part {
        let metrics = &self.call.shared.metrics;
        let part = self.handle(operation, call).await.unwrap_or_else(|problem| {
            metrics.refused(problem.code);
            Part::new(problem.code.status(), &problem)
        });
        metrics.answered(operation.map_or("other", |operation| operation.path), part.0);
        part
    }

    async fn handle(&self, operation: Option<&Operation>, call: &BatchedCall<'_>) -> Result<Part, Problem> {
        let no_path = || {
            Problem::new(
                Code::NoPath,
                "the Palisade HTTP API has no such path".hint("GET /openapi.json lists the paths"),
            )
        };
        let operation = operation.ok_or_else(no_path)?;
        let alone = || {
            Problem::bad_field(
                "path",
                format!("{} cannot be in a batch", operation.path).hint("send it as a separate request"),
            )
        };
        let handler = operation.batched().ok_or_else(alone)?;
        let admitted = operation.check_quota(self.call.admit_part(operation.lane, self.began)?)?;
        let part = handler(admitted, call.body())?.await?;
        if operation.read.is_some() { counted(part, &self.read_bytes) } else { Ok(part) }
    }
}

struct Answers(Vec<Part>);

impl Answer for Answers {
    fn respond(self) -> Response {
        let mut out =
            Vec::with_capacity(self.0.iter().map(|Part(_, body)| body.len() + 24).sum::<usize>() + 16);
        for (at, Part(status, body)) in self.0.iter().enumerate() {
            let lead = if at == 0 { r#"{"answers":["# } else { "," };
            for text in [lead, r#"{"status":"#, status.as_str(), r#","body":"#] {
                out.extend_from_slice(text.as_bytes());
            }
            out.extend_from_slice(body);
            out.push(b'}');
        }
        out.extend_from_slice(b"]}\n");
        response(StatusCode::OK, JSON, out)
    }

    fn shapes(_: &mut SchemaGenerator) -> Vec<Shape> {
        let answer = json_schema!({
            "type": "object",
            "properties": {
                "status": {"type": "integer", "description": "The HTTP status of the call."},
                "body": {"type": "object", "description": "The response body of the call."},
            },
            "required": ["status", "body"],
        });
        let schema = json_schema!({
            "type": "object",
            "properties": {"answers": {"type": "array", "items": answer, "description": "One for each call."}},
            "required": ["answers"],
        });
        let description =
            "The status and body of each call, in request order. They are the same as for separate requests.";
        vec![Shape { status: StatusCode::OK, media_type: JSON, description, schema }]
    }
}
