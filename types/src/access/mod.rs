//! The access document: who may do what with which keys, and how much (`docs/security/access.md`).
//!
//! Replicas judge commands by it, so what a document means is replicated behaviour.

use alloc::format;
mod codec;
mod heads;
mod origin;
mod overruled;
mod pattern;
mod prefix_limit;
mod rights;
#[cfg(test)]
mod tests;
mod tokens;

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

pub use origin::Origin;
pub use overruled::{OVERRULED_BYTES_MAX, Overruled};
pub use rights::{Ask, Need, Prefixes, Rights};
pub use tokens::{StoredToken, StoredTokens};

use self::heads::Heads;
use self::prefix_limit::LimitedPrefix;
use crate::api::caller::Caller;
use crate::base::diagnostic::Diagnostic;
use crate::base::ids::Revision;
use crate::capacity::usage::Quota;
use crate::changes::audit::Actor;
use crate::cluster::version::ClusterVersion;
use crate::explain;

/// The most bytes of an encoded document. Comments and layout of its file do not count.
pub const DOCUMENT_BYTES_MAX: usize = 16 * 1024;
/// The same with what does not count toward that limit: [`Overruled`], and an [`Origin`] with its name.
pub const ENCODED_BYTES_MAX: usize = DOCUMENT_BYTES_MAX + OVERRULED_BYTES_MAX + 600;

/// An action that a rule of the access policy can allow.
///
/// Each variant lists the commands that it allows. The manual's table of permissions is generated from these lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum Verb {
    /// Inspect and watch keys.
    ///
    /// - For the key: `describe`, `why`, `history`, `locks`, `jobs`, `pool list`, `get`, `ls`, `watch`, `observe`,
    ///   `note get`. Lists and watches leave out all other keys.
    /// - For all keys: `sessions`, `resources`, `acts`, `audit`.
    /// - For at least one key: `status`, `limits`, `/status`, `/metrics`.
    Read,
    /// Take locks, campaign, run jobs and write notes.
    ///
    /// - For the key: `lock`, `elect`, `once`, `share`, `reserve`, `unreserve`, and `note` for a key that the client
    ///   holds.
    Lock,
    /// Write ephemeral and lasting keys.
    ///
    /// - For the key: `put`, `set`, `delete`. The guards of a write also need `read`.
    Put,
    /// Act on the locks, pools, jobs and sessions of other clients.
    ///
    /// - For the key: `force-release`, `unreserve` for another name, `retire --epoch`, `pool resize --from`, `pool
    ///   drain`, `pool undrain`, `job pause`, `job resume`, `job expect`. Without `--epoch` or `--from`, the command
    ///   also needs `read`.
    /// - For all keys: `evict`, `report-dead`. With `--name` or `--owner`, they also need `read` for all keys.
    Operate,
    /// Change the cluster's members, and transfer leadership.
    ///
    /// - For the cluster: `member`, `transfer`, `status`, `limits`, `/status`, `/metrics`.
    Members,
    /// Take backups.
    ///
    /// - For the cluster: `backup`, `status`, `limits`, `/status`, `/metrics`. A backup contains all keys and values.
    Backup,
    /// Read and replace the access policy, and change the cluster's limits.
    ///
    /// - For the cluster: `access show`, `access apply`, `access token`, `access test` without `--file`, `limits`,
    ///   `limits set`.
    Access,
    /// Open sessions on behalf of names under the caller's own name.
    ///
    /// - For the cluster: Sessions for a name such as `cn:agent/job`, which `cn:agent` opens through the binary
    ///   protocol.
    Delegate,
}

impl Verb {
    /// All verbs. A verb's position in this list is its number in the encoding.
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

    /// The verb's name in an access policy.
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

    /// Returns the verb with this name, if there is one.
    pub fn parse(word: &str) -> Option<Verb> {
        Verb::ALL.iter().copied().find(|verb| verb.word() == word)
    }

    /// Whether the verb is granted for key prefixes. The other verbs apply to the whole cluster.
    pub fn has_keys(self) -> bool {
        self <= Verb::Operate
    }
}

impl fmt::Display for Verb {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())
    }
}

/// One `[[allow]]` rule of an access policy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rule {
    /// The client names that the rule applies to. Each segment between slashes can contain one `*` or one `{part}`
    /// placeholder.
    pub who: Vec<String>,
    /// The actions that these clients are allowed.
    pub may: Vec<Verb>,
    /// The key prefixes that the rule covers. A prefix can use the `{part}` placeholders of `who`. Any other text in
    /// braces is a tag of the key. The empty prefix covers all keys.
    pub keys: Vec<String>,
    /// Patterns of client names. The rule does not apply to a client if any of the client's names matches.
    pub except: Vec<String>,
}

impl Rule {
    /// Creates a rule without validating it. [`Document::new`] validates rules.
    pub fn new<S: AsRef<str>>(who: &[S], may: &[Verb], keys: &[S]) -> Rule {
        let texts = |all: &[S]| all.iter().map(|text| text.as_ref().into()).collect();
        Rule { who: texts(who), may: may.into(), keys: texts(keys), except: Vec::new() }
    }
}

/// The quotas of a [`Limit`]. `None` means unlimited.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bounds {
    /// The maximum number of live sessions.
    pub sessions: Option<u32>,
    /// The maximum number of keys that are held, awaited or put. Under a prefix, the same maximum applies separately to
    /// the total of notes, jobs and lasting keys.
    pub keys: Option<u32>,
    /// The maximum number of waiters in lock queues.
    pub waiters: Option<u32>,
    /// The maximum number of requests per second at each node. Renewals and releases do not count.
    pub requests_per_second: Option<u32>,
    /// The maximum size of ephemeral keys and of candidates' values. Under a prefix, lasting keys, notes and jobs
    /// count too.
    pub bytes: Option<u64>,
    /// The maximum number of watches at each node.
    pub watches: Option<u32>,
    /// The maximum number of connections to each node. A client that has a session is always admitted.
    pub connections: Option<u32>,
}

impl Bounds {
    /// The value of one quota.
    #[inline]
    pub fn get(&self, quota: Quota) -> Option<u64> {
        match quota {
            Quota::Sessions => self.sessions.map(u64::from),
            Quota::Keys | Quota::StoredKeys => self.keys.map(u64::from),
            Quota::Waiters => self.waiters.map(u64::from),
            Quota::Bytes => self.bytes,
            Quota::Watches => self.watches.map(u64::from),
            Quota::Connections => self.connections.map(u64::from),
            Quota::Requests => self.requests_per_second.map(u64::from),
        }
    }

    /// The lower of each pair.
    fn and(self, other: Bounds) -> Bounds {
        fn lower<T: Ord>(a: Option<T>, b: Option<T>) -> Option<T> {
            a.into_iter().chain(b).min()
        }
        Bounds {
            sessions: lower(self.sessions, other.sessions),
            keys: lower(self.keys, other.keys),
            waiters: lower(self.waiters, other.waiters),
            requests_per_second: lower(self.requests_per_second, other.requests_per_second),
            bytes: lower(self.bytes, other.bytes),
            watches: lower(self.watches, other.watches),
            connections: lower(self.connections, other.connections),
        }
    }
}

/// One `[[limit]]` entry of an access policy. An entry has either `who` or `prefix`, but not both.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limit {
    /// Patterns of client names. Each matching name gets its own quotas.
    pub who: Vec<String>,
    /// A key prefix. All keys with this prefix share the quotas, whichever client uses them. The prefix can use a
    /// `{part}` placeholder that any rule defines, and each value of the placeholder then gets its own quotas.
    pub prefix: Option<String>,
    pub bounds: Bounds,
    /// What the limit does not apply to: patterns of client names with `who`, and key prefixes with `prefix`.
    pub except: Vec<String>,
}

/// The reason why rules and limits are not a valid access policy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DocumentError {
    /// A rule is invalid. The fields are the rule's number, counted from 1, and the reason.
    Rule(usize, Diagnostic),
    /// A limit is invalid. The fields are the limit's number, counted from 1, and the reason.
    Limit(usize, Diagnostic),
    /// The encoded policy is too large. The field is its size in bytes.
    TooLarge(usize),
    /// A token is invalid. The fields are the token's number, counted from 1, and the reason.
    Token(usize, String),
    /// The encoded policy is too large with its tokens. The fields are its size in bytes and the number of tokens.
    TooLargeWithTokens(usize, usize),
    /// The policy overrules too many lines of token files.
    TooMuchOverruled,
}

explain!(DocumentError {
    Self::Rule(number, why) => why.context(format!("[[allow]] number {number}")),
    Self::Limit(number, why) => why.context(format!("[[limit]] number {number}")),
    Self::TooLarge(bytes) =>
        format!("the access policy is {bytes} bytes when encoded, but the maximum is {DOCUMENT_BYTES_MAX}")
        .hint("replace similar rules with one rule that uses a {part} placeholder"),
    Self::Token(number, why) => format!("token number {number}: {why}"),
    Self::TooLargeWithTokens(bytes, tokens) =>
        format!("the access policy would be {bytes} bytes with its {tokens} tokens, but the maximum is \
         {DOCUMENT_BYTES_MAX}")
        .hint("revoke unused tokens, shorten the policy, or use certificates or token files, which do not count"),
    Self::TooMuchOverruled => "the access policy has no room to overrule another line of the token files"
        .hint("start all nodes, delete the lines of revoked tokens from their `tokens` files, and retry"),
});

/// A validated access policy, made of rules and limits. A request is refused unless a rule allows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Document {
    rules: Vec<Rule>,
    limits: Vec<Limit>,
    /// The limits that have a prefix.
    prefixed: Vec<Prefixed>,
    /// The heads of those prefixes.
    heads: Heads,
    tokens: Option<Arc<StoredTokens>>,
    origin: Origin,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Prefixed {
    /// The position of the limit.
    at: usize,
    prefix: LimitedPrefix,
}

impl Document {
    /// Validates rules and limits, and creates an access policy from them.
    ///
    /// # Errors
    /// Returns the first problem found.
    pub fn new(rules: Vec<Rule>, limits: Vec<Limit>) -> Result<Document, DocumentError> {
        for (at, rule) in rules.iter().enumerate() {
            pattern::check_rule(rule).map_err(|why| DocumentError::Rule(at + 1, why))?;
        }
        let defined = pattern::parts_of(rules.iter().flat_map(|rule| &rule.who));
        for (at, limit) in limits.iter().enumerate() {
            pattern::check_limit(limit, &defined).map_err(|why| DocumentError::Limit(at + 1, why))?;
        }
        let prefixed = |(at, limit): (usize, &Limit)| {
            Some(Prefixed { at, prefix: LimitedPrefix::new(limit.prefix.as_deref()?, &defined) })
        };
        let prefixed = limits.iter().enumerate().filter_map(prefixed).collect();
        let (heads, origin) = Default::default();
        let document = Document { rules, limits, prefixed, heads, tokens: None, origin };
        match document.counted_bytes().len() {
            0..=DOCUMENT_BYTES_MAX => {
                let heads = Vec::from_iter(document.prefixed.iter().map(|it| it.prefix.head.as_str()));
                Ok(Document { heads: Heads::new(&heads), ..document })
            }
            bytes => Err(DocumentError::TooLarge(bytes)),
        }
    }

    /// The lowest cluster version that accepts this policy. A policy needs a later version only for the features that
    /// it uses.
    pub fn version(&self) -> ClusterVersion {
        if self.overruled().is_some() || self.origin != Origin::default() {
            return ClusterVersion::REVOCATIONS;
        }
        let has_placeholder = self.prefixed.iter().any(|it| it.prefix.has_placeholder());
        if self.has_additions() || has_placeholder || self.tokens.is_some() {
            return ClusterVersion::ACCOUNTS;
        }
        let mut limited = self.limits.iter().filter_map(|limit| limit.prefix.as_ref());
        if self.rules.iter().any(pattern::names_a_tag) || limited.any(|prefix| prefix.contains('{')) {
            return ClusterVersion::TAGGED_PREFIXES;
        }
        let (rules, limits) =
            (self.rules.iter().map(|rule| &rule.who), self.limits.iter().map(|limit| &limit.who));
        match rules.chain(limits).flatten().any(|name| pattern::has_several_holes(name)) {
            true => ClusterVersion::LIMITS,
            false => ClusterVersion::ACCESS,
        }
    }

    /// The policy's rules, in order.
    pub fn rules(&self) -> &[Rule] {
        &self.rules
    }

    /// The policy's limits, in order.
    pub fn limits(&self) -> &[Limit] {
        &self.limits
    }

    /// Returns the limits whose prefixes cover `key`. Each item has the limit's index, prefix and quotas. The prefix has
    /// its placeholders filled in.
    #[inline]
    pub fn limits_over<'a>(&'a self, key: &'a str) -> impl Iterator<Item = (usize, &'a str, Bounds)> {
        let candidates = self.heads.over(key).iter().map(|&n| &self.prefixed[n]);
        candidates.filter_map(move |it| Some((it.at, self.account(it, key)?, self.limits[it.at].bounds)))
    }

    /// The prefixes to which `key` is charged, each once.
    #[inline]
    pub fn accounts_over<'a>(&'a self, key: &'a str) -> impl Iterator<Item = &'a str> {
        let candidates = self.heads.over(key);
        let account = move |&n: &usize| self.account(&self.prefixed[n], key);
        candidates.iter().enumerate().filter_map(move |(nth, n)| {
            // All accounts are beginnings of the key, so their lengths tell them apart.
            account(n)
                .filter(|own| candidates[..nth].iter().filter_map(account).all(|it| it.len() != own.len()))
        })
    }

    /// The quotas of one of those prefixes. If several limits name it, the lowest value of each quota applies.
    pub fn bounds_under(&self, prefix: &str) -> Bounds {
        let own = self.limits_over(prefix).filter(|(_, account, _)| *account == prefix);
        own.fold(Bounds::default(), |all, (.., bounds)| all.and(bounds))
    }

    /// Whether two policies charge every key to the same prefixes.
    pub fn charges_like(&self, other: &Document) -> bool {
        let alike = |(own, theirs): (&Prefixed, &Prefixed)| {
            own.prefix == theirs.prefix && self.limits[own.at].except == other.limits[theirs.at].except
        };
        self.prefixed.len() == other.prefixed.len() && self.prefixed.iter().zip(&other.prefixed).all(alike)
    }

    /// A set of keys that includes every key that a limit covers.
    pub fn limited_keys(&self) -> Prefixes {
        Prefixes::of(self.prefixed.iter().map(|it| it.prefix.head.clone()).collect())
    }

    #[inline]
    fn account<'a>(&self, limit: &Prefixed, key: &'a str) -> Option<&'a str> {
        let is_exempt = || self.limits[limit.at].except.iter().any(|prefix| key.starts_with(prefix.as_str()));
        limit.prefix.of(key).filter(|_| !is_exempt())
    }
}

/// A node's report on the access policy and on the client that asked.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AccessReport {
    /// The client's identity, as this node sees it.
    pub caller: Caller,
    /// The revision at which the current access policy was applied, or 0 if there is no policy.
    pub revision: Revision,
    /// The access policy and the client that applied it. Present only if the request asked for the policy.
    pub document: Option<(Arc<Document>, Actor)>,
}

impl AccessReport {
    /// Creates a report that does not include the access policy.
    pub fn new(caller: Caller, revision: Revision) -> AccessReport {
        AccessReport { caller, revision, document: None }
    }
}
