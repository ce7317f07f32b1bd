//! All operations, with one module for each family.

mod acts;
pub(crate) mod batch;
mod claim;
mod claimed;
mod claims;
mod cluster;
mod deadlocks;
mod deaths;
mod force;
mod found;
mod guarded;
pub(crate) mod health;
mod hints;
mod history;
mod jobs;
mod locks;
#[cfg(test)]
mod manual;
mod overview;
mod reservations;
mod search;
mod session_reads;
mod sessions;
mod shares;
mod slots;
mod tickets;
pub(crate) mod tie;
mod usage;
mod values;
mod waits;
mod writes;

use std::sync::LazyLock;

use axum::http::StatusCode;
use axum::response::Response;
use schemars::{SchemaGenerator, json_schema};

use crate::answer::{Answer, JSON, Shape, response};
use crate::openapi;
use crate::operation::Operation;

static TABLE: LazyLock<Vec<Operation>> = LazyLock::new(table);

/// The operation that has this path.
pub(crate) fn find(path: &str) -> Option<&'static Operation> {
    // Most paths differ in length, and those of locks come early, so this is faster than hashing.
    TABLE.iter().find(|operation| operation.path == path)
}

fn table() -> Vec<Operation> {
    let document = Operation::get("/openapi.json", "Get this OpenAPI document.", |_| async { Ok(Document) });
    let families = [
        sessions::operations(),
        tie::operations(),
        claims::operations(),
        waits::operations(),
        shares::operations(),
        slots::operations(),
        writes::operations(),
        guarded::operations(),
        force::operations(),
        reservations::operations(),
        deaths::operations(),
        locks::operations(),
        values::operations(),
        jobs::operations(),
        session_reads::operations(),
        history::operations(),
        search::operations(),
        overview::operations(),
        cluster::operations(),
        acts::operations(),
        deadlocks::operations(),
        usage::operations(),
        batch::operations(find),
        crate::watch::operations(),
        health::operations(),
    ];
    families.into_iter().flatten().chain([document.public()]).collect()
}

struct Document;

impl Answer for Document {
    fn respond(self) -> Response {
        static TEXT: LazyLock<String> = LazyLock::new(|| format!("{:#}\n", openapi::document(&TABLE)));
        response(StatusCode::OK, JSON, TEXT.as_str())
    }

    fn shapes(_: &mut SchemaGenerator) -> Vec<Shape> {
        let schema = json_schema!({"type": "object"});
        vec![Shape {
            status: StatusCode::OK,
            media_type: JSON,
            description: "An OpenAPI 3.1 document.",
            schema,
        }]
    }
}
