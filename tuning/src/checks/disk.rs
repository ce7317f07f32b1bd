//! The directory of the data: what it lies on, and what a durable write costs there.

use std::io;
use std::path::Path;

use super::names;
use crate::Options;
use crate::check::Check;
use crate::parse::{self, Mount};
use crate::probe::{self, Cost};
use crate::root::{Root, Unread};

/// Memory: nothing outlives the host.
const IN_MEMORY: &[&str] = &["tmpfs", "ramfs", "devtmpfs", "rootfs"];
/// Somebody else's disk, behind a network.
const REMOTE: &[&str] = &[
    "nfs",
    "nfs4",
    "cifs",
    "smb3",
    "smbfs",
    "9p",
    "afs",
    "ceph",
    "lustre",
    "gpfs",
    "fuse.sshfs",
    "fuse.glusterfs",
];
/// What the log is made for: overwriting a written block moves nothing and writes no metadata.
const KNOWN: &[&str] = &["ext4", "xfs"];
/// Overwriting writes elsewhere.
const COPY_ON_WRITE: &[&str] = &["btrfs", "zfs", "bcachefs", "f2fs", "nilfs2"];

/// Half of the 20 ms within which 99 of 100 acquisitions should be answered, in microseconds.
const P99_WANTED: u64 = 10_000;
/// Two heartbeats, a fifth of the shortest silence that starts an election, in microseconds.
const P99_MAX: u64 = 200_000;

/// The least log a node can be configured for: four segments of 32 MiB.
const SPACE_MIN: u64 = 128 << 20;
/// What the log may grow to by default (`log_bytes_max`).
pub(super) const SPACE_WANTED: u64 = 8 << 30;

/// All checks of the directory; `path` is the nearest directory that exists.
pub(super) fn checks(root: &Root, dir: &Path, path: &Path, options: Options) -> Vec<Check> {
    let mut checks = vec![file_system(root, dir, path), space(path)];
    checks.extend(costs(path, options));
    checks
}

/// The directory cannot be looked at.
pub(super) fn unreachable(dir: &Path, error: &io::Error) -> Check {
    Check::bad(
        "data directory",
        format!("{}: {error}", dir.display()),
        "the node stores its log in this directory",
    )
    .remedy("choose a directory that this user can access", "nothing to undo")
}

/// The type of the file system.
fn file_system(root: &Root, dir: &Path, path: &Path) -> Check {
    const TABLE: &str = "/proc/self/mountinfo";
    const WHY: &str = "the log relies on durable in-place overwrites";
    let text = path.to_string_lossy();
    match root.parse(TABLE, |table| parse::mount_of(table, &text)) {
        Ok(mount) => {
            let mut check = judge(&mount);
            if !dir.exists() {
                check.found =
                    format!("{} (checked {text}, because the directory does not exist yet)", check.found);
            }
            check
        }
        Err(Unread::Strange { .. }) => {
            let absent = Unread::strange(TABLE, &format!("nothing about {text}"));
            Check::unread(names::FILE_SYSTEM, &absent, WHY)
        }
        Err(error) => Check::unread(names::FILE_SYSTEM, &error, WHY),
    }
}

fn judge(mount: &Mount) -> Check {
    let is = |list: &[&str]| list.contains(&mount.kind.as_str());
    let has = |option: &str| mount.options.iter().any(|o| o == option);
    let found = format!("{} on {}", mount.kind, mount.source);
    let (name, back) = (names::FILE_SYSTEM, "move the directory back while the node is stopped");
    let elsewhere = "put the data directory on ext4 or XFS on a local disk";
    if has("ro") {
        let remedy = format!("mount -o remount,rw {}", mount.point);
        return Check::bad(
            name,
            format!("{found}, read-only"),
            "a node must be able to write to its data directory",
        )
        .remedy(remedy, format!("mount -o remount,ro {}", mount.point));
    }
    if has("nobarrier") || has("barrier=0") {
        let why = "without write barriers, fdatasync does not reach the disk, so a power failure loses \
            acknowledged writes";
        return Check::bad(name, format!("{found}, without barriers"), why)
            .remedy("remove nobarrier or barrier=0 from /etc/fstab, and remount", "add the option again");
    }
    if is(IN_MEMORY) {
        let why = "this file system is in memory, so a reboot loses the log. A node that has lost its log \
            cannot rejoin under the same node ID";
        return Check::bad(name, found, why).remedy(elsewhere, back);
    }
    if is(REMOTE) {
        let why = "on a network file system, a sync is only as fast and reliable as the network, and two \
            hosts could mount the same directory";
        return Check::bad(name, found, why).remedy(elsewhere, back);
    }
    if is(KNOWN) {
        return Check::good(
            name,
            found,
            "this file system overwrites in place durably, without writing metadata",
        );
    }
    if mount.kind == "overlay" {
        let why = "a container's writable layer is deleted with the container. A node that has lost its log \
            cannot rejoin under the same node ID";
        return Check::advice(name, found, why).remedy(
            "mount a volume on ext4 or XFS at the data directory",
            "unmount the volume while the node is stopped",
        );
    }
    if is(COPY_ON_WRITE) {
        let why = "a copy-on-write file system writes every overwrite to a new location, and updates \
            metadata at every sync";
        return Check::advice(name, found, why).remedy(elsewhere, back);
    }
    Check::advice(
        name,
        found,
        "this file system is untested. Palisade is designed for and tested on ext4 and XFS",
    )
    .remedy(elsewhere, back)
}

/// The room below the directory.
fn space(path: &Path) -> Check {
    match rustix::fs::statvfs(path) {
        Ok(fs) => judge_space(fs.f_bavail.saturating_mul(fs.f_frsize)),
        Err(error) => {
            let failed = Unread::Failed { path: path.display().to_string(), error: error.into() };
            Check::unread("free space", &failed, "a node accepts no new locks while its disk is full")
        }
    }
}

fn judge_space(free: u64) -> Check {
    const NAME: &str = "free space";
    let why = "a node with a full disk keeps running, but leaves new locks to the other nodes. A node that \
        starts with a full disk does not take part in the cluster. The log can grow to log_bytes_max (8 \
        GiB by default), and needs at least four segments of 32 MiB";
    let found = parse::bytes(free);
    let undo = "nothing to undo, or restore the old log_bytes_max";
    if free < SPACE_MIN {
        Check::bad(NAME, found, why).remedy("free disk space, or use a larger disk", undo)
    } else if free < SPACE_WANTED {
        Check::advice(NAME, found, why)
            .remedy("free disk space, or set log_bytes_max below the free space", undo)
    } else {
        Check::good(NAME, found, why)
    }
}

/// Whether O_DIRECT works, and what durable writes cost.
fn costs(path: &Path, options: Options) -> Vec<Check> {
    let iterations = if options.measure_disk { options.iterations } else { 1 };
    let probe = match probe::probe(path, iterations) {
        Ok(probe) => probe,
        Err(error) => {
            let found = format!("cannot create a file in {}: {error}", path.display());
            return vec![
                Check::bad("data directory", found, "a node must be able to write to its data directory")
                    .remedy(
                        "make the node's user the owner of the directory (chown)",
                        "chown the directory back to its previous owner",
                    ),
            ];
        }
    };
    let mut checks = vec![direct(&probe.direct)];
    if options.measure_disk {
        checks.extend([fdatasync(&probe.fdatasync), dsync(&probe.dsync, &probe.fdatasync)]);
    } else {
        let skipped = |name| Check::not_applicable(name, "not measured", "disk measurements were turned off");
        checks.extend([names::FDATASYNC, "o_dsync"].map(skipped));
    }
    checks
}

fn direct(result: &io::Result<()>) -> Check {
    let why = "the node writes its log with O_DIRECT where possible, bypassing the page cache. The io_uring \
        mode needs O_DIRECT, but the threads mode does not";
    match result {
        Ok(()) => Check::good(names::O_DIRECT, "works", why),
        Err(error) => Check::bad(names::O_DIRECT, format!("refused: {error}"), why).remedy(
            "put the data directory on ext4 or XFS on a local disk",
            "move the directory back while the node is stopped",
        ),
    }
}

fn shown(cost: &Cost) -> String {
    format!("p50 {} us, p99 {} us ({} writes of 4 KiB)", cost.p50, cost.p99, cost.writes)
}

fn fdatasync(result: &io::Result<Cost>) -> Check {
    let why = "every acquire waits for a write and an fdatasync on a majority of the nodes. A p99 of up to \
        10 ms leaves half of a 20 ms latency target for everything else. Above 200 ms (two heartbeats), \
        the disk can disrupt leader elections. This check cannot detect a disk or hypervisor cache that \
        loses data in a power failure";
    let cost = match result {
        Ok(cost) => cost,
        Err(error) => {
            return Check::bad(names::FDATASYNC, format!("failed: {error}"), why).remedy(
                "check dmesg, or use another disk",
                "move the directory back while the node is stopped",
            );
        }
    };
    let check = match cost.p99 {
        us if us > P99_MAX => Check::bad(names::FDATASYNC, shown(cost), why),
        us if us > P99_WANTED => Check::advice(names::FDATASYNC, shown(cost), why),
        _ => return Check::good(names::FDATASYNC, shown(cost), why),
    };
    check.remedy(
        "measure again while the host is idle, or use a dedicated disk, preferably with power-loss protection",
        "move the directory back while the node is stopped",
    )
}

fn dsync(result: &io::Result<Cost>, other: &io::Result<Cost>) -> Check {
    let why = "for comparison with fdatasync: O_DSYNC gives the same durability in one call. The log uses \
        O_DSYNC with io_uring on ext4 and XFS";
    match (result, other) {
        (Ok(cost), Ok(_)) => Check::good("o_dsync", shown(cost), why),
        (Err(error), _) | (_, Err(error)) => {
            Check::not_applicable("o_dsync", format!("not measured: {error}"), why)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CheckStatus;
    use crate::root::Fixture;

    fn mounted(kind: &str, options: &str) -> Check {
        let table = format!("27 1 254:0 / / rw,relatime - {kind} /dev/vda {options}\n");
        let fixture = Fixture::new(&[("/proc/self/mountinfo", &table)]);
        file_system(&fixture.root(), Path::new("/"), Path::new("/"))
    }

    #[test]
    fn file_systems() {
        for (kind, verdict) in [
            ("ext4", CheckStatus::Good),
            ("xfs", CheckStatus::Good),
            ("overlay", CheckStatus::Advice),
            ("btrfs", CheckStatus::Advice),
            ("zfs", CheckStatus::Advice),
            ("newfs", CheckStatus::Advice),
            ("tmpfs", CheckStatus::Bad),
            ("ramfs", CheckStatus::Bad),
            ("nfs4", CheckStatus::Bad),
            ("cifs", CheckStatus::Bad),
        ] {
            assert_eq!(mounted(kind, "rw").verdict, verdict, "{kind}");
        }
        assert_eq!(mounted("ext4", "rw,barrier=0").verdict, CheckStatus::Bad);
        assert_eq!(mounted("xfs", "rw,nobarrier").verdict, CheckStatus::Bad);
        assert_eq!(mounted("ext4", "ro").verdict, CheckStatus::Bad);
    }

    #[test]
    fn a_mount_table_that_is_absent_or_strange_is_said() {
        let look = |f: &Fixture| file_system(&f.root(), Path::new("/"), Path::new("/"));
        assert_eq!(look(&Fixture::new(&[])).verdict, CheckStatus::Advice);
        let strange = look(&Fixture::new(&[("/proc/self/mountinfo", "strange\n")]));
        assert_eq!(strange.verdict, CheckStatus::Advice);
        assert!(strange.found.contains("nothing about /"), "{}", strange.found);
    }

    #[test]
    fn a_directory_that_is_not_there_yet_is_said() {
        let fixture = Fixture::new(&[("/proc/self/mountinfo", "27 1 1:0 / / rw - ext4 /dev/vda rw\n")]);
        let check = file_system(&fixture.root(), Path::new("/no such directory"), Path::new("/"));
        assert!(check.verdict == CheckStatus::Good && check.found.contains("does not exist yet"));
    }

    #[test]
    fn room() {
        for (free, verdict) in [
            (SPACE_MIN - 1, CheckStatus::Bad),
            (SPACE_MIN, CheckStatus::Advice),
            (SPACE_WANTED - 1, CheckStatus::Advice),
            (SPACE_WANTED, CheckStatus::Good),
        ] {
            assert_eq!(judge_space(free).verdict, verdict, "{free}");
        }
        assert_eq!(space(Path::new("/no such directory")).verdict, CheckStatus::Advice);
    }

    #[test]
    fn costs_of_a_sync() {
        let verdict = |p99| fdatasync(&Ok(Cost { p50: 100, p99, writes: 200 })).verdict;
        assert_eq!(verdict(P99_WANTED), CheckStatus::Good);
        assert_eq!(verdict(P99_WANTED + 1), CheckStatus::Advice);
        assert_eq!(verdict(P99_MAX), CheckStatus::Advice);
        assert_eq!(verdict(P99_MAX + 1), CheckStatus::Bad);
        let no = || io::Error::from_raw_os_error(libc::EIO);
        assert_eq!(fdatasync(&Err(no())).verdict, CheckStatus::Bad);
        assert_eq!(dsync(&Err(no()), &Err(no())).verdict, CheckStatus::NotApplicable);
        let cost = Cost { p50: 1, p99: 1, writes: 1 };
        assert_eq!(dsync(&Ok(cost), &Ok(cost)).verdict, CheckStatus::Good);
    }

    #[test]
    fn direct_writes() {
        assert_eq!(direct(&Ok(())).verdict, CheckStatus::Good);
        assert_eq!(direct(&Err(io::Error::from_raw_os_error(libc::EINVAL))).verdict, CheckStatus::Bad);
    }

    #[test]
    fn what_is_not_to_be_measured_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let checks = costs(dir.path(), Options { measure_disk: false, iterations: 200 });
        let skipped = checks.iter().filter(|c| c.verdict == CheckStatus::NotApplicable).count();
        assert_eq!((checks.len(), skipped), (3, 2));
        let none = costs(&dir.path().join("none"), Options::default());
        assert!(none.len() == 1 && none[0].verdict == CheckStatus::Bad);
    }
}
