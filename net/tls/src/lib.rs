//! What nodes, clients and the gate share of TLS: certificates, keys and tokens from files that are replaced while
//! a program runs, one set of algorithms, explanations of failed handshakes, and connections as bytes in and bytes out.
//! It opens no socket.
//!
//! ```no_run
//! use std::path::Path;
//! use palisade_tls::{Reloading, client_config};
//!
//! let config = Reloading::new(|files| {
//!     let authorities = files.authorities(Path::new("ca.crt"))?;
//!     let identity = files.identity(Path::new("tls.crt"), Path::new("tls.key"))?;
//!     Ok(client_config(&authorities, Some(&identity)))
//! })?;
//! // Once in every RELOAD_INTERVAL. After an error the files read before stay in use.
//! if let Err(error) = config.reload() {
//!     eprintln!("{error}");
//! }
//! let for_this_connection = config.current();
//! # Ok::<(), palisade_tls::FileError>(())
//! ```

mod authorities;
mod certificate;
mod config;
mod connection;
mod explain;
mod files;
#[cfg(any(test, feature = "issue"))]
pub mod issue;
mod key;
mod member;
mod obstacles;
mod pem;
mod reload;
mod server_certificate;
mod sniff;
mod text;
mod token;
mod verifier;

pub use self::pem::Identity;
pub use authorities::Authorities;
pub use certificate::{Certificate, EXPIRY_WARNING, unix_now};
pub use config::{ClientCertificates, client_config, host_of, provider, server_config, server_name};
pub use connection::{Negotiation, Records, UNFINISHED_MAX};
pub use explain::{Cause, Explained, Side, diagnostic_of, expiry, explain, explain_io, is_unknown_ca, span};
pub use files::{FileError, Files, Problem};
pub use member::{MEMBER_PROTOCOL, NODE_URI, NotMember, check_member, member_config};
pub use reload::{RELOAD_INTERVAL, Reloading};
pub use rustls;
pub use server_certificate::ServerCertificate;
pub use sniff::{ANSWER_START, STANDBY_PROTOCOL, is_tls};
pub use text::decode_text;
pub use token::{POLICY_TOKEN_PREFIX, TOKEN_BYTES_MAX, Token, TokenHash, Tokens, token_name};

/// The trusted authorities in a directory of credentials. The names are those of a Kubernetes secret.
pub const AUTHORITIES_FILE: &str = "ca.crt";
/// The certificate in such a directory.
pub const CERTIFICATE_FILE: &str = "tls.crt";
/// Its key.
pub const KEY_FILE: &str = "tls.key";
