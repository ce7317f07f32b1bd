//! Addresses of nodes as people write them: `HOST:PORT`, alone or in lists, typed, or from files and environment
//! variables.

use alloc::borrow::ToOwned;
use alloc::format;
use alloc::string::String;
use core::net::Ipv6Addr;

use crate::explain;

/// The administration port of a node is that for clients and peers plus this.
pub const ADMIN_PORT_OFFSET: u16 = 100;

/// Why a text is no address of a node. Each says what to write.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AddressError {
    /// There is no port.
    NoPort,
    /// The host is empty, or no name can look so.
    Host,
    /// The port is none.
    Port,
    /// An IPv6 address without a port, or with one that cannot be told from it.
    Bare(String),
    /// It is a URL with host and port in it.
    Url(String),
    /// It is a URL without a port.
    UrlWithoutPort(String),
}

explain!(AddressError {
    Self::NoPort => "the address must have the form host:port",
    Self::Host => "the host is missing or malformed",
    Self::Port => "the port must be a number from 1 to 65535",
    Self::Bare(text) => "an IPv6 address needs brackets and a port".hint(format!("write [{text}]:7401")),
    Self::Url(text) => "a node address is not a URL".hint(format!("write {text}")),
    Self::UrlWithoutPort(text) => "a node address is not a URL"
        .hint(format!("write the host and the port, such as {text}:7401")),
});

/// The addresses of a list. Commas, blanks and ends of lines stand between them, and may stand around them.
pub fn split(list: &str) -> impl Iterator<Item = &str> {
    list.split(|c: char| c == ',' || c.is_whitespace()).filter(|address| !address.is_empty())
}

/// Checks the form of `HOST:PORT`; that of an IPv6 address is `[ADDRESS]:PORT`.
///
/// # Errors
/// Says what is wrong, or what to write instead.
pub fn check(address: &str) -> Result<(), AddressError> {
    if let Some(inside) = inside_url(address) {
        return Err(match check(inside) {
            Ok(()) => AddressError::Url(inside.to_owned()),
            Err(_) if inside.is_empty() => AddressError::Host,
            Err(_) => AddressError::UrlWithoutPort(inside.trim_end_matches(':').to_owned()),
        });
    }
    let (host, port) = address.rsplit_once(':').ok_or(AddressError::NoPort)?;
    if host.is_empty() || host.contains(|c: char| c.is_whitespace() || c.is_control()) {
        return Err(AddressError::Host);
    }
    // Without brackets only what can be read in one way.
    if host.contains(':') && !host.starts_with('[') && !is_ipv6(host) {
        return Err(if is_ipv6(address) {
            AddressError::Bare(address.to_owned())
        } else {
            AddressError::Host
        });
    }
    match port.parse::<u16>() {
        Ok(n) if n > 0 => Ok(()),
        _ => Err(AddressError::Port),
    }
}

/// Host and port of a URL, or of what has a path like one.
fn inside_url(text: &str) -> Option<&str> {
    let rest = text.split_once("://").map(|(_, rest)| rest);
    let (host, path) = rest.unwrap_or(text).split_once('/').unwrap_or((rest.unwrap_or(text), ""));
    (rest.is_some() || !path.is_empty() || text.ends_with('/')).then_some(host)
}

/// The scope of a link-local address (`%eth0`) does not matter here.
fn is_ipv6(text: &str) -> bool {
    text.split('%').next().is_some_and(|address| address.parse::<Ipv6Addr>().is_ok())
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;
    use alloc::vec::Vec;

    use super::*;

    #[test]
    fn a_list_may_have_blanks_line_ends_and_a_comma_too_many() {
        for list in ["a:1,b:2", " a:1, b:2", "a:1,b:2\n", "a:1,b:2,", "a:1\nb:2\r\n", ",a:1 ,, b:2 ,\n"] {
            assert_eq!(split(list).collect::<Vec<_>>(), ["a:1", "b:2"], "{list:?}");
        }
        assert_eq!(split(" ,\n").count(), 0);
    }

    #[test]
    fn an_address_is_host_and_port() {
        for good in
            ["a:1", "10.0.0.1:65535", "[::1]:7401", "::1:7401", "[fe80::1%2]:7401", "fe80::1%eth0:7401"]
        {
            assert_eq!(check(good), Ok(()), "{good}");
        }
        for bad in
            ["", "a", ":1", "a:", "a:0", "a:70000", "a:b", "a b:1", "a:1:2", "/", "http://", "http:///x"]
        {
            assert!(check(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn whoever_writes_a_url_is_told_what_to_write() {
        for url in ["http://a:7401", "https://a:7401/", "tcp://a:7401/x/y", "a:7401/", "a:7401/x"] {
            assert_eq!(check(url), Err(AddressError::Url("a:7401".to_string())), "{url}");
        }
        let without = check("http://a/").unwrap_err();
        assert!(without.to_string().contains("write the host and the port, such as a:7401"), "{without}");
        let bare = check("::1").unwrap_err().to_string();
        assert!(bare.contains("[::1]:7401"), "{bare}");
    }
}
