//! Certificates, tokens, permissions and the audit log.

mod access;
mod certs;
mod changes;
mod host_certificates;
mod permissions;
mod saved_files;
mod secure;
mod stored_tokens;
mod teams;
mod tls_doors;
pub(crate) mod tls_files;
mod tls_move;
mod tls_trials;
