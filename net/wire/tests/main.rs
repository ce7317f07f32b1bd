//! The protocol: its bytes, its page, its versions, and what hostile bytes do to it.

mod golden;
mod hostile;
mod protocol;
mod samples;
mod versions;
