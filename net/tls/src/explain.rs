//! Turns the errors and alerts of a handshake into a cause and a next step.

use std::io;
use std::sync::Arc;

use rustls::{AlertDescription as Alert, CertificateError, Error, InvalidMessage, OtherError};

/// The side on which an error was seen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    /// It has dialled.
    Client,
    /// It has accepted.
    Server,
}

/// What kind of failure it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// The other side does not speak TLS. A node with `tls = "off"`, or of a build without TLS, answers so.
    NotTls,
    /// This side refuses the other's certificate.
    Distrusted,
    /// The other side refuses this one's certificate. A client learns that at its first read after the handshake.
    Refused,
    /// Anything else.
    Protocol,
}

/// A failure of TLS for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Explained {
    /// Its kind.
    pub cause: Cause,
    /// The cause and the next step.
    pub text: String,
}

/// What is wrong with a chain, on its way through rustls. It follows the words "the certificate".
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Described(String);

impl Described {
    pub(crate) fn error(text: impl Into<String>) -> Error {
        CertificateError::Other(OtherError(Arc::new(Described(text.into())))).into()
    }
}

/// As [`explain`], for the error of a stream. `None` if it is the network's and not one of TLS.
pub fn explain_io(error: &io::Error, side: Side) -> Option<Explained> {
    error.get_ref()?.downcast_ref().map(|error| explain(error, side))
}

/// Whether a stream has failed because one side does not know the CA of the other side's certificate.
pub fn is_unknown_ca(error: &io::Error) -> bool {
    matches!(
        error.get_ref().and_then(|inner| inner.downcast_ref()),
        Some(
            Error::InvalidCertificate(CertificateError::UnknownIssuer | CertificateError::BadSignature)
                | Error::AlertReceived(Alert::UnknownCA | Alert::DecryptError)
        )
    )
}

/// Explains an error that was seen on this side.
pub fn explain(error: &Error, side: Side) -> Explained {
    let (this, other) = if side == Side::Client { ("client", "server") } else { ("server", "client") };
    let (cause, text) = match error {
        Error::InvalidMessage(
            InvalidMessage::InvalidContentType | InvalidMessage::UnknownProtocolVersion,
        ) => {
            let step = match side {
                Side::Client => "turn it on there (on a node: `tls = \"accept\"`), or connect without TLS",
                Side::Server => "give it the server's authority",
            };
            (Cause::NotTls, format!("the {other} does not speak TLS: {step}"))
        }
        Error::InvalidCertificate(why) => {
            (Cause::Distrusted, format!("the {other}'s certificate {}", flaw(why, this, other)))
        }
        Error::NoCertificatesPresented => {
            (Cause::Distrusted, format!("the {other} showed no certificate: give it one"))
        }
        Error::PeerIncompatible(_)
        | Error::AlertReceived(Alert::ProtocolVersion | Alert::HandshakeFailure) => (
            Cause::Protocol,
            format!(
                "the {other} has no settings in common with this {this} ({}): enable TLS 1.3 with X25519 or P-256 there, and use a key of ECDSA P-256 or P-384, Ed25519 or RSA",
                in_words(error)
            ),
        ),
        Error::AlertReceived(alert) if let Some(why) = refusal(*alert, this, other) => {
            (Cause::Refused, format!("the {other} {why}"))
        }
        _ => (Cause::Protocol, format!("TLS failed: {}", in_words(error))),
    };
    Explained { cause, text }
}

/// A message of rustls with its identifiers as words, and without their fields.
fn in_words(error: &impl std::fmt::Display) -> String {
    let (text, mut words) = (error.to_string(), String::new());
    for c in text.split(['(', '{']).next().unwrap_or_default().trim_end().chars() {
        words.extend((c.is_uppercase() && words.ends_with(char::is_alphanumeric)).then_some(' '));
        words.extend(c.to_lowercase());
    }
    words
}

pub(crate) fn flaw(error: &CertificateError, this: &str, other: &str) -> String {
    match error {
        CertificateError::ExpiredContext { time, not_after } => {
            let ago = span(time.as_secs().saturating_sub(not_after.as_secs()));
            format!("expired {ago} ago: renew it, or correct this host's clock")
        }
        CertificateError::Expired => "ends before it begins, or an intermediate does: issue it again".to_owned(),
        CertificateError::NotValidYetContext { time, not_before } => {
            let wait = span(not_before.as_secs().saturating_sub(time.as_secs()));
            format!("is not valid for another {wait}: check the clocks of this host and of the issuer")
        }
        // A foreign authority with the name of a trusted one shows as a bad signature.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => format!(
            "is from an authority that this {this} does not trust, or its chain lacks an intermediate: append \
             that to the {other}'s certificate file, or add the authority here (with CA:TRUE)"
        ),
        CertificateError::NotValidForNameContext { expected, presented } => {
            let names: Vec<String> = presented.iter().filter_map(|name| host_in(name)).collect();
            let names = if names.is_empty() { "no host".to_owned() } else { names.join(", ") };
            let host = expected.to_str();
            format!(
                "is not valid for {host} (it names {names}): connect by a name that it holds, or issue one for {host}"
            )
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            format!("is not meant for a {other}: issue one with the extended key usage {other}Auth")
        }
        CertificateError::Other(OtherError(inner)) if inner.is::<Described>() => inner.to_string(),
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "has a signature or a key of an unsupported algorithm: use ECDSA P-256 or P-384, Ed25519 or RSA, with \
             SHA-256 or SHA-384"
                .to_owned()
        }
        CertificateError::Other(OtherError(inner)) => match in_words(inner).as_str() {
            "name constraint violation" => {
                "has a name that a name constraint of its authority forbids: issue one within the constraint".to_owned()
            }
            "ca used as end entity" => "is an authority's (CA:TRUE): issue one without that mark".to_owned(),
            "end entity used as ca" => "has an intermediate without CA:TRUE in its chain: issue that again with the mark".to_owned(),
            "path len constraint violated" => {
                "has more intermediates than the path length of one allows: issue it from a higher authority".to_owned()
            }
            words => format!("cannot be used ({words}): issue a new one, for example with `palisade certs`"),
        },
        _ => format!("cannot be used ({}): issue a new one, for example with `palisade certs`", in_words(error)),
    }
}

/// The host in a name as the verifier prints it.
fn host_in(printed: &str) -> Option<String> {
    let inside = printed.strip_prefix("DnsName(").or(printed.strip_prefix("IpAddress("))?;
    Some(inside.trim_matches(['"', ')']).escape_debug().to_string())
}

fn refusal(alert: Alert, this: &str, other: &str) -> Option<String> {
    Some(match alert {
        Alert::CertificateRequired => format!("requires a certificate: give this {this} one"),
        Alert::CertificateExpired => {
            format!(
                "says that this {this}'s certificate has expired or is not valid yet: renew it, or correct the {other}'s clock"
            )
        }
        Alert::UnknownCA | Alert::DecryptError => format!(
            "does not trust the authority of this {this}'s certificate: append a missing intermediate to the \
             certificate's file, or add the authority there (with CA:TRUE)"
        ),
        Alert::UnsupportedCertificate => {
            format!(
                "says that the certificate is not meant for a {this}: issue one with the extended key usage {this}Auth"
            )
        }
        Alert::CertificateUnknown
        | Alert::BadCertificate
        | Alert::CertificateRevoked
        | Alert::AccessDenied => {
            format!("refuses this {this}'s certificate: the {other}'s log says why")
        }
        _ => return None,
    })
}

/// "expires in …" or "expired … ago", for a certificate with so many seconds left.
pub fn expiry(seconds: i64) -> String {
    let time = span(seconds.unsigned_abs());
    if seconds < 0 { format!("expired {time} ago") } else { format!("expires in {time}") }
}

/// So many seconds in the largest unit of which there are at least two, rounded down.
pub fn span(seconds: u64) -> String {
    let units = [(86_400, "days"), (3_600, "hours"), (60, "minutes")];
    let (size, unit) = units.into_iter().find(|(size, _)| seconds >= 2 * size).unwrap_or((1, "s"));
    format!("{} {unit}", seconds / size)
}
