//! The bytes of a backup. They end with the cluster ID and a node's settings, unless a release that cannot read those
//! could otherwise restore the file.

use palisade_shard::version_needed;
use palisade_types::{Block, ClusterIdentity, ClusterVersion};
use palisade_wal::{BackupHeader, BackupWriter};

/// The first version of the cluster whose builds all read the settings in a backup.
const VERSION: ClusterVersion = ClusterVersion::REPEATS;
/// The format of its snapshots, which is in the bytes 4 and 5 of each chunk (`src/machine/SNAPSHOT.md`).
const SNAPSHOT_FORMAT: u16 = 5;

pub(super) struct Encoder {
    writer: BackupWriter,
    /// Whether the parts so far show that the cluster has reached [`VERSION`].
    pub(super) takes_settings: bool,
}

impl Encoder {
    pub(super) fn begin(header: &BackupHeader) -> (Encoder, Vec<u8>) {
        let (writer, bytes) = BackupWriter::begin(header);
        (Encoder { writer, takes_settings: false }, bytes)
    }

    pub(super) fn chunk(&mut self, chunk: &[u8]) -> Vec<u8> {
        if let [_, _, _, _, low, high, ..] = *chunk {
            self.takes_settings |= u16::from_le_bytes([low, high]) >= SNAPSHOT_FORMAT;
        }
        self.writer.chunk(chunk)
    }

    pub(super) fn block(&mut self, block: &Block) -> Vec<u8> {
        self.takes_settings =
            self.takes_settings || version_needed(None, std::slice::from_ref(block)) >= VERSION;
        self.writer.block(block)
    }

    pub(super) fn finish(mut self, identity: Option<ClusterIdentity>, settings: Option<&str>) -> Vec<u8> {
        let origin = if self.takes_settings { self.writer.origin(identity, settings) } else { Vec::new() };
        [origin, self.writer.finish()].concat()
    }
}
