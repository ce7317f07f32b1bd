//! The CPU quota of this process's control group, in either version of cgroups.
//!
//! The kernel throttles a group when the group or any ancestor has used its quota, so the lowest quota counts
//! (`Documentation/scheduler/sched-bwc.rst`). In a container, the ancestors above the mounted group cannot be read.

use std::path::{Component, Path};

use crate::parse::{self, Mount};
use crate::root::{Root, Unread};

pub(crate) const GROUPS: &str = "/proc/self/cgroup";

/// The lowest quota in CPUs, with the file that sets it. `groups` is the text of [`GROUPS`].
pub(crate) fn least(root: &Root, groups: &str) -> Result<Option<(f64, String)>, Unread> {
    let rows = || groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    // A controller that is bound to version 1 is not available in version 2.
    let first = rows().find(|(controllers, _)| controllers.split(',').any(|name| name == "cpu"));
    let (_, group) = first
        .or_else(|| rows().find(|(controllers, _)| controllers.is_empty()))
        .ok_or_else(|| Unread::strange(GROUPS, groups))?;
    let is_v1 = first.is_some();
    let (mount, group) = locate(root, is_v1, Path::new(group));
    // The process was moved out of its cgroup namespace, so the visible groups are not its ancestors.
    if group.components().any(|part| part == Component::ParentDir) {
        return Err(Unread::strange(GROUPS, groups));
    }
    let file = if is_v1 { "cpu.cfs_quota_us" } else { "cpu.max" };
    // Without this, a hierarchy that is not mounted would look like one without quotas.
    root.read(&format!("{mount}/{}", if is_v1 { file } else { "cgroup.controllers" }))?;
    let mut least: Option<(f64, String)> = None;
    for above in Path::new("/").join(group).ancestors() {
        let dir = format!("{mount}{}", above.to_string_lossy().trim_end_matches('/'));
        let path = format!("{dir}/{file}");
        let quota = match is_v1 {
            false => root.parse(&path, parse::cpu_max),
            true => root.read(&format!("{dir}/cpu.cfs_period_us")).and_then(|period| {
                root.parse(&path, |quota| parse::cpu_max(&format!("{} {period}", quota.replace("-1", "max"))))
            }),
        };
        match quota {
            Ok(Some(cpus)) if least.as_ref().is_none_or(|(l, _)| cpus < *l) => least = Some((cpus, path)),
            Ok(_) | Err(Unread::Absent(_)) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(least)
}

/// Where the CPU controller is mounted, and the group's path below that. A container may have only a subtree mounted.
fn locate<'a>(root: &Root, is_v1: bool, group: &'a Path) -> (String, &'a Path) {
    let has_controller = |mount: &Mount| match is_v1 {
        true => mount.kind == "cgroup" && mount.options.iter().any(|option| option == "cpu"),
        false => mount.kind == "cgroup2",
    };
    let table = root.read("/proc/self/mountinfo").unwrap_or_default();
    // A later mount hides an earlier one at the same place.
    let mut mounts = table.lines().rev().filter_map(parse::mount).filter(has_controller);
    let usual = if is_v1 { "/sys/fs/cgroup/cpu" } else { "/sys/fs/cgroup" };
    mounts
        .find_map(|mount| Some((mount.point, group.strip_prefix(&mount.subtree).ok()?)))
        .unwrap_or_else(|| (usual.to_owned(), group))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::root::Fixture;

    fn cpus(host: &Fixture, groups: &str) -> Option<f64> {
        least(&host.root(), groups).unwrap().map(|(cpus, _)| cpus)
    }

    #[test]
    fn the_lowest_quota_of_nested_groups_counts_in_version_2() {
        let host = Fixture::new(&[
            (
                "/proc/self/mountinfo",
                "30 24 0:26 / /my\\040groups rw shared:4 - cgroup2 cgroup2 rw,nsdelegate",
            ),
            ("/my groups/cgroup.controllers", "cpu"),
            ("/my groups/a/cpu.max", "150000 50000"),
            ("/my groups/a/b/cpu.max", "max 100000"),
            ("/my groups/a/b/c/cpu.max", "800000 100000"),
            ("/my groups/a/b:x/cpu.max", "50000 100000"),
        ]);
        let found = ["0::/", "0::/a/b/c/without-controller", "0::/a/b:x"].map(|group| cpus(&host, group));
        assert_eq!(found, [None, Some(3.0), Some(0.5)]);
        // In a cgroup namespace, the top of the mount is the container's group.
        host.write("/my groups/cpu.max", "200000 100000");
        assert_eq!(cpus(&host, "0::/"), Some(2.0));
        assert!(least(&host.root(), "0::/../other").is_err());
    }

    #[test]
    fn a_group_of_version_1_is_found_below_the_subtree_that_a_container_has_mounted() {
        let table = "37 36 0:33 /docker/1f /cg/cpu,cpuacct ro - cgroup cgroup rw,cpu,cpuacct\n\
                     38 36 0:34 /docker/1f /cg/cpuset ro - cgroup cgroup rw,cpuset\n\
                     39 36 0:35 / /cg/unified rw - cgroup2 cgroup2 rw";
        let host = Fixture::new(&[("/proc/self/mountinfo", table)]);
        for (group, quota) in [("", "1000000"), ("/free", "-1"), ("/free/small", "500000")] {
            host.write(&format!("/cg/cpu,cpuacct{group}/cpu.cfs_quota_us"), quota);
            host.write(&format!("/cg/cpu,cpuacct{group}/cpu.cfs_period_us"), "250000");
        }
        let of = |group| cpus(&host, &format!("3:cpuset:/docker/1f\n2:cpu,cpuacct:/docker/1f{group}\n0::/"));
        assert_eq!(["", "/free", "/free/small"].map(of), [Some(4.0), Some(4.0), Some(2.0)]);
    }
}
