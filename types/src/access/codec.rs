//! The bytes of a document, the same in requests, log and snapshots.
//!
//! ```text
//! document  rules: list of rule, limits: list of limit
//! rule      who: list of text, may: list of verb u8, keys: list of text
//! limit     who: list of text, prefix: optional text, then sessions, keys, waiters, requests a second: optional u32
//! list      count u16, the items        optional  0, or 1 and the item        text  length u16, UTF-8
//! ```

use alloc::string::String;
use alloc::vec::Vec;

use super::{AccessReport, Bounds, DOCUMENT_BYTES_MAX, Document, Limit, Rule, Verb};
use crate::base::codec::{DecodeError, Reader, Writer};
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
    Ok(Rule { who: list(r, text)?, may: list(r, verb)?, keys: list(r, text)? })
}

fn limit(r: &mut Reader<'_>) -> Result<Limit, DecodeError> {
    let (who, prefix) = (list(r, text)?, r.optional(text)?);
    let mut bound = || r.optional(Reader::u32);
    Ok(Limit { who, prefix, bounds: Bounds::of_array([bound()?, bound()?, bound()?, bound()?]) })
}

impl Document {
    pub(super) fn to_bytes(&self) -> Vec<u8> {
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
            limit.bounds.to_array().into_iter().for_each(|bound| w.optional(bound, Writer::u32));
        });
        bytes
    }

    /// Appends the document, behind its length in four bytes.
    pub fn encode(&self, w: &mut Writer<'_>) {
        w.bytes(&self.to_bytes());
    }

    /// Reads a document.
    ///
    /// # Errors
    /// When the bytes do not begin with one, or [`Document::new`] refuses it.
    pub fn decode(r: &mut Reader<'_>) -> Result<Document, DecodeError> {
        let mut r = Reader::new(r.bytes("access document", DOCUMENT_BYTES_MAX)?);
        let (rules, limits) = (list(&mut r, rule)?, list(&mut r, limit)?);
        r.finish()?;
        Document::new(rules, limits).map_err(|error| match error {
            super::DocumentError::Rule(at, _) => {
                DecodeError::Unknown { what: "form of rule", value: at as u64 }
            }
            super::DocumentError::Limit(at, _) => {
                DecodeError::Unknown { what: "form of limit", value: at as u64 }
            }
            super::DocumentError::TooLarge(_) => {
                DecodeError::TooLong { what: "access document", max: DOCUMENT_BYTES_MAX }
            }
        })
    }
}

layout! {
    pub struct AccessReport { caller, revision, document }
}
