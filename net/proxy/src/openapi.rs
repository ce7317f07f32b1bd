//! The OpenAPI document of a table of operations.

use std::collections::BTreeMap;

use schemars::SchemaGenerator;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};

use crate::answer::JSON;
use crate::operation::Operation;
use crate::problem::{self, Code, Problem};

/// What any request may be answered with.
const OF_ALL: &[Code] = &[
    Code::BadRequest,
    Code::ForeignOrigin,
    Code::TooSlow,
    Code::TooLarge,
    Code::TooManyRequests,
    Code::HeadTooLarge,
];
/// The same of one that has a caller.
const OF_CALLERS: &[Code] = &[Code::Unauthenticated, Code::NotAllowed, Code::Unavailable];

const ABOUT: &str = "The HTTP API of Palisade: locks with fencing tokens, elections, keys, notes, jobs and watches.\n\n\
    A *session* owns locks and ephemeral keys, and ends unless you renew it within its TTL. A *claim* is a request \
    for a lock, a leadership or a job run. A successful claim is a *grant*. A *ticket* is the number that you give to \
    each claim or write in a session: 1, 2, 3 and so on.\n\n\
    You can retry any request, on any proxy. To retry a request that opens a session, you must supply its `secret`. \
    A request with an unknown field is rejected. Later releases may add fields to responses. In requests and \
    responses, `null` is the same as an absent field.\n\n\
    For examples, see the HTTP API page of the manual (docs/reference/http.md).";

pub(crate) fn document(table: &[Operation]) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|s| s.definitions_path = "/components/schemas".into());
    let mut generator = settings.into_generator();
    let path = |operation: &Operation| {
        let method = operation.method.as_str().to_ascii_lowercase();
        (operation.path.to_owned(), json!({method: describe(operation, &mut generator)}))
    };
    let paths: Map<_, _> = table.iter().map(path).collect();
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Palisade", "version": env!("CARGO_PKG_VERSION"), "description": ABOUT},
        "paths": paths,
        // The cluster decides whether it admits callers without a token.
        "security": [{"token": []}, {}],
        "components": {
            "schemas": generator.take_definitions(true),
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    })
}

fn describe(operation: &Operation, generator: &mut SchemaGenerator) -> Value {
    let id = operation.path.trim_start_matches("/v1").trim_start_matches('/').replace(['/', '-', '.'], "_");
    let mut described = json!({"operationId": id, "summary": operation.summary, "responses": responses(operation, generator)});
    if let Some(request) = &operation.request {
        let content = json!({JSON: {"schema": (request.schema)(generator)}});
        described["requestBody"] = json!({"required": request.is_required, "content": content});
    }
    if !operation.headers.is_empty() {
        let header = |[name, pattern, meaning]: &[_; 3]| {
            let schema = json!({"type": "string", "pattern": pattern});
            json!({"name": name, "in": "header", "description": meaning, "schema": schema})
        };
        described["parameters"] = operation.headers.iter().map(header).collect();
    }
    if operation.is_public {
        described["security"] = json!([]);
    }
    described
}

fn responses(operation: &Operation, generator: &mut SchemaGenerator) -> Value {
    let mut all = json!({});
    for shape in (operation.shapes)(generator) {
        let content = json!({shape.media_type: {"schema": shape.schema}});
        all[shape.status.as_str()] = json!({"description": shape.description, "content": content});
    }
    let mut by_status = BTreeMap::<_, Vec<_>>::new();
    let of_callers = if operation.is_public { &[] } else { OF_CALLERS };
    for code in [OF_ALL, of_callers, &operation.refusals].concat() {
        by_status.entry(code.status()).or_default().push(format!("`{}`: {}.", code.word(), code.title()));
    }
    for (status, meanings) in by_status {
        let content = json!({problem::MEDIA_TYPE: {"schema": generator.subschema_for::<Problem>()}});
        all[status.as_str()] = json!({"description": meanings.join(" "), "content": content});
    }
    all
}
