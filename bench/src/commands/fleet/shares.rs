//! How clients are divided among processes: a process has only so many descriptors, and its clients only
//! one thread.

use std::thread;

use crate::error::{BenchError, Result};

/// A client has a timer and a socket for each node, and one more while it replaces a connection.
const DESCRIPTORS_PER_CLIENT: u64 = 5;
/// What a process has open besides.
const DESCRIPTORS_BESIDES: u64 = 64;

/// The clients of one process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Share {
    /// The number of the first of them.
    pub(super) first: u32,
    /// How many they are.
    pub(super) clients: u32,
}

/// How many CPUs there are to use.
pub(super) fn cpus() -> u32 {
    thread::available_parallelism().map_or(1, |n| u32::try_from(n.get()).unwrap_or(u32::MAX))
}

/// Divides the clients evenly among as many processes as there are CPUs, or as many as it takes where a
/// process may have so many descriptors.
pub(super) fn divide(clients: u32, descriptors: u64, cpus: u32) -> Result<Vec<Share>> {
    let room = descriptors.saturating_sub(DESCRIPTORS_BESIDES) / DESCRIPTORS_PER_CLIENT;
    if room == 0 {
        return Err(BenchError::Usage(format!("{descriptors} open files are too few for a client")));
    }
    let needed = u64::from(clients).div_ceil(room);
    let processes = u32::try_from(needed).unwrap_or(u32::MAX).max(cpus.min(clients)).max(1);
    let (least, more) = (clients / processes, clients % processes);
    let share = |n: u32| Share { first: n * least + n.min(more), clients: least + u32::from(n < more) };
    Ok((0..processes).map(share).collect())
}

/// Whether so many connections from one address would use half of the local ports or more.
pub(super) fn strains_ports(clients: u32) -> bool {
    let range = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let mut ends = range.split_whitespace().filter_map(|end| end.parse::<u32>().ok());
    match (ends.next(), ends.next()) {
        (Some(first), Some(last)) => clients > last.saturating_sub(first) / 2,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many clients each process has; they are numbered without a gap.
    fn sizes(clients: u32, descriptors: u64, cpus: u32) -> Vec<u32> {
        let shares = divide(clients, descriptors, cpus).unwrap();
        let mut next = 0;
        for share in &shares {
            assert_eq!(share.first, next, "{shares:?}");
            next += share.clients;
        }
        assert_eq!(next, clients);
        shares.iter().map(|s| s.clients).collect()
    }

    #[test]
    fn a_process_has_no_more_clients_than_it_has_descriptors_for() {
        assert_eq!(sizes(10_000, 30_000, 2), [5_000, 5_000]);
        assert_eq!(sizes(10_000, 30_000, 1), [5_000, 5_000]);
        assert_eq!(sizes(10, 64 + 15, 1), [3, 3, 2, 2]);
        assert!(divide(10, 64 + 2, 1).is_err());
    }

    #[test]
    fn all_cpus_are_used_and_no_process_is_without_clients() {
        assert_eq!(sizes(10, 1 << 20, 4), [3, 3, 2, 2]);
        assert_eq!(sizes(3, 1 << 20, 8), [1, 1, 1]);
        assert_eq!(sizes(5, u64::MAX, 1), [5]);
    }
}
