//! What happens to the records when the cluster version rises.

use palisade_types::ClusterVersion;

use crate::machine::Machine;

impl Machine {
    /// Raises the version, and brings the records up to date for each feature that begins.
    pub(crate) fn raise_version(&mut self, version: ClusterVersion) {
        let birth = self.birth();
        let before = self.version;
        let begins = |feature| before < feature && feature <= version;
        if begins(ClusterVersion::TRACES) {
            self.begin_traces();
        }
        if begins(ClusterVersion::LARGE_SESSIONS) {
            self.begin_large_sessions();
        }
        self.version = self.version.max(version);
        if begins(ClusterVersion::TTL_LIMIT) {
            // Sessions can be older than the record of TTLs.
            self.see_ttl(self.longest_live_ttl_ms());
        }
        if self.version >= ClusterVersion::LEAPS {
            self.leaps.birth = birth;
        }
        if begins(ClusterVersion::LIMITS) {
            self.begin_keeping_lost();
        }
    }
}
