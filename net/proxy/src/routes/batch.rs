//! Many calls in one request. Each is admitted, handled and counted like a request of its own.

use std::io::Write;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::http::StatusCode;
use axum::response::Response;
use futures_util::future::join_all;
use schemars::{JsonSchema, SchemaGenerator, json_schema};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use tokio::time::Instant;

use crate::answer::{Answer, JSON, Part, Shape, response};
use crate::call::Call;
use crate::fields::Object;
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::quota::Lane;

const CALLS_MAX: usize = 256;
/// The answers to the reads of one batch, together. The longest answers about single keys fit.
const READ_BYTES_MAX: usize = 32 << 20;

/// Finds an operation by its path.
type Find = fn(&str) -> Option<&'static Operation>;

pub(super) fn operations(find: Find) -> Vec<Operation> {
    let handler = move |call, request| batch(find, call, request);
    vec![Operation::post("/v1/batch", "Send several calls in one request.", handler).lane(Lane::Batches)]
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Batch {
    /// The calls. They run concurrently, and each call can fail independently. A claim in a batch can join the queue,
    /// but returns without waiting.
    #[schemars(length(min = 1, max = CALLS_MAX))]
    calls: Vec<Object<BatchedCall>>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct BatchedCall {
    /// The path of the call, such as `/v1/release`. A batch cannot contain renewals, ties, watches, waits, death
    /// reports or other batches.
    /// Such a call gets `bad_request`, as does `/v1/waits/explain`.
    path: String,
    /// The request body of the call.
    #[schemars(with = "Option<Map<String, Value>>")]
    body: Option<Box<RawValue>>,
}

async fn batch(find: Find, batch: Call, Batch { calls }: Batch) -> Result<Answers, Problem> {
    if !(1..=CALLS_MAX).contains(&calls.len()) {
        return Err(Problem::bad_field(
            "calls",
            format!("a batch must have 1 to {CALLS_MAX} calls, and this batch has {}", calls.len()),
        ));
    }
    // A body of the wrong type is a fault of the batch, as the schema says.
    let has_bad_body = |Object(call): &Object<BatchedCall>| !call.body().starts_with(b"{");
    if let Some(at) = calls.iter().position(has_bad_body) {
        return Err(Problem::bad_field(&format!("calls[{at}].body"), "expected an object"));
    }
    let batch = Running { call: batch, began: Instant::now(), read_bytes: AtomicUsize::new(0) };
    let mut answers = Vec::with_capacity(calls.len());
    for Object(call) in &calls {
        answers.push(batch.answer(find(&call.path), call));
    }
    Ok(Answers(join_all(answers).await))
}

impl BatchedCall {
    fn body(&self) -> &[u8] {
        self.body.as_ref().map_or("{}", |body| body.get()).as_bytes()
    }
}

/// What the calls of a batch share.
struct Running {
    call: Call,
    began: Instant,
    read_bytes: AtomicUsize,
}

impl Running {
    async fn answer(&self, operation: Option<&Operation>, call: &BatchedCall) -> Part {
        let metrics = &self.call.shared.metrics;
        let part = self.handle(operation, call).await.unwrap_or_else(|problem| {
            metrics.refused(problem.code);
            Part::new(problem.code.status(), &problem)
        });
        metrics.answered(operation.map_or("other", |operation| operation.path), part.0);
        part
    }

    async fn handle(&self, operation: Option<&Operation>, call: &BatchedCall) -> Result<Part, Problem> {
        let no_path = || {
            Problem::new(
                Code::NoPath,
                "the Palisade HTTP API has no such path; hint: GET /openapi.json lists the paths",
            )
        };
        let operation = operation.ok_or_else(no_path)?;
        let alone = || {
            Problem::bad_field(
                "path",
                format!("{} cannot be in a batch; hint: send it as a separate request", operation.path),
            )
        };
        let handler = operation.batched.as_ref().ok_or_else(alone)?;
        let part = handler(self.call.admit_part(operation.lane, self.began)?, call.body())?.await?;
        let bytes = part.1.len();
        if operation.read.is_some()
            && self.read_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > READ_BYTES_MAX
        {
            let why = format!(
                "the reads of a batch can return at most {READ_BYTES_MAX} bytes; hint: send this call again"
            );
            return Err(Problem::new(Code::TooLarge, why).because("batch_reads"));
        }
        Ok(part)
    }
}

struct Answers(Vec<Part>);

impl Answer for Answers {
    fn respond(self) -> Response {
        let mut out =
            Vec::with_capacity(self.0.iter().map(|Part(_, body)| body.len() + 24).sum::<usize>() + 16);
        for (at, Part(status, body)) in self.0.iter().enumerate() {
            let lead = if at == 0 { r#"{"answers":["# } else { "," };
            // Writing to a Vec cannot fail.
            let _ = write!(out, r#"{lead}{{"status":{},"body":"#, status.as_str());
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
