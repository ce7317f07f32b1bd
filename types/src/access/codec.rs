//! The bytes of a document, the same in requests, log and snapshots.
//!
//! ```text
//! document  rules: list of rule, limits: list of limit, then the sections that the policy needs, in order
//! rule      who: list of text, may: list of verb u8, keys: list of text
//! limit     who: list of text, prefix: optional text, then sessions, keys, waiters, requests a second: optional u32
//! section   1: for each rule, except: list of text. Then for each limit, except: list of text, bytes: optional u64,
//!              watches and connections: optional u32
//!           2: tokens: list of token
//!           3, only after 2: overruled names: list of text, fingerprints: list of u64, both ascending
//!           4: the last change: optional revision u64 and text, then the reader and the file: optional u64
//! token     name: text, SHA-256 hash: 32 bytes
//! list      count u16, the items        optional  0, or 1 and the item        text  length u16, UTF-8
//! ```

use alloc::string::String;
use alloc::vec::Vec;

use super::{
    AccessReport, Bounds, DOCUMENT_BYTES_MAX, Document, DocumentError, ENCODED_BYTES_MAX, Limit, Origin,
    Overruled, Rule, StoredToken, Verb,
};
use crate::base::codec::{DecodeError, Reader, Writer};
use crate::base::ids::Revision;
use crate::layout;

/// A count that does not fit belongs to a document that is refused for its size.
fn put_list<T>(w: &mut Writer<'_>, items: &[T], put: impl Fn(&mut Writer<'_>, &T)) {
    w.u16(items.len() as u16);
    items.iter().for_each(|item| put(w, item));
}

fn list<T>(
    r: &mut Reader<'_>,
    item: fn(&mut Reader<'_>) -> Result<T, DecodeError>,
) -> Result<Vec<T>, DecodeError> {
    (0..r.u16()?).map(|_| item(r)).collect()
}

fn text(r: &mut Reader<'_>) -> Result<String, DecodeError> {
    Ok(r.opt_name_str()?.unwrap_or_default().into())
}

fn verb(r: &mut Reader<'_>) -> Result<Verb, DecodeError> {
    let number = r.u8()?;
    Verb::ALL
        .get(usize::from(number))
        .copied()
        .ok_or(DecodeError::Unknown { what: "verb", value: number.into() })
}

fn rule(r: &mut Reader<'_>) -> Result<Rule, DecodeError> {
    Ok(Rule { who: list(r, text)?, may: list(r, verb)?, keys: list(r, text)?, except: Vec::new() })
}

fn limit(r: &mut Reader<'_>) -> Result<Limit, DecodeError> {
    let (who, prefix) = (list(r, text)?, r.optional(text)?);
    let mut bound = || r.optional(Reader::u32);
    let [sessions, keys, waiters, requests_per_second] = [bound()?, bound()?, bound()?, bound()?];
    let bounds = Bounds { sessions, keys, waiters, requests_per_second, ..Bounds::default() };
    Ok(Limit { who, prefix, bounds, except: Vec::new() })
}

/// The section with what cluster version 11 added to rules and limits.
const ADDITIONS: u8 = 1;
/// The section with the stored tokens. An empty list revokes all tokens, and an absent section keeps them.
const TOKENS: u8 = 2;
const OVERRULED: u8 = 3;
const ORIGIN: u8 = 4;

fn token(r: &mut Reader<'_>) -> Result<StoredToken, DecodeError> {
    let mut token = StoredToken::new(r.name()?, [0; 32]);
    token.hash.copy_from_slice(r.take(32)?);
    Ok(token)
}

/// A policy has only one encoding, so a section that says nothing is invalid, and so is another order.
fn only_if<T>(is_canonical: bool, section: u8, value: T) -> Result<T, DecodeError> {
    is_canonical
        .then_some(value)
        .ok_or(DecodeError::Unknown { what: "form of section", value: section.into() })
}

fn take_overruled(r: &mut Reader<'_>) -> Result<Overruled, DecodeError> {
    let (names, fingerprints) = (list(r, |r| r.name())?, list(r, |r| r.u64())?);
    let ascends = names.is_sorted_by(|a, b| a < b) && fingerprints.is_sorted_by(|a, b| a < b);
    let overruled =
        Overruled { names: names.into_iter().collect(), fingerprints: fingerprints.into_iter().collect() };
    only_if(ascends && !overruled.is_empty(), OVERRULED, overruled)
}

fn take_origin(r: &mut Reader<'_>) -> Result<Origin, DecodeError> {
    let last_change = r.optional(|r| Ok((Revision(r.u64()?), r.name()?)))?;
    let origin = Origin { last_change, reader: r.optional(Reader::u64)?, file: r.optional(Reader::u64)? };
    only_if(origin != Origin::default(), ORIGIN, origin)
}

fn take_additions(r: &mut Reader<'_>, rules: &mut [Rule], limits: &mut [Limit]) -> Result<(), DecodeError> {
    for rule in rules.iter_mut() {
        rule.except = list(r, text)?;
    }
    for Limit { except, bounds, .. } in limits.iter_mut() {
        (*except, bounds.bytes) = (list(r, text)?, r.optional(Reader::u64)?);
        (bounds.watches, bounds.connections) = (r.optional(Reader::u32)?, r.optional(Reader::u32)?);
    }
    // A policy has only one encoding.
    has_additions(rules, limits).then_some(()).ok_or(DecodeError::Unknown { what: "empty section", value: 1 })
}

fn has_additions(rules: &[Rule], limits: &[Limit]) -> bool {
    let has_new_quota = |it: &Bounds| it.bytes.is_some() || it.watches.or(it.connections).is_some();
    rules.iter().any(|rule| !rule.except.is_empty())
        || limits.iter().any(|limit| !limit.except.is_empty() || has_new_quota(&limit.bounds))
}

impl Document {
    pub(super) fn has_additions(&self) -> bool {
        has_additions(&self.rules, &self.limits)
    }

    /// The beginning of the encoding, which counts toward [`DOCUMENT_BYTES_MAX`].
    pub(super) fn counted_bytes(&self) -> Vec<u8> {
        let mut bytes = Vec::new();
        let w = &mut Writer(&mut bytes);
        put_list(w, &self.rules, |w, rule| {
            put_list(w, &rule.who, |w, pattern| w.name(pattern));
            put_list(w, &rule.may, |w, verb| w.u8(*verb as u8));
            put_list(w, &rule.keys, |w, prefix| w.name(prefix));
        });
        put_list(w, &self.limits, |w, limit| {
            put_list(w, &limit.who, |w, pattern| w.name(pattern));
            w.optional(limit.prefix.as_deref(), Writer::name);
            let Bounds { sessions, keys, waiters, requests_per_second, .. } = limit.bounds;
            for bound in [sessions, keys, waiters, requests_per_second] {
                w.optional(bound, Writer::u32);
            }
        });
        if self.has_additions() {
            w.u8(ADDITIONS);
            self.rules.iter().for_each(|rule| put_list(w, &rule.except, |w, pattern| w.name(pattern)));
            for Limit { except, bounds, .. } in &self.limits {
                put_list(w, except, |w, text| w.name(text));
                w.optional(bounds.bytes, Writer::u64);
                w.optional(bounds.watches, Writer::u32);
                w.optional(bounds.connections, Writer::u32);
            }
        }
        if let Some(tokens) = &self.tokens {
            w.u8(TOKENS);
            put_list(w, tokens.all(), |w, token| {
                w.name(&token.name);
                w.0.extend_from_slice(&token.hash);
            });
        }
        bytes
    }

    /// Appends the document, behind its length in four bytes.
    pub fn encode(&self, w: &mut Writer<'_>) {
        let mut bytes = self.counted_bytes();
        let more = &mut Writer(&mut bytes);
        if let Some(Overruled { names, fingerprints }) = self.overruled() {
            more.u8(OVERRULED);
            put_list(more, &Vec::from_iter(names), |w, name| w.name(name));
            put_list(more, &Vec::from_iter(fingerprints), |w, fingerprint| w.u64(**fingerprint));
        }
        if self.origin != Origin::default() {
            more.u8(ORIGIN);
            more.optional(self.origin.last_change.as_ref(), |w, (revision, author)| {
                w.u64(revision.0);
                w.name(author);
            });
            more.optional(self.origin.reader, Writer::u64);
            more.optional(self.origin.file, Writer::u64);
        }
        w.bytes(&bytes);
    }

    /// Reads a document.
    ///
    /// # Errors
    /// When the bytes do not begin with one, or [`Document::new`] refuses it.
    pub fn decode(r: &mut Reader<'_>) -> Result<Document, DecodeError> {
        let mut r = Reader::new(r.bytes("access document", ENCODED_BYTES_MAX)?);
        let (mut rules, mut limits) = (list(&mut r, rule)?, list(&mut r, limit)?);
        let (mut last, mut tokens, mut overruled, mut origin) =
            (0, None, Overruled::default(), Origin::default());
        while r.remaining() > 0 {
            match r.u8()? {
                section @ ADDITIONS if section > last => {
                    take_additions(&mut r, &mut rules, &mut limits)?;
                    last = section;
                }
                section @ TOKENS if section > last => (tokens, last) = (Some(list(&mut r, token)?), section),
                OVERRULED if last == TOKENS => (overruled, last) = (take_overruled(&mut r)?, OVERRULED),
                ORIGIN if last < ORIGIN => (origin, last) = (take_origin(&mut r)?, ORIGIN),
                other => {
                    return Err(DecodeError::Unknown { what: "section of a policy", value: other.into() });
                }
            }
        }
        let document = Document::new(rules, limits).and_then(|document| match tokens {
            Some(tokens) => document.with_tokens_overruling(tokens, overruled),
            None => Ok(document),
        });
        document.map(|it| it.with_origin(origin)).map_err(|error| match error {
            DocumentError::Rule(at, _) => DecodeError::Unknown { what: "form of rule", value: at as u64 },
            DocumentError::Limit(at, _) => DecodeError::Unknown { what: "form of limit", value: at as u64 },
            DocumentError::Token(at, _) => DecodeError::Unknown { what: "form of token", value: at as u64 },
            DocumentError::TooLarge(_)
            | DocumentError::TooLargeWithTokens(..)
            | DocumentError::TooMuchOverruled => {
                DecodeError::TooLong { what: "access document", max: DOCUMENT_BYTES_MAX }
            }
        })
    }
}

layout! {
    pub struct AccessReport { caller, revision, document }
}
