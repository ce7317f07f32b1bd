//! What stands between this machine and the hardware.

use crate::check::Check;
use crate::root::{Root, Unread};
use crate::topology::Topology;
use crate::{parse, quota};

/// Per cent of stolen time since the start from which it is worth a word.
const STEAL_NOTED: f64 = 1.0;
/// Per cent from which a node cannot keep its promises of time: one of ten moments is gone.
const STEAL_MAX: f64 = 10.0;

/// Whether this is a virtual machine.
pub(super) fn machine(root: &Root) -> Check {
    const NAME: &str = "machine";
    let info = match root.read("/proc/cpuinfo") {
        Ok(info) => info,
        Err(error) => {
            return Check::unread(
                NAME,
                &error,
                "under a hypervisor, disk syncs and CPU time also depend on the physical host",
            );
        }
    };
    let flags = parse::cpuinfo(&info, "flags");
    let vendor = root.read("/sys/class/dmi/id/sys_vendor").or_else(|_| root.read("/sys/hypervisor/type"));
    let vendor = vendor.unwrap_or_else(|_| "vendor unknown".to_owned());
    let guest = flags.map(|flags| flags.split_whitespace().any(|flag| flag == "hypervisor"));
    match guest {
        Some(true) => {
            let why = "the hypervisor controls what fdatasync does and when the CPUs run. Check that the \
                virtual disk's cache mode is not `unsafe`, and watch the stolen time";
            Check::good(NAME, format!("virtual ({vendor})"), why)
        }
        Some(false) => {
            Check::good(NAME, format!("no hypervisor ({vendor})"), "the node runs directly on the hardware")
        }
        // Other architectures have no such flag.
        None => Check::not_applicable(
            NAME,
            format!("unknown ({vendor})"),
            "the CPU does not report whether there is a hypervisor",
        ),
    }
}

/// How much of its time the host took from this machine.
pub(super) fn steal(root: &Root) -> Check {
    const NAME: &str = "stolen time";
    let why = "during stolen time, the hypervisor pauses the whole node, which can disrupt leases and \
        elections. 1 % since boot deserves attention, and 10 % is too much";
    match root.parse("/proc/stat", parse::stolen) {
        Ok(percent) => {
            let found = format!("{percent:.2} % since boot");
            let check = match percent {
                p if p >= STEAL_MAX => Check::bad(NAME, found, why),
                p if p >= STEAL_NOTED => Check::advice(NAME, found, why),
                _ => return Check::good(NAME, found, why),
            };
            check.remedy("use a machine with dedicated CPUs", "nothing to undo")
        }
        Err(error) => Check::unread(NAME, &error, why),
    }
}

/// Whether a control group stops the process when it has used its share.
pub(super) fn quota(root: &Root, topology: &Result<Topology, Unread>) -> Check {
    const NAME: &str = "cpu quota";
    let why = "when a control group has used its CPU quota, all of its threads stall until the next period";
    let groups = match root.read(quota::GROUPS) {
        Ok(groups) => groups,
        Err(Unread::Absent(_)) if root.has("/proc/self") => {
            return Check::not_applicable(NAME, "no control groups", why);
        }
        Err(error) => return Check::unread(NAME, &error, why),
    };
    let least = match quota::least(root, &groups) {
        Ok(least) => least,
        Err(error) => return Check::unread(NAME, &error, why),
    };
    let cores = topology.as_ref().map_or(0, |t| t.cores.len());
    match least {
        None => Check::good(NAME, "none", why),
        Some((cpus, _)) if cores > 0 && cpus >= cores as f64 => {
            Check::good(NAME, format!("{cpus:.2} CPUs of {cores}"), why)
        }
        Some((cpus, path)) => Check::advice(NAME, format!("{cpus:.2} CPUs of {cores} ({path})"), why).remedy(
            "assign whole CPUs instead of a quota: use AllowedCPUs= instead of CPUQuota= in the systemd \
             unit, and do not use --cpus for a container",
            "set the quota again",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CheckStatus;
    use crate::root::Fixture;

    #[test]
    fn machines() {
        let check = |info| machine(&Fixture::new(&[("/proc/cpuinfo", info)]).root());
        let guest = check("flags\t: fpu hypervisor lahf_lm\n");
        assert!(guest.verdict == CheckStatus::Good && guest.found.starts_with("virtual"));
        assert!(check("flags\t: fpu lahf_lm\n").found.starts_with("no hypervisor"));
        assert_eq!(check("processor\t: 0\n").verdict, CheckStatus::NotApplicable);
        assert_eq!(machine(&Fixture::new(&[]).root()).verdict, CheckStatus::Advice);
    }

    #[test]
    fn stolen_time() {
        let verdict = |text| steal(&Fixture::new(&[("/proc/stat", text)]).root()).verdict;
        assert_eq!(verdict("cpu  500 0 0 495 0 0 0 5 0 0\n"), CheckStatus::Good);
        assert_eq!(verdict("cpu  500 0 0 490 0 0 0 10 0 0\n"), CheckStatus::Advice);
        assert_eq!(verdict("cpu  500 0 0 400 0 0 0 100 0 0\n"), CheckStatus::Bad);
        assert_eq!(verdict("strange\n"), CheckStatus::Advice);
    }

    #[test]
    fn quotas() {
        let topology = Ok(Topology { cores: vec![0, 1], siblings: Vec::new() });
        let check = |files: &[(&str, &str)]| quota(&Fixture::new(files).root(), &topology);
        let verdict =
            |files: &[_]| check(&[files, &[("/sys/fs/cgroup/cgroup.controllers", "cpu")]].concat()).verdict;
        let own = ("/proc/self/cgroup", "0::/system.slice/palisade.service\n");
        let max = "/sys/fs/cgroup/system.slice/palisade.service/cpu.max";
        let first = ("/proc/self/cgroup", "5:cpuset:/x\n4:cpu,cpuacct:/pod\n0::/\n");
        assert_eq!(verdict(&[("/proc/self/status", "")]), CheckStatus::NotApplicable);
        for unseen in [&[][..], &[own], &[first]].map(check) {
            assert!(
                unseen.verdict == CheckStatus::Advice && unseen.found.starts_with("unknown"),
                "{unseen:?}"
            );
        }
        // In a container the mount begins at the process's own group.
        let period = ("/sys/fs/cgroup/cpu/cpu.cfs_period_us", "100000\n");
        let of_first = |quota| check(&[first, period, ("/sys/fs/cgroup/cpu/cpu.cfs_quota_us", quota)]);
        assert_eq!(of_first("-1\n").verdict, CheckStatus::Good);
        assert!(of_first("10000\n").found.starts_with("0.10 CPUs"));
        assert_eq!(verdict(&[own]), CheckStatus::Good);
        assert_eq!(verdict(&[own, (max, "max 100000\n")]), CheckStatus::Good);
        assert_eq!(verdict(&[own, (max, "200000 100000\n")]), CheckStatus::Good);
        assert_eq!(verdict(&[own, (max, "150000 100000\n")]), CheckStatus::Advice);
        assert_eq!(verdict(&[own, (max, "strange\n")]), CheckStatus::Advice);
        let above = "/sys/fs/cgroup/system.slice/cpu.max";
        assert_eq!(verdict(&[own, (max, "max 100000\n"), (above, "50000 100000\n")]), CheckStatus::Advice);
    }
}
