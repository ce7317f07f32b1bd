//! The names and the validity of a certificate. Whether it is trusted is for rustls to decide.

use std::time::{Duration, SystemTime};

use palisade_types::Name;
use rustls::pki_types::CertificateDer;
use rustls::server::ParsedCertificate;

/// A certificate that ends within this time is warned of.
pub const EXPIRY_WARNING: Duration = Duration::from_secs(14 * 86_400);

const INTEGER: u8 = 0x02;
const OCTETS: u8 = 0x04;
const OID: u8 = 0x06;
const UTF8: u8 = 0x0c;
const PRINTABLE: u8 = 0x13;
const TELETEX: u8 = 0x14;
const IA5: u8 = 0x16;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
const DNS_NAME: u8 = 0x82;
const URI: u8 = 0x86;
const EXTENSIONS: u8 = 0xa3;
const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const SUBJECT_ALT_NAME: &[u8] = &[0x55, 29, 17];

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
    not_before: i64,
    not_after: i64,
}

impl Certificate {
    /// Reads a certificate. `None` if it is malformed.
    pub fn parse(der: &[u8]) -> Option<Certificate> {
        let mut fields = Values(der).inside(SEQUENCE)?.inside(SEQUENCE)?;
        let serial = fields.first(INTEGER)?.0;
        let serial = serial.strip_prefix(&[0]).filter(|rest| !rest.is_empty()).unwrap_or(serial);
        let (_algorithm, _issuer) = (fields.inside(SEQUENCE)?, fields.inside(SEQUENCE)?);
        let mut validity = fields.inside(SEQUENCE)?;
        let (not_before, not_after) = (time(validity.next()?)?, time(validity.next()?)?);
        let subject = fields.inside(SEQUENCE)?;
        let names = names(subject, &alternative_names(fields).unwrap_or(Values(&[])));
        let serial = serial.iter().map(|byte| format!("{byte:02X}")).collect();
        Some(Certificate { der: der.to_vec().into(), serial, names, not_before, not_after })
    }

    /// Its bytes.
    pub fn der(&self) -> &CertificateDer<'static> {
        &self.der
    }

    /// Its serial number, as `openssl x509 -serial` prints it.
    pub fn serial(&self) -> &str {
        &self.serial
    }

    /// Its names: `uri:…`, then `dns:…` in lower case, then `cn:…`. What is not a valid [`Name`] is left out.
    pub fn names(&self) -> &[Name] {
        &self.names
    }

    /// Its first name, for messages.
    pub fn label(&self) -> &str {
        self.names.first().map_or("no name", Name::as_str)
    }

    /// The common name of the authority that signed it, as `cn:…`.
    pub fn issuer(&self) -> Option<Name> {
        let mut fields = Values(&self.der).inside(SEQUENCE)?.inside(SEQUENCE)?;
        let (_serial, _algorithm) = (fields.first(INTEGER)?, fields.inside(SEQUENCE)?);
        names(fields.inside(SEQUENCE)?, &Values(&[])).into_iter().next()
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

/// DER values one after the other, each as its tag and its contents. They end at the first malformed one.
#[derive(Clone)]
struct Values<'a>(&'a [u8]);

impl<'a> Iterator for Values<'a> {
    type Item = (u8, &'a [u8]);

    fn next(&mut self) -> Option<Self::Item> {
        let (&[tag, first], rest) = self.0.split_first_chunk()?;
        let (length, rest) = match first {
            0..=0x7f => (usize::from(first), rest),
            0x81..=0x83 => {
                let (digits, rest) = rest.split_at_checked(usize::from(first & 3))?;
                (digits.iter().fold(0, |sum, digit| sum << 8 | usize::from(*digit)), rest)
            }
            _ => return None,
        };
        let (contents, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some((tag, contents))
    }
}

impl<'a> Values<'a> {
    /// The contents of the next value, if it has this tag.
    fn inside(&mut self, tag: u8) -> Option<Values<'a>> {
        self.next().filter(|value| value.0 == tag).map(|value| Values(value.1))
    }

    /// The contents of the first value that has this tag.
    fn first(&mut self, tag: u8) -> Option<Values<'a>> {
        self.find(|value| value.0 == tag).map(|value| Values(value.1))
    }

    /// What follows this identifier in each value that begins with it.
    fn identified(self, oid: &'static [u8]) -> impl Iterator<Item = Values<'a>> {
        self.map(|value| Values(value.1))
            .filter_map(move |mut rest| (rest.next()? == (OID, oid)).then_some(rest))
    }
}

fn alternative_names(mut fields: Values<'_>) -> Option<Values<'_>> {
    let extensions = fields.first(EXTENSIONS)?.inside(SEQUENCE)?;
    extensions.identified(SUBJECT_ALT_NAME).next()?.first(OCTETS)?.inside(SEQUENCE)
}

fn names(subject: Values<'_>, alternative: &Values<'_>) -> Vec<Name> {
    fn text((_, bytes): (u8, &[u8])) -> Option<&str> {
        str::from_utf8(bytes).ok().filter(|text| !text.is_empty())
    }
    let tagged = |tag| alternative.clone().filter(move |value| value.0 == tag).filter_map(text);
    let uris = tagged(URI).map(|uri| format!("uri:{uri}"));
    let hosts = tagged(DNS_NAME).map(|host| format!("dns:{}", host.to_ascii_lowercase()));
    let common =
        subject.flat_map(|set| Values(set.1).identified(COMMON_NAME)).filter_map(|mut rest| rest.next());
    let common = common.filter(|value| [UTF8, PRINTABLE, TELETEX, IA5].contains(&value.0)).filter_map(text);
    let mut names = Vec::new();
    for name in uris.chain(hosts).chain(common.map(|name| format!("cn:{name}"))) {
        names.extend(Name::new(&name).ok().filter(|name| !names.contains(name)));
    }
    names
}

fn time((tag, text): (u8, &[u8])) -> Option<i64> {
    let digits = text.strip_suffix(b"Z").filter(|digits| digits.iter().all(u8::is_ascii_digit))?;
    let (pairs, []) = digits.as_chunks() else { return None };
    let pairs: Vec<i64> =
        pairs.iter().map(|[tens, ones]| i64::from((tens - b'0') * 10 + (ones - b'0'))).collect();
    let (year, &[month @ 1..=12, day, hour, minute, second]) = pairs.split_last_chunk()? else { return None };
    let year = match (tag, year) {
        (UTC_TIME, &[year @ ..50]) => 2_000 + year,
        (UTC_TIME, &[year]) => 1_900 + year,
        (GENERALIZED_TIME, &[century, year]) => century * 100 + year,
        _ => return None,
    };
    const DAYS_BEFORE: [i64; 12] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334];
    let leap_days_through = |year: i64| year / 4 - year / 100 + year / 400;
    let leap_days = leap_days_through(year - i64::from(month <= 2)) - leap_days_through(1_969);
    let days = (year - 1_970) * 365 + leap_days + DAYS_BEFORE[month as usize - 1] + day - 1;
    Some(((days * 24 + hour) * 60 + minute) * 60 + second)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_seconds_since_1970() {
        assert_eq!(time((UTC_TIME, b"700101000000Z")), Some(0));
        assert_eq!(time((UTC_TIME, b"000229235959Z")), Some(951_868_799));
        assert_eq!(time((UTC_TIME, b"000301000000Z")), Some(951_868_800));
        assert_eq!(time((UTC_TIME, b"380119031407Z")), Some(i32::MAX.into()));
        assert_eq!(time((GENERALIZED_TIME, b"99991231235959Z")), Some(253_402_300_799));
        for bad in ["", "Z", "701301000000Z", "700001000000Z", "7001010000Z", "70010100000xZ"] {
            assert_eq!(time((UTC_TIME, bad.as_bytes())), None, "{bad}");
        }
    }
}
