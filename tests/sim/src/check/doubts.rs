//! K6 and K7: writes with attempts that got no answer. Writes are known by their bytes.

use std::collections::BTreeMap;

use palisade_types::Revision;
use palisade_types::write::Write;

use super::{Checked, demand};

#[derive(Debug, Default)]
pub(crate) struct DoubtsCheck {
    /// Each write that a client has given up, with the lowest revision of the confirmed writes that it began afterward.
    abandoned: Vec<(Write, Option<Revision>)>,
    /// Which of those belong to the present process of each client.
    of_client: BTreeMap<usize, Vec<usize>>,
    /// How many writes its client had given up when a write began.
    begun: BTreeMap<Vec<u8>, usize>,
    /// How many requests with a write have reached a proxy, and were not refused there.
    unrefused: BTreeMap<Vec<u8>, u32>,
}

impl DoubtsCheck {
    pub(crate) fn on_begun(&mut self, client: usize, write: &Write) {
        self.begun.insert(write.as_ref().bytes().to_vec(), self.of_client.entry(client).or_default().len());
    }

    /// A client stops waiting for a write, or is told that its outcome is unknown.
    pub(crate) fn on_abandoned(&mut self, client: usize, write: Write) {
        self.of_client.entry(client).or_default().push(self.abandoned.len());
        self.abandoned.push((write, None));
    }

    pub(crate) fn on_confirmed(&mut self, client: usize, write: &Write, revision: Revision) {
        for &at in &self.of_client[&client][..self.begun[write.as_ref().bytes()]] {
            let limit = self.abandoned[at].1.get_or_insert(revision);
            *limit = revision.min(*limit);
        }
    }

    pub(crate) fn on_client_died(&mut self, client: usize) {
        self.of_client.remove(&client);
    }

    pub(crate) fn on_proxy_asked(&mut self, write: &Write) {
        *self.unrefused.entry(write.as_ref().bytes().to_vec()).or_default() += 1;
    }

    /// A proxy answers one request with a refusal that says that this request has changed nothing.
    pub(crate) fn on_proxy_refused(
        &mut self,
        write: &Write,
        applied: &BTreeMap<Vec<u8>, Revision>,
    ) -> Checked {
        self.unrefused.entry(write.as_ref().bytes().to_vec()).and_modify(|count| *count -= 1);
        self.check_refusals(write.as_ref().bytes(), applied)
    }

    fn check_refusals(&self, write: &[u8], applied: &BTreeMap<Vec<u8>, Revision>) -> Checked {
        let revision = applied.get(write);
        demand(self.unrefused[write] > 0 || revision.is_none(), "K7", || {
            format!("proxies have refused every request with the write that is applied at {revision:?}")
        })
    }

    /// How many abandoned writes had a later confirmed write.
    pub(crate) fn superseded(&self) -> u64 {
        self.abandoned.iter().filter(|(_, limit)| limit.is_some()).count() as u64
    }

    /// The run is over, and these are all applied writes.
    pub(crate) fn finish(&self, applied: &BTreeMap<Vec<u8>, Revision>) -> Checked {
        for (write, limit) in &self.abandoned {
            let revision = applied.get(write.as_ref().bytes()).copied();
            demand(limit.is_none() || revision < *limit, "K6", || {
                format!(
                    "an abandoned write is applied at {revision:?}, after its client's later write at {limit:?}"
                )
            })?;
        }
        self.unrefused.keys().try_for_each(|write| self.check_refusals(write, applied))
    }
}
