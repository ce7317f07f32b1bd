//! The CPUs that this process can use: its CPU set, their physical cores and NUMA nodes, and its quota.

use std::collections::BTreeMap;

use crate::placement::physical;
use crate::root::Root;
use crate::topology::Topology;
use crate::{parse, quota};

/// A physical core.
#[derive(Clone, Debug)]
pub(crate) struct Core {
    /// The core's CPUs that are in the CPU set. There is at least one.
    pub(crate) cpus: Vec<usize>,
    pub(crate) numa_node: usize,
}

/// The CPUs that this process can use.
#[derive(Clone, Debug)]
pub struct Host {
    /// In the order of their first CPUs. Empty if the kernel does not list them.
    pub(crate) cores: Vec<Core>,
    /// In CPUs.
    quota: Option<f64>,
}

impl Host {
    /// Reads this host. Call it before the main thread is pinned.
    #[must_use]
    pub fn current() -> Host {
        Host::read(&Root::host())
    }

    pub(crate) fn read(root: &Root) -> Host {
        let Topology { cores: cpus, siblings } = Topology::read(root).unwrap_or_default();
        let list = |name: &str| {
            root.parse(&format!("/sys/devices/system/node/{name}"), parse::cpu_list).unwrap_or_default()
        };
        let members = |node| list(&format!("node{node}/cpulist")).into_iter().map(move |cpu| (cpu, node));
        let nodes: BTreeMap<usize, usize> = list("online").into_iter().flat_map(members).collect();
        let core = |cpus: Vec<usize>| Core { numa_node: nodes.get(&cpus[0]).copied().unwrap_or(0), cpus };
        let quota = root.read(quota::GROUPS).and_then(|groups| quota::least(root, &groups));
        Host {
            cores: physical(&cpus.into_iter().collect(), &siblings).into_iter().map(core).collect(),
            quota: quota.ok().flatten().map(|(cpus, _)| cpus),
        }
    }

    /// The size of the CPU set.
    pub(crate) fn cpus(&self) -> usize {
        self.cores.iter().map(|core| core.cpus.len()).sum()
    }

    /// How many threads can be busy concurrently without being throttled. At least 1.
    pub(crate) fn usable_cpus(&self) -> usize {
        self.quota.map_or(usize::MAX, |cpus| cpus as usize).min(self.cpus()).max(1)
    }
}
