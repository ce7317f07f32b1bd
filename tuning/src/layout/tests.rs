//! Layouts of hosts that are described by their files in `/proc` and `/sys`.

use std::collections::BTreeSet;

use super::*;
use crate::parse::ranges;
use crate::root::Fixture;

/// A host whose CPU `n` belongs to the physical core `core_of(n)`, and to the NUMA node `node_of(core)`.
fn described(cpus: usize, core_of: impl Fn(usize) -> usize, node_of: impl Fn(usize) -> usize) -> Fixture {
    let list = |is_in: &dyn Fn(&usize) -> bool| ranges(&Vec::from_iter((0..cpus).filter(is_in)));
    let host =
        Fixture::new(&[("/proc/self/cgroup", "0::/pod/node"), ("/sys/fs/cgroup/cgroup.controllers", "cpu")]);
    allow(&host, &list(&|_| true));
    for cpu in 0..cpus {
        let path = format!("/sys/devices/system/cpu/cpu{cpu}/topology/thread_siblings_list");
        host.write(&path, &list(&|other| core_of(*other) == core_of(cpu)));
    }
    // Some of these nodes have only memory.
    host.write("/sys/devices/system/node/online", "0-4");
    for node in 0..5 {
        let path = format!("/sys/devices/system/node/node{node}/cpulist");
        host.write(&path, &list(&|cpu| node_of(core_of(*cpu)) == node));
    }
    host
}

/// The usual numbering on x86: the first CPU of each core, and then the siblings.
fn server(cores: usize, smt: usize, nodes: usize) -> Fixture {
    described(cores * smt, |cpu| cpu % cores, |core| core * nodes / cores)
}

fn allow(host: &Fixture, cpus: &str) {
    host.write("/proc/self/status", &format!("Cpus_allowed_list:\t{cpus}\n"));
}

/// `CONSENSUS+SOCKETS` for each shard, then the HTTP threads and the background. `_` is a thread that is not pinned.
fn shown(host: &Fixture, shards: usize, serves_http: bool) -> String {
    let layout = Host::read(&host.root()).layout(shards, serves_http);
    let list = |threads: &[Option<usize>]| {
        Vec::from_iter(threads.iter().map(|cpu| cpu.map_or("_".to_owned(), |cpu| cpu.to_string()))).join(",")
    };
    let shards = layout.shards.iter().map(|it| format!("{}+{}", list(&[it.consensus]), list(&it.sockets)));
    format!("{}|{}|{}", Vec::from_iter(shards).join(" "), list(&layout.http), ranges(&layout.background))
}

#[test]
fn common_hosts_get_the_layouts_in_the_manual() {
    for (cores, smt, without_http, with_http) in [
        (1, 1, "_+||", "_+|_|"),
        (2, 1, "_+||", "_+|_|"),
        (2, 2, "1+2||0,2-3", "1+|2|0,2-3"),
        (4, 1, "1+2,3||0,2-3", "1+2|3|0,2-3"),
        (4, 2, "1+2,3,4,6||0,2-4,6-7", "1+2,3|4,6,7|0,2-4,6-7"),
        (8, 1, "1+2,3,4,5||0,2-7", "1+2,3|4,5,6,7|0,2-7"),
        (8, 2, "1+2,3,4,5||0,2-8,10-15", "1+2,3,4,5|6,7,8,10,11,12,13,14|0,2-8,10-15"),
    ] {
        let host = server(cores, smt, 1);
        assert_eq!([shown(&host, 1, false), shown(&host, 1, true)], [without_http, with_http]);
    }
    assert_eq!(shown(&Fixture::new(&[]), 1, true), "_+|_|");
}

#[test]
fn shards_are_spread_over_numa_nodes_and_keep_their_threads_near() {
    let host = server(64, 2, 2);
    assert_eq!(shown(&host, 2, false), "1+2,3,4,5 32+33,34,35,36||0,2-31,33-64,66-95,97-127");
    assert_eq!(ranges(&Host::read(&host.root()).layout(2, false).shards[1].background), "33-63,97-127");
    // Socket threads prefer a near sibling to a far core, and HTTP threads the opposite.
    assert!(shown(&server(8, 2, 2), 1, true).starts_with("1+2,3,8,10|4,5,6,7,11,"));
    // Most of this CPU set is on the second node.
    allow(&host, "30-37");
    assert_eq!(shown(&host, 1, false), "32+33,34,35,36||30-31,33-37");
}

#[test]
fn a_quota_limits_the_threads_and_prevents_pinning_unless_it_covers_the_cpu_set() {
    let host = server(16, 2, 1);
    for (quota, layout, proxy) in [(50, "_+|_|", 1), (490, "_+_|_|", 4), (800, "_+_,_|_,_,_,_|", 8)] {
        host.write("/sys/fs/cgroup/pod/cpu.max", &format!("{quota}000 100000"));
        assert_eq!((&*shown(&host, 1, true), Host::read(&host.root()).proxy_threads()), (layout, proxy));
    }
    // Kubernetes gives a pod with exclusive CPUs such a quota.
    allow(&host, "4-7,20-23");
    assert_eq!(shown(&host, 1, true), "5+6,7|20,22,23|4,6-7,20,22-23");
}

#[test]
fn on_1_to_128_cpus_no_cpu_is_shared_and_consensus_has_its_core() {
    type Numbering = fn(usize) -> usize;
    let kinds: [(Numbering, Numbering); 5] = [
        (|cpu| cpu, |_| 0),
        (|cpu| cpu % 64, |core| core / 32),
        (|cpu| cpu / 2, |core| core % 2),
        (|cpu| cpu / 4, |core| core % 4),
        // Only the first eight cores have siblings.
        (|cpu| if cpu < 16 { cpu / 2 } else { cpu }, |_| 0),
    ];
    for (core_of, node_of) in kinds {
        let files = described(128, core_of, node_of);
        for cpus in 1..=128 {
            allow(&files, &format!("0-{}", cpus - 1));
            let host = Host::read(&files.root());
            for (shards, serves_http) in [(1, false), (1, true), (2, true), (3, false), (8, true), (64, true)]
            {
                let layout = host.layout(shards, serves_http);
                assert_eq!((layout.shards.len(), !layout.http.is_empty()), (shards, serves_http));
                check(&layout, cpus, core_of);
            }
        }
    }
}

fn check(layout: &Layout, cpus: usize, core_of: fn(usize) -> usize) {
    let of_shards = layout.shards.iter().flat_map(|shard| shard.sockets.iter().chain([&shard.consensus]));
    let threads: Vec<Option<usize>> = of_shards.chain(&layout.http).copied().collect();
    let pinned: Vec<usize> = threads.iter().flatten().copied().collect();
    assert!(threads.len() < cpus.max(layout.shards.len() + 2), "{cpus}: {layout:?}");
    assert_eq!(BTreeSet::from_iter(&pinned).len(), pinned.len(), "{layout:?}");
    assert!(pinned.iter().all(|cpu| (1..cpus).contains(cpu)), "{cpus}: {layout:?}");
    let has_room = cpus > 2 && BTreeSet::from_iter((0..cpus).map(core_of)).len() >= 2 * layout.shards.len();
    for shard in &layout.shards {
        assert_eq!([shard.consensus.is_some(), !shard.background.is_empty()], [has_room; 2], "{layout:?}");
        let Some(own) = shard.consensus else { continue };
        assert_eq!(pinned.iter().filter(|cpu| core_of(**cpu) == core_of(own)).count(), 1, "{layout:?}");
        assert!(!layout.background.contains(&own) && !shard.background.contains(&own), "{layout:?}");
    }
}
