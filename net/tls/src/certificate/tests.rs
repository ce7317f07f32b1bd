use super::*;

const UTF8: u8 = 0x0c;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
/// 2.25.(2^128 - 1), as a UUID gives it.
const LONG_OID: &[u8] = b"\x69\x83\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\xff\x7f";

fn der(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    let length = match content.len().to_be_bytes() {
        [.., 0, low @ ..128] => vec![low],
        [.., 0, low] => vec![0x81, low],
        [.., high, low] => vec![0x82, high, low],
    };
    [&[tag], &length[..], &content].concat()
}

fn attribute(oid: &[u8], tag: u8, value: &[u8]) -> Vec<u8> {
    der(0x30, &[&der(6, &[oid]), &der(tag, &[value])])
}

fn part(oid: &[u8], tag: u8, value: &[u8]) -> Vec<u8> {
    der(0x31, &[&attribute(oid, tag, value)])
}

pub(crate) fn cn(text: &str) -> Vec<u8> {
    part(&[0x55, 4, 3], UTF8, text.as_bytes())
}

/// The fields of a certificate that no library would make. Nothing here looks at its signature.
pub(crate) struct Draft {
    serial: Vec<u8>,
    dates: [(u8, &'static str); 2],
    pub(crate) issuer: Vec<u8>,
    pub(crate) subject: Vec<u8>,
    pub(crate) key: Vec<u8>,
    /// Without them it is of version 1.
    extensions: Option<Vec<u8>>,
}

impl Draft {
    pub(crate) fn new() -> Draft {
        let key = der(0x30, &[&algorithm(), &der(3, &[&[0; 33]])]);
        let dates = [(UTC_TIME, "700101000000Z"), (UTC_TIME, "380119031407Z")];
        Draft { serial: vec![1], dates, issuer: cn("a"), subject: cn("a"), key, extensions: None }
    }

    pub(crate) fn der(&self) -> Vec<u8> {
        let [from, until] = self.dates.map(|(tag, text)| der(tag, &[text.as_bytes()]));
        let (version, extensions) = self
            .extensions
            .as_ref()
            .map(|all| (der(0xa0, &[&[2, 1, 2]]), der(0xa3, &[&der(0x30, &[all])])))
            .unwrap_or_default();
        let fields = [
            version,
            der(2, &[&self.serial]),
            algorithm(),
            der(0x30, &[&self.issuer]),
            der(0x30, &[&from, &until]),
            der(0x30, &[&self.subject]),
            self.key.clone(),
            extensions,
        ];
        der(0x30, &[&der(0x30, &[&fields.concat()]), &algorithm(), &der(3, &[&[0; 65]])])
    }

    fn read(&self) -> Certificate {
        Certificate::parse(&self.der()).unwrap()
    }
}

/// Ed25519.
fn algorithm() -> Vec<u8> {
    der(0x30, &[&der(6, &[&[0x2b, 0x65, 0x70]])])
}

fn texts(certificate: &Certificate) -> Vec<&str> {
    certificate.names().iter().map(Name::as_str).collect()
}

#[test]
fn only_the_last_common_name_is_a_name_even_if_it_is_unusable() {
    let common = |tag, value: &[u8]| part(&[0x55, 4, 3], tag, value);
    let both = [attribute(&[0x55, 4, 3], UTF8, b"x"), attribute(&[0x55, 4, 3], UTF8, b"y")];
    let lasts: [(Vec<u8>, &[&str]); 12] = [
        (cn("reports"), &["cn:reports"]),
        ([cn("Users"), cn("reports"), part(&[0x55, 4, 10], UTF8, b"corp")].concat(), &["cn:reports"]),
        (der(0x31, &[&both.concat()]), &[]),
        (der(0x31, &[&both[0], &attribute(&[0x55, 4, 10], UTF8, b"corp")]), &["cn:x"]),
        ([der(0x31, &[&both.concat()]), cn("reports")].concat(), &["cn:reports"]),
        ([der(0x31, &[]), cn("reports")].concat(), &[]),
        (der(0x31, &[&both[0], &[5, 0], &both[1]]), &[]),
        (cn(""), &[]),
        (cn("a\0b"), &[]),
        (cn(&"long".repeat(200)), &[]),
        (common(UTF8, b"\xff"), &[]),
        (common(0x1e, b"\x4e\x2d"), &[]),
    ];
    for (last, expected) in lasts {
        let subject = [cn("ops"), last].concat();
        let read = Draft { issuer: subject.clone(), subject, ..Draft::new() }.read();
        assert_eq!(texts(&read), expected);
        assert_eq!(read.issuer().as_ref(), read.names().first());
    }
}

#[test]
fn dates_are_seconds_since_1970() {
    for (date, seconds) in [
        ((UTC_TIME, "500101000000Z"), -631_152_000),
        ((UTC_TIME, "000229235959Z"), 951_868_799),
        ((UTC_TIME, "491231235959Z"), 2_524_607_999),
        ((GENERALIZED_TIME, "19000101000000Z"), -2_208_988_800),
        ((GENERALIZED_TIME, "20000301000000Z"), 951_868_800),
        ((GENERALIZED_TIME, "99991231235959Z"), 253_402_300_799),
    ] {
        let read = Draft { dates: [date; 2], ..Draft::new() }.read();
        assert_eq!((read.not_before(), read.not_after()), (seconds, seconds), "{date:?}");
    }
    for bad in ["", "Z", "701301000000Z", "700001000000Z", "70010100000xZ"] {
        assert_eq!(Certificate::parse(&Draft { dates: [(UTC_TIME, bad); 2], ..Draft::new() }.der()), None);
    }
}

/// rustls serves with all of these, so clusters may run on them.
#[test]
fn what_issuers_get_wrong_or_do_rarely_is_read() {
    for (serial, printed) in
        [(vec![0], "00"), (vec![0x8a], "8A"), (vec![0, 1], "01"), (vec![0x11; 30], &"11".repeat(30))]
    {
        assert_eq!(Draft { serial, ..Draft::new() }.read().serial(), printed);
    }
    let odd = [
        part(LONG_OID, UTF8, b"x"),
        part(&[0x55, 4, 10], 0x1c, b"\0\0\0x"),
        part(&[0x55, 4, 7], 0x14, b"\xfc"),
    ];
    for tag in [UTF8, 0x13, 0x14, 0x16] {
        let subject = [odd.concat(), part(&[0x55, 4, 3], tag, "*_ü@".as_bytes())].concat();
        assert_eq!(texts(&Draft { subject, ..Draft::new() }.read()), ["cn:*_ü@"]);
    }
    let alternative = [
        der(0x82, &[b"Host_1"]),
        der(0x82, &[b"\xff"]),
        der(0x82, &[]),
        der(0x87, &[&[1, 2, 3]]),
        der(0xa3, &[]),
        der(0xa0, &[&der(6, &[LONG_OID]), &der(0xa0, &[&[5, 0]])]),
        der(0x86, &["x:ü".as_bytes()]),
        der(0x82, &[b"host_1"]),
    ];
    let extensions = [
        attribute(LONG_OID, 4, b"no DER"),
        attribute(&[0x55, 29, 32], 4, b"no DER"),
        attribute(&[0x55, 29, 17], 4, &der(0x30, &[&alternative.concat()])),
    ];
    let read = Draft { extensions: Some(extensions.concat()), subject: vec![], ..Draft::new() }.read();
    assert_eq!(texts(&read), ["uri:x:ü", "dns:host_1"]);
    assert_eq!(texts(&Draft { extensions: Some(vec![]), ..Draft::new() }.read()), ["cn:a"]);
}
