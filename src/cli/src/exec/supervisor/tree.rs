//! All that descends from a process, found in /proc. What is found is held by a descriptor while it is looked
//! at, so that no signal ever meets a stranger who got the number of one that ended. Where the system gives no such
//! descriptors, as under an old seccomp filter, a process is known by its number and when it started.

use std::collections::VecDeque;
use std::os::fd::{AsFd, OwnedFd};

use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, Signal, kill_process, pidfd_open, pidfd_send_signal};
use rustix::time::Timespec;

use crate::process::proc_file;
use crate::sys;

/// Sends signals, one after the other, to everything that descends from `root`, but not to `root`, and not to
/// what descends from `spared`. `group`: processes of this group are passed over, because it was signalled
/// as a whole. Who forks meanwhile may be missed: repeat until nothing is left.
pub(crate) fn signal(root: Pid, spared: &[Pid], group: Option<Pid>, signals: &[Signal]) {
    let mut all = Vec::new();
    // First all are found: the children of one that is killed meanwhile would be nobody's.
    below(root, None, spared, &mut all);
    // Parents before their children, who might be replaced.
    for found in all.iter().rev() {
        if found.ended || group.is_some_and(|group| group.as_raw_pid() == found.group) {
            continue;
        }
        // It may just have ended, or be another user's.
        signals.iter().for_each(|signal| found.process.signal(*signal));
    }
}

/// The children of a process, those that have ended and are not reaped included.
pub(crate) fn children(parent: Pid) -> Vec<Pid> {
    let tasks = match std::fs::read_dir(format!("/proc/{}/task", parent.as_raw_pid())) {
        Ok(tasks) => tasks,
        Err(_) => return Vec::new(),
    };
    let lists: std::io::Result<Vec<String>> =
        tasks.flatten().map(|task| std::fs::read_to_string(task.path().join("children"))).collect();
    match lists {
        Ok(lists) => {
            let numbers = lists.iter().flat_map(|list| list.split_ascii_whitespace());
            numbers.filter_map(pid).collect()
        }
        // It ended meanwhile, or the kernel keeps no such lists.
        Err(_) => children_of_all(parent),
    }
}

/// The same for kernels without lists of children: asks every process for its parent.
fn children_of_all(parent: Pid) -> Vec<Pid> {
    processes()
        .filter(|pid| Stat::read(*pid).is_some_and(|stat| stat.parent == parent.as_raw_pid()))
        .collect()
}

/// Whether `group` is part of a command that a wrapper in the process group `wrappers` runs.
pub(crate) fn is_run_from(group: Pid, wrappers: Pid) -> bool {
    let members =
        processes().filter(|pid| Stat::read(*pid).is_some_and(|stat| stat.group == wrappers.as_raw_pid()));
    let supervisors = members.flat_map(children).filter(|pid| is_supervisor(*pid));
    supervisors.flat_map(descendants).any(|found| found.group == group.as_raw_pid())
}

/// Whether another wrapper in our process group would get a Ctrl-C that is sent to that group.
pub(crate) fn has_sibling_wrapper() -> bool {
    let us = rustix::process::getpid();
    let Some(ours) = Stat::read(us).filter(|stat| stat.group != 0) else { return false };
    processes()
        .filter(|pid| *pid != us && Stat::read(*pid).is_some_and(|stat| stat.group == ours.group))
        .any(|pid| !ignores(pid, libc::SIGINT) && children(pid).into_iter().any(is_supervisor))
}

/// Whether our process group was started from another group of the same session, as the job of a shell is. Otherwise
/// nobody would notice that the group has stopped, and continue it.
pub(crate) fn is_shells_job() -> bool {
    let Some(ours) = Stat::read(rustix::process::getpid()) else { return false };
    std::iter::successors(Some(ours), |stat| Stat::read(Pid::from_raw(stat.parent)?))
        .find(|stat| stat.group != ours.group)
        .is_some_and(|stat| stat.session == ours.session)
}

/// Whether a process ignores a signal.
pub(crate) fn ignores(pid: Pid, signal: i32) -> bool {
    let status = proc_file(pid.as_raw_pid(), "status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << (signal - 1)) != 0)
}

/// The descendants of this process that still run, except for `spared` and their descendants.
pub(crate) fn running(spared: &[Pid]) -> Vec<Pid> {
    let mut all = Vec::new();
    below(rustix::process::getpid(), None, spared, &mut all);
    // Parents first, because their names say more.
    all.iter().rev().filter(|found| !found.ended).map(|found| found.process.pid).collect()
}

/// The descendants of a sub-reaper that still run.
#[derive(Debug, Default)]
pub(crate) struct Census {
    /// Parents before their children.
    pub(crate) running: Vec<Counted>,
    /// False if a process may have been missed, because its parent ended during the count or /proc does not show it.
    pub(crate) is_complete: bool,
}

#[derive(Debug)]
pub(crate) struct Counted {
    pub(crate) pid: Pid,
    /// It is outside this process's Unix session.
    pub(crate) is_daemon: bool,
    pub(crate) is_stopped: bool,
}

pub(crate) fn census(reaper: Pid) -> Census {
    // The /proc of another PID namespace has strangers under our numbers.
    let us = std::fs::read_link("/proc/self").ok().and_then(|link| pid(link.to_str()?));
    if us != Some(rustix::process::getpid()) {
        return Census::default();
    }
    let (ours, first) = (sys::session_of(None), children(reaper));
    let mut census = Census { running: Vec::new(), is_complete: true };
    let mut queue = VecDeque::from(first.clone());
    while let Some(pid) = queue.pop_front() {
        // From the kernel, because `hidepid` hides ssh-agent and the processes of other users.
        let session = sys::session_of(Some(pid));
        let is_daemon = session.is_some() && session != ours;
        let stat = Stat::read(pid);
        if session.is_none() || stat.is_some_and(|stat| stat.has_ended()) {
            // The reaper is about to reap its child, unless only the child's main thread has ended.
            census.is_complete &= is_daemon || !first.contains(&pid);
        } else {
            let is_stopped = stat.is_some_and(|stat| stat.state == 'T');
            census.running.push(Counted { pid, is_daemon, is_stopped });
        }
        // After the session was read, because a process may start work and then detach.
        queue.extend(children(pid));
    }
    // Whoever has lost its parent meanwhile is a child of the reaper now.
    census.is_complete &= children(reaper) == first;
    census
}

fn is_supervisor(pid: Pid) -> bool {
    proc_file(pid.as_raw_pid(), "comm").is_some_and(|name| name.trim_end() == super::NAME)
}

fn descendants(root: Pid) -> Vec<Found> {
    let mut all = Vec::new();
    below(root, None, &[], &mut all);
    all
}

fn processes() -> impl Iterator<Item = Pid> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    entries.filter_map(|entry| pid(entry.file_name().to_str()?))
}

fn pid(text: &str) -> Option<Pid> {
    text.parse().ok().and_then(Pid::from_raw)
}

/// A process that was seen.
struct Process {
    pid: Pid,
    /// None: the system gives none.
    handle: Option<OwnedFd>,
    started: u64,
}

impl Process {
    /// None when there is no such process any more.
    fn see(pid: Pid) -> Option<(Process, Stat)> {
        let handle = match pidfd_open(pid, PidfdFlags::empty()) {
            Ok(handle) => Some(handle),
            Err(Errno::SRCH) => return None,
            Err(_) => None,
        };
        let stat = Stat::read(pid)?;
        Some((Process { pid, handle, started: stat.started }, stat))
    }

    fn has_ended(&self) -> bool {
        let Some(handle) = &self.handle else { return !self.is_there() };
        let mut one = [PollFd::from_borrowed_fd(handle.as_fd(), PollFlags::IN)];
        poll(&mut one, Some(&Timespec { tv_sec: 0, tv_nsec: 0 })).is_ok_and(|ready| ready > 0)
    }

    /// Whether the number is still that of the process that was seen, and it runs.
    fn is_there(&self) -> bool {
        Stat::read(self.pid).is_some_and(|stat| stat.started == self.started && !stat.has_ended())
    }

    fn signal(&self, signal: Signal) {
        let sent = self.handle.as_ref().map(|handle| pidfd_send_signal(handle, signal));
        // Refused, but not for want of the process.
        if !matches!(sent, Some(Ok(()) | Err(Errno::SRCH))) && self.is_there() {
            let _ = kill_process(self.pid, signal);
        }
    }
}

/// A descendant.
struct Found {
    process: Process,
    group: i32,
    ended: bool,
}

/// Finds all below `parent`, children before their parents. `seen`: the parent, if it is not the root, which lives.
fn below(parent: Pid, seen: Option<&Process>, spared: &[Pid], all: &mut Vec<Found>) {
    for pid in children(parent) {
        if spared.contains(&pid) {
            continue;
        }
        let Some((process, stat)) = Process::see(pid) else { continue };
        // In this order: while the parent lives its number is its own, and then this is its child, or what was seen is
        // a process that has ended.
        if stat.parent != parent.as_raw_pid() || seen.is_some_and(Process::has_ended) {
            continue;
        }
        let ended = stat.has_ended();
        if !ended {
            below(pid, Some(&process), spared, all);
        }
        all.push(Found { process, group: stat.group, ended });
    }
}

/// What /proc/PID/stat says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Stat {
    state: char,
    parent: i32,
    group: i32,
    session: i32,
    /// In ticks since the boot.
    started: u64,
}

impl Stat {
    fn read(pid: Pid) -> Option<Stat> {
        Stat::parse(&proc_file(pid.as_raw_pid(), "stat")?)
    }

    /// The second field, in parentheses, may hold anything.
    fn parse(text: &str) -> Option<Stat> {
        let (_, rest) = text.rsplit_once(')')?;
        let mut fields = rest.split_ascii_whitespace();
        let state = fields.next()?.chars().next()?;
        let (parent, group) = (fields.next()?.parse().ok()?, fields.next()?.parse().ok()?);
        let session = fields.next()?.parse().ok()?;
        // The 22nd; the last that was read is the 6th.
        let started = fields.nth(15)?.parse().ok()?;
        Some(Stat { state, parent, group, session, started })
    }

    fn has_ended(&self) -> bool {
        matches!(self.state, 'Z' | 'X')
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{BufRead, BufReader};
    use std::process::{Child, Command, Stdio};
    use std::time::Duration;

    use palisade_os::clock;

    #[test]
    fn the_fields_of_stat_are_found_behind_any_command_name() {
        let stat = Stat { state: 'S', parent: 1, group: 34, session: 6, started: 22 };
        let text = "12 (a) b (c) S 1 34 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23";
        assert_eq!(Stat::parse(text), Some(stat));
        assert_eq!(Stat::parse("nonsense"), None);
    }

    #[test]
    fn a_process_is_seen_although_its_name_ends_within_a_letter() {
        let script = r"trap '' INT; printf 'a\303' > /proc/$$/comm; echo $$; read line";
        let mut shell = Command::new("sh");
        let mut shell =
            shell.args(["-ec", script]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let said = BufReader::new(shell.stdout.take().unwrap()).lines().next().unwrap().unwrap();
        let pid = pid(&said).unwrap();
        let seen = (runs(pid), ignores(pid, libc::SIGINT));
        shell.wait().unwrap();
        assert_eq!(seen, (true, true));
    }

    /// A shell, and the process ids that it says descend from it.
    fn tree(script: &str, count: usize) -> (Child, Pid, Vec<Pid>) {
        let mut shell = Command::new("sh").args(["-c", script]).stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(shell.stdout.take().unwrap()).lines();
        let pids = lines.take(count).map(|line| pid(line.unwrap().trim()).unwrap()).collect();
        let root = Pid::from_child(&shell);
        (shell, root, pids)
    }

    fn runs(pid: Pid) -> bool {
        Stat::read(pid).is_some_and(|stat| !stat.has_ended())
    }

    fn wait_until_ended(pids: &[Pid]) {
        let until = clock::now() + Duration::from_secs(30);
        while pids.iter().any(|pid| runs(*pid)) {
            assert!(clock::now() < until, "one of {pids:?} runs on");
            std::thread::yield_now();
        }
    }

    #[test]
    fn children_of_children_in_other_groups_and_sessions_are_found() {
        let script = "sh -c 'echo $$; setsid sh -c \"echo \\$\\$; exec sleep 1000\" & wait' & wait";
        let (mut shell, root, pids) = tree(script, 2);
        assert_eq!(children(root), [pids[0]]);
        assert_eq!(children_of_all(root), [pids[0]]);
        signal(root, &[pids[0]], None, &[Signal::KILL]);
        assert!(pids.iter().all(|pid| runs(*pid)), "what is spared is left alone with all below it");
        signal(root, &[], None, &[Signal::KILL]);
        wait_until_ended(&pids);
        assert!(shell.wait().unwrap().code().is_some(), "the root itself was not signalled");
    }

    #[test]
    fn a_group_that_was_signalled_as_a_whole_is_passed_over() {
        let (mut shell, root, pids) = tree("sleep 1000 & echo $!; wait", 1);
        let group = Stat::read(pids[0]).and_then(|stat| Pid::from_raw(stat.group));
        signal(root, &[], group, &[Signal::KILL]);
        assert!(runs(pids[0]));
        signal(root, &[], None, &[Signal::TERM, Signal::CONT]);
        wait_until_ended(&pids);
        shell.wait().unwrap();
    }
}
