//! Earlier releases ignored most variables, or read them only into a new file. Those of a node that they have served may
//! have been wrong for long, so they count only once they are seen to do no harm.

use std::net::UdpSocket;

use palisade_types::Explain;

use super::keys::variable_of;
use super::{ConfigError, NodeConfig};

/// The keys whose variables those releases read at every start.
const RELEASED: [&str; 12] = [
    "io",
    "socket_cores",
    "spin_us",
    "fence_signing_key",
    "tls",
    "tls_certificate",
    "tls_key",
    "tls_authorities",
    "tls_peer_authorities",
    "client_certificates",
    "tokens",
    "admins",
];
/// Those that they read at the format.
const FORMING: [&str; 3] = ["listen", "insecure", "peers"];

type Read = Result<NodeConfig, ConfigError>;
/// Says by its name whether a variable counts.
type Counts<'a> = &'a dyn Fn(&str) -> bool;

fn is_among(keys: &[&str], name: &str) -> bool {
    keys.iter().any(|key| variable_of(key) == name)
}

/// `all`, unless the variables would stop or move a node that could serve without them.
pub(super) fn as_before(all: Read, read: &dyn Fn(Counts<'_>) -> Read) -> Read {
    let without_forming =
        read(&|name| !is_among(&FORMING, name)).map(|it| (it, "`listen`, `insecure` and `peers`"));
    let before =
        without_forming.or_else(|_| read(&|name| is_among(&RELEASED, name)).map(|it| (it, "most keys")));
    let Ok((mut before, keys)) = before else { return all };
    let why = match &all {
        _ if UdpSocket::bind((before.base.listen.ip(), 0)).is_err() => return all,
        Err(error) => error.explain(),
        Ok(all) if all.base.listen != before.base.listen || all.base.peers != before.base.peers => {
            "PALISADE_LISTEN or PALISADE_PEERS differs from palisade.toml".into()
        }
        Ok(_) => return all,
    };
    before.warnings.push(why.context(format!("{keys} are read only from the file, as in earlier releases, until you fix this problem")));
    Ok(NodeConfig { has_all_variables: false, ..before })
}
