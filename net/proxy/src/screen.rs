//! What the head of a request must pass: its size, its origin, and the way its token has come.

use std::net::IpAddr;

use axum::http::{HeaderMap, header};
use palisade_tls::{Token, host_of};

use crate::problem::{Code, Problem};

/// The most bytes of all names and values of headers. The longest token fits.
pub(crate) const HEADER_BYTES_MAX: usize = 16 << 10;

/// How a connection has come in.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Door {
    /// Nobody on the network can read it.
    pub(crate) is_private: bool,
    /// It is plain, at an address with TLS. Only probes of health are answered.
    pub(crate) lacks_tls: bool,
    /// Only names of this host lead here, unless a web page has pointed its own name at it.
    pub(crate) checks_host: bool,
}

impl Door {
    pub(crate) fn screen(self, headers: &HeaderMap) -> Result<(), Problem> {
        let bytes: usize = headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum();
        if bytes > HEADER_BYTES_MAX {
            let detail = format!("the headers have {bytes} bytes: send at most {HEADER_BYTES_MAX}");
            return Err(Problem::new(Code::HeadTooLarge, detail));
        }
        // The proxy serves no page, so every origin is a foreign one.
        if headers.contains_key(header::ORIGIN) {
            let detail = "web pages may not call this API: send the request without the header Origin";
            return Err(Problem::new(Code::ForeignOrigin, detail));
        }
        let host = headers.get(header::HOST).filter(|_| self.checks_host);
        if host.is_some_and(|host| !host.to_str().is_ok_and(is_own_name)) {
            let detail =
                "the header Host has a foreign name: call this proxy as localhost or by its IP address";
            return Err(Problem::new(Code::ForeignOrigin, detail));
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
        let detail = match bearer.and_then(|(_, token)| Token::new(token)) {
            Some(token) if self.is_private => return Ok(Some(token)),
            Some(_) => "a token is accepted only over TLS, loopback or the Unix socket: use https://",
            None => "the header Authorization holds no token: send it once, as `Bearer TOKEN`",
        };
        Err(Problem::new(Code::Unauthenticated, detail))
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

#[cfg(test)]
mod tests {
    use super::*;

    const LOOPBACK: Door = Door { is_private: true, lacks_tls: false, checks_host: true };

    fn headers(name: &'static str, values: &[&str]) -> HeaderMap {
        values.iter().map(|value| (name.parse().unwrap(), value.parse().unwrap())).collect()
    }

    #[test]
    fn only_names_that_no_web_page_can_have_pass_on_loopback() {
        for own in
            ["localhost", "LocalHost.:7700", "a.localhost:1", "127.0.0.1", "127.0.0.1:1", "[::1]:1", "[::1]"]
        {
            assert!(LOOPBACK.screen(&headers("host", &[own])).is_ok(), "{own}");
        }
        for foreign in ["example.org", "localhost.example.org:7700", "127.0.0.1.example.org", "notlocalhost"]
        {
            let headers = headers("host", &[foreign]);
            assert!(LOOPBACK.screen(&headers).is_err(), "{foreign}");
            assert!(Door { checks_host: false, ..LOOPBACK }.screen(&headers).is_ok());
        }
    }

    #[test]
    fn a_malformed_or_exposed_token_is_never_taken_for_none() {
        let token = |door: Door, values: &[&str]| door.token(&headers("authorization", values));
        assert!(token(LOOPBACK, &[]).unwrap().is_none());
        assert_eq!(token(LOOPBACK, &["bearer  abc"]).unwrap().unwrap().as_str(), "abc");
        for bad in [&[""][..], &["Bearer"], &["Bearer "], &["abc"], &["Basic abc"], &["Bearer a", "Bearer b"]]
        {
            assert!(token(LOOPBACK, bad).is_err(), "{bad:?}");
        }
        assert!(token(Door { is_private: false, ..LOOPBACK }, &["Bearer abc"]).is_err());
    }
}
