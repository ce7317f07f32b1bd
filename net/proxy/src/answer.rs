//! What handlers return. Each kind can become a response, and say what such responses look like.

use axum::body::Body;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::Response;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Serialize;

pub(crate) const JSON: &str = "application/json";
const EVENTS: &str = "text/event-stream";

/// One form of a successful response.
pub(crate) struct Shape {
    pub(crate) status: StatusCode,
    pub(crate) media_type: &'static str,
    pub(crate) description: &'static str,
    pub(crate) schema: Schema,
}

impl Shape {
    pub(crate) fn json<T: JsonSchema>(
        status: StatusCode,
        description: &'static str,
        generator: &mut SchemaGenerator,
    ) -> Shape {
        Shape { status, media_type: JSON, description, schema: generator.subschema_for::<T>() }
    }

    pub(crate) fn text(status: StatusCode, media_type: &'static str, description: &'static str) -> Shape {
        Shape { status, media_type, description, schema: json_schema!({"type": "string"}) }
    }
}

/// The status and the JSON of an answer within a batch.
pub(crate) struct Part(pub(crate) StatusCode, pub(crate) Vec<u8>);

impl Part {
    pub(crate) fn new(status: StatusCode, what: &impl Serialize) -> Part {
        let mut body = Vec::with_capacity(256);
        serde_json::to_writer(&mut body, what).expect("answers have only strings as keys");
        Part(status, body)
    }

    /// The response to a request that is not in a batch. The body ends with a line break, for terminals.
    pub(crate) fn respond(self, media_type: &'static str) -> Response {
        let Part(status, mut body) = self;
        body.push(b'\n');
        response(status, media_type, body)
    }
}

pub(crate) trait Answer: Sized {
    /// How it becomes a part of a batch's answer, if it can.
    const PART: Option<fn(Self) -> Part> = None;

    fn respond(self) -> Response;

    fn shapes(generator: &mut SchemaGenerator) -> Vec<Shape>;
}

pub(crate) fn response(status: StatusCode, media_type: &'static str, body: impl Into<Body>) -> Response {
    let mut response = Response::new(body.into());
    *response.status_mut() = status;
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}

pub(crate) fn json(status: StatusCode, media_type: &'static str, what: &impl Serialize) -> Response {
    Part::new(status, what).respond(media_type)
}

/// Status 200 with an object.
pub(crate) struct Json<T>(pub(crate) T);

impl<T: Serialize> Json<T> {
    pub(crate) fn part(self) -> Part {
        Part::new(StatusCode::OK, &self.0)
    }
}

impl<T: Serialize + JsonSchema> Answer for Json<T> {
    const PART: Option<fn(Self) -> Part> = Some(Json::part);

    fn respond(self) -> Response {
        json(StatusCode::OK, JSON, &self.0)
    }

    fn shapes(generator: &mut SchemaGenerator) -> Vec<Shape> {
        vec![Shape::json::<T>(StatusCode::OK, "The request succeeded.", generator)]
    }
}

/// An empty object.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Empty {}

/// Status 200 with server-sent events.
pub(crate) struct Events(pub(crate) Body);

impl Answer for Events {
    fn respond(self) -> Response {
        let mut response = response(StatusCode::OK, EVENTS, self.0);
        response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        // By default nginx keeps events back until its buffer is full.
        response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
        response
    }

    fn shapes(_: &mut SchemaGenerator) -> Vec<Shape> {
        vec![Shape::text(StatusCode::OK, EVENTS, "A stream of server-sent events, which stays open.")]
    }
}
