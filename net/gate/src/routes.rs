//! Which key protects which paths.

use std::cmp::Reverse;
use std::str::FromStr;

use palisade_fence::{Key, NameError};
use palisade_types::explain;
use percent_encoding::percent_decode_str;

use crate::paths::canonical;

/// The key that protects a path and all below it. One with a slash at the end protects what is below it, and the path without
/// that slash too, unless another route names it: resources often take the two for one.
///
/// A `{name}` that is in both the path and the key is a placeholder, as in `/orders/{id}=order/{id}`. Each segment of the
/// path can have one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The beginning of the paths, escaped or not.
    pub prefix: String,
    pub key: Key,
}

/// Why a text is no [`Route`], or routes do not go together.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RouteError {
    /// It does not read `/PATH=KEY`.
    Syntax,
    /// The key is no name.
    Key(#[from] NameError),
    /// The gate forwards no write to such a path.
    Path(String),
    /// One path has two keys.
    Twice {
        path: String,
        /// Its first key.
        one: Key,
        /// Its second.
        other: Key,
    },
}

explain!(RouteError {
    Self::Syntax => "expected /PATH=KEY",
    Self::Key(error) => format!("invalid key for a protected path: {error}"),
    Self::Path(path) => format!("cannot protect {path}, because the gate never forwards writes to such a path")
        .hint("remove `.` and `..` segments, double slashes, backslashes, semicolons and any query, and use `%` \
         only in an escape such as %20. A segment can have at most one placeholder, such as {id}"),
    Self::Twice { path, one, other } =>
        format!("{path} is protected by both {one} and {other}, and two locks do not exclude each other")
        .hint("use one key for each path"),
});

impl FromStr for Route {
    type Err = RouteError;

    fn from_str(text: &str) -> Result<Route, RouteError> {
        let (prefix, key) = text.split_once('=').ok_or(RouteError::Syntax)?;
        if !prefix.starts_with('/') {
            return Err(RouteError::Syntax);
        }
        beginning(prefix)?;
        let route = Route { prefix: prefix.to_owned(), key: Key::new(key)? };
        Pattern::new(&route).map(|_| route)
    }
}

/// The canonical spelling of a protected path.
fn beginning(prefix: &str) -> Result<Vec<u8>, RouteError> {
    let path = if prefix.contains(['?', '#']) { None } else { canonical(prefix) };
    path.ok_or_else(|| RouteError::Path(prefix.to_owned()))
}

/// A route in its canonical spelling.
#[derive(Debug)]
struct Pattern {
    /// The text of each segment before its placeholder, and after the placeholder if there is one.
    segments: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The key, with the segment's number between NULs for each placeholder. No name contains a NUL.
    key: String,
}

impl Pattern {
    fn new(route: &Route) -> Result<Pattern, RouteError> {
        beginning(&route.prefix)?;
        let decoded = |text: &str| percent_decode_str(text).collect::<Vec<u8>>();
        let (mut segments, mut key) = (Vec::new(), route.key.to_string());
        for (number, segment) in route.prefix.split('/').enumerate() {
            let braced = segment.split_inclusive('}').filter_map(|part| part.get(part.rfind('{')?..));
            let mut names = braced.filter(|name| name.ends_with('}') && route.key.contains(name));
            segments.push(match (names.next(), names.next()) {
                (None, _) => (decoded(segment), None),
                (Some(name), None) => {
                    key = key.replace(name, &format!("\0{number}\0"));
                    let (before, after) = segment.split_once(name).unwrap_or_default();
                    (decoded(before), Some(decoded(after)))
                }
                _ => return Err(RouteError::Path(route.prefix.clone())),
            });
        }
        Ok(Pattern { segments, key })
    }

    /// If the pattern covers a path with these segments: what each segment has in place of a placeholder.
    fn values<'a>(&self, path: &[&'a [u8]]) -> Option<Vec<&'a [u8]>> {
        let value = |(number, (before, after)): (usize, &(Vec<u8>, Option<Vec<u8>>))| {
            let rest = path.get(number).copied().unwrap_or_default().strip_prefix(&before[..])?;
            match after {
                Some(after) => rest.strip_suffix(&after[..]).filter(|value| !value.is_empty()),
                // The empty segment after a final slash covers anything.
                None => (rest.is_empty() || before.is_empty()).then_some(rest),
            }
        };
        self.segments.iter().enumerate().map(value).collect()
    }

    /// Of the patterns that cover a path with so many segments, the deepest applies, and then the most literal.
    fn rank(&self, depth: usize) -> impl Ord + use<> {
        let fixed = self.segments.iter().filter(|(before, after)| !before.is_empty() || after.is_some());
        let literal: Vec<usize> =
            fixed.map(|(before, after)| before.len() + after.as_ref().map_or(0, Vec::len)).collect();
        (literal.len(), literal, self.segments.len().min(depth), Reverse(self.segments.len()))
    }
}

/// All routes.
#[derive(Debug)]
pub(crate) struct Routes(Vec<Pattern>);

impl Routes {
    /// Checks that each route can match.
    pub(crate) fn new(routes: &[Route]) -> Result<Routes, RouteError> {
        let mut all: Vec<Pattern> = Vec::new();
        for route in routes {
            let new = Pattern::new(route)?;
            let is_rival = |known: &Pattern| known.segments == new.segments && known.key != new.key;
            if let Some((_, first)) = all.iter().zip(routes).find(|(known, _)| is_rival(known)) {
                let (path, one, other) = (route.prefix.clone(), first.key.clone(), route.key.clone());
                return Err(RouteError::Twice { path, one, other });
            }
            all.push(new);
        }
        Ok(Routes(all))
    }

    /// The key that protects a path in its canonical spelling. `None` if nobody may write there.
    pub(crate) fn protector(&self, path: &[u8]) -> Option<Key> {
        let path: Vec<&[u8]> = path.split(|byte| *byte == b'/').collect();
        let covering = self.0.iter().filter_map(|pattern| Some((pattern, pattern.values(&path)?)));
        let (pattern, values) = covering.max_by_key(|(pattern, _)| pattern.rank(path.len()))?;
        let parts = pattern.key.split('\0').enumerate().map(|(at, part)| match at % 2 {
            0 => Some(part),
            _ => std::str::from_utf8(values.get(part.parse::<usize>().ok()?)?).ok(),
        });
        Key::new(&parts.collect::<Option<String>>()?).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn routes(texts: &[&str]) -> Result<Routes, RouteError> {
        let routes: Vec<Route> = texts.iter().map(|text| text.parse().unwrap()).collect();
        Routes::new(&routes)
    }

    #[test]
    fn the_longest_beginning_protects_a_path_however_either_is_spelled() {
        let routes = routes(&[
            "/a=outer",
            "/a/b@c=inner",
            "/a/my reports=space",
            "/a/%c3%a9=accent",
            "/a/\u{fc}=umlaut",
            "/a/d/=below",
            "/a/e=itself",
            "/a/e/=beneath",
        ])
        .unwrap();
        let cases = [
            ("/a", "outer"),
            ("/a/", "outer"),
            ("/a/x", "outer"),
            ("/a/b%40c/f", "inner"),
            ("/a/b@c", "inner"),
            ("/a/b@cd", "outer"),
            ("/a/my%20reports/f", "space"),
            ("/%61/\u{e9}", "accent"),
            ("/a/%C3%A9/f", "accent"),
            ("/a/%C3%BC/f", "umlaut"),
            ("/a/d", "below"),
            ("/a/d/f", "below"),
            ("/a/e", "itself"),
            ("/a/e/f", "beneath"),
        ];
        for (path, key) in cases {
            assert_eq!(routes.protector(&canonical(path).unwrap()).unwrap().as_str(), key, "{path}");
        }
        assert_eq!(routes.protector(b"/ab"), None);
        assert_eq!(routes.protector(b"/"), None);
    }

    #[test]
    fn a_placeholder_gives_each_path_its_own_key() {
        let all = routes(&[
            "/orders/{id}=order/{id}",
            "/orders/=orders",
            "/orders/index=index",
            "/{bucket}/day-{day}.csv={{bucket}}/{day}",
            "/%7Bid%7D={id}",
        ])
        .unwrap();
        let long = format!("/orders/{}", "7".repeat(600));
        for (path, key) in [
            ("/orders/7", Some("order/7")),
            ("/orders/%37/lines/2", Some("order/7")),
            ("/orders/", Some("orders")),
            ("/orders/index", Some("index")),
            ("/{day}/day-%C3%BC.csv", Some("{{day}}/\u{fc}")),
            ("/{id}", Some("{id}")),
            ("/b/day-.csv", None),
            ("/orders/%FF", None),
            (&long, None),
        ] {
            assert_eq!(all.protector(&canonical(path).unwrap()).as_deref(), key, "{path}");
        }
        assert!(matches!(routes(&["/{a}=one/{a}", "/{b}=two/{b}"]), Err(RouteError::Twice { .. })));
        assert!(matches!("/{a}-{b}={a}/{b}".parse::<Route>(), Err(RouteError::Path(_))));
    }

    #[test]
    fn a_route_that_nothing_can_match_is_refused() {
        for bad in ["/a/../b=k", "/a//b=k", "/a;b=k", "/100%=k", "/a%2Fb=k", "/a?b=k", "/a#b=k"] {
            assert!(matches!(bad.parse::<Route>(), Err(RouteError::Path(_))), "{bad}");
        }
        for bad in ["a=k", "/a", "=k"] {
            assert_eq!(bad.parse::<Route>(), Err(RouteError::Syntax), "{bad}");
        }
        assert!(matches!(routes(&["/\u{fc}=one", "/%C3%BC=two"]), Err(RouteError::Twice { .. })));
        assert!(routes(&["/a=k", "/a=k", "/a/=other"]).is_ok());
    }
}
