//! One module for each verb, or for a few that belong together.

pub(crate) mod access;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod certs;
pub(crate) mod check;
pub(crate) mod doctor;
pub(crate) mod elect;
pub(crate) mod gate;
pub(crate) mod generate;
pub(crate) mod limits;
pub(crate) mod lock;
pub(crate) mod log;
pub(crate) mod member;
pub(crate) mod node;
pub(crate) mod note;
pub(crate) mod observe;
pub(crate) mod once;
pub(crate) mod operator;
pub(crate) mod pool;
pub(crate) mod proxy;
pub(crate) mod put;
pub(crate) mod reads;
pub(crate) mod slot;
pub(crate) mod status;
pub(crate) mod watch;
