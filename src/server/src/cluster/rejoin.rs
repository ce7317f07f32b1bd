//! Draws, saves and exchanges the [`RejoinTokens`]. They are sent only over TLS.

use std::path::Path;
use std::thread::JoinHandle;
use std::time::Duration;

use palisade_datadir::config::TlsMode;
use palisade_datadir::rejoin;
use palisade_shard::RejoinTokens;
use palisade_types::{ConnId, DecodeError, Time};
use palisade_wal::Identity;
use palisade_wire::encode_peer;

use super::Cluster;
use crate::group::Group;
use crate::process::affinity;
use crate::serve::random_u64;
use crate::sockets::Sockets;
use crate::tls::Channel;

/// How soon a lost message or a failed write is retried.
const RETRY_EVERY: Duration = Duration::from_secs(5);
/// How often to check whether the file is written.
const POLL_EVERY: Duration = Duration::from_millis(20);

pub(crate) struct Rejoin {
    pub(super) tokens: RejoinTokens,
    /// The number of this start.
    start: u64,
    is_unsaved: bool,
    /// The thread that writes the file. It returns what it has saved.
    saving: Option<JoinHandle<Option<RejoinTokens>>>,
    pub(super) due: Time,
}

impl Rejoin {
    pub(crate) fn load(dir: &Path, identity: &Identity, start: u64) -> Rejoin {
        let tokens = RejoinTokens::from_file(identity.node, identity.incarnation, &rejoin::read(dir));
        Rejoin { tokens, start, is_unsaved: false, saving: None, due: Time::ZERO }
    }

    pub(super) fn hear(&mut self, bytes: &[u8], now: Time) -> Result<(), DecodeError> {
        if self.tokens.hear(bytes)? {
            (self.is_unsaved, self.due) = (true, now);
        }
        Ok(())
    }

    /// Takes the result of the last write, and begins the next one.
    fn save(&mut self, dir: &Path) {
        if let Some(thread) = self.saving.take_if(|thread| thread.is_finished()) {
            let Ok(Some(saved)) = thread.join() else {
                self.is_unsaved = true;
                return;
            };
            self.tokens.on_saved(&saved);
        }
        if self.is_unsaved && self.saving.is_none() {
            let (dir, tokens) = (dir.to_owned(), self.tokens.clone());
            let write = move || {
                affinity::unpin();
                let written = rejoin::write(&dir, &tokens.to_file());
                written.inspect_err(|error| tracing::warn!(%error, "cannot save the rejoin tokens")).ok()?;
                Some(tokens)
            };
            self.saving = std::thread::Builder::new().name("rejoin".into()).spawn(write).ok();
            self.is_unsaved = self.saving.is_none();
        }
    }
}

pub(super) fn is_encrypted(conn: ConnId, sockets: &Sockets) -> bool {
    sockets.get(conn).is_some_and(|conn| matches!(conn.channel(), Channel::Tls(Some(_))))
}

impl Cluster {
    /// Saves the tokens and sends them to the peers, if that is due.
    pub(crate) fn share_tokens(&mut self, now: Time, sockets: &mut Sockets, group: &Group) {
        let rejoin = &mut self.rejoin;
        let Some(shard) = group.shard().filter(|_| now >= rejoin.due) else { return };
        if sockets.guard().mode() == TlsMode::Off {
            rejoin.due = Time::FAR;
            return;
        }
        if let Some(committed) = shard.machine().members() {
            rejoin.tokens.on_members(committed, shard.leader());
        }
        let draw = || Some(u128::from(random_u64().ok()?) << 64 | u128::from(random_u64().ok()?));
        rejoin.is_unsaved |= rejoin.tokens.renew(rejoin.start, draw);
        rejoin.save(group.dir());
        rejoin.due = now + if rejoin.saving.is_some() { POLL_EVERY } else { RETRY_EVERY };
        for (node, conn) in self.peers.admitted() {
            if is_encrypted(conn, sockets)
                && let Some(out) = sockets.out(conn)
            {
                self.scratch.clear();
                rejoin.tokens.encode_for(node, group.id, &mut self.scratch);
                encode_peer(out, &[&self.scratch]);
                self.metrics.peer_sent.one();
            }
        }
        sockets.flush();
    }
}
