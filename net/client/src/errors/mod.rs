//! The errors that calls return.

pub(crate) mod error;
pub(crate) mod rejections;
pub(crate) mod takeover;
pub(crate) mod work_error;
