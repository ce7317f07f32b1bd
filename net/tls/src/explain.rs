//! Turns the errors and alerts of a handshake into a cause and a next step.

use std::io;
use std::sync::Arc;

use palisade_types::{Diagnostic, Explain, explain};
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
pub struct Explained {
    /// Its kind.
    pub cause: Cause,
    /// The cause and the next step.
    pub text: Diagnostic,
}

explain!(Explained {
    Self { text, .. } => text,
});

/// What is wrong with a chain, on its way through rustls. It follows the words "the certificate".
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Described(Diagnostic);

impl Described {
    pub(crate) fn error(text: Diagnostic) -> Error {
        CertificateError::Other(OtherError(Arc::new(Described(text)))).into()
    }
}

/// As [`explain`], for the error of a stream. `None` if it is the network's and not one of TLS.
pub fn explain_io(error: &io::Error, side: Side) -> Option<Explained> {
    error.get_ref()?.downcast_ref().map(|error| explain(error, side))
}

/// The diagnostic that was put into an I/O error, or else the error's text.
pub fn diagnostic_of(error: &io::Error) -> Diagnostic {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref());
    inner.cloned().unwrap_or_else(|| error.to_string().into())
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
                Side::Client => {
                    "enable TLS on the server (on a node, set `tls = \"accept\"`), or connect without TLS"
                }
                Side::Server => "enable TLS on the client by giving it the server's CA file",
            };
            (Cause::NotTls, format!("the {other} does not use TLS").hint(step))
        }
        Error::InvalidCertificate(why) => {
            (Cause::Distrusted, format!("the {other}'s certificate ").append(flaw(why, this, other)))
        }
        Error::NoCertificatesPresented => (
            Cause::Distrusted,
            format!("the {other} sent no certificate")
                .hint(format!("configure a certificate on the {other}")),
        ),
        Error::PeerIncompatible(_)
        | Error::AlertReceived(Alert::ProtocolVersion | Alert::HandshakeFailure) => (
            Cause::Protocol,
            format!("the {other} has no TLS settings in common with this {this} ({})", in_words(error)).hint(
                format!(
                    "enable TLS 1.3 with X25519 or P-256 on the {other}, and use an ECDSA P-256, ECDSA \
                     P-384, Ed25519 or RSA key"
                ),
            ),
        ),
        Error::AlertReceived(alert) if let Some(why) = refusal(*alert, this, other) => {
            (Cause::Refused, format!("the {other} ").append(why))
        }
        _ => (Cause::Protocol, in_words(error).context("TLS failed")),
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

pub(crate) fn flaw(error: &CertificateError, this: &str, other: &str) -> Diagnostic {
    match error {
        CertificateError::ExpiredContext { time, not_after } => {
            let ago = span(time.as_secs().saturating_sub(not_after.as_secs()));
            format!("expired {ago} ago").hint("renew the certificate, or correct this host's clock")
        }
        CertificateError::Expired => "or one of its intermediates has an end date before its start date"
            .hint("reissue that certificate"),
        CertificateError::NotValidYetContext { time, not_before } => {
            let wait = span(not_before.as_secs().saturating_sub(time.as_secs()));
            format!("is not valid for another {wait}").hint("check the clocks of this host and of the issuer")
        }
        // A foreign authority with the name of a trusted one shows as a bad signature.
        CertificateError::UnknownIssuer | CertificateError::BadSignature => format!(
            "is from a CA that this {this} does not trust, or its chain lacks an intermediate"
        )
        .hint(format!(
            "append the intermediate to the {other}'s certificate file, or add the CA (with \
             CA:TRUE) to this {this}'s CA file"
        )),
        CertificateError::NotValidForNameContext { expected, presented } => {
            let names: Vec<String> = presented.iter().filter_map(|name| host_in(name)).collect();
            let names = if names.is_empty() { "no host".to_owned() } else { names.join(", ") };
            let host = expected.to_str();
            format!("is not valid for {host} (it names {names})").hint(format!(
                "connect with a name that the certificate contains, or issue a certificate for {host}"
            ))
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            format!("is not meant for a {other}")
                .hint(format!("issue a certificate with the extended key usage {other}Auth"))
        }
        CertificateError::Other(OtherError(inner)) if let Some(Described(why)) = inner.downcast_ref() => {
            why.clone()
        }
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "uses an unsupported signature or key algorithm"
                .hint("use ECDSA P-256 or P-384, Ed25519 or RSA, with SHA-256 or SHA-384")
        }
        CertificateError::Other(OtherError(inner)) => match in_words(inner).as_str() {
            "name constraint violation" => "has a name that a name constraint of its CA forbids"
                .hint("issue a certificate within the constraint"),
            "ca used as end entity" => {
                "is a CA certificate (CA:TRUE)".hint("issue a certificate without CA:TRUE")
            }
            "end entity used as ca" => "has an intermediate without CA:TRUE in its chain"
                .hint("reissue the intermediate with CA:TRUE"),
            "path len constraint violated" => "has more intermediates than a CA's path length allows"
                .hint("issue the certificate from a CA closer to the root"),
            words => format!("cannot be used ({words})")
                .hint("issue a new certificate, for example with `palisade certs`"),
        },
        _ => format!("cannot be used ({})", in_words(error))
            .hint("issue a new certificate, for example with `palisade certs`"),
    }
}

/// The host in a name as the verifier prints it.
fn host_in(printed: &str) -> Option<String> {
    let inside = printed.strip_prefix("DnsName(").or(printed.strip_prefix("IpAddress("))?;
    Some(inside.trim_matches(['"', ')']).escape_debug().to_string())
}

fn refusal(alert: Alert, this: &str, other: &str) -> Option<Diagnostic> {
    Some(match alert {
        Alert::CertificateRequired => {
            "requires a certificate".hint(format!("configure a certificate on this {this}"))
        }
        Alert::CertificateExpired => {
            format!("reports that this {this}'s certificate has expired or is not valid yet")
                .hint(format!("renew the certificate, or correct the {other}'s clock"))
        }
        Alert::UnknownCA | Alert::DecryptError => {
            format!("does not trust the CA of this {this}'s certificate").hint(format!(
                "append any missing intermediate to the certificate file, or add the CA (with CA:TRUE) \
                 to the {other}'s CA file"
            ))
        }
        Alert::UnsupportedCertificate => format!("reports that the certificate is not meant for a {this}")
            .hint(format!("issue a certificate with the extended key usage {this}Auth")),
        Alert::CertificateUnknown
        | Alert::BadCertificate
        | Alert::CertificateRevoked
        | Alert::AccessDenied => format!("rejected this {this}'s certificate")
            .hint(format!("see the {other}'s log for the reason")),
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
