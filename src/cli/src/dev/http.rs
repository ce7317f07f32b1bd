//! The HTTP API of the nodes of `palisade dev`.

use std::net::{Ipv4Addr, SocketAddrV4, TcpListener};
use std::path::Path;

use palisade_os::stdio;
use palisade_tls::AUTHORITIES_FILE;
use palisade_types::Explain;

use super::layout::Layout;
use super::tls::TOKEN_FILE;
use crate::process::shell::{absolute, quoted};

/// How far above its own port a node serves it.
const PORT_OFFSET: u16 = 300;

/// Where each node serves it. If a port cannot be had, none does: the cluster is of use without it.
pub(super) fn addresses(layout: &Layout) -> Vec<SocketAddrV4> {
    let free = |node: u32| {
        let port = layout.first_port(node) + u32::from(PORT_OFFSET);
        let port = u16::try_from(port).map_err(|_| format!("port {port} is above 65535"))?;
        let address = SocketAddrV4::new(Ipv4Addr::LOCALHOST, port);
        TcpListener::bind(address)
            .map(|_| address)
            .map_err(|error| format!("cannot listen on {address}: {error}"))
    };
    (1..=layout.nodes).map(free).collect::<Result<_, _>>().unwrap_or_else(|why| {
        stdio::say(
            format!("palisade dev: the HTTP API is off: {why}").hint("to turn it on, choose another --port"),
        );
        Vec::new()
    })
}

/// The variables of its callers, for a shell. `client` is the directory of their credentials, if they need any.
pub(super) fn assignments(addresses: &[SocketAddrV4], client: Option<&Path>) -> String {
    let scheme = if client.is_some() { "https" } else { "http" };
    let urls: Vec<String> = addresses.iter().map(|address| format!("{scheme}://{address}")).collect();
    let files = client.map(|dir| {
        let [authorities, token] =
            [AUTHORITIES_FILE, TOKEN_FILE].map(|name| quoted(&absolute(&dir.join(name))));
        format!(" PALISADE_AUTHORITIES={authorities} PALISADE_TOKEN_FILE={token}")
    });
    format!("PALISADE_URL={}{}", urls.join(","), files.unwrap_or_default())
}
