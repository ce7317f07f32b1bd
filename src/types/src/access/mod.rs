//! The access document: who may do what with which keys, and how much (`docs/security/access.md`).
//!
//! Replicas judge commands by it, so what a document means is replicated behaviour.

mod codec;
mod pattern;
mod rights;
#[cfg(test)]
mod tests;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

pub use rights::{Need, Prefixes, Rights};

use crate::audit::Actor;
use crate::caller::Caller;
use crate::ids::LogIndex;
use crate::version::ClusterVersion;

/// The most bytes of an encoded document. Comments and layout of its file do not count.
pub const DOCUMENT_BYTES_MAX: usize = 16 * 1024;

/// What a rule can allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Verb {
    /// Describe, list, get, observe and watch keys.
    Read,
    /// Take locks, campaign, run jobs and write notes.
    Lock,
    /// Put ephemeral keys.
    Put,
    /// Force releases, retire keys, evict sessions and report them dead.
    Operate,
    /// Change the members, and move the leadership.
    Members,
    /// Take backups.
    Backup,
    /// Read and replace the access document.
    Access,
    /// Open sessions for names below one's own.
    Delegate,
}

impl Verb {
    /// All verbs. The place of each is its number in the encoding.
    pub const ALL: &'static [Verb] = &[
        Verb::Read,
        Verb::Lock,
        Verb::Put,
        Verb::Operate,
        Verb::Members,
        Verb::Backup,
        Verb::Access,
        Verb::Delegate,
    ];

    /// The word for it in a document.
    pub fn word(self) -> &'static str {
        match self {
            Verb::Read => "read",
            Verb::Lock => "lock",
            Verb::Put => "put",
            Verb::Operate => "operate",
            Verb::Members => "members",
            Verb::Backup => "backup",
            Verb::Access => "access",
            Verb::Delegate => "delegate",
        }
    }

    /// The verb with this word.
    pub fn parse(word: &str) -> Option<Verb> {
        Verb::ALL.iter().copied().find(|verb| verb.word() == word)
    }

    /// Whether it is allowed for prefixes of keys. The others are about the whole cluster.
    pub fn has_keys(self) -> bool {
        self <= Verb::Operate
    }
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

/// One `[[allow]]` of a document.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rule {
    /// Names. Each may have one `*` or one `{part}`.
    pub who: Vec<String>,
    /// What they may do.
    pub may: Vec<Verb>,
    /// Prefixes of keys, which may use the `{part}`. The empty one covers all keys.
    pub keys: Vec<String>,
}

impl Rule {
    /// A rule. [`Document::new`] checks it.
    pub fn new<S: AsRef<str>>(who: &[S], may: &[Verb], keys: &[S]) -> Rule {
        let texts = |all: &[S]| all.iter().map(|text| text.as_ref().into()).collect();
        Rule { who: texts(who), may: may.into(), keys: texts(keys) }
    }
}

/// How much may be used. `None` sets no bound.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bounds {
    /// Live sessions.
    pub sessions: Option<u32>,
    /// Keys that are held, awaited or put. Under a prefix, notes, jobs and lasting keys have the same bound, counted
    /// apart.
    pub keys: Option<u32>,
    /// Claims that stand in queues.
    pub waiters: Option<u32>,
    /// Requests a second at each node. Renewals and releases do not count.
    pub requests_per_second: Option<u32>,
}

impl Bounds {
    fn to_array(self) -> [Option<u32>; 4] {
        [self.sessions, self.keys, self.waiters, self.requests_per_second]
    }

    fn of_array([sessions, keys, waiters, requests_per_second]: [Option<u32>; 4]) -> Bounds {
        Bounds { sessions, keys, waiters, requests_per_second }
    }

    /// The lower of each pair.
    fn and(self, other: Bounds) -> Bounds {
        let (own, other) = (self.to_array(), other.to_array());
        Bounds::of_array(core::array::from_fn(|at| own[at].into_iter().chain(other[at]).min()))
    }
}

/// One `[[limit]]` of a document. It has either names or a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limit {
    /// Each name that fits has these bounds for itself.
    pub who: Vec<String>,
    /// All keys with this prefix share these bounds, whoever uses them.
    pub prefix: Option<String>,
    pub bounds: Bounds,
}

/// Why rules and limits are no document.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DocumentError {
    /// The rule with this number, from 1, is wrong.
    #[error("[[allow]] number {0}: {1}")]
    Rule(usize, String),
    /// The limit with this number, from 1, is wrong.
    #[error("[[limit]] number {0}: {1}")]
    Limit(usize, String),
    /// It has so many bytes.
    #[error(
        "the rules and limits take {0} bytes, and at most {DOCUMENT_BYTES_MAX} fit: replace similar rules by one \
         with a {{part}}"
    )]
    TooLarge(usize),
}

/// Rules and limits that were checked. What no rule allows is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document {
    rules: Vec<Rule>,
    limits: Vec<Limit>,
}

impl Document {
    /// Checks rules and limits.
    ///
    /// # Errors
    /// The first fault, with what to write instead.
    pub fn new(rules: Vec<Rule>, limits: Vec<Limit>) -> Result<Document, DocumentError> {
        for (at, rule) in rules.iter().enumerate() {
            pattern::check_rule(rule).map_err(|why| DocumentError::Rule(at + 1, why))?;
        }
        for (at, limit) in limits.iter().enumerate() {
            pattern::check_limit(limit).map_err(|why| DocumentError::Limit(at + 1, why))?;
        }
        let document = Document { rules, limits };
        match document.to_bytes().len() {
            0..=DOCUMENT_BYTES_MAX => Ok(document),
            bytes => Err(DocumentError::TooLarge(bytes)),
        }
    }

    /// The version from which a cluster can take it. Earlier builds read only one hole in a name.
    pub fn version(&self) -> ClusterVersion {
        let (rules, limits) =
            (self.rules.iter().map(|rule| &rule.who), self.limits.iter().map(|limit| &limit.who));
        match rules.chain(limits).flatten().any(|name| pattern::has_several_holes(name)) {
            true => ClusterVersion::LIMITS,
            false => ClusterVersion::ACCESS,
        }
    }

    /// Its rules, in their order.
    pub fn rules(&self) -> &[Rule] {
        &self.rules
    }

    /// Its limits, in their order.
    pub fn limits(&self) -> &[Limit] {
        &self.limits
    }

    /// The limits whose prefixes cover a key: the place of each among all limits, its prefix and its bounds.
    pub fn limits_over<'a>(&'a self, key: &'a str) -> impl Iterator<Item = (usize, &'a str, Bounds)> {
        self.limits.iter().enumerate().filter_map(move |(at, limit)| {
            Some((at, limit.prefix.as_deref().filter(|prefix| key.starts_with(prefix))?, limit.bounds))
        })
    }
}

/// What a node says about access, and about the client that asks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessReport {
    /// The client, as this node sees it.
    pub caller: Caller,
    /// Where in the log the document in force was applied. It is 0 if there is none.
    pub revision: LogIndex,
    /// The document and the client that applied it, if they were asked for.
    pub document: Option<(Arc<Document>, Actor)>,
}

impl AccessReport {
    /// A report without the document.
    pub fn new(caller: Caller, revision: LogIndex) -> AccessReport {
        AccessReport { caller, revision, document: None }
    }
}
