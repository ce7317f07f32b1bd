//! The base of a new policy: the rules that its author has seen. A policy must not undo a change made since then.

use std::path::Path;

use palisade_client::{AccessReport, Document, Revision};
use palisade_types::access::Origin;
use palisade_types::hash::hash128;
use palisade_types::{Diagnostic, Explain, Name};

use crate::args::variable;
use crate::output::word;

/// Says whether an access policy is in force. Scripts may match these words, so they still call it a document.
pub(crate) fn in_force(revision: Revision) -> String {
    match revision.0 {
        0 => "no access document: every client may do everything".to_owned(),
        _ => format!("access document of revision {revision}"),
    }
}

/// What a policy file says about its base.
pub(super) struct Base {
    /// The revision that the file was copied from, according to the comment of `access show`.
    copied: Option<Revision>,
    /// Tells a second edit of one copy from a colleague's copy, even if both people use one name.
    file: u64,
}

impl Base {
    pub(super) fn of(path: &Path, text: &str) -> Base {
        let copied = text.lines().filter_map(|line| line.trim().strip_prefix("# ")).find_map(|comment| {
            let head = comment.split(',').next()?;
            let revision = Revision(head.rsplit(' ').next()?.parse().unwrap_or(0));
            (head == in_force(revision)).then_some(revision)
        });
        let (path, user) =
            (std::path::absolute(path).unwrap_or_default(), variable("USER").unwrap_or_default());
        Base { copied, file: hash(&format!("{} {user} {}", copied.unwrap_or_default(), path.display())) }
    }

    /// Why `new` could undo a change that the caller has not seen.
    pub(super) fn conflict(&self, present: &AccessReport, new: &Document) -> Option<Diagnostic> {
        let (old, _) = present.document.as_ref().filter(|(old, _)| !old.has_rules_of(new))?;
        let (since, author) = present.last_change()?;
        let is_author = has_applied(present, old, &author);
        let file = match self.copied {
            None if is_author => return None,
            None => "the file is not a copy of them".to_owned(),
            Some(copied) if (since..=present.revision).contains(&copied) => return None,
            Some(_) if is_author && old.origin().file.is_none_or(|file| file == self.file) => return None,
            Some(copied) => format!("the file is a copy of revision {copied}"),
        };
        Some(format!("{} changed the rules at revision {since}, and {file}", word(&author)).hint(format!(
            "edit a new copy from `palisade access show`, or add `--if-revision {}` to make the changes that are listed",
            present.revision
        )))
    }

    /// The origin that `new` gets. Whoever applies the present rules does not change them, but has seen them.
    pub(super) fn origin(&self, present: &AccessReport, new: &Document) -> Origin {
        let same = present.document.as_ref().filter(|(old, _)| old.has_rules_of(new));
        let Some(((old, _), last_change)) = same.zip(present.last_change()) else {
            return Origin { file: Some(self.file), ..Origin::default() };
        };
        let mut origin = old.origin().clone();
        if !has_applied(present, old, &last_change.1) {
            origin.last_change = Some(last_change);
            // A copy proves by itself what its author has seen, and must not displace a pipeline.
            origin.reader =
                origin.reader.filter(|_| self.copied.is_some()).or(Some(hash(present.caller.name())));
        }
        origin
    }
}

fn hash(text: &str) -> u64 {
    hash128(text.as_bytes()) as u64
}

/// Whether the caller has applied the present rules.
fn has_applied(present: &AccessReport, old: &Document, author: &Name) -> bool {
    present.caller.holds(author) || old.origin().reader == Some(hash(present.caller.name()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_comment_of_show_is_found_as_editors_leave_it_and_no_other_comment_counts() {
        let copied = |text| Base::of(Path::new("a.toml"), text).copied.map(|it| it.0);
        assert_eq!(copied("# access document of revision 7, applied by \"cn:Lee, Ann\"\n"), Some(7));
        assert_eq!(copied("# ours\r\n\r\n  # access document of revision 7, applied by cn:a\r\n"), Some(7));
        assert_eq!(copied("# no access document: every client may do everything\nallow = []"), Some(0));
        assert_eq!(copied("# revision 7\n# the access document of revision 7\nallow = []"), None);
    }
}
