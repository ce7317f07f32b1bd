//! Text that cannot control a terminal.

use std::fmt::Write;

/// Escapes the control characters other than newline and tab, and the bytes that are not UTF-8.
///
/// A character is written as JSON writes it. JSON has such characters only in strings, so it keeps its value.
pub(crate) fn inert(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if c.is_control() && !matches!(c, '\n' | '\t') {
                let _ = write!(text, "\\u{:04x}", u32::from(c));
            } else {
                text.push(c);
            }
        }
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_bytes_leave_a_control_character_but_newline_and_tab() {
        for pair in (0..=u16::MAX).map(u16::to_be_bytes) {
            assert!(inert(&pair).chars().all(|c| !c.is_control() || "\n\t".contains(c)), "{pair:?}");
        }
        assert_eq!(inert(b"\x1b[2J\r\x7f\xc2\x9b\x9b"), r"\u001b[2J\u000d\u007f\u009b\x9b");
    }

    #[test]
    fn ordinary_text_is_unchanged() {
        // The second byte of `Û` is that of a C1 control.
        let text = "a\tb\n\\ \"Û\" 鍵";
        assert_eq!(inert(text.as_bytes()), text);
    }
}
