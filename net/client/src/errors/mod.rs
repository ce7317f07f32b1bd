//! The errors that calls return.

pub(crate) mod error;
pub(crate) mod rejections;
pub(crate) mod takeover_error;
pub(crate) mod work_error;
