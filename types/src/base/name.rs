//! Names that users choose: keys, resources, owners. Opaque, no hidden hierarchy.

use alloc::sync::Arc;
use core::borrow::Borrow;
use core::fmt;
use core::hash::{Hash, Hasher};
use core::ops::Deref;

/// The longest name, in bytes.
pub const NAME_BYTES_MAX: usize = 512;

/// The reason why a key, resource name or tag is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The name is empty.
    #[error("a name cannot be empty")]
    Empty,
    /// The name is longer than [`NAME_BYTES_MAX`].
    #[error("a name can be at most 512 bytes, but this name has {0}")]
    TooLong(usize),
    /// The name contains a control character.
    #[error("a name cannot contain control characters")]
    Control,
    /// The name contains a line separator, a paragraph separator or a text direction mark. Such a name could be
    /// displayed misleadingly.
    #[error("a name cannot contain line separators or text direction marks (such as U+2028 or U+202E)")]
    Disguise,
    /// The name is not valid UTF-8.
    #[error("a name must be valid UTF-8")]
    NotUtf8,
}

/// Whether a character makes text look other than it is: U+2028 and U+2029, which begin lines, and the
/// marks that turn its direction (Unicode's `Bidi_Control`).
fn disguises(c: char) -> bool {
    matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Checks a name: 1 to 512 bytes of UTF-8 without control characters, without separators of lines and
/// paragraphs, and without marks that turn the direction of text.
///
/// # Errors
/// Says which of the rules does not hold.
pub fn check(text: &str) -> Result<(), NameError> {
    if text.is_empty() {
        return Err(NameError::Empty);
    }
    if text.len() > NAME_BYTES_MAX {
        return Err(NameError::TooLong(text.len()));
    }
    // Most names are printable ASCII, which one pass over the bytes tells.
    // A fold without an early exit is compiled to vector instructions.
    let is_plain = text.bytes().fold(true, |all, byte| all & matches!(byte, b' '..=b'~'));
    if is_plain { Ok(()) } else { check_characters(text) }
}

fn check_characters(text: &str) -> Result<(), NameError> {
    for c in text.chars() {
        if c.is_control() {
            return Err(NameError::Control);
        }
        if disguises(c) {
            return Err(NameError::Disguise);
        }
    }
    Ok(())
}

/// A validated key, resource name or tag (see [`check`]). Cheap to clone.
#[derive(Clone, Eq, PartialOrd, Ord)]
pub struct Name(Arc<str>);

/// The name of a lock. A [`Name`] like any other.
pub type Key = Name;

impl Name {
    /// Validates `text` and creates a name from it.
    ///
    /// # Errors
    /// See [`check`].
    pub fn new(text: &str) -> Result<Name, NameError> {
        check(text)?;
        Ok(Name(Arc::from(text)))
    }

    /// Like [`Name::new`], for bytes that may not be UTF-8.
    ///
    /// # Errors
    /// See [`check`].
    pub fn from_bytes(bytes: &[u8]) -> Result<Name, NameError> {
        Name::new(core::str::from_utf8(bytes).map_err(|_| NameError::NotUtf8)?)
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Reads both ends of its memory, so that the caches have what a clone and a copy need. The result means nothing.
    #[doc(hidden)]
    #[inline]
    pub fn touch(&self) -> u64 {
        Arc::strong_count(&self.0) as u64 ^ u64::from(self.0.bytes().next_back().unwrap_or(0))
    }
}

impl PartialEq for Name {
    /// Clones are told without reading them: every fenced grant compares two.
    #[inline]
    fn eq(&self, other: &Name) -> bool {
        Arc::ptr_eq(&self.0, &other.0) || self.0 == other.0
    }
}

impl Hash for Name {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.0.hash(state);
    }
}

impl Deref for Name {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl Borrow<str> for Name {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&*self.0, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_what_it_looks_like() {
        for good in ["k", "jobs/nightly run", "höst", "שלום", "ping\u{200d}pong", "👩\u{200d}🔧"] {
            assert_eq!(check(good), Ok(()), "{good:?}");
        }
        for hidden in "\u{61c}\u{200e}\u{200f}\u{2028}\u{2029}\u{202a}\u{202e}\u{2066}\u{2069}".chars() {
            let mut text = [b'a'; 5];
            let text = hidden.encode_utf8(&mut text[1..]);
            assert_eq!(check(text), Err(NameError::Disguise), "U+{:04X}", u32::from(hidden));
            assert!(Name::from_bytes(text.as_bytes()).is_err());
        }
        for byte in 0..128_u8 {
            assert_eq!(Name::from_bytes(&[b'a', byte]).is_ok(), !byte.is_ascii_control(), "{byte}");
        }
        for control in ["a\nb", "\u{7f}", "é\u{85}"] {
            assert_eq!(check(control), Err(NameError::Control), "{control:?}");
        }
    }
}
