//! What an error says to a person: a message, and hints on what to do next.
//!
//! A message can contain any user's text, so the hints are kept apart from it until they are printed. Only this module
//! knows how the two are joined.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt::{self, Display};

/// Precedes each hint where a diagnostic must fit on one line.
const SEPARATOR: &str = "; hint: ";
/// Replaces the separator inside a message or a hint, so that a reader of the line does not split it there.
const QUOTED_SEPARATOR: &str = ", hint: ";
/// Begins the line of a hint in a terminal.
const LABEL: &str = "hint:";

/// The message and the hints of an error. The error's type and variant are its kind.
///
/// [`Display`] gives one line, for logs and protocols. [`Diagnostic::lines`] gives the form for a terminal.
///
/// ```
/// use palisade_types::Explain;
///
/// let error = "no such file".hint("check the path").context("cannot read a.pem");
/// assert_eq!(error.message(), "cannot read a.pem: no such file");
/// assert_eq!(error.hints(), ["check the path"]);
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Diagnostic {
    message: String,
    hints: Vec<String>,
}

impl Diagnostic {
    /// What has happened.
    pub fn message(&self) -> &str {
        &self.message
    }

    /// What to do about it.
    pub fn hints(&self) -> &[String] {
        &self.hints
    }

    /// The message, and then each hint on a line of its own.
    pub fn lines(&self) -> String {
        let hints = self.hints.iter().map(|hint| format!("{LABEL} {}", without_hint_lines(hint)));
        let message = (!self.message.is_empty()).then(|| without_hint_lines(&self.message));
        message.into_iter().chain(hints).collect::<Vec<_>>().join("\n")
    }

    /// Reads the line that [`Display`] has written in another process. Any other text could contain a forged hint.
    pub fn from_line(line: &str) -> Diagnostic {
        let mut parts = line.split(SEPARATOR).map(String::from);
        Diagnostic { message: parts.next().unwrap_or_default(), hints: parts.collect() }
    }
}

/// Escapes each line break after which the text would look like a hint.
fn without_hint_lines(text: &str) -> String {
    let mut quoted = String::new();
    for (at, character) in text.char_indices() {
        let next_word = || text[at..].trim_start().get(..LABEL.len()).unwrap_or_default();
        if matches!(character, '\n' | '\r') && next_word().eq_ignore_ascii_case(LABEL) {
            quoted.extend(character.escape_default());
        } else {
            quoted.push(character);
        }
    }
    quoted
}

impl Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message.replace(SEPARATOR, QUOTED_SEPARATOR))?;
        self.hints
            .iter()
            .try_for_each(|hint| write!(f, "{SEPARATOR}{}", hint.replace(SEPARATOR, QUOTED_SEPARATOR)))
    }
}

impl core::error::Error for Diagnostic {}

/// An error that can give its [`Diagnostic`]. A string is a message without hints, whatever it contains.
///
/// Build on an error with these methods. `format!` would turn the error's hints into part of the new message.
pub trait Explain {
    /// The message and the hints.
    fn explain(&self) -> Diagnostic;

    /// Adds a hint, unless the error has that hint already.
    fn hint(&self, hint: impl Display) -> Diagnostic {
        self.with_hints([hint])
    }

    /// Adds any number of hints, such as those of an `Option`.
    fn with_hints(&self, hints: impl IntoIterator<Item: Display>) -> Diagnostic {
        let mut diagnostic = self.explain();
        for hint in hints.into_iter().map(|hint| hint.to_string()) {
            if !diagnostic.hints.contains(&hint) {
                diagnostic.hints.push(hint);
            }
        }
        diagnostic
    }

    /// Replaces the hints, for a caller that knows a better next step.
    fn hint_instead(&self, hint: impl Display) -> Diagnostic {
        self.explain().message.hint(hint)
    }

    /// Puts `context` and a colon before the message.
    fn context(&self, context: impl Display) -> Diagnostic {
        self.map_message(|message| format!("{context}: {message}"))
    }

    /// Continues the message with that of `more`, and keeps the hints of both.
    fn append(&self, more: impl Explain) -> Diagnostic {
        let more = more.explain();
        self.map_message(|message| [message, &more.message].concat()).with_hints(more.hints)
    }

    /// Rewrites the message, and keeps the hints.
    fn map_message(&self, rewrite: impl FnOnce(&str) -> String) -> Diagnostic {
        let Diagnostic { message, hints } = self.explain();
        Diagnostic { message: rewrite(&message), hints }
    }
}

impl Explain for Diagnostic {
    fn explain(&self) -> Diagnostic {
        self.clone()
    }
}

impl Explain for str {
    fn explain(&self) -> Diagnostic {
        self.into()
    }
}

impl Explain for String {
    fn explain(&self) -> Diagnostic {
        self.as_str().into()
    }
}

impl Explain for fmt::Arguments<'_> {
    fn explain(&self) -> Diagnostic {
        self.to_string().into()
    }
}

impl<T: Explain + ?Sized> Explain for &T {
    fn explain(&self) -> Diagnostic {
        T::explain(self)
    }
}

impl From<String> for Diagnostic {
    fn from(message: String) -> Diagnostic {
        Diagnostic { message, hints: Vec::new() }
    }
}

impl From<&str> for Diagnostic {
    fn from(message: &str) -> Diagnostic {
        String::from(message).into()
    }
}

/// Implements [`Explain`] and [`Display`] for an error type. Each arm gives a string, a [`Diagnostic`] or another error.
///
/// ```
/// use palisade_types::{Explain, Refusal, explain};
///
/// #[derive(Debug, thiserror::Error)]
/// enum SaveError {
///     Full { free: u64 },
///     Refused(Refusal),
/// }
///
/// explain!(SaveError {
///     Self::Full { free } => format!("only {free} bytes are free").hint("delete old files"),
///     Self::Refused(refusal) => refusal.context("cannot save"),
/// });
///
/// assert_eq!(SaveError::Full { free: 3 }.explain().hints(), ["delete old files"]);
/// ```
#[macro_export]
macro_rules! explain {
    ($name:ident $(<$($parameter:ident: $bound:path),*>)? { $($pattern:pat $(if $guard:expr)? => $said:expr,)* }) => {
        impl$(<$($parameter: $bound),*>)? $crate::Explain for $name$(<$($parameter),*>)? {
            fn explain(&self) -> $crate::Diagnostic {
                match self {
                    $($pattern $(if $guard)? => $crate::Explain::explain(&$said),)*
                }
            }
        }

        impl$(<$($parameter: $bound),*>)? ::core::fmt::Display for $name$(<$($parameter),*>)? {
            fn fmt(&self, f: &mut ::core::fmt::Formatter<'_>) -> ::core::fmt::Result {
                ::core::fmt::Display::fmt(&$crate::Explain::explain(self), f)
            }
        }
    };
}

#[cfg(test)]
mod tests;
