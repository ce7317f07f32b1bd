//! A row of the table of routes: a handler, and what its types say about it.

use std::pin::Pin;
use std::sync::Arc;

use axum::http::Method;
use axum::response::Response;
use futures_util::TryFutureExt;
use palisade_types::usage::Quota;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::answer::{Answer, Json, Part, Shape};
use crate::call::{Arrival, Call};
use crate::problem::{Code, Problem};
use crate::quota::Lane;
use crate::reader::{Origin, Reader};
use crate::{body, echo, pin};

pub(crate) type Handling<T = Response> = Pin<Box<dyn Future<Output = Result<T, Problem>> + Send>>;
/// Parses the body of an admitted call, and starts the handler.
type Start<C, T> = Arc<dyn Fn(C, &[u8]) -> Result<Handling<T>, Problem> + Send + Sync>;
type Shapes = fn(&mut SchemaGenerator) -> Vec<Shape>;

pub(crate) enum Handle {
    /// A call of the API whose answer is a JSON object. The same handler serves a request and a call in a batch.
    Json(Start<Call, Part>),
    /// Any other call of the API. Like the former, it is admitted first.
    Call(Start<Call, Response>),
    /// A page, which admits its caller itself if it needs to.
    Page(Box<dyn Fn(Arrival) -> Handling + Send + Sync>),
}

fn start<C, R, A, F, T>(
    handler: impl Fn(C, R) -> Result<F, Problem> + Send + Sync + 'static,
    finish: fn(A) -> T,
) -> Start<C, T>
where
    R: DeserializeOwned,
    F: Future<Output = Result<A, Problem>> + Send + 'static,
    A: 'static,
    T: 'static,
{
    Arc::new(move |caller, body| Ok(Box::pin(handler(caller, body::parse(body)?)?.map_ok(finish))))
}

pub(crate) struct Operation {
    pub(crate) method: Method,
    pub(crate) path: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) lane: Lane,
    /// The quota of the access policy that it counts toward while it is in progress.
    pub(crate) quota: Option<Quota>,
    /// Only its body says whether it releases or deletes something, so its handler checks [`Call::charge`].
    may_free: bool,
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
    pub(crate) read: Option<Start<Reader, Part>>,
    /// It must not be in a batch.
    is_alone: bool,
}

pub(crate) struct RequestBody {
    pub(crate) schema: fn(&mut SchemaGenerator) -> Schema,
    pub(crate) is_required: bool,
}

impl RequestBody {
    fn of<R: DeserializeOwned + JsonSchema>() -> Option<RequestBody> {
        let is_required = body::parse::<R>(b"").is_err();
        Some(RequestBody { schema: SchemaGenerator::subschema_for::<R>, is_required })
    }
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
        Operation::checked(path, summary, move |call, request| Ok(handler(call, request)))
    }

    /// A call of the API whose handler checks the request first, so that its future need not hold the request.
    pub(crate) fn checked<R, A, F>(
        path: &'static str,
        summary: &'static str,
        handler: impl Fn(Call, R) -> Result<F, Problem> + Send + Sync + 'static,
    ) -> Operation
    where
        R: DeserializeOwned + JsonSchema,
        A: Answer + 'static,
        F: Future<Output = Result<A, Problem>> + Send + 'static,
    {
        let handle = match A::PART {
            Some(part) => Handle::Json(start(handler, part)),
            None => Handle::Call(start(handler, A::respond)),
        };
        Operation {
            request: RequestBody::of::<R>(),
            ..Operation::admitting(path, summary, A::shapes, handle)
        }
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
        let start: Start<Call, Response> =
            Arc::new(move |call, body| Ok(Box::pin(handler(call, body.to_vec()).map_ok(A::respond))));
        let request = Some(RequestBody { schema: SchemaGenerator::subschema_for::<R>, is_required: true });
        Operation { request, ..Operation::admitting(path, summary, A::shapes, Handle::Call(start)) }
    }

    /// The part of [`Operation::post`] that is not generic, and so is compiled once instead of for each route.
    fn admitting(path: &'static str, summary: &'static str, shapes: Shapes, handle: Handle) -> Operation {
        Operation {
            method: Method::POST,
            lane: Lane::Ordinary,
            quota: Some(Quota::Connections),
            refusals: vec![Code::ClusterReset, Code::OtherCluster, Code::NotYet],
            headers: vec![echo::DESCRIPTION, pin::DESCRIPTION],
            ..Operation::new(path, summary, shapes, handle)
        }
    }

    /// A call that only reads. The live page may make it.
    pub(crate) fn read<R, T, F>(
        path: &'static str,
        summary: &'static str,
        handler: fn(Reader, R) -> F,
    ) -> Operation
    where
        R: DeserializeOwned + JsonSchema + 'static,
        T: Serialize + JsonSchema + 'static,
        F: Future<Output = Result<Json<T>, Problem>> + Send + 'static,
    {
        let read = start(move |reader, request| Ok(handler(reader, request)), Json::part);
        Operation {
            request: RequestBody::of::<R>(),
            ..Operation::reading(path, summary, Json::<T>::shapes, read)
        }
    }

    fn reading(
        path: &'static str,
        summary: &'static str,
        shapes: Shapes,
        read: Start<Reader, Part>,
    ) -> Operation {
        let start = Arc::clone(&read);
        let handle =
            Handle::Json(Arc::new(move |call, body| start(Reader::new(Origin::Cluster(call)), body)));
        Operation { read: Some(read), ..Operation::admitting(path, summary, shapes, handle) }
            .refuses(&[Code::OtherShard])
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
            quota: None,
            may_free: false,
            is_public: false,
            keeps_headers: true,
            refusals: Vec::new(),
            headers: Vec::new(),
            request: None,
            read: None,
            is_alone: false,
            shapes,
            handle,
        }
    }

    /// Counts it apart from ordinary requests, and toward no quota of the access policy.
    pub(crate) fn lane(self, lane: Lane) -> Operation {
        Operation { lane, quota: None, ..self }
    }

    pub(crate) fn quota(self, quota: Option<Quota>) -> Operation {
        Operation { quota, ..self }
    }

    pub(crate) fn may_free(self) -> Operation {
        Operation { may_free: true, quota: Some(Quota::Connections), ..self }
    }

    /// Whether it can renew or end something that a session has.
    pub(crate) fn is_for_holders(&self) -> bool {
        self.may_free || matches!(self.lane, Lane::Renewals | Lane::Lists | Lane::Endings)
    }

    /// Refuses a call whose name is over the quota, unless that is left to the handler.
    pub(crate) fn check_quota(&self, call: Call) -> Result<Call, Problem> {
        if self.quota.is_some() && !self.may_free {
            call.charge.check()?;
        }
        Ok(call)
    }

    /// Keeps it out of batches, because it must not wait for other calls, or they for it.
    pub(crate) fn alone(self) -> Operation {
        Operation { is_alone: true, ..self }
    }

    /// Its handler, if it can be in a batch.
    pub(crate) fn batched(&self) -> Option<&Start<Call, Part>> {
        match &self.handle {
            Handle::Json(start) if !self.is_alone => Some(start),
            _ => None,
        }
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
