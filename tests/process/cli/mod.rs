//! The command line as a new user meets it: help, errors, endpoints and the commands of the manual.

mod demo;
mod dev;
mod doctor;
mod endpoints;
mod guides;
mod habits;
mod help;
mod hints;
mod inert;
mod one_name;
pub(crate) mod readme;
mod tour;
mod two_clusters;
mod words;
