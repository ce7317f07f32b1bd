//! A value that is given as an argument or on stdin.

use std::ffi::OsStr;
use std::io::Read;

use palisade_types::Explain;
use palisade_types::limits::VALUE_BYTES_MAX;

use crate::exit::{self, Failure};

/// The argument that stands for stdin.
pub(super) const STDIN: &str = "-";

/// The bytes that an argument means. `what` names the value in an error.
pub(super) fn read(what: &str, argument: &OsStr) -> Result<Vec<u8>, Failure> {
    let mut bytes = Vec::new();
    if argument == STDIN {
        let read = std::io::stdin().take(VALUE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
        read.map_err(|e| Failure::new(exit::OS, format!("cannot read stdin: {e}")))?;
    } else {
        bytes.extend(argument.as_encoded_bytes());
    }
    if bytes.len() > VALUE_BYTES_MAX {
        return Err(Failure::usage(
            format!("{what} can be at most {VALUE_BYTES_MAX} bytes")
                .hint("store large data elsewhere, and keep only a reference to it in Palisade"),
        ));
    }
    Ok(bytes)
}
