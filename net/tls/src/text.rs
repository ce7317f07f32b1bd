//! Decodes every text file that a user provides: settings, policies, tokens, certificates and keys.

use crate::Problem;

/// What decoding leaves of bytes that are not text. UTF-16 without a byte order mark is valid UTF-8 with many zeros.
pub(crate) const NOT_TEXT: [char; 2] = ['\0', char::REPLACEMENT_CHARACTER];

/// Decodes UTF-8, or UTF-16 with a byte order mark, which PowerShell's `>` writes. No other encoding is guessed,
/// because a wrong guess would change a name.
///
/// # Errors
/// [`Problem::NotText`], with the first line that cannot be decoded.
pub fn decode_text(bytes: &[u8]) -> Result<String, Problem> {
    let (text, has_errors) = decode_lossy(bytes);
    // A valid file can contain the replacement character.
    let is_bad = |line: &str| if has_errors { line.contains(NOT_TEXT) } else { line.contains('\0') };
    match text.lines().position(is_bad) {
        Some(index) => Err(Problem::NotText(index + 1)),
        None => Ok(text),
    }
}

/// The text, and whether bytes had to be replaced.
pub(crate) fn decode_lossy(bytes: &[u8]) -> (String, bool) {
    let (text, _, has_errors) = encoding_rs::UTF_8.decode(bytes);
    // `cat` leaves a byte order mark where each file began.
    (text.split_inclusive('\n').map(|line| line.trim_start_matches('\u{feff}')).collect(), has_errors)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_line_that_is_not_text_is_named() {
        assert_eq!(decode_text(b"a\r\nzo\xeb\n\xeb"), Err(Problem::NotText(2)));
        assert_eq!(decode_text(b"\xff\xfea\0\n\0b"), Err(Problem::NotText(2)));
        assert_eq!(decode_text("zoë \u{fffd}".as_bytes()).unwrap(), "zoë \u{fffd}");
    }

    #[test]
    fn joined_files_lose_all_their_byte_order_marks() {
        assert_eq!(decode_text("\u{feff}a\r\n".repeat(2).as_bytes()).unwrap(), "a\r\na\r\n");
    }
}
