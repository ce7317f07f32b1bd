//! What the instances of a service keep up through outages. The command line shows the warnings of these modules.

pub(crate) mod registration;
mod successor;
