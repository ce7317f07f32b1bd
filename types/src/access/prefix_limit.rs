//! The prefix of a limit, prepared for matching keys. A placeholder gives each of its values a separate account.

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use super::pattern::placeholders;
use super::rights::begins_with;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LimitedPrefix {
    /// The text before the first placeholder.
    pub(super) head: String,
    /// The text after each placeholder. It begins with `/` or `}/`.
    tails: Vec<String>,
}

impl LimitedPrefix {
    pub(super) fn new(prefix: &str, defined: &BTreeSet<&str>) -> LimitedPrefix {
        let (parts, end) = placeholders(prefix, |part| defined.contains(part));
        let mut texts = parts.iter().map(|(before, _)| *before).chain([end]).map(String::from);
        LimitedPrefix { head: texts.next().unwrap_or_default(), tails: texts.collect() }
    }

    pub(super) fn has_placeholder(&self) -> bool {
        !self.tails.is_empty()
    }

    /// The beginning of `key` that matches, which names the account.
    #[inline]
    pub(super) fn of<'a>(&self, key: &'a str) -> Option<&'a str> {
        let mut rest =
            key.get(self.head.len()..).filter(|_| begins_with(key.as_bytes(), self.head.as_bytes()))?;
        for tail in &self.tails {
            let slash = rest.find('/')?;
            let value_len = slash.checked_sub(usize::from(tail.starts_with('}'))).filter(|len| *len > 0)?;
            rest = rest.get(value_len..)?.strip_prefix(tail.as_str())?;
        }
        Some(&key[..key.len() - rest.len()])
    }
}
