//! The first leg of a link that a follower relays. The link's own handshake with the leader then runs inside it.

use std::io;

use palisade_client_core::Relay;
use palisade_types::Explain;
use palisade_wire::Errand;

use super::socket::Stream;
use super::{greet, protect};
use crate::settings::credentials::Loaded;
use crate::system::loan::MovableStream;
use crate::transport::diagnosis::describe;

/// Has the follower at the other end of `stream` relay it. A failure is only text, so that it is not taken for the
/// leader's verdict on the credentials.
pub(super) async fn open(
    stream: MovableStream,
    relay: &Relay,
    shown: &Loaded,
) -> io::Result<Box<dyn Stream>> {
    let opened = async {
        let mut stream = protect(stream, &relay.follower, shown).await?;
        greet(&mut stream, shown, Some(Errand::Relay { leader: relay.leader })).await.map(|_| stream)
    };
    opened
        .await
        .map_err(|error| io::Error::other("cannot relay through ".append(describe(&relay.follower, &error))))
}
