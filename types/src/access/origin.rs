//! Where the rules and limits of a policy came from. `palisade access apply` finds the base of a change by this.

use super::{AccessReport, Document};
use crate::base::ids::Revision;
use crate::base::name::Name;

/// What the client that applied a policy has said about its rules and limits. The cluster only stores it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Origin {
    /// The revision at which they last changed, and their author. `None` if those are the policy's own.
    pub last_change: Option<(Revision, Name)>,
    /// Identifies the last other name that has applied them unchanged, and so has seen them.
    pub reader: Option<u64>,
    /// Identifies the file that they were applied from.
    pub file: Option<u64>,
}

impl Document {
    #[doc(hidden)]
    pub fn origin(&self) -> &Origin {
        &self.origin
    }

    /// The same policy with another origin, which does not count toward its size.
    #[doc(hidden)]
    #[must_use]
    pub fn with_origin(self, origin: Origin) -> Document {
        Document { origin, ..self }
    }
}

impl AccessReport {
    /// The revision at which the rules and limits last changed, and their author. Changes of tokens do not count.
    #[doc(hidden)]
    pub fn last_change(&self) -> Option<(Revision, Name)> {
        let (document, by) = self.document.as_ref()?;
        Some(document.origin.last_change.clone().unwrap_or_else(|| (self.revision, by.name.clone())))
    }
}
