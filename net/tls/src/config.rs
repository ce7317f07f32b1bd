//! The one choice of algorithms, and the settings of both sides.
//!
//! Sessions are never resumed: a ticket would let in a client whose authority is no longer trusted.

use std::net::Ipv6Addr;
use std::sync::{Arc, LazyLock};

use rustls::client::Resumption;
use rustls::crypto::CryptoProvider;
use rustls::crypto::ring::{cipher_suite, kx_group};
use rustls::pki_types::ServerName;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::sign::SingleCertAndKey;
use rustls::version::TLS13;
use rustls::{ClientConfig, ServerConfig};

use crate::verifier::{OfClients, OfServers};
use crate::{Authorities, Identity};

/// The algorithms: those of TLS 1.3 from `ring`, the cheapest first.
#[allow(deprecated, reason = "rustls flags `ring` because it has no post-quantum key exchange")]
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> = LazyLock::new(|| {
        Arc::new(CryptoProvider {
            cipher_suites: vec![
                cipher_suite::TLS13_AES_128_GCM_SHA256,
                cipher_suite::TLS13_AES_256_GCM_SHA384,
                cipher_suite::TLS13_CHACHA20_POLY1305_SHA256,
            ],
            // A rustls server prefers P-384 wherever it stands in this list, and asks the client for a second hello.
            kx_groups: vec![kx_group::X25519, kx_group::SECP256R1],
            ..rustls::crypto::ring::default_provider()
        })
    });
    Arc::clone(&PROVIDER)
}

/// The settings of a client that trusts these authorities, and shows this certificate when it is asked for one.
pub fn client_config(authorities: &Authorities, identity: Option<&Identity>) -> ClientConfig {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has suites of TLS 1.3")
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(OfServers {
            trusted: authorities.clone(),
            checks_host: true,
        }));
    let mut config = match identity {
        Some(identity) => builder.with_client_cert_resolver(resolver(identity)),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    config
}

/// What a server asks of its clients.
#[derive(Clone, Copy, Debug)]
pub enum ClientCertificates<'a> {
    /// It asks for no certificate.
    Ignored,
    /// A client may show none. One that it shows must come from these authorities.
    Optional(&'a Authorities),
    /// A client must show one from these authorities.
    Required(&'a Authorities),
}

/// The settings of a server with this certificate.
pub fn server_config(identity: &Identity, clients: ClientCertificates<'_>) -> ServerConfig {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .expect("the provider has suites of TLS 1.3")
        .with_client_cert_verifier(verifier(clients))
        .with_cert_resolver(resolver(identity));
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config
}

fn resolver(identity: &Identity) -> Arc<SingleCertAndKey> {
    Arc::new(Arc::clone(&identity.key).into())
}

fn verifier(clients: ClientCertificates<'_>) -> Arc<dyn ClientCertVerifier> {
    let (trusted, is_required) = match clients {
        ClientCertificates::Ignored => return WebPkiClientVerifier::no_client_auth(),
        ClientCertificates::Optional(trusted) => (trusted.clone(), false),
        ClientCertificates::Required(trusted) => (trusted.clone(), true),
    };
    Arc::new(OfClients { trusted, is_required })
}

/// The host of `HOST:PORT`, or of a host alone, without brackets, an IPv6 scope or a final dot.
pub fn host_of(address: &str) -> &str {
    let address = address.split('%').next().unwrap_or(address);
    if let Some(inside) = address.strip_prefix('[') {
        return inside.split(']').next().unwrap_or(inside);
    }
    let host = address.rsplit_once(':').map(|(host, _)| host);
    let host = host.filter(|host| !host.contains(':') || host.parse::<Ipv6Addr>().is_ok());
    host.unwrap_or(address).trim_end_matches('.')
}

/// The name that the certificate of a server at this address must hold. `None` if no certificate can.
pub fn server_name(address: &str) -> Option<ServerName<'static>> {
    ServerName::try_from(host_of(address).to_owned()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_is_found_in_every_form_of_address() {
        assert_eq!(["a.b:1", "a.b.:1", "a.b"].map(host_of), ["a.b"; 3]);
        let forms =
            ["[fe80::1]:1", "[fe80::1%2]:1", "fe80::1%eth0:1", "fe80::1:7401", "[fe80::1]", "fe80::1"];
        assert_eq!(forms.map(host_of), ["fe80::1"; 6]);
        assert_eq!(server_name("a b:1"), None);
    }
}
