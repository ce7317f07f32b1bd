//! Gives the leader a CPU of its own, as it would have on a dedicated host.

use std::fs;

use crate::error::{BenchError, Result};
use crate::sys;

/// Dropping it gives this process all its CPUs back.
pub(crate) struct Pinned {
    cpus: Vec<usize>,
}

impl Pinned {
    /// Checks that there are enough CPUs, and pins nothing yet.
    pub(crate) fn new() -> Result<Pinned> {
        let cpus = Vec::from_iter(core_affinity::get_core_ids().into_iter().flatten().map(|core| core.id));
        if cpus.len() < 2 {
            return Err(BenchError::Usage("--pin-leader needs at least two CPUs".to_owned()));
        }
        Ok(Pinned { cpus })
    }

    /// Moves the leader to the last CPU. The other servers and this process share the rest.
    pub(crate) fn isolate(&self, leader: u32, servers: &[u32]) -> Result<()> {
        let (rest, last) = self.cpus.split_at(self.cpus.len() - 1);
        let mut all = servers.iter().copied().chain([std::process::id()]);
        all.try_for_each(|pid| confine(pid, if pid == leader { last } else { rest }))
    }
}

impl Drop for Pinned {
    fn drop(&mut self) {
        let _ = confine(std::process::id(), &self.cpus);
    }
}

fn confine(pid: u32, cpus: &[usize]) -> Result<()> {
    let fail = |e| BenchError::io(format!("cannot pin process {pid}"), e);
    sys::set_affinity(pid.cast_signed(), cpus).map_err(fail)?;
    let threads = fs::read_dir(format!("/proc/{pid}/task")).map_err(fail)?.flatten();
    for thread in threads.filter_map(|entry| entry.file_name().to_str()?.parse().ok()) {
        // The thread may have ended, and some kernels do not move the workers of io_uring.
        let _ = sys::set_affinity(thread, cpus);
    }
    Ok(())
}
