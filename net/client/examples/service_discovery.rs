//! Service discovery with ephemeral keys. Each instance of a service announces its address, and clients list the
//! instances. An announcement is removed when its instance stops. If the instance dies, the announcement is removed
//! when its session expires.
//!
//! ```sh
//! cargo run --example service_discovery -p palisade-client -- serve web 1 10.0.0.7:8080
//! cargo run --example service_discovery -p palisade-client -- list web
//! ```

use std::time::Duration;

use palisade_client::blocking::{Client, Session};
use palisade_client::{CallError, ClientConfig, Refusal};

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

/// Keeps the instance announced indefinitely. If the session is lost, for example after an outage longer than the TTL,
/// the announcement is lost too. The loop then registers the instance again.
fn serve(client: &Client, service: &str, instance: &str, address: &str) -> Result<(), Error> {
    loop {
        match register(client, service, instance, address) {
            Ok(session) => {
                println!("{service}/{instance} is announced at {address}");
                let reason = client.wait_for(async |_| session.lost().await);
                eprintln!("lost the session, announcing again: {reason}");
            }
            // The cluster is unavailable, or the session of a previous run of this instance has not expired yet.
            Err(error) if passes(&error) => {
                eprintln!("not announced yet: {error}");
                std::thread::sleep(Duration::from_secs(1));
            }
            Err(error) => return Err(error.into()),
        }
    }
}

fn passes(error: &CallError) -> bool {
    !error.is_final() || matches!(error, CallError::Refused(Refusal::OwnedByOther { .. }))
}

/// Announces an instance for as long as the returned session lives. Drop or close the session to withdraw the
/// announcement.
pub(crate) fn register(
    client: &Client,
    service: &str,
    instance: &str,
    address: &str,
) -> Result<Session, CallError> {
    let key = format!("{}{instance}", prefix(service));
    let session = client.session().near(&key).ttl(Duration::from_secs(10)).owner(instance).open()?;
    session.put(&key, address)?;
    Ok(session)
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
