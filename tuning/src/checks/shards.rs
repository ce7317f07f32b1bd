//! What each of several shards needs for itself. The other checks judge the host for one.

use std::path::Path;

use super::disk::SPACE_WANTED;
use super::limits::{FILES_MIN, LOCKED_MIN, limit};
use crate::check::Check;
use crate::root::{self, Root};
use crate::topology::Topology;

const NAME: &str = "shards";
const WHY: &str = "each shard needs one CPU, 512 KiB of locked memory for io_uring, 1,024 open files, and \
    disk space for its log (8 GiB by default). The state of each shard can grow to 1 GiB of memory";

/// What cannot be read, the other checks have said.
pub(crate) fn check(root: &Root, dir: &Path, shards: u64) -> Check {
    let hard = |name| limit(root, name).ok().map(|limit| limit.hard);
    let free = root::nearest(dir).ok().and_then(|path| rustix::fs::statvfs(&path).ok());
    let had = [
        ("CPUs", Topology::read(root).ok().map(|host| host.cores.len() as u64), 1),
        ("locked memory", hard("Max locked memory"), LOCKED_MIN),
        ("open files", hard("Max open files"), FILES_MIN),
        ("free space", free.map(|fs| fs.f_bavail.saturating_mul(fs.f_frsize)), SPACE_WANTED),
    ];
    let short = had.into_iter().filter(|(_, has, each)| has.is_some_and(|has| has / shards < *each));
    match short.map(|(what, ..)| what).collect::<Vec<_>>().join(", ") {
        short if short.is_empty() => {
            Check::good(NAME, format!("{shards}, with enough resources for each"), WHY)
        }
        short => Check::advice(NAME, format!("{shards}, short of: {short}"), WHY).remedy(
            "give the node more of these resources, or move shards to other hosts",
            "nothing to undo",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::root::Fixture;

    #[test]
    fn what_is_enough_for_two_shards_is_named_as_short_for_three() {
        let limits = "Max open files            1024                 2048                 files\n";
        let host = Fixture::new(&[("/proc/self/limits", limits)]);
        let is_short = |shards| check(&host.root(), Path::new("/"), shards).found.contains("open files");
        assert_eq!([2, 3].map(is_short), [false, true]);
    }
}
