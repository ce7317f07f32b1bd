//! What a certificate says, as `x509-parser` reads it. Whether it is trusted is for rustls to decide.

use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::time::{Duration, SystemTime};

use palisade_types::Name;
use rustls::pki_types::CertificateDer;
use rustls::server::ParsedCertificate;
use x509_parser::asn1_rs::{Error, FromDer, Oid, Sequence, Set, Tag};
use x509_parser::certificate::{X509Certificate, X509CertificateParser};
use x509_parser::error::X509Error;
use x509_parser::extensions::{
    BasicConstraints, ExtendedKeyUsage, GeneralName, KeyUsage, SubjectAlternativeName,
};
use x509_parser::nom::Parser;
use x509_parser::oid_registry::{
    OID_X509_COMMON_NAME, OID_X509_EXT_BASIC_CONSTRAINTS, OID_X509_EXT_EXTENDED_KEY_USAGE,
    OID_X509_EXT_KEY_USAGE, OID_X509_EXT_SUBJECT_ALT_NAME,
};
use x509_parser::x509::{AttributeTypeAndValue, X509Name, X509Version};

/// A certificate is warned of no longer than this before its end.
pub const EXPIRY_WARNING: Duration = Duration::from_secs(14 * 86_400);

/// The wall clock in seconds since 1970, as certificates count.
pub fn unix_now() -> i64 {
    SystemTime::UNIX_EPOCH.elapsed().map_or(0, |since| since.as_secs() as i64)
}

/// One X.509 certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Certificate {
    der: CertificateDer<'static>,
    serial: String,
    names: Vec<Name>,
    issuer: Option<Name>,
    not_before: i64,
    not_after: i64,
    pub(crate) kind: Kind,
}

/// What a certificate says of signing others (RFC 5280, sections 4.2.1.3 and 4.2.1.9).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Authority,
    /// Of version 1, which has no extensions, and its own issuer. No handshake accepts it from a holder, so it can only
    /// be meant as an authority.
    OldRoot,
    /// It may sign nothing, because it lacks this.
    Leaf(&'static str),
}

impl Certificate {
    /// Reads a certificate. `None` if it is malformed.
    pub fn parse(der: &[u8]) -> Option<Certificate> {
        let read = fields(der)?;
        let serial = read.raw_serial();
        let serial = serial.strip_prefix(&[0]).filter(|rest| !rest.is_empty()).unwrap_or(serial);
        Some(Certificate {
            der: der.to_vec().into(),
            serial: data_encoding::HEXUPPER.encode(serial),
            names: names(&read),
            issuer: common_name(read.issuer()),
            not_before: read.validity().not_before.timestamp(),
            not_after: read.validity().not_after.timestamp(),
            kind: kind(&read),
        })
    }

    /// Its bytes.
    pub fn der(&self) -> &CertificateDer<'static> {
        &self.der
    }

    /// Its serial number, as `openssl x509 -serial` prints it.
    pub fn serial(&self) -> &str {
        &self.serial
    }

    /// Its names: `uri:…`, then `dns:…` in lower case, then the last common name as `cn:…`. What is not a valid
    /// [`Name`] is left out.
    pub fn names(&self) -> &[Name] {
        &self.names
    }

    /// Its first name, for messages.
    pub fn label(&self) -> &str {
        self.names.first().map_or("no name", Name::as_str)
    }

    /// The last common name of the authority that signed it, as `cn:…`.
    pub fn issuer(&self) -> Option<Name> {
        self.issuer.clone()
    }

    /// The first second of its validity, since 1970.
    pub fn not_before(&self) -> i64 {
        self.not_before
    }

    /// The last second of its validity, since 1970.
    pub fn not_after(&self) -> i64 {
        self.not_after
    }

    /// Whether this second, since 1970, lies within its validity.
    pub fn is_in_date(&self, at: i64) -> bool {
        (self.not_before()..=self.not_after()).contains(&at)
    }

    /// Whether it is time to warn of its end: in the last fifth of its life, and within [`EXPIRY_WARNING`]. Issuers of
    /// short certificates renew them before that.
    pub fn is_due(&self, at: i64) -> bool {
        is_due(&(self.not_before..=self.not_after), at)
    }

    /// Whether its extended key usage, if it has one, allows a server to show it.
    pub fn is_for_servers(&self) -> bool {
        let usage: Option<Option<ExtendedKeyUsage<'_>>> =
            extension(&self.fields(), &OID_X509_EXT_EXTENDED_KEY_USAGE);
        usage.is_none_or(|usage| usage.is_some_and(|usage| usage.server_auth))
    }

    /// All that it says. Only loading and explaining need more than is kept.
    pub(crate) fn fields(&self) -> X509Certificate<'_> {
        fields(&self.der).expect("it was read before")
    }

    /// Whether it has this one's subject as its issuer.
    pub(crate) fn names_as_issuer(&self, other: &Certificate) -> bool {
        self.fields().issuer().as_raw() == other.fields().subject().as_raw()
    }

    /// The DNS names and IP addresses that it is valid for.
    pub(crate) fn hosts(&self) -> Vec<String> {
        let read = self.fields();
        let alternative: Option<SubjectAlternativeName<'_>> =
            extension(&read, &OID_X509_EXT_SUBJECT_ALT_NAME).flatten();
        let host = |name| match name {
            GeneralName::DNSName(host) => Some(host.to_ascii_lowercase()),
            GeneralName::IPAddress(bytes) => {
                let four = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
                Some(four.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?.to_string())
            }
            _ => None,
        };
        alternative.into_iter().flat_map(|all| all.general_names).filter_map(host).collect()
    }

    /// Whether it names the host of this address.
    pub fn is_valid_for(&self, address: &str) -> bool {
        let both = ParsedCertificate::try_from(&self.der).ok().zip(crate::server_name(address));
        both.is_some_and(|(parsed, name)| rustls::client::verify_server_name(&parsed, &name).is_ok())
    }

    /// How long a chain stays valid from this second on. The first certificate is the holder's. Others that have
    /// already ended do not count, because a successful handshake cannot have used them.
    pub fn time_left(chain: &[Certificate], now: i64) -> Duration {
        let counted = chain.iter().enumerate().filter(|(at, one)| *at == 0 || one.not_after >= now);
        let seconds = counted.map(|(_, one)| one.not_after + 1 - now).min();
        Duration::from_secs(seconds.and_then(|seconds| seconds.try_into().ok()).unwrap_or(0))
    }
}

pub(crate) fn is_due(validity: &RangeInclusive<i64>, at: i64) -> bool {
    validity.end() - at
        <= ((validity.end() - validity.start()) / 5).min(EXPIRY_WARNING.as_secs().cast_signed())
}

fn fields(der: &[u8]) -> Option<X509Certificate<'_>> {
    Some(X509CertificateParser::new().with_deep_parse_extensions(false).parse(der).ok()?.1)
}

/// The value of an extension, if it is there: `None` inside if it is malformed.
pub(crate) fn extension<'a, T: FromDer<'a, X509Error>>(
    read: &X509Certificate<'a>,
    oid: &Oid<'_>,
) -> Option<Option<T>> {
    let found = read.extensions().iter().find(|extension| extension.oid == *oid)?;
    Some(T::from_der(found.value).ok().map(|(_, value)| value))
}

fn kind(read: &X509Certificate<'_>) -> Kind {
    let constraints: Option<BasicConstraints> = extension(read, &OID_X509_EXT_BASIC_CONSTRAINTS).flatten();
    let usage: Option<Option<KeyUsage>> = extension(read, &OID_X509_EXT_KEY_USAGE);
    if read.version() == X509Version::V1 && read.subject().as_raw() == read.issuer().as_raw() {
        Kind::OldRoot
    } else if !constraints.is_some_and(|constraints| constraints.ca) {
        Kind::Leaf("CA:TRUE")
    } else if usage.is_some_and(|usage| !usage.is_some_and(|usage| usage.key_cert_sign())) {
        Kind::Leaf("the key usage keyCertSign")
    } else {
        Kind::Authority
    }
}

fn names(read: &X509Certificate<'_>) -> Vec<Name> {
    let alternative: Option<SubjectAlternativeName<'_>> =
        extension(read, &OID_X509_EXT_SUBJECT_ALT_NAME).flatten();
    let (mut uris, mut hosts) = (Vec::new(), Vec::new());
    for one in alternative.into_iter().flat_map(|all| all.general_names) {
        match one {
            GeneralName::URI(uri) => uris.extend(name("uri", uri)),
            GeneralName::DNSName(host) => hosts.extend(name("dns", &host.to_ascii_lowercase())),
            _ => {}
        }
    }
    let mut names = Vec::new();
    for name in uris.into_iter().chain(hosts).chain(common_name(read.subject())) {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// Only the last counts, even if it is unusable. A subject runs from the general to the specific, so those before it
/// are folders such as `CN=Users`, or were never checked by the issuer.
fn common_name(subject: &X509Name<'_>) -> Option<Name> {
    // The parser's own list ends silently at a part that it cannot read, which would make an earlier name the last.
    let (_, parts) = Sequence::from_der(subject.as_raw()).ok()?;
    let parts = parts.der_sequence_of::<Set<'_>, Error>().ok()?;
    let mut names = Vec::new();
    for part in &parts {
        let mut attributes = part.der_set_of::<AttributeTypeAndValue<'_>, X509Error>().ok()?;
        attributes.retain(|one| *one.attr_type() == OID_X509_COMMON_NAME);
        if !attributes.is_empty() {
            names = attributes;
        }
    }
    // One part is a set, which its encoding sorts: of several names in it none is the last.
    let [last] = &names[..] else { return None };
    let is_text = [Tag::Utf8String, Tag::PrintableString, Tag::T61String, Tag::Ia5String];
    name("cn", str::from_utf8(last.as_slice()).ok().filter(|_| is_text.contains(&last.attr_value().tag()))?)
}

fn name(kind: &str, text: &str) -> Option<Name> {
    Name::new(&format!("{kind}:{text}")).ok().filter(|_| !text.is_empty())
}

#[cfg(test)]
pub(crate) mod tests;
