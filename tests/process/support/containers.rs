//! Empty Debian hosts: runc containers with systemd as their first process. Gone when dropped.
//!
//! Each has an overlay on a common root file system and a network namespace that reaches only the others.
//! `/proc/sys` and `/sys` are read-only and the cgroup namespace is private, so systemd leaves this machine alone.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::support::network::{Host, Switch};
use crate::support::{Finished, Process, finish, note, our_program, until};

/// Names the root file system, which `.ci/long` makes.
const ROOTFS: &str = "PALISADE_TEST_ROOTFS";
/// The user that commands run as. It is not root, so a missing `sudo` shows.
const USER: &str = "1000";
const HOME: &str = "/home/admin";
/// Without logging, because a container may not write to the kernel's audit log.
const SUDOERS: &str = "Defaults !log_allowed\nadmin ALL=(ALL) NOPASSWD: ALL";
/// Enough for systemd and the sandbox of a unit. Nothing here sets the clock or loads a module.
const CAPABILITIES: &str =
    "CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD SETGID SETUID SETPCAP SYS_CHROOT SYS_ADMIN SYS_PTRACE";

/// The root file system. If there is none, says what is SKIPPED.
pub(crate) fn root_file_system() -> Option<PathBuf> {
    let Some(path) = std::env::var_os(ROOTFS) else {
        note(&format!("SKIPPED: containers need root, runc, and {ROOTFS} as .ci/long sets it"));
        return None;
    };
    Some(fs::canonicalize(path).unwrap_or_else(|e| panic!("{ROOTFS}: {e}")))
}

/// The output of a command that must succeed.
pub(crate) fn output_of(command: &mut Command) -> String {
    let end = finish(command);
    assert_eq!(end.code, Some(0), "{command:?}\n{}\n{}", end.stdout, end.stderr);
    end.stdout
}

/// A script of `packaging/`, called for the binary of this build.
pub(crate) fn packaging(script: &str, out: &Path) -> Command {
    let mut command = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("packaging").join(script));
    command.arg(our_program()).arg(out);
    command
}

/// A temporary directory outside /tmp, which may be a tmpfs: a node wants a disk.
pub(crate) fn disk_directory() -> tempfile::TempDir {
    tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory")
}

/// runc, with its state in this directory.
pub(crate) fn runc(dir: &Path) -> Command {
    let mut runc = Command::new("runc");
    runc.arg("--root").arg(dir.join("state"));
    runc
}

/// A file system of the kernel, for the configuration of runc.
pub(crate) fn mount(at: &str, kind: &str, options: &[&str]) -> Value {
    json!({ "destination": at, "type": kind, "source": kind, "options": options })
}

/// New namespaces and the network of this host, for the configuration of runc.
pub(crate) fn namespaces(host: &Host) -> Vec<Value> {
    let mut all = ["pid", "ipc", "uts", "mount", "cgroup"].map(|kind| json!({ "type": kind })).to_vec();
    all.push(json!({ "type": "network", "path": format!("/run/netns/{}", host.name()) }));
    all
}

/// A running host.
pub(crate) struct Container {
    pub(crate) address: String,
    runc: Process,
    host: Host,
    dir: tempfile::TempDir,
}

impl Container {
    /// Boots a host and plugs it into the switch. The files lie in the user's home directory.
    pub(crate) fn boot(rootfs: &Path, switch: &Switch, address: &str, files: &[&Path]) -> Container {
        let host = switch.plug(address).expect("a network namespace");
        let dir = disk_directory();
        write_bundle(dir.path(), rootfs, &specification(&host, files)).expect("the files of a container");
        // The overlay is in a mount namespace of its own, and so disappears with the container.
        let script = "cp -a lower/var/lib/. disk \
                      && mount -t overlay overlay -o lowerdir=lower,upperdir=upper,workdir=work root \
                      && exec runc --root state run \"$0\"";
        let mut run = Command::new("unshare");
        run.args(["--mount", "sh", "-c", script, host.name()]).current_dir(&dir);
        let mut container =
            Container { address: address.to_owned(), runc: Process::start(&mut run), host, dir };
        until("systemd has booted", || {
            assert!(container.runc.ended().is_none(), "runc has ended: {}", container.runc.last_words());
            let end = finish(&mut container.shell("0", "systemctl is-active multi-user.target"));
            (end.code == Some(0)).then_some(())
        });
        let user = format!("useradd -u {USER} -U admin && echo '{SUDOERS}' >/etc/sudoers.d/admin");
        output_of(&mut container.shell("0", &user));
        container
    }

    /// Runs a line of shell as a user who may use `sudo`.
    pub(crate) fn run(&self, line: &str) -> Finished {
        finish(&mut self.shell(USER, line))
    }

    /// The same for a line that must succeed. Returns its output.
    pub(crate) fn output(&self, line: &str) -> String {
        output_of(&mut self.shell(USER, line))
    }

    fn shell(&self, user: &str, line: &str) -> Command {
        self.control(&["exec", "--user", &format!("{user}:{user}"), self.host.name(), "sh", "-c", line])
    }

    fn control(&self, words: &[&str]) -> Command {
        let mut runc = runc(self.dir.path());
        runc.args(words);
        runc
    }
}

impl Drop for Container {
    fn drop(&mut self) {
        if std::thread::panicking()
            && let Ok(journal) = self.shell("0", "timeout 10 journalctl -n 25").output()
        {
            eprintln!("--- {}\n{}", self.address, String::from_utf8_lossy(&journal.stdout));
        }
        // Ends every process and removes the cgroups. Namespace and directory go with their fields.
        let _ = self.control(&["delete", "--force", self.host.name()]).output();
    }
}

fn write_bundle(dir: &Path, rootfs: &Path, specification: &Value) -> std::io::Result<()> {
    for name in ["upper/etc", "work", "root", "disk"] {
        fs::create_dir_all(dir.join(name))?;
    }
    std::os::unix::fs::symlink(rootfs, dir.join("lower"))?;
    // `sudo` looks up the host's name, and there is no name server.
    fs::write(dir.join("upper/etc/hostname"), "host\n")?;
    fs::write(dir.join("upper/etc/hosts"), "127.0.0.1 localhost host\n")?;
    fs::write(dir.join("upper/etc/resolv.conf"), "")?;
    fs::write(dir.join("config.json"), specification.to_string())
}

/// The configuration that runc reads.
fn specification(host: &Host, files: &[&Path]) -> Value {
    let mut mounts = vec![
        mount("/proc", "proc", &[]),
        mount("/dev", "tmpfs", &["mode=755"]),
        mount("/dev/pts", "devpts", &["newinstance", "ptmxmode=0666"]),
        mount("/run", "tmpfs", &["mode=755"]),
        mount("/sys", "sysfs", &["ro"]),
        mount("/sys/fs/cgroup", "cgroup", &[]),
        // A node's data lies directly on the disk, as on a real host.
        json!({ "destination": "/var/lib", "source": "disk", "options": ["bind"] }),
    ];
    mounts.extend(files.iter().map(|file| {
        let at = Path::new(HOME).join(file.file_name().expect("a file"));
        json!({ "destination": at, "source": file, "options": ["bind", "ro"] })
    }));
    let capabilities: Vec<String> = CAPABILITIES.split(' ').map(|name| format!("CAP_{name}")).collect();
    json!({
        "ociVersion": "1.0.2",
        "root": { "path": "root" },
        "process": {
            // The masked unit would mount this machine's FUSE controls writable below /sys.
            "args": ["/lib/systemd/systemd", "systemd.mask=sys-fs-fuse-connections.mount"],
            "cwd": HOME,
            "user": { "uid": 0, "gid": 0 },
            "env": ["container=runc", "PATH=/usr/local/bin:/usr/bin:/usr/sbin"],
            "capabilities": { "bounding": capabilities, "effective": capabilities, "permitted": capabilities },
        },
        "mounts": mounts,
        "linux": {
            "namespaces": namespaces(host),
            "resources": { "devices": [{ "allow": false, "access": "rwm" }] },
            "readonlyPaths": ["/proc/sys", "/proc/sysrq-trigger", "/proc/irq", "/proc/bus", "/proc/fs"],
        },
    })
}
