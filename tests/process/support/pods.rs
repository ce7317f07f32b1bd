//! Containers of the real image, confined as a container engine would confine them, and a name server for them.
//! They reach only each other. Gone when dropped.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, chown};
use std::path::{Path, PathBuf};
use std::process::Command;

use rustix::process::Signal;
use serde_json::{Value, json};

use crate::support::containers::{disk_directory, mount, namespaces, output_of, packaging, runc};
use crate::support::network::{Host, Switch};
use crate::support::{Finished, Process, finish, until};

/// The user and group of the image.
const USER: u32 = 65532;
const NAME_SERVER: &str = "10.0.0.2";
const FENCE_KEY: &str = include_str!("../../../net/fence/tests/data/one.pem");

/// The unpacked image, a network, and the volumes.
pub(crate) struct Site {
    name_server: Process,
    _name_server_host: Host,
    switch: Switch,
    dir: tempfile::TempDir,
}

impl Site {
    /// Builds the image of this build's binary.
    pub(crate) fn make() -> Site {
        let dir = disk_directory();
        let archive = output_of(&mut packaging("build-image", dir.path()));
        let unpack = "mkdir layout && tar -C layout -xf \"$0\" && umoci unpack --image \"layout:$1\" image";
        let version = env!("CARGO_PKG_VERSION");
        output_of(Command::new("sh").args(["-c", unpack, &archive, version]).current_dir(&dir));
        write_common_files(dir.path()).expect("the files of all pods");

        let switch = Switch::make().expect("a switch");
        let host = switch.plug(NAME_SERVER).expect("a network namespace");
        let mut dnsmasq = Command::new("dnsmasq");
        dnsmasq.args(["--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--no-hosts", "--local=/#/"]);
        dnsmasq.arg("--addn-hosts").arg(dir.path().join("names"));
        let name_server = Process::start(&mut host.runs(&dnsmasq));
        until("dnsmasq has started", || name_server.stderr().contains("started").then_some(()));
        Site { name_server, _name_server_host: host, switch, dir }
    }

    /// What the image says about how to run it.
    pub(crate) fn image_settings(&self) -> Value {
        let layout = self.dir.path().join("layout");
        let blob = |link: &Value| {
            read_json(
                &layout.join("blobs").join(link["digest"].as_str().expect("a digest").replace(':', "/")),
            )
        };
        let manifest = blob(&read_json(&layout.join("index.json"))["manifests"][0]);
        blob(&manifest["config"])["config"].take()
    }

    /// Lets these names lead to a pod, and no longer to the previous pod of its name.
    pub(crate) fn publish(&self, pod: &Pod, names: &str) {
        let file = self.dir.path().join("names").join(&pod.name);
        fs::write(file, format!("{} {names}\n", pod.address)).expect("a file of names");
        self.name_server.signal(Signal::HUP);
    }

    /// The volume of the pods of this name.
    pub(crate) fn volume(&self, name: &str) -> PathBuf {
        self.dir.path().join("volumes").join(name)
    }

    /// Starts a pod. It runs the script if there is one, and otherwise the command of the image.
    pub(crate) fn start(&self, name: &str, address: &str, environment: &[&str], script: Option<&str>) -> Pod {
        let host = self.switch.plug(address).expect("a network namespace");
        let mut specification = self.specification(name, &host);
        let process = &mut specification["process"];
        process["env"].as_array_mut().expect("a list").extend(environment.iter().map(|line| json!(line)));
        if let Some(script) = script {
            process["args"] = json!(["sh", "-c", script]);
        }
        // As Kubernetes hands over an ext4 volume with an fsGroup.
        let volume = self.volume(name);
        fs::create_dir_all(volume.join("lost+found")).expect("a volume");
        give_to_group(&volume, 0o2775).expect("a volume");

        let dir = disk_directory();
        fs::write(dir.path().join("config.json"), specification.to_string()).expect("a configuration");
        let process = Process::start(runc(dir.path()).args(["run", host.name()]).current_dir(&dir));
        Pod { name: name.to_owned(), address: address.to_owned(), process, host, dir }
    }

    fn specification(&self, name: &str, host: &Host) -> Value {
        let dir = self.dir.path();
        let image = read_json(&dir.join("image/config.json"))["process"].take();
        let bind = |at: &str, source: PathBuf, access: &str| json!({ "destination": at, "source": source, "options": ["bind", access] });
        json!({
            "ociVersion": "1.0.2",
            "root": { "path": dir.join("image/rootfs"), "readonly": true },
            "hostname": name,
            "process": {
                "args": image["args"],
                "cwd": image["cwd"],
                "user": image["user"],
                "env": image["env"],
                "capabilities": {},
                "noNewPrivileges": true,
                "rlimits": [{ "type": "RLIMIT_MEMLOCK", "soft": 64 << 10, "hard": 64 << 10 }],
            },
            "mounts": [
                mount("/proc", "proc", &[]),
                mount("/dev", "tmpfs", &["mode=755"]),
                mount("/sys", "sysfs", &["ro"]),
                bind("/etc/resolv.conf", dir.join("resolv.conf"), "ro"),
                bind("/etc/palisade", dir.join("secret"), "ro"),
                bind("/var/lib/palisade", self.volume(name), "rw"),
            ],
            "linux": {
                "namespaces": namespaces(host),
                "seccomp": {
                    "defaultAction": "SCMP_ACT_ALLOW",
                    "syscalls": [{
                        "names": [
                            "io_uring_setup", "io_uring_enter", "io_uring_register",
                            "mbind", "get_mempolicy", "set_mempolicy", "unshare", "perf_event_open",
                        ],
                        "action": "SCMP_ACT_ERRNO",
                        "errnoRet": libc::EPERM,
                    }],
                },
            },
        })
    }
}

fn read_json(file: &Path) -> Value {
    serde_json::from_slice(&fs::read(file).expect("a file of the image")).expect("JSON")
}

fn give_to_group(path: &Path, mode: u32) -> std::io::Result<()> {
    chown(path, Some(0), Some(USER))?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}

fn write_common_files(dir: &Path) -> std::io::Result<()> {
    fs::create_dir(dir.join("names"))?;
    let resolver =
        format!("nameserver {NAME_SERVER}\nsearch svc.cluster.local cluster.local\noptions ndots:5\n");
    fs::write(dir.join("resolv.conf"), resolver)?;
    fs::create_dir(dir.join("secret"))?;
    fs::write(dir.join("secret/fence.pem"), FENCE_KEY)?;
    give_to_group(&dir.join("secret/fence.pem"), 0o440)
}

/// A running container. Dropping it kills it.
pub(crate) struct Pod {
    name: String,
    address: String,
    process: Process,
    host: Host,
    dir: tempfile::TempDir,
}

impl Pod {
    /// Runs a line of shell beside the first process, with its user and environment.
    pub(crate) fn run(&self, line: &str) -> Finished {
        finish(&mut self.shell(line))
    }

    /// The same for a line that must succeed. Returns its output.
    pub(crate) fn output(&self, line: &str) -> String {
        output_of(&mut self.shell(line))
    }

    fn shell(&self, line: &str) -> Command {
        let mut runc = runc(self.dir.path());
        runc.args(["exec", self.host.name(), "sh", "-c", line]);
        runc
    }

    /// Waits until the health check of the compose file succeeds.
    pub(crate) fn await_ready(&mut self) {
        until(&format!("{} is ready", self.name), || {
            assert_eq!(self.process.ended(), None, "{} has ended", self.name);
            let check = "wget -qO- http://127.0.0.1:7500/readyz || { sleep 0.1; false; }";
            (self.run(check).code == Some(0)).then_some(())
        });
    }

    /// Sends SIGTERM to the first process, which must exit with 0.
    pub(crate) fn stop(mut self) {
        output_of(runc(self.dir.path()).args(["kill", self.host.name(), "TERM"]));
        assert_eq!(self.process.wait().code(), Some(0));
    }
}

impl Drop for Pod {
    fn drop(&mut self) {
        if std::thread::panicking() {
            eprintln!("--- {} at {}\n{}", self.name, self.address, self.process.stderr());
        }
        let _ = runc(self.dir.path()).args(["delete", "--force", self.host.name()]).output();
    }
}
