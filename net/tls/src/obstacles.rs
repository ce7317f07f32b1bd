//! What other programs accept in a chain and rustls does not, in the words of whoever issues certificates. Nothing here
//! decides about trust: it is asked once a chain has been refused.

use palisade_types::{Diagnostic, Explain};
use x509_parser::extensions::{GeneralName, NameConstraints};
use x509_parser::oid_registry::OID_X509_EXT_NAME_CONSTRAINTS;
use x509_parser::public_key::PublicKey;
use x509_parser::signature_algorithm::RsaSsaPssParams;
use x509_parser::x509::{AlgorithmIdentifier, X509Version};

use crate::Certificate;
use crate::certificate::extension;

const SIGNATURES: &str = "have it signed with SHA-256 or SHA-384";
const KEYS: &str = "use a CA whose key is ECDSA P-256 or P-384, Ed25519, or RSA with at least 2048 bits";

/// Object identifiers, and what they are called.
const NAMES: [(&str, &str); 19] = [
    ("1.2.840.113549.1.1.4", "RSA and MD5"),
    ("1.2.840.113549.1.1.5", "RSA and SHA-1"),
    ("1.2.840.113549.1.1.14", "RSA and SHA-224"),
    ("1.2.840.113549.1.1.10", "RSA-PSS"),
    ("1.2.840.10045.4.1", "ECDSA and SHA-1"),
    ("1.2.840.10045.4.3.1", "ECDSA and SHA-224"),
    ("1.2.840.10045.4.3.4", "ECDSA and SHA-512"),
    ("1.2.840.10040.4.1", "DSA"),
    ("2.16.840.1.101.3.4.3.2", "DSA and SHA-256"),
    ("1.3.101.113", "Ed448"),
    ("1.3.132.0.10", "secp256k1"),
    ("1.3.132.0.33", "P-224"),
    ("1.3.132.0.35", "P-521"),
    ("1.3.36.3.3.2.8.1.1.7", "brainpoolP256r1"),
    ("1.3.36.3.3.2.8.1.1.11", "brainpoolP384r1"),
    ("1.3.36.3.3.2.8.1.1.13", "brainpoolP512r1"),
    ("2.5.29.32", "certificatePolicies"),
    ("2.5.29.36", "policyConstraints"),
    ("2.5.29.54", "inhibitAnyPolicy"),
];

fn name(oid: &str) -> String {
    NAMES
        .iter()
        .find(|(known, _)| *known == oid)
        .map_or_else(|| format!("OID {oid}"), |(_, name)| (*name).to_owned())
}

/// The first obstacle in a chain, or in an authority that has issued a part of it. It follows the words "the certificate".
pub(crate) fn obstacle(chain: &[Certificate], authorities: &[Certificate]) -> Option<Diagnostic> {
    let own = chain.first()?;
    let has_issued =
        |issuer: &&Certificate| chain.iter().any(|one| one != *issuer && one.names_as_issuer(issuer));
    let issuers = || chain[1..].iter().chain(authorities).filter(has_issued);
    let is_link = |one: &&Certificate| has_issued(one) && !one.names_as_issuer(one);
    let of_issuer = |one: &Certificate| {
        let why = unsupported_key(one, 8_192).map(|key| format!("has an unsupported key ({key})").hint(KEYS));
        why.or_else(|| constraint(one, own))
            .map(|why| format!("is from the CA {}, which ", one.label()).append(why))
    };
    let of_link = |one: &Certificate| {
        Some(format!("has the intermediate {} in its chain, which ", one.label()).append(in_itself(one)?))
    };
    issuers()
        .find_map(of_issuer)
        .or_else(|| in_itself(own))
        .or_else(|| chain[1..].iter().filter(is_link).find_map(of_link))
}

/// What keeps one certificate from being a part of any chain.
pub(crate) fn in_itself(one: &Certificate) -> Option<Diagnostic> {
    // Key usage, alternative names, basic and name constraints, points of distribution, and extended key usage.
    const KNOWN: [&str; 6] = ["2.5.29.15", "2.5.29.17", "2.5.29.19", "2.5.29.30", "2.5.29.31", "2.5.29.37"];
    let fields = one.fields();
    if fields.version() != X509Version::V3 {
        return Some("is not X.509 version 3".hint("reissue it with a subjectAltName"));
    }
    let mut critical = fields.extensions().iter().filter(|it| it.critical).map(|it| it.oid.to_id_string());
    if let Some(oid) = critical.find(|oid| !KNOWN.contains(&oid.as_str())) {
        return Some(
            format!("marks the extension {} as critical, which is not supported", name(&oid))
                .hint("reissue it without the critical flag"),
        );
    }
    let signature = unsupported_signature(&fields.signature_algorithm)?;
    Some(format!("is signed with {signature}, which is not supported").hint(SIGNATURES))
}

fn unsupported_signature(algorithm: &AlgorithmIdentifier<'_>) -> Option<String> {
    match algorithm.algorithm.to_id_string().as_str() {
        // RSA with SHA-256, -384 and -512, ECDSA with the first two, and Ed25519.
        "1.2.840.113549.1.1.11"
        | "1.2.840.113549.1.1.12"
        | "1.2.840.113549.1.1.13"
        | "1.2.840.10045.4.3.2"
        | "1.2.840.10045.4.3.3"
        | "1.3.101.112" => None,
        "1.2.840.113549.1.1.10" => {
            let given = RsaSsaPssParams::try_from(algorithm.parameters.as_ref()?).ok()?;
            let hash_bytes = match given.hash_algorithm_oid().to_id_string().as_str() {
                "2.16.840.1.101.3.4.2.1" => 32,
                "2.16.840.1.101.3.4.2.2" => 48,
                "2.16.840.1.101.3.4.2.3" => 64,
                _ => return Some("RSA-PSS and a hash other than SHA-256, SHA-384 or SHA-512".to_owned()),
            };
            let salt = given.salt_length();
            (salt != hash_bytes).then(|| {
                format!("RSA-PSS and a salt of {salt} bytes instead of the hash length of {hash_bytes}")
            })
        }
        other => Some(name(other)),
    }
}

/// The kind of a certificate's key, unless that is supported. RSA is up to so many bits.
pub(crate) fn unsupported_key(one: &Certificate, rsa_bits_max: usize) -> Option<String> {
    let fields = one.fields();
    let key = fields.public_key();
    match key.algorithm.algorithm.to_id_string().as_str() {
        "1.3.101.112" => None,
        "1.2.840.113549.1.1.1" => {
            let bits = key.parsed().as_ref().map_or(0, PublicKey::key_size);
            (!(2_048..=rsa_bits_max).contains(&bits)).then(|| format!("RSA with {bits} bits"))
        }
        "1.2.840.10045.2.1" => {
            match key.algorithm.parameters.as_ref()?.as_oid().map(|curve| curve.to_id_string()) {
                Ok(curve) if curve == "1.2.840.10045.3.1.7" || curve == "1.3.132.0.34" => None,
                Ok(curve) => Some(format!("ECDSA on {}", name(&curve))),
                Err(_) => Some("ECDSA with explicit curve parameters instead of a named curve".to_owned()),
            }
        }
        other => Some(name(other)),
    }
}

/// rustls refuses every name of a kind whose constraints it cannot check.
fn constraint(issuer: &Certificate, own: &Certificate) -> Option<Diagnostic> {
    let fields = issuer.fields();
    let constraints: NameConstraints<'_> = extension(&fields, &OID_X509_EXT_NAME_CONSTRAINTS)??;
    let has_uri = own.names().iter().any(|name| name.starts_with("uri:"));
    let mut subtrees = constraints.permitted_subtrees.iter().chain(&constraints.excluded_subtrees).flatten();
    let kind = subtrees.find_map(|subtree| match subtree.base {
        GeneralName::URI(_) if has_uri => Some("URIs"),
        GeneralName::DirectoryName(_) => Some("directory names"),
        _ => None,
    })?;
    Some(
        format!(
            "has a name constraint on {kind}, but only constraints on DNS names and IP \
             addresses are supported"
        )
        .hint("use a CA without this constraint"),
    )
}

/// The issuer at which a chain ends, if that is not among the authorities: an intermediate may be missing.
pub(crate) fn missing_link(chain: &[Certificate], authorities: &[Certificate]) -> Option<String> {
    let top = top(chain).filter(|top| !top.names_as_issuer(top))?;
    let is_known = authorities.iter().any(|one| top.names_as_issuer(one));
    (!is_known)
        .then(|| top.issuer().map_or_else(|| top.fields().issuer().to_string(), |name| name.to_string()))
}

/// Where the way from the first certificate through its issuers ends.
pub(crate) fn top(chain: &[Certificate]) -> Option<&Certificate> {
    let issuer = |one: &&Certificate| {
        chain.iter().find(|issuer| !one.names_as_issuer(one) && one.names_as_issuer(issuer))
    };
    std::iter::successors(chain.first(), issuer).take(chain.len()).last()
}
