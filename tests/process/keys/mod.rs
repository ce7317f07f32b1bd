//! Ephemeral and lasting keys, reads and watches.

mod reads;
mod set;
mod values;
mod watch;
mod writes;
