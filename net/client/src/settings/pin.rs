//! A cluster ID in the forms that users write.

use std::fmt;

use palisade_types::{ClusterId, ClusterIdentity};

/// Identifies one cluster by its cluster ID, by the ID that it was formatted with, or by both.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClusterPin {
    pub(crate) format: Option<ClusterId>,
    pub(crate) identity: Option<ClusterIdentity>,
}

impl ClusterPin {
    /// Parses `IDENTITY`, `FORMAT` or `FORMAT-IDENTITY`. Returns `None` for any other text.
    pub fn parse(text: &str) -> Option<ClusterPin> {
        let digits = text.get(..32).filter(|digits| digits.bytes().all(|b| b.is_ascii_hexdigit()));
        let format = digits.and_then(|digits| u128::from_str_radix(digits, 16).ok()).map(ClusterId);
        let identity = if format.is_some() && text.len() == 32 { None } else { Some(text.parse().ok()?) };
        Some(ClusterPin { format, identity })
    }

    /// Whether this names the cluster of a hello. `None` if the hello does not say enough.
    pub(crate) fn fits(self, format: ClusterId, identity: Option<ClusterIdentity>) -> Option<bool> {
        if self.format.is_some_and(|meant| meant != format) {
            return Some(false);
        }
        self.identity.map_or(Some(true), |meant| Some(identity? == meant))
    }
}

impl fmt::Display for ClusterPin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.format, self.identity) {
            (Some(format), Some(identity)) => write!(f, "{format}-{identity}"),
            (Some(format), None) => write!(f, "{format}"),
            (None, identity) => write!(f, "{}", identity.unwrap_or_default()),
        }
    }
}
