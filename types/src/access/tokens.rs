//! The tokens that are stored in the access policy. Only their hashes are stored.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use super::{DOCUMENT_BYTES_MAX, Document, DocumentError, Origin, Overruled};
use crate::base::name::Name;

/// An audit entry names at most this many added tokens, and as many revoked tokens.
const NAMED_MAX: usize = 3;

/// A token in the access policy. `Debug` does not print its hash.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredToken {
    /// The name of the token's clients, as `token:NAME`.
    pub name: Name,
    /// The SHA-256 hash of the secret.
    pub hash: [u8; 32],
}

impl StoredToken {
    /// Creates a token without validating it. [`Document::with_tokens`] validates tokens.
    pub fn new(name: Name, hash: [u8; 32]) -> StoredToken {
        StoredToken { name, hash }
    }
}

impl fmt::Debug for StoredToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoredToken").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The valid tokens of an access policy. A name can have several tokens, so that one can replace another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredTokens {
    all: Vec<StoredToken>,
    /// The position of each token in `all`, in the order of the hashes.
    by_hash: Vec<usize>,
    overruled: Overruled,
}

impl StoredTokens {
    fn new(all: Vec<StoredToken>, overruled: Overruled) -> Result<StoredTokens, DocumentError> {
        let mut positions = BTreeMap::new();
        for (at, token) in all.iter().enumerate() {
            // Any other name would let a token pass for a certificate.
            if token.name.strip_prefix("token:").is_none_or(str::is_empty) {
                return Err(DocumentError::Token(at + 1, "the name must have the form token:NAME".into()));
            }
            if let Some(earlier) = positions.insert(token.hash, at) {
                let why = format!("the same token is already stored for {}", all[earlier].name);
                return Err(DocumentError::Token(at + 1, why));
            }
        }
        Ok(StoredTokens { all, by_hash: positions.into_values().collect(), overruled })
    }

    /// All tokens, from the oldest to the newest.
    pub fn all(&self) -> &[StoredToken] {
        &self.all
    }

    /// The name of the token with this hash.
    pub fn name_of(&self, hash: &[u8; 32]) -> Option<&Name> {
        let found = self.by_hash.binary_search_by_key(&hash, |&at| &self.all[at].hash).ok()?;
        Some(&self.all[self.by_hash[found]].name)
    }

    /// The lines of token files that the nodes ignore.
    pub fn overruled(&self) -> &Overruled {
        &self.overruled
    }

    /// Names the tokens that `other` lacks.
    fn beyond(&self, other: &StoredTokens) -> Option<String> {
        let lacking = self.all.iter().filter(|token| other.name_of(&token.hash) != Some(&token.name));
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        lacking.for_each(|token| *counts.entry(token.name.as_str()).or_default() += 1);
        let text = |(name, count): (&&str, &usize)| match count {
            1 => String::from(*name),
            _ => format!("{name} ({count} tokens)"),
        };
        let mut texts: Vec<String> = counts.iter().take(NAMED_MAX).map(text).collect();
        texts.extend((counts.len() > NAMED_MAX).then(|| format!("{} more names", counts.len() - NAMED_MAX)));
        (!texts.is_empty()).then(|| texts.join(", "))
    }
}

impl Document {
    /// The policy's tokens. `None` if the policy says nothing about tokens, as a policy file does. Applying such a
    /// policy keeps the tokens that the cluster has.
    pub fn tokens(&self) -> Option<&Arc<StoredTokens>> {
        self.tokens.as_ref()
    }

    /// The same rules and limits, with exactly these tokens.
    ///
    /// # Errors
    /// Fails if a token is invalid, or if the policy would be too large.
    pub fn with_tokens(&self, tokens: Vec<StoredToken>) -> Result<Document, DocumentError> {
        self.with_tokens_overruling(tokens, self.overruled().cloned().unwrap_or_default())
    }

    /// Like [`Document::with_tokens`], but also sets which lines of token files the nodes ignore. Applying a policy that
    /// overrules nothing keeps what the cluster overrules.
    ///
    /// # Errors
    /// Also fails unless `overruled` [fits](Overruled::fits).
    pub fn with_tokens_overruling(
        &self,
        tokens: Vec<StoredToken>,
        overruled: Overruled,
    ) -> Result<Document, DocumentError> {
        if !overruled.fits() {
            return Err(DocumentError::TooMuchOverruled);
        }
        self.holding(Arc::new(StoredTokens::new(tokens, overruled)?))
    }

    /// The lines of token files that the policy overrules, if there are any.
    pub fn overruled(&self) -> Option<&Overruled> {
        Some(&self.tokens.as_ref()?.overruled).filter(|it| !it.is_empty())
    }

    /// The same rules and limits, without a word about tokens.
    #[must_use]
    pub fn without_tokens(&self) -> Document {
        Document { tokens: None, origin: Origin::default(), ..self.clone() }
    }

    fn holding(&self, tokens: Arc<StoredTokens>) -> Result<Document, DocumentError> {
        let count = tokens.all.len();
        let document = Document { tokens: Some(tokens), ..self.clone() };
        match document.counted_bytes().len() {
            0..=DOCUMENT_BYTES_MAX => Ok(document),
            bytes => Err(DocumentError::TooLargeWithTokens(bytes, count)),
        }
    }

    /// The policy that is in force after this one is applied in place of `present`.
    ///
    /// # Errors
    /// Fails if the policy is too large with the tokens that it takes over.
    #[doc(hidden)]
    pub fn replacing(self: Arc<Self>, present: Option<&Document>) -> Result<Arc<Document>, DocumentError> {
        match (&self.tokens, present.and_then(Document::tokens)) {
            (None, Some(kept)) => self.holding(Arc::clone(kept)).map(Arc::new),
            (Some(own), Some(kept)) if own.overruled.is_empty() && !kept.overruled.is_empty() => {
                self.with_tokens_overruling(own.all.clone(), kept.overruled.clone()).map(Arc::new)
            }
            _ => Ok(self),
        }
    }

    /// Whether applying this policy in place of `present` would change nothing.
    #[doc(hidden)]
    pub fn repeats(&self, present: &Document) -> bool {
        let stores_alike = |own: &Arc<StoredTokens>| present.tokens().is_some_and(|it| it.all == own.all);
        self.has_rules_of(present)
            && self.tokens().is_none_or(stores_alike)
            && self.overruled().is_none_or(|own| Some(own) == present.overruled())
            && (self.origin == Origin::default() || self.origin == present.origin)
    }

    /// Whether two policies have the same rules and limits.
    #[doc(hidden)]
    pub fn has_rules_of(&self, other: &Document) -> bool {
        (&self.rules, &self.limits) == (&other.rules, &other.limits)
    }

    /// Says which tokens this policy has added and revoked, if any.
    #[doc(hidden)]
    pub fn token_changes(&self, before: Option<&Document>) -> Option<String> {
        let (new, none) = (self.tokens.as_deref()?, StoredTokens::default());
        let old = before.and_then(|before| before.tokens.as_deref()).unwrap_or(&none);
        let lost_none = |name: &&Name| old.all.iter().all(|it| it.name != **name || new.all.contains(it));
        let in_files = new.overruled.names.difference(&old.overruled.names).find(lost_none);
        let parts = [
            ("added", new.beyond(old)),
            ("revoked", old.beyond(new)),
            ("revoked", in_files.map(|name| format!("{name} in token files"))),
        ];
        let parts: Vec<String> =
            parts.into_iter().filter_map(|(verb, names)| Some(format!("{verb} {}", names?))).collect();
        (!parts.is_empty()).then(|| parts.join("; "))
    }
}
