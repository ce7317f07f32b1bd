//! What the gate itself answers, in plain words and as JSON, so that people and programs know what to do next.

use std::time::Duration;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use palisade_fence::{ClusterIdentity, Epoch, Fence, Key, Refused, Unverified};
use palisade_types::Explain;
use serde_json::{Value, json};

use crate::config::Config;

/// The header of a request that shows its fence, as `key@epoch/barrier`. Forwarded to the resource.
pub const FENCE_HEADER: &str = "palisade-fence";

/// The header that names the cluster of the fence. It makes a read a takeover.
pub const CLUSTER_HEADER: &str = "palisade-cluster";

/// The header of a request that shows what the cluster has signed its fence with. A gate that verifies it does not forward it:
/// whoever has it can show it.
pub const SIGNATURE_HEADER: &str = "palisade-signature";

fn answer(status: StatusCode, error: &str, message: impl Explain, more: Value) -> Response {
    let mut body = json!({ "error": error, "message": message.explain().to_string() });
    if let (Some(body), Value::Object(more)) = (body.as_object_mut(), more) {
        body.extend(more);
    }
    let json = HeaderValue::from_static("application/json");
    (status, [(header::CONTENT_TYPE, json)], format!("{body}\n")).into_response()
}

fn again(mut response: Response, after: Duration) -> Response {
    let seconds = after.as_secs_f64().ceil().max(1.0);
    if let Ok(value) = HeaderValue::from_str(&format!("{seconds:.0}")) {
        response.headers_mut().insert(header::RETRY_AFTER, value);
    }
    response
}

/// 502: the resource sends a write to an address where no gate checks its fence.
pub(crate) fn redirected(status: StatusCode) -> Response {
    let message = format!(
        "the upstream redirected the write ({status}) to an address outside this gate, where the \
         fence cannot be checked"
    )
    .hint("correct the request path or --upstream");
    answer(StatusCode::BAD_GATEWAY, "redirected", message, json!({ "status": status.as_u16() }))
}

/// 428: the request changes something and shows no fence.
pub(crate) fn no_fence() -> Response {
    let message = "this request needs a fencing token"
        .hint(format!("acquire the lock, and send the grant's fence in the {FENCE_HEADER} header"));
    answer(StatusCode::PRECONDITION_REQUIRED, "no_fence", message, json!({}))
}

/// 428: the holder has not taken over, so what it has read may be out of date.
pub(crate) fn no_takeover(fence: &Fence) -> Response {
    let message = format!("the holder of {fence} has not taken over at this gate, so nothing was forwarded")
        .hint(
            "add `--fence-at URL` to the command that takes the lock, or the library's option `fence_at` \
         (`fenceAt`), with this gate's URL",
        );
    answer(StatusCode::PRECONDITION_REQUIRED, "no_takeover", message, json!({ "key": &**fence.key() }))
}

/// 400: what it shows is no cluster ID.
pub(crate) fn bad_cluster() -> Response {
    let message = format!("invalid {CLUSTER_HEADER} header")
        .hint("send the grant's cluster ID (PALISADE_FENCE_CLUSTER) once, as 16 hexadecimal digits");
    answer(StatusCode::BAD_REQUEST, "bad_cluster", message, json!({}))
}

/// 409: the fence comes from another cluster than the gate's.
pub(crate) fn other_cluster(config: &Config, owner: ClusterIdentity, shown: ClusterIdentity) -> Response {
    let option = config.require_signed.as_ref().map_or(String::new(), |_| format!(" with --cluster {shown}"));
    let message =
        format!("this gate belongs to another cluster ({owner}), and the fence comes from cluster {shown}")
            .hint(format!(
                "if {shown} has replaced that cluster, stop the gate, run `{} {shown}`, and start the gate \
                 again{option}",
                config.adopt_command
            ));
    answer(StatusCode::CONFLICT, "other_cluster", message, json!({ "cluster": owner.to_string() }))
}

/// 400: what it shows is no fence.
pub(crate) fn bad_fence(why: impl Explain) -> Response {
    answer(
        StatusCode::BAD_REQUEST,
        "bad_fence",
        why.context(format!("invalid {FENCE_HEADER} header")),
        json!({}),
    )
}

/// 401: the fence is shown without a signature.
pub(crate) fn unsigned(cluster: ClusterIdentity) -> Response {
    let message = format!("this gate accepts only fences signed by cluster {cluster}").hint(format!(
        "send the grant's signature (PALISADE_SIGNATURE) in the {SIGNATURE_HEADER} header; if the grant has \
         no signature, set fence_signing_key on the nodes"
    ));
    let more = json!({ "cluster": cluster.to_string() });
    let mut response = answer(StatusCode::UNAUTHORIZED, "unsigned", message, more);
    // A 401 says how to do better (RFC 9110, section 15.5.2).
    response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Palisade-Signature"));
    response
}

/// 400: what it shows is no signature.
pub(crate) fn bad_signature(why: impl Explain) -> Response {
    answer(
        StatusCode::BAD_REQUEST,
        "bad_signature",
        why.context(format!("invalid {SIGNATURE_HEADER} header")),
        json!({}),
    )
}

/// 403: the cluster has not signed this fence, as far as the keys that are accepted tell.
pub(crate) fn unverified(refused: &Unverified) -> Response {
    let message = format!("nothing was forwarded, and a retry cannot succeed: {refused}");
    answer(StatusCode::FORBIDDEN, "unverified", message, json!({ "cluster": refused.cluster.to_string() }))
}

/// 400: resources understand the path differently.
pub(crate) fn bad_path() -> Response {
    let message = "the path is ambiguous, so nothing was forwarded".hint(
        "remove `.` and `..` segments and double slashes, and do not use a slash, backslash, semicolon or \
         percent sign inside a segment, even if escaped",
    );
    answer(StatusCode::BAD_REQUEST, "bad_path", message, json!({}))
}

/// 403: the request names a second path.
pub(crate) fn second_path() -> Response {
    let message =
        "one fence cannot protect the second path in the Destination header, so nothing was forwarded";
    answer(StatusCode::FORBIDDEN, "second_path", message, json!({}))
}

/// 403: the fence is of another key than the one that protects this path.
pub(crate) fn wrong_key(wanted: Option<&Key>) -> Response {
    let message = match wanted {
        Some(key) => {
            format!("this path is protected by the lock {key}").hint("acquire that lock, and send its fence")
        }
        None => "no lock protects this path, so the gate rejects writes to it"
            .hint("check the path, or add it to the gate's --protect options"),
    };
    answer(StatusCode::FORBIDDEN, "wrong_key", message, json!({ "wanted": wanted.map(|key| &**key) }))
}

/// 412: somebody newer has acted.
pub(crate) fn superseded(fence: &Fence, refused: Refused) -> Response {
    let message = format!(
        "superseded: the fence is {fence}, and the floor is {}, so the lock has a newer holder",
        refused.floor
    )
    .hint("stop, and do not retry without a new grant");
    let more = json!({ "key": &**fence.key(), "epoch": refused.epoch.0, "floor": refused.floor });
    answer(StatusCode::PRECONDITION_FAILED, "superseded", message, more)
}

/// 503: the outcome of an earlier write is unknown, and it may still take effect.
pub(crate) fn held_back(fence: &Fence, unknown: Epoch, left: Duration) -> Response {
    let message = format!(
        "a write with epoch {unknown} of {} has an unknown outcome and may still take effect, so the \
         gate blocks later epochs",
        fence.key()
    )
    .hint(format!("retry in {} s", left.as_secs_f64().ceil()));
    let more = json!({ "key": &**fence.key(), "unknown_epoch": unknown.0 });
    again(answer(StatusCode::SERVICE_UNAVAILABLE, "held_back", message, more), left)
}

/// 503: too many requests, of this key or at all.
pub(crate) fn busy() -> Response {
    let message = "too many requests are in progress, so nothing was forwarded".hint("retry later");
    again(answer(StatusCode::SERVICE_UNAVAILABLE, "busy", message, json!({})), Duration::from_secs(1))
}

/// 503: the ledger failed.
pub(crate) fn no_ledger() -> Response {
    let message =
        "the gate cannot write its ledger, so nothing was forwarded".hint("check the gate's log and disk");
    again(answer(StatusCode::SERVICE_UNAVAILABLE, "no_ledger", message, json!({})), Duration::from_secs(5))
}

/// 413: the body is longer than the gate forwards.
pub(crate) fn too_long(most: usize) -> Response {
    let message = format!("the request body exceeds {most} bytes, so nothing was forwarded")
        .hint("send a smaller body, or raise the gate's --body-max");
    answer(StatusCode::PAYLOAD_TOO_LARGE, "too_long", message, json!({}))
}

/// 408: the body stalled or broke off before anything was forwarded.
pub(crate) fn incomplete() -> Response {
    let message = "the request body stalled or ended early, so nothing was forwarded".hint("send it again");
    answer(StatusCode::REQUEST_TIMEOUT, "incomplete", message, json!({}))
}

/// 502: the resource could not be reached, so nothing has happened.
pub(crate) fn unreachable(why: impl Explain) -> Response {
    let message = why.context("cannot reach the upstream, so nothing was forwarded");
    answer(StatusCode::BAD_GATEWAY, "unreachable", message, json!({}))
}

/// 504: nobody knows whether the write happened.
pub(crate) fn unknown(why: impl Explain) -> Response {
    let message = why
        .map_message(|why| {
            format!(
                "the outcome is unknown ({why}), so the request may have taken effect \
                 or may still take effect"
            )
        })
        .hint("check the resource, or retry with the same fence if the request is idempotent");
    answer(StatusCode::GATEWAY_TIMEOUT, "unknown", message, json!({}))
}
