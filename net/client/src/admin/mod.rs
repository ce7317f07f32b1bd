//! The calls of operators.

pub(crate) mod access;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod limits;
pub(crate) mod operator;
