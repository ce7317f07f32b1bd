//! Fences at the protected resource, and conflicts between resources.

mod check;
pub(crate) mod gate;
mod resources;
mod signed;
mod zombie;
