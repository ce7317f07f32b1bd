//! Service discovery with ephemeral keys. Each instance of a service announces its address, and clients list the
//! instances. An announcement is removed when its instance stops. If the instance dies, the announcement is removed
//! when its session expires.
//!
//! ```sh
//! cargo run --example service_discovery -p palisade-client -- serve web 1 10.0.0.7:8080
//! cargo run --example service_discovery -p palisade-client -- list web
//! ```

use std::time::Duration;

use palisade_client::blocking::{Client, Registration};
use palisade_client::{CallError, ClientConfig};

type Error = Box<dyn std::error::Error>;

fn main() -> Result<(), Error> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let endpoints = std::env::var("PALISADE_ENDPOINTS")
        .unwrap_or_else(|_| "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403".to_owned());
    let client = Client::connect(ClientConfig::new(endpoints.split(',')))?;
    match arguments[..] {
        ["serve", service, instance, address] => serve(&client, service, instance, address),
        ["list", service] => {
            for (instance, address) in instances(&client, service)? {
                println!("{instance} at {address}");
            }
            Ok(())
        }
        _ => Err("usage: service_discovery serve SERVICE INSTANCE ADDRESS | list SERVICE".into()),
    }
}

/// Keeps the instance announced, also through outages, until an operator evicts it.
fn serve(client: &Client, service: &str, instance: &str, address: &str) -> Result<(), Error> {
    let registration = register(client, service, instance, address)?;
    println!("{service}/{instance} is announced at {address}");
    Err(client.wait_for(async |_| registration.lost().await).into())
}

/// Announces an instance. Drop or release the registration to withdraw the announcement.
pub(crate) fn register(
    client: &Client,
    service: &str,
    instance: &str,
    address: &str,
) -> Result<Registration, CallError> {
    let key = format!("{}{instance}", prefix(service));
    client.session().ttl(Duration::from_secs(10)).owner(instance).register(&key, address)
}

/// Lists the instances of a service with their addresses. Instances whose sessions are ending are skipped.
pub(crate) fn instances(client: &Client, service: &str) -> Result<Vec<(String, String)>, CallError> {
    let prefix = prefix(service);
    let rows = client.list(&prefix)?.into_iter().filter(|row| !row.ending);
    let instance = |key: &str| key.strip_prefix(&prefix).unwrap_or(key).to_owned();
    Ok(rows.map(|row| (instance(&row.key), String::from_utf8_lossy(&row.value).into_owned())).collect())
}

/// Returns the key prefix of a service. The trailing slash keeps `web` from matching `web-admin`.
fn prefix(service: &str) -> String {
    format!("services/{service}/")
}
