//! What the head of a request must pass: its size, its origin, and the way its token has come.

use std::net::IpAddr;

use axum::http::{HeaderMap, header};
use palisade_tls::{Token, host_of};
use palisade_types::{Diagnostic, Explain};

use crate::problem::{Code, Problem};

/// The most bytes of all names and values of headers. The longest token fits.
pub(crate) const HEADER_BYTES_MAX: usize = 16 << 10;

/// How a connection has come in.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ingress {
    /// Nobody on the network can read it.
    pub(crate) is_private: bool,
    /// It is plain, at an address with TLS. Only probes of health are answered.
    pub(crate) lacks_tls: bool,
    /// Only names of this host lead here, unless a web page has pointed its own name at it.
    pub(crate) checks_host: bool,
}

impl Ingress {
    /// `only_reads`: the live page may make this request.
    pub(crate) fn precheck(self, headers: &HeaderMap, only_reads: bool) -> Result<(), Problem> {
        let bytes: usize = headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
        if bytes > HEADER_BYTES_MAX {
            let detail = format!(
                "the request headers can be at most {HEADER_BYTES_MAX} bytes, and these are {bytes} bytes"
            );
            return Err(Problem::new(Code::HeadTooLarge, detail));
        }
        if let Some(origin) = headers.get(header::ORIGIN) {
            if !only_reads {
                return Err(not_for_pages());
            }
            precheck_page(origin.to_str().unwrap_or_default(), headers)
                .map_err(|detail| Problem::new(Code::ForeignOrigin, detail).because("origin"))?;
        }
        let host = headers.get(header::HOST).filter(|_| self.checks_host);
        if host.is_some_and(|host| !host.to_str().is_ok_and(is_own_name)) {
            let detail = "the Host header is neither localhost nor an IP address".hint(
                "connect to localhost or the IP address, or start the proxy with --insecure if a load \
                 balancer forwards another host name",
            );
            return Err(Problem::new(Code::ForeignOrigin, detail).because("host"));
        }
        Ok(())
    }

    /// The token of a request. A header that holds none is refused, since its sender did not mean to be anonymous.
    pub(crate) fn token(self, headers: &HeaderMap) -> Result<Option<Token>, Problem> {
        let mut all = headers.get_all(header::AUTHORIZATION).iter();
        let Some(first) = all.next() else { return Ok(None) };
        let words = str::from_utf8(first.as_bytes()).ok().and_then(|text| text.split_once(' '));
        let bearer =
            words.filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer") && all.next().is_none());
        let (cause, detail) = match bearer.and_then(|(_, token)| Token::new(token)) {
            Some(token) if self.is_private => return Ok(Some(token)),
            Some(_) => (
                "needs_tls",
                "a token is accepted only over TLS, loopback or the Unix socket".hint("use https://"),
            ),
            None => {
                ("bad_header", "invalid Authorization header".hint("send the header once, as `Bearer TOKEN`"))
            }
        };
        Err(Problem::new(Code::Unauthenticated, detail).because(cause))
    }
}

pub(crate) fn not_for_pages() -> Problem {
    let detail = "web pages cannot call this endpoint".hint("send the request without an Origin header");
    Problem::new(Code::ForeignOrigin, detail).because("origin")
}

/// Passes only the proxy's own page. A browser sets `X-Forwarded-Host` for no page of another origin,
/// because nothing here answers its preflight request.
fn precheck_page(origin: &str, headers: &HeaderMap) -> Result<(), Diagnostic> {
    // Each further load balancer appends a name.
    let named = |name| Some(headers.get(name)?.to_str().ok()?.split(',').next()?.trim());
    let is_called = |authority: &str| {
        ["host", "x-forwarded-host"]
            .into_iter()
            .filter_map(named)
            .any(|host| host.eq_ignore_ascii_case(authority))
    };
    match origin.split_once("://").filter(|(_, authority)| is_called(authority)) {
        None => {
            Err("the Origin header does not match the Host header, and other websites cannot call this API"
                .hint(
                    "if the web UI is behind a load balancer, forward the browser's host and port in \
                     Host or X-Forwarded-Host",
                ))
        }
        // Without TLS, the owner of a public name could point it here, and its page would have this origin.
        Some(("http", authority)) if !is_own_name(authority) && !is_private_name(authority) => {
            Err("without TLS, the web UI works only at an IP address or a private host name"
                .hint("open the web UI by IP address, or use https://"))
        }
        Some(_) => Ok(()),
    }
}

/// Whether no owner of a domain decides where this name leads.
fn is_own_name(authority: &str) -> bool {
    let bare = authority.trim_start_matches('[').trim_end_matches(']');
    let host = host_of(authority).trim_end_matches('.');
    let last_label = host.rsplit('.').next().unwrap_or(host);
    last_label.eq_ignore_ascii_case("localhost")
        || [host, bare].iter().any(|text| text.parse::<IpAddr>().is_ok())
}

/// Whether nobody can register this name: it has one label, or lies in a zone that is kept for private networks.
fn is_private_name(authority: &str) -> bool {
    let host = host_of(authority).to_ascii_lowercase();
    !host.contains('.') || [".internal", ".local", ".home.arpa"].iter().any(|zone| host.ends_with(zone))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOOPBACK: Ingress = Ingress { is_private: true, lacks_tls: false, checks_host: true };

    fn headers(name: &'static str, values: &[&str]) -> HeaderMap {
        values.iter().map(|value| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn only_names_that_no_web_page_can_have_pass_on_loopback() {
        for own in
            ["localhost", "LocalHost.:7700", "a.localhost:1", "127.0.0.1", "127.0.0.1:1", "[::1]:1", "[::1]"]
        {
            assert!(LOOPBACK.precheck(&headers("host", &[own]), false).is_ok(), "{own}");
        }
        for foreign in ["example.org", "localhost.example.org:7700", "127.0.0.1.example.org", "notlocalhost"]
        {
            let headers = headers("host", &[foreign]);
            assert!(LOOPBACK.precheck(&headers, false).is_err(), "{foreign}");
            assert!(Ingress { checks_host: false, ..LOOPBACK }.precheck(&headers, false).is_ok());
        }
    }

    #[test]
    fn only_the_own_page_may_call_and_only_to_read() {
        let passes = |origin: &str, host: &str, only_reads| {
            let mut all = headers("origin", &[origin]);
            all.extend(headers("host", &[host]));
            Ingress { checks_host: false, ..LOOPBACK }.precheck(&all, only_reads).is_ok()
        };
        for own in [
            "http://10.0.0.1:7500",
            "http://[::1]:1",
            "http://db1:7500",
            "http://a.internal",
            "https://example.org",
        ] {
            let (_, host) = own.split_once("://").unwrap();
            assert!(passes(own, host, true) && !passes(own, host, false), "{own}");
        }
        for (origin, host) in
            [("http://example.org", "example.org"), ("http://db1:80", "db1:7500"), ("null", "null")]
        {
            assert!(!passes(origin, host, true), "{origin}");
        }
    }

    #[test]
    fn behind_a_load_balancer_the_page_needs_the_host_that_the_browser_has_called() {
        let precheck = |origin: &str, forwarded: &[&str]| {
            let mut all = headers("origin", &[origin]);
            all.extend(headers("host", &["localhost"]));
            all.extend(headers("x-forwarded-host", forwarded));
            LOOPBACK.precheck(&all, true).map_err(|problem| problem.detail.to_string())
        };
        assert_eq!(precheck("https://locks.example.org", &["Locks.example.org, inner"]), Ok(()));
        assert_eq!(precheck("http://10.0.0.1:8000", &["10.0.0.1:8000"]), Ok(()));
        for forwarded in [&[][..], &["10.0.0.1"]] {
            assert!(precheck("http://10.0.0.1:8000", forwarded).unwrap_err().contains("load balancer"));
        }
        assert!(precheck("http://example.org", &["example.org"]).unwrap_err().contains("without TLS"));
    }

    #[test]
    fn a_malformed_or_exposed_token_is_never_taken_for_none() {
        let token = |ingress: Ingress, values: &[&str]| ingress.token(&headers("authorization", values));
        assert!(token(LOOPBACK, &[]).unwrap().is_none());
        assert_eq!(token(LOOPBACK, &["bearer  abc"]).unwrap().unwrap().as_str(), "abc");
        for bad in [&[""][..], &["Bearer"], &["Bearer "], &["abc"], &["Basic abc"], &["Bearer a", "Bearer b"]]
        {
            assert!(token(LOOPBACK, bad).is_err(), "{bad:?}");
        }
        assert!(token(Ingress { is_private: false, ..LOOPBACK }, &["Bearer abc"]).is_err());
    }
}
