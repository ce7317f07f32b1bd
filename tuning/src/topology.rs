//! Which CPUs there are, and which of them share a core.

use crate::parse;
use crate::root::{Root, Unread};

/// The CPUs of a host as far as placement cares.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topology {
    /// The CPUs this process may run on, in ascending order.
    pub cores: Vec<usize>,
    /// Those of them that share one physical core, one list each; empty lists do not occur.
    pub siblings: Vec<Vec<usize>>,
}

impl Topology {
    /// The CPUs of this host; `None` when the kernel does not say.
    #[must_use]
    pub fn of_host() -> Option<Topology> {
        Topology::read(&Root::host()).ok()
    }

    /// The CPUs of a host. A CPU whose siblings cannot be read counts as a core of its own.
    ///
    /// # Errors
    /// When the list of CPUs cannot be read.
    pub(crate) fn read(root: &Root) -> Result<Topology, Unread> {
        const STATUS: &str = "/proc/self/status";
        let status = root.read(STATUS)?;
        let mut cores = parse::field(&status, "Cpus_allowed_list")
            .and_then(parse::cpu_list)
            .ok_or_else(|| Unread::strange(STATUS, "no Cpus_allowed_list"))?;
        cores.retain(is_online(root));
        let mut siblings: Vec<Vec<usize>> = Vec::new();
        for &cpu in cores.iter().filter(|_| root.has("/sys/devices/system/cpu")) {
            let path = format!("/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list");
            let mut group = root.parse(&path, parse::cpu_list).unwrap_or_else(|_| vec![cpu]);
            group.retain(|c| cores.contains(c));
            if !siblings.iter().any(|known| known.contains(&cpu)) {
                siblings.push(if group.contains(&cpu) { group } else { vec![cpu] });
            }
        }
        Ok(Topology { cores, siblings })
    }

    /// Whether some CPUs share a core.
    pub(crate) fn shares(&self) -> bool {
        self.siblings.iter().any(|group| group.len() > 1)
    }
}

/// Tells the CPUs that run from those that are offline or could be hot-plugged, which a CPU set can list too. If the host
/// does not say, all CPUs count.
pub(crate) fn is_online(root: &Root) -> impl Fn(&usize) -> bool {
    let mut online = root.parse("/sys/devices/system/cpu/online", parse::cpu_list).ok();
    // A container can show a renumbered list. The CPUs that `sched_getaffinity` returns are online in any case.
    if let Some(online) = online.as_mut().filter(|_| root.is_host()) {
        online.extend(core_affinity::get_core_ids().into_iter().flatten().map(|core| core.id));
    }
    move |cpu| online.as_ref().is_none_or(|online| online.contains(cpu))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::root::Fixture;

    #[test]
    fn siblings_are_grouped_and_only_what_is_allowed_counts() {
        let list = |n: usize| format!("/sys/devices/system/cpu/cpu{n}/topology/thread_siblings_list");
        let fixture = Fixture::new(&[("/proc/self/status", "Cpus_allowed_list:\t0-2\n")]);
        fixture.write(&list(0), "0,2\n");
        fixture.write(&list(1), "1,3\n");
        fixture.write(&list(2), "0,2\n");
        let topology = Topology::read(&fixture.root()).unwrap();
        assert_eq!(topology.cores, [0, 1, 2]);
        assert_eq!(topology.siblings, [vec![0, 2], vec![1]]);
        assert!(topology.shares());
    }

    #[test]
    fn offline_and_absent_cpus_do_not_count() {
        let fixture = Fixture::new(&[
            ("/proc/self/status", "Cpus_allowed_list:\t1-127\n"),
            ("/sys/devices/system/cpu/online", "0-1,4\n"),
            ("/sys/devices/system/cpu/cpu1/topology/thread_siblings_list", "1,3\n"),
        ]);
        let topology = Topology::read(&fixture.root()).unwrap();
        assert_eq!(topology, Topology { cores: vec![1, 4], siblings: vec![vec![1], vec![4]] });
    }

    #[test]
    fn a_host_that_says_nothing_of_siblings_shares_nothing() {
        let fixture = Fixture::new(&[("/proc/self/status", "Cpus_allowed_list:\t0-1\n")]);
        let topology = Topology::read(&fixture.root()).unwrap();
        assert!(topology.siblings.is_empty() && !topology.shares());
        assert!(Topology::read(&Fixture::new(&[]).root()).is_err());
    }
}
