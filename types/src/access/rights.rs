//! What one document allows one caller. It is worked out once, so that a request costs the same under any number of
//! rules.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use super::pattern::{Filling, fill, fit};
use super::{Bounds, Document, Verb};
use crate::api::caller::Caller;
use crate::api::refusal::Refusal;
use crate::api::write::WriteRef;
use crate::base::diagnostic::Explain;
use crate::base::ids::Ticket;
use crate::base::name::Name;

/// A set of keys, described by sorted prefixes. No prefix in the set covers another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Prefixes(Vec<String>);

impl Prefixes {
    pub(super) fn of(mut all: Vec<String>) -> Prefixes {
        all.sort_unstable();
        all.dedup_by(|later, earlier| later.starts_with(earlier.as_str()));
        all.shrink_to_fit();
        Prefixes(all)
    }

    /// Whether `key` is in the set. If you pass a prefix, the result says whether all keys with that prefix are in the
    /// set.
    #[inline]
    pub fn covers(&self, key: &str) -> bool {
        self.covers_bytes(key.as_bytes())
    }

    /// Like [`Prefixes::covers`], for a key given as bytes.
    #[inline(always)]
    pub fn covers_bytes(&self, key: &[u8]) -> bool {
        match &self.0[..] {
            [only] => begins_with(key, only.as_bytes()),
            _ => self.search(key),
        }
    }

    #[inline(never)]
    fn search(&self, key: &[u8]) -> bool {
        let behind = self.0.partition_point(|prefix| prefix.as_bytes() <= key);
        self.0[..behind].last().is_some_and(|prefix| key.starts_with(prefix.as_bytes()))
    }

    /// Returns the subset of keys that start with `prefix`.
    pub fn within(&self, prefix: &str) -> Prefixes {
        if self.covers(prefix) {
            return Prefixes(Vec::from([prefix.into()]));
        }
        Prefixes(self.0.iter().filter(|own| own.starts_with(prefix)).cloned().collect())
    }

    /// The prefixes, in order.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(String::as_str)
    }

    /// Whether the set contains no keys.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Every acquire asks this. Prefixes are short, and two overlapping words cost less than a call of `memcmp`.
#[inline(always)]
pub(super) fn begins_with(key: &[u8], prefix: &[u8]) -> bool {
    #[inline(always)]
    fn ends_equal<const N: usize>(a: &[u8], b: &[u8]) -> bool {
        a.first_chunk::<N>() == b.first_chunk() && a.last_chunk::<N>() == b.last_chunk()
    }
    let Some(key) = key.get(..prefix.len()) else { return false };
    match prefix.len() {
        16..=32 => ends_equal::<16>(key, prefix),
        8..16 => ends_equal::<8>(key, prefix),
        4..8 => ends_equal::<4>(key, prefix),
        _ => key == prefix,
    }
}

/// What a session asks for. The permission that it needs can depend on the state.
#[derive(Clone, Copy, Debug)]
pub enum Ask<'a> {
    /// To claim this key.
    Lock(&'a str),
    /// To put this ephemeral key.
    Put(&'a str),
    /// To delete this ephemeral key. Unless the key is the session's own, the answer would reveal whether it exists.
    Delete(&'a str),
    /// To change something as the holder under this ticket.
    AsHolder(Ticket),
    /// To make a guarded write.
    Write(WriteRef<'a>),
}

/// The permission that a request needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Need<'a> {
    /// A verb for this key.
    Key(Verb, &'a str),
    /// A verb for at least one key with this prefix.
    Some(Verb, &'a str),
    /// A verb for all keys, or a verb that applies to the whole cluster.
    All(Verb),
    /// Permission to open a session: `lock` or `put` for any key.
    Session,
    /// Permission to read the status of nodes: `read` for any key, `members` or `backup`.
    Status,
}

impl fmt::Display for Need<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Need::Key(verb, key) => write!(f, "`{verb}` for the key {key:?}"),
            Need::Some(verb, "") => write!(f, "`{verb}` for any key"),
            Need::Some(verb, prefix) => write!(f, "`{verb}` for any key under {prefix:?}"),
            Need::All(verb) if verb.has_keys() => write!(f, "`{verb}` for all keys"),
            Need::All(verb) => write!(f, "`{verb}`"),
            Need::Session => f.write_str("`lock` or `put` for any key"),
            Need::Status => f.write_str("`read` for any key"),
        }
    }
}

impl Need<'_> {
    /// Creates the refusal for a caller that lacks this permission.
    #[cold]
    pub fn refusal(self, caller: &Caller) -> Refusal {
        let next = match caller.via() {
            _ if caller.is_anonymous() => "connect with a certificate or a token".into(),
            Some(via) => format!("add a rule to the access policy, and give {via} the `delegate` permission"),
            None => {
                "ask an administrator to add a rule to the access policy (`palisade access apply`)".into()
            }
        };
        Refusal::not_allowed(format!("{caller} lacks the permission {self}").hint(next))
    }
}

/// All the permissions and quotas of one caller.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rights {
    /// By the number of the verb. A verb without keys has the empty prefix, or none.
    keys: [Prefixes; Verb::ALL.len()],
    bounds: Bounds,
}

impl Rights {
    /// The keys for which the caller has this verb.
    #[inline]
    pub fn keys(&self, verb: Verb) -> &Prefixes {
        &self.keys[verb as usize]
    }

    /// Whether the caller has the permission `need`.
    pub fn meet(&self, need: Need<'_>) -> bool {
        let has_any = |verbs: &[Verb]| verbs.iter().any(|verb| !self.keys(*verb).is_empty());
        match need {
            Need::Key(verb, key) => self.keys(verb).covers(key),
            Need::Some(verb, prefix) => !self.keys(verb).within(prefix).is_empty(),
            Need::All(verb) => self.keys(verb).covers(""),
            Need::Session => has_any(&[Verb::Lock, Verb::Put]),
            Need::Status => has_any(&[Verb::Read, Verb::Members, Verb::Backup]),
        }
    }

    /// The caller's quotas. If several limits match the caller, the lowest value of each quota applies.
    pub fn bounds(&self) -> Bounds {
        self.bounds
    }
}

impl Document {
    /// Returns the permissions of a caller under all of its names. A delegated caller has no permissions once the name
    /// that delegated to it loses `delegate`.
    pub fn rights(&self, caller: &Caller) -> Rights {
        let may_vouch =
            |via: &Name| self.rights_of(core::slice::from_ref(via), false).meet(Need::All(Verb::Delegate));
        match caller.via().is_none_or(may_vouch) {
            true => self.rights_of(caller.names(), caller.is_admin()),
            false => Rights::default(),
        }
    }

    /// Checks whether a caller has the permission that a request needs.
    ///
    /// # Errors
    /// Returns a refusal that names the missing permission.
    pub fn allows(&self, caller: &Caller, need: Need<'_>) -> Result<(), Refusal> {
        if self.rights(caller).meet(need) { Ok(()) } else { Err(need.refusal(caller)) }
    }

    fn rights_of(&self, names: &[Name], is_admin: bool) -> Rights {
        let mut keys: [Vec<String>; Verb::ALL.len()] = Default::default();
        keys[Verb::Access as usize].extend(is_admin.then(String::new));
        for rule in self.rules.iter().filter(|rule| !matches_any(&rule.except, names)) {
            for filling in fillings(&rule.who, names) {
                for verb in Verb::ALL.iter().filter(|verb| rule.may.contains(verb)) {
                    let keys = &mut keys[*verb as usize];
                    match verb.has_keys() {
                        true => keys.extend(rule.keys.iter().map(|prefix| fill(prefix, &filling))),
                        false => keys.push(String::new()),
                    }
                }
            }
        }
        Rights { keys: keys.map(Prefixes::of), bounds: self.bounds_of(names) }
    }

    /// The quotas of a client with these names.
    pub fn bounds_of(&self, names: &[Name]) -> Bounds {
        let own =
            self.limits.iter().filter(|it| matches_any(&it.who, names) && !matches_any(&it.except, names));
        own.fold(Bounds::default(), |all, limit| all.and(limit.bounds))
    }
}

fn matches_any(patterns: &[String], names: &[Name]) -> bool {
    patterns.iter().any(|pattern| names.iter().any(|name| fit(pattern, name).is_some()))
}

/// What the names have in the holes of the patterns that they fit, each once.
fn fillings<'a>(patterns: &'a [String], names: &'a [Name]) -> Vec<Filling<'a>> {
    let mut all: Vec<Filling<'a>> =
        patterns.iter().flat_map(|pattern| names.iter().filter_map(|name| fit(pattern, name))).collect();
    all.sort_unstable();
    all.dedup();
    all
}
