//! Private keys of ECDSA as Java and others write them: without the public part, or with the curve spelled out. `ring`
//! takes neither, so the key is written anew with the public part of its certificate, and `ring` checks that both fit.

use rustls::pki_types::{PrivateKeyDer, PrivateSec1KeyDer};
use x509_parser::asn1_rs::{Any, FromDer};

use crate::Certificate;

/// The key in the form of RFC 5915, if the certificate is one for P-256 or P-384.
pub(crate) fn with_public_part(key: &PrivateKeyDer<'_>, of: &Certificate) -> Option<PrivateKeyDer<'static>> {
    let inner = match key {
        PrivateKeyDer::Pkcs8(key) => field(key.secret_pkcs8_der(), 2)?,
        PrivateKeyDer::Sec1(key) => key.secret_sec1_der(),
        _ => return None,
    };
    let (secret, fields) = (field(inner, 1)?, of.fields());
    let public = Some(&*fields.public_key().subject_public_key.data)
        .filter(|point| [65, 97].contains(&point.len()))?;
    // Some encoders drop leading zeros, or add one.
    let padded = [&[0; 48], secret].concat();
    let secret = &padded[padded.len() - public.len() / 2..];
    let parts = [der(2, &[1]), der(4, secret), der(0xa1, &der(3, &[&[0], public].concat()))];
    Some(PrivateSec1KeyDer::from(der(0x30, &parts.concat())).into())
}

/// The content of a field of a sequence.
fn field(sequence: &[u8], place: usize) -> Option<&[u8]> {
    let mut rest = Any::from_der(sequence).ok()?.1.data;
    for _ in 0..place {
        rest = Any::from_der(rest).ok()?.0;
    }
    Some(Any::from_der(rest).ok()?.1.data)
}

/// Nothing here has more than 255 bytes.
fn der(tag: u8, content: &[u8]) -> Vec<u8> {
    let long = (content.len() >= 128).then_some(0x81);
    [tag].into_iter().chain(long).chain([content.len() as u8]).chain(content.iter().copied()).collect()
}
