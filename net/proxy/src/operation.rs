//! A row of the table of routes: a handler, and what its types say about it.

use std::pin::Pin;

use axum::http::Method;
use axum::response::Response;
use bytes::Bytes;
use futures_util::TryFutureExt;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::de::DeserializeOwned;

use crate::answer::{Answer, Part, Shape};
use crate::call::{Arrival, Call};
use crate::problem::{Code, Problem};
use crate::quota::Lane;
use crate::reader::Reader;
use crate::{body, echo, pin};

pub(crate) type Handling<T = Response> = Pin<Box<dyn Future<Output = Result<T, Problem>> + Send>>;
/// Parses the body of an admitted call, and starts the handler.
type Start<T> = dyn Fn(Call, &[u8]) -> Result<Handling<T>, Problem> + Send + Sync;
type Shapes = fn(&mut SchemaGenerator) -> Vec<Shape>;
type Read = dyn Fn(Reader, Bytes) -> Handling + Send + Sync;

pub(crate) enum Handle {
    /// A call of the API, which is admitted first.
    Call(Box<Start<Response>>),
    /// A page, which admits its caller itself if it needs to.
    Page(Box<dyn Fn(Arrival) -> Handling + Send + Sync>),
}

pub(crate) struct Operation {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) lane: Lane,
    /// It needs no token, and works without TLS.
    pub(crate) is_public: bool,
    /// Its handler gets the headers of the request.
    pub(crate) keeps_headers: bool,
    /// Its problems, beside those that every operation has.
    pub(crate) refusals: Vec<Code>,
    /// The names, patterns and meanings of its optional headers.
    pub(crate) headers: Vec<[&'static str; 3]>,
    pub(crate) request: Option<RequestBody>,
    pub(crate) shapes: Shapes,
    pub(crate) handle: Handle,
    /// Of one that only reads: the same for any reader.
    pub(crate) read: Option<Box<Read>>,
    /// Of one that can be in a batch: the same for a call that is admitted already.
    pub(crate) batched: Option<Box<Start<Part>>>,
}

pub(crate) struct RequestBody {
    pub(crate) schema: fn(&mut SchemaGenerator) -> Schema,
    pub(crate) is_required: bool,
}

impl Operation {
    /// A call of the API.
    pub(crate) fn post<R, A, F>(
        path: &'static str,
        summary: &'static str,
        handler: impl Fn(Call, R) -> F + Copy + Send + Sync + 'static,
    ) -> Operation
    where
        R: DeserializeOwned + JsonSchema + Send + 'static,
        A: Answer + 'static,
        F: Future<Output = Result<A, Problem>> + Send + 'static,
    {
        let start: Box<Start<Response>> = Box::new(move |call, body| {
            let request = body::parse(body)?;
            Ok(Box::pin(handler(call, request).map_ok(A::respond)))
        });
        let batched = A::PART.map(|part| -> Box<Start<Part>> {
            Box::new(move |call, body| {
                let request = body::parse(body)?;
                Ok(Box::pin(handler(call, request).map_ok(part)))
            })
        });
        let is_required = body::parse::<R>(b"").is_err();
        let request = Some(RequestBody { schema: SchemaGenerator::subschema_for::<R>, is_required });
        Operation { request, batched, ..Operation::admitting(path, summary, A::shapes, start) }
    }

    /// A call of the API whose handler parses the body itself, because `R` borrows from the body.
    pub(crate) fn post_unparsed<R: JsonSchema, A: Answer + 'static, F>(
        path: &'static str,
        summary: &'static str,
        handler: impl Fn(Call, Vec<u8>) -> F + Send + Sync + 'static,
    ) -> Operation
    where
        F: Future<Output = Result<A, Problem>> + Send + 'static,
    {
        let start: Box<Start<Response>> =
            Box::new(move |call, body| Ok(Box::pin(handler(call, body.to_vec()).map_ok(A::respond))));
        let request = Some(RequestBody { schema: SchemaGenerator::subschema_for::<R>, is_required: true });
        Operation { request, ..Operation::admitting(path, summary, A::shapes, start) }
    }

    /// The part of [`Operation::post`] that is not generic, and so is compiled once instead of for each route.
    fn admitting(
        path: &'static str,
        summary: &'static str,
        shapes: Shapes,
        start: Box<Start<Response>>,
    ) -> Operation {
        Operation {
            method: Method::POST,
            lane: Lane::Ordinary,
            refusals: vec![Code::ClusterReset, Code::OtherCluster, Code::NotYet],
            headers: vec![echo::DESCRIPTION, pin::DESCRIPTION],
            ..Operation::new(path, summary, shapes, Handle::Call(start))
        }
    }

    /// A call that only reads. The live page may make it.
    pub(crate) fn read<R, A, F>(
        path: &'static str,
        summary: &'static str,
        handler: fn(Reader, R) -> F,
    ) -> Operation
    where
        R: DeserializeOwned + JsonSchema + Send + 'static,
        A: Answer + 'static,
        F: Future<Output = Result<A, Problem>> + Send + 'static,
    {
        let read = move |reader, body: Bytes| -> Handling {
            Box::pin(async move { handler(reader, body::parse(&body)?).await.map(A::respond) })
        };
        let post =
            Operation::post(path, summary, move |call, request| handler(Reader::Cluster(call), request));
        Operation { read: Some(Box::new(read)), ..post }.refuses(&[Code::OtherShard])
    }

    /// A page about the proxy itself.
    pub(crate) fn get<A, F>(
        path: &'static str,
        summary: &'static str,
        handler: impl Fn(Arrival) -> F + Copy + Send + Sync + 'static,
    ) -> Operation
    where
        A: Answer + 'static,
        F: Future<Output = Result<A, Problem>> + Send + 'static,
    {
        let handle =
            move |arrival| -> Handling { Box::pin(async move { handler(arrival).await.map(A::respond) }) };
        Operation::new(path, summary, A::shapes, Handle::Page(Box::new(handle)))
    }

    fn new(path: &'static str, summary: &'static str, shapes: Shapes, handle: Handle) -> Operation {
        Operation {
            method: Method::GET,
            path,
            summary,
            lane: Lane::Probes,
            is_public: false,
            keeps_headers: true,
            refusals: Vec::new(),
            headers: Vec::new(),
            request: None,
            read: None,
            batched: None,
            shapes,
            handle,
        }
    }

    pub(crate) fn lane(self, lane: Lane) -> Operation {
        Operation { lane, ..self }
    }

    /// Keeps it out of batches, because it must not wait for other calls, or they for it.
    pub(crate) fn alone(self) -> Operation {
        Operation { batched: None, ..self }
    }

    /// Frees the headers before the handler waits for the cluster.
    pub(crate) fn ignores_headers(self) -> Operation {
        Operation { keeps_headers: false, ..self }
    }

    pub(crate) fn public(self) -> Operation {
        Operation { is_public: true, ..self }
    }

    /// For a request that has no required field, and yet needs one of them.
    pub(crate) fn needs_body(self) -> Operation {
        Operation {
            request: self.request.map(|request| RequestBody { is_required: true, ..request }),
            ..self
        }
    }

    pub(crate) fn refuses(mut self, codes: &[Code]) -> Operation {
        self.refusals.extend(codes);
        self
    }

    pub(crate) fn header(
        mut self,
        name: &'static str,
        pattern: &'static str,
        meaning: &'static str,
    ) -> Operation {
        self.headers.push([name, pattern, meaning]);
        self
    }
}
