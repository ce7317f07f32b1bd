//! The live page (docs/operate/monitoring.md): its files, and for a node's administration port the reads that it makes.

use std::sync::Arc;

use axum::extract::Request;
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::response::Response;
use palisade_types::{Diagnostic, Explain, Refusal, Reply, ShardId};
use palisade_wire::Query;

use crate::answer::{JSON, response};
use crate::precheck::Ingress;
use crate::problem::{Code, Problem};
pub use crate::reader::Host;
use crate::reader::{Answering, Origin, Reader};
use crate::routes::batch;
use crate::{body, routes};

const SCRIPT: &str = "text/javascript; charset=utf-8";

const FILES: &[(&str, &str, &str)] = &[
    ("/", "text/html; charset=utf-8", include_str!("../page/index.html")),
    ("/page/icon.svg", "image/svg+xml", include_str!("../page/icon.svg")),
    ("/page/style.css", "text/css; charset=utf-8", include_str!("../page/style.css")),
    ("/page/acts.js", SCRIPT, include_str!("../page/acts.js")),
    ("/page/api.js", SCRIPT, include_str!("../page/api.js")),
    ("/page/charts.js", SCRIPT, include_str!("../page/charts.js")),
    ("/page/cluster.js", SCRIPT, include_str!("../page/cluster.js")),
    ("/page/dom.js", SCRIPT, include_str!("../page/dom.js")),
    ("/page/history.js", SCRIPT, include_str!("../page/history.js")),
    ("/page/home.js", SCRIPT, include_str!("../page/home.js")),
    ("/page/key.js", SCRIPT, include_str!("../page/key.js")),
    ("/page/jobs.js", SCRIPT, include_str!("../page/jobs.js")),
    ("/page/lists.js", SCRIPT, include_str!("../page/lists.js")),
    ("/page/main.js", SCRIPT, include_str!("../page/main.js")),
    ("/page/pages.js", SCRIPT, include_str!("../page/pages.js")),
    ("/page/parts.js", SCRIPT, include_str!("../page/parts.js")),
    ("/page/pool.js", SCRIPT, include_str!("../page/pool.js")),
    ("/page/search.js", SCRIPT, include_str!("../page/search.js")),
    ("/page/session.js", SCRIPT, include_str!("../page/session.js")),
    ("/page/usage.js", SCRIPT, include_str!("../page/usage.js")),
    ("/page/waits.js", SCRIPT, include_str!("../page/waits.js")),
];

/// Nothing but the page's own files, and no way for a script to turn text into markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; \
    base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

/// The file that a request asks for. The files hold no data, so they need no credentials.
pub(crate) fn file(method: &Method, path: &str) -> Option<Response> {
    let is_get = matches!(*method, Method::GET | Method::HEAD);
    let &(_, media_type, text) = FILES.iter().find(|(name, ..)| is_get && *name == path)?;
    let mut response = response(StatusCode::OK, media_type, text);
    let headers = [
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-cache"),
    ];
    response.headers_mut().extend(headers.map(|(name, value)| (name, HeaderValue::from_static(value))));
    Some(response)
}

fn no_values() -> Refusal {
    let why = "this admin port does not show values or notes (`admin_port_values = false`)";
    Refusal::not_allowed(why.hint("read them through the HTTP API"))
}

/// Its answer cannot leave the value out.
const LEADER: &str = "/v1/elections/leader";

/// What a caller of a node's administration port may read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Access {
    /// All that its rights allow.
    All,
    /// The same, without values and notes.
    NoValues,
    /// It is not let in, for this reason.
    Unauthenticated(Diagnostic),
}

/// Answers a request to a node's administration port, if it is for a file of the page, a read of the API or a batch
/// of reads. `ask` gives the answer of one of the node's shards to the caller, from what it has applied.
pub async fn answer<F>(
    access: Access,
    request: Request,
    host: Host,
    ask: impl Fn(ShardId, Query) -> F + Send + Sync + 'static,
) -> Option<Response>
where
    F: Future<Output = Result<Reply, Diagnostic>> + Send + 'static,
{
    let (head, body) = request.into_parts();
    if head.method != Method::POST {
        return file(&head.method, head.uri.path());
    }
    let (path, hides_values) = (head.uri.path(), access == Access::NoValues);
    if path != batch::PATH {
        routes::find(path)?.read.as_ref()?;
    }
    let allowed = match access {
        Access::Unauthenticated(why) => Err(Problem::new(Code::Unauthenticated, why)),
        Access::All | Access::NoValues => Ok(()),
    };
    // The node judges tokens and TLS.
    let ingress = Ingress { is_private: false, lacks_tls: false, checks_host: false };
    if let Err(problem) = ingress.precheck(&head.headers, true).and(allowed) {
        body::discard(body).await;
        return Some(problem.respond());
    }
    let ask = Arc::new(move |shard, query| -> Answering {
        let asked = ask(shard, query);
        Box::pin(
            async move { asked.await.map(|reply| if hides_values { without_values(reply) } else { reply }) },
        )
    });
    let read = |path: &str, body: &[u8]| match routes::find(path)?.read.as_ref()? {
        _ if hides_values && path == LEADER => Some(Err(no_values().into())),
        read => Some(read(Reader::new(Origin::Node(host.clone(), ask.clone())), body)),
    };
    let answered = async {
        let body = body::receive(body, body::BODY_BYTES_MAX).await?;
        match read(path, &body) {
            Some(started) => Ok(started?.await?.respond(JSON)),
            None => batch::of_reads(&body, read).await,
        }
    };
    Some(answered.await.unwrap_or_else(|problem: Problem| problem.respond()))
}

fn without_values(reply: Reply) -> Reply {
    match reply {
        Reply::Described { read, mut description } => {
            description.value = None;
            Reply::Described { read, description }
        }
        Reply::Value { .. } | Reply::Values { .. } | Reply::Note { .. } | Reply::Notes { .. } => {
            Reply::Refused(no_values())
        }
        other => other,
    }
}
