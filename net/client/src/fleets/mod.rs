//! What the instances of a service keep up through outages. The command line shows the warnings of these modules.

pub(crate) mod member;
mod places;
pub(crate) mod registration;
mod successor;
mod work;
