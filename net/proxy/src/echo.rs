//! Shows a caller that an answer is Palisade's answer to its request, and not that of a cache or another service.
//!
//! The two headers have different names, so that a server which mirrors headers does not pass for a proxy.

use axum::http::{HeaderMap, HeaderName, HeaderValue};

pub(crate) const REQUEST: HeaderName = HeaderName::from_static("palisade-request");
pub(crate) const ANSWER: HeaderName = HeaderName::from_static("palisade-answer");
pub(crate) const DESCRIPTION: [&str; 3] = [
    "Palisade-Request",
    ".*",
    "A random value that you choose for this attempt. The response returns the value in `Palisade-Answer`, \
     which shows that the response comes from Palisade.",
];

/// The value for the answer. It is a copy, because the original would keep the connection's whole buffer alive.
pub(crate) fn of(headers: &HeaderMap) -> Option<HeaderValue> {
    HeaderValue::from_bytes(headers.get(REQUEST)?.as_bytes()).ok()
}
