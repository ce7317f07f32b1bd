//! Tells TLS from a plain protocol on the same port.

/// How every ServerHello begins (RFC 8446, 5.1). A busy node sends these bytes ahead, one by one, as signs of life.
pub const ANSWER_START: [u8; 3] = [0x16, 0x03, 0x03];
/// A client offers this application protocol when it dials a standby, whose handshake then waits for the others.
pub const STANDBY_PROTOCOL: &[u8] = b"palisade-standby";

/// Whether a connection that begins with these bytes speaks TLS. `None` until enough have arrived: a plain hello of
/// 790 bytes begins with the same two.
pub fn is_tls(first: &[u8]) -> Option<bool> {
    match first {
        [] | [0x16] | [0x16, 0x03] => None,
        [0x16, 0x03, 1..=4, ..] => Some(true),
        _ => Some(false),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_length_of_a_plain_hello_looks_like_tls() {
        assert!((0..=0xffff_u32).all(|length| is_tls(&length.to_le_bytes()) == Some(false)));
        assert_eq!([0, 1, 2, 3].map(|n| is_tls(&[0x16, 3, 1][..n])), [None, None, None, Some(true)]);
    }
}
