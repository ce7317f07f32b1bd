//! Which key protects which paths.

use std::cmp::Reverse;
use std::str::FromStr;

use palisade_fence::{Key, NameError};

use crate::paths::canonical;

/// The key that protects a path and all below it. One with a slash at the end protects what is below it, and the path without
/// that slash too, unless another route names it: resources often take the two for one.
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
    #[error("expected /PATH=KEY")]
    Syntax,
    /// The key is no name.
    #[error("invalid key for a protected path: {0}")]
    Key(#[from] NameError),
    /// The gate forwards no write to such a path.
    #[error(
        "cannot protect {0}, because the gate never forwards writes to such a path; hint: remove `.` and \
         `..` segments, double slashes, backslashes, semicolons and any query, and use `%` only in an \
         escape such as %20"
    )]
    Path(String),
    /// One path has two keys.
    #[error(
        "{path} is protected by both {one} and {other}, and two locks do not exclude each other; hint: use \
         one key for each path"
    )]
    Twice {
        path: String,
        /// Its first key.
        one: Key,
        /// Its second.
        other: Key,
    },
}

impl FromStr for Route {
    type Err = RouteError;

    fn from_str(text: &str) -> Result<Route, RouteError> {
        let (prefix, key) = text.split_once('=').ok_or(RouteError::Syntax)?;
        if !prefix.starts_with('/') {
            return Err(RouteError::Syntax);
        }
        beginning(prefix)?;
        Ok(Route { prefix: prefix.to_owned(), key: Key::new(key)? })
    }
}

/// The canonical spelling of a protected path.
fn beginning(prefix: &str) -> Result<Vec<u8>, RouteError> {
    let path = if prefix.contains(['?', '#']) { None } else { canonical(prefix) };
    path.ok_or_else(|| RouteError::Path(prefix.to_owned()))
}

/// All routes, by the canonical spelling of their paths.
#[derive(Debug)]
pub(crate) struct Routes(Vec<(Vec<u8>, Key)>);

impl Routes {
    /// Checks that each route can match.
    pub(crate) fn new(routes: &[Route]) -> Result<Routes, RouteError> {
        let mut all: Vec<(Vec<u8>, Key)> = Vec::new();
        for Route { prefix, key } in routes {
            let path = beginning(prefix)?;
            if let Some((_, one)) = all.iter().find(|(known, one)| *known == path && one != key) {
                return Err(RouteError::Twice { path: prefix.clone(), one: one.clone(), other: key.clone() });
            }
            all.push((path, key.clone()));
        }
        Ok(Routes(all))
    }

    /// Whether each request may show a fence of whatever key.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The key that protects a path, in its canonical spelling: that of the longest beginning. `None` if nobody may write there.
    pub(crate) fn protector(&self, path: &[u8]) -> Option<&Key> {
        let covers = |route: &[u8]| match path.strip_prefix(route) {
            Some(rest) => rest.is_empty() || rest.starts_with(b"/") || route.ends_with(b"/"),
            None => route.strip_suffix(b"/") == Some(path),
        };
        let covering = self.0.iter().filter(|(route, _)| covers(route));
        let longest = covering.max_by_key(|(route, _)| (route.len().min(path.len()), Reverse(route.len())));
        longest.map(|(_, key)| key)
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
