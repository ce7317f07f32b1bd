//! All operations, with one module for each family.

pub(crate) mod batch;
mod claims;
mod cluster;
mod findings;
mod health;
mod overview;
mod reads;
mod sessions;
mod slots;
mod tickets;
pub(crate) mod tie;
mod waits;
mod writes;

use std::sync::LazyLock;

use axum::http::StatusCode;
use axum::response::Response;
use schemars::{SchemaGenerator, json_schema};

use crate::answer::{Answer, JSON, Shape, response};
use crate::openapi;
use crate::operation::Operation;

static BY_PATH: batch::ByPath =
    LazyLock::new(|| table().into_iter().map(|operation| (operation.path, operation)).collect());

pub(crate) fn table() -> Vec<Operation> {
    let document = Operation::get("/openapi.json", "This document.", |_| async { Ok(Document) });
    let families = [
        sessions::operations(),
        tie::operations(),
        claims::operations(),
        waits::operations(),
        slots::operations(),
        writes::operations(),
        reads::operations(),
        overview::operations(),
        cluster::operations(),
        findings::operations(),
        batch::operations(&BY_PATH),
        crate::watch::operations(),
        health::operations(),
    ];
    families.into_iter().flatten().chain([document.public()]).collect()
}

struct Document;

impl Answer for Document {
    fn respond(self) -> Response {
        static TEXT: LazyLock<String> = LazyLock::new(|| format!("{:#}\n", openapi::document(&table())));
        response(StatusCode::OK, JSON, TEXT.as_str())
    }

    fn shapes(_: &mut SchemaGenerator) -> Vec<Shape> {
        let schema = json_schema!({"type": "object"});
        vec![Shape { status: StatusCode::OK, media_type: JSON, description: "OpenAPI 3.1.", schema }]
    }
}
