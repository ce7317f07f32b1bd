//! What can be set, checked.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use axum::http::Uri;
use axum::http::uri::{Authority, PathAndQuery, Scheme};

use crate::routes::Route;
use crate::signatures::Signatures;

/// What a gate is told at its start.
#[derive(Clone, Debug)]
pub struct Config {
    /// The resource.
    pub upstream: Upstream,
    /// The file of the ledger: floors and what is on its way. A gate that loses it lets zombies in.
    pub ledger: PathBuf,
    /// The command that gives this ledger to another cluster, up to the cluster ID. Errors show it.
    pub adopt_command: String,
    /// Which key protects which paths. All other paths are read-only.
    pub routes: Vec<Route>,
    /// Takes only fences that the cluster has signed. Without it nothing is verified, and a signature is passed on
    /// unseen.
    pub require_signed: Option<Signatures>,
    /// Whether GET, HEAD and OPTIONS must show a fence as well.
    pub fence_reads: bool,
    /// How long nothing may pass between client and resource, from the last piece of a request to the head of its answer above
    /// all. Beyond it the outcome is unknown.
    pub answer_within: Duration,
    /// How long the resource may still act on a request after the gate has lost sight of it, or has been told that its outcome is
    /// unknown. At least [`Config::answer_within`].
    pub upstream_max: Duration,
    /// How many requests of one key wait for their turn; more are told to come again.
    pub queue: usize,
    /// For how long they wait.
    pub queue_within: Duration,
    /// The longest body of a request, in bytes.
    pub body_max: usize,
    /// The most requests under way at once, over all keys.
    pub requests_max: usize,
}

/// The root of the resource: `http://HOST:PORT` or `https://HOST:PORT`, perhaps with a path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upstream {
    scheme: Scheme,
    authority: Authority,
    prefix: String,
}

/// Why a text is no [`Upstream`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("expected http://HOST:PORT or https://HOST:PORT, with an optional path and no query")]
pub struct UpstreamError;

impl FromStr for Upstream {
    type Err = UpstreamError;

    fn from_str(text: &str) -> Result<Upstream, UpstreamError> {
        let uri: Uri = text.parse().map_err(|_| UpstreamError)?;
        let (scheme, authority) = (uri.scheme(), uri.authority());
        match (scheme, authority, uri.query()) {
            (Some(scheme), Some(authority), None) if [Scheme::HTTP, Scheme::HTTPS].contains(scheme) => {
                Ok(Upstream {
                    scheme: scheme.clone(),
                    authority: authority.clone(),
                    prefix: uri.path().trim_end_matches('/').to_owned(),
                })
            }
            _ => Err(UpstreamError),
        }
    }
}

impl Upstream {
    /// Whether it is reached with TLS.
    pub fn is_https(&self) -> bool {
        self.scheme == Scheme::HTTPS
    }

    /// Host and port.
    pub fn authority(&self) -> &Authority {
        &self.authority
    }

    /// The path below which the resource lies, without a slash at its end.
    pub(crate) fn prefix(&self) -> &str {
        &self.prefix
    }

    /// Where a request for this path goes. `None` if that makes no address.
    pub(crate) fn at(&self, asked: &Uri) -> Option<Uri> {
        let path = asked.path_and_query().map_or("/", PathAndQuery::as_str);
        Uri::builder()
            .scheme(self.scheme.clone())
            .authority(self.authority.clone())
            .path_and_query(format!("{}{path}", self.prefix))
            .build()
            .ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn where_a_request_goes() {
        let at = |upstream: &str, asked: &str| {
            let upstream: Upstream = upstream.parse().unwrap();
            upstream.at(&asked.parse().unwrap()).unwrap().to_string()
        };
        assert_eq!(at("http://h:1", "/a?b=c"), "http://h:1/a?b=c");
        assert_eq!(at("http://h:1/root/", "/a"), "http://h:1/root/a");
        for bad in ["h:1", "ftp://h:1", "http://h:1/?q", "", "/x"] {
            assert!(bad.parse::<Upstream>().is_err(), "{bad}");
        }
    }
}
