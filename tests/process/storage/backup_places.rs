//! Where backups go: into pipes, devices and through links as well as into files, and for their owners' eyes alone.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::{FileTypeExt, MetadataExt, symlink};
use std::path::Path;
use std::process::{Command, Output, Stdio};

use rustix::fs::{CWD, FileType, Mode, makedev, mknodat};
use rustix::process::Signal;

use crate::support::seccomp::without_links;
use crate::support::sys::without_umask;
use crate::support::{Process, finish, free_ports, note, one_cluster, palisade};

/// What every backup begins with.
const MAGIC: &[u8] = b"PBAK";

/// A node alone, made and started by somebody whose umask hides nothing.
struct Alone {
    dir: tempfile::TempDir,
    endpoint: String,
    process: Process,
}

impl Alone {
    /// With something in its log.
    fn start() -> Alone {
        let dir = tempfile::tempdir().expect("a directory for temporary files");
        let (node, endpoint) = (dir.path().join("node"), format!("127.0.0.1:{}", free_ports() + 1));
        let mut format = palisade();
        format.args(["format", "--cluster", "test", "--node", "1", "--peers", &format!("1={endpoint}")]);
        let end = finish(without_umask(format.arg(&node)));
        assert_eq!(end.code, Some(0), "{}", end.stderr);
        let process = Process::start(without_umask(palisade().arg("serve").arg(&node)));
        let alone = Alone { dir, endpoint, process };
        let end = finish(&mut alone.command(&["lock", "--advisory", "k", "--", "true"]));
        assert_eq!(end.code, Some(0), "{}{}", end.stderr, alone.process.stderr());
        alone
    }

    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = palisade();
        command.env("PALISADE_ENDPOINTS", &self.endpoint).args(["--timeout", "30s"]).args(arguments);
        command
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Backs up to a name, whatever is there. Stdout is bytes.
    fn back_up(&self, to: &str, stdout: Stdio) -> Output {
        let mut command = self.command(&["--json", "backup", "--force", to]);
        let child = command.stdin(Stdio::null()).stdout(stdout).stderr(Stdio::piped()).spawn();
        let output = child.expect("a process").wait_with_output().expect("its output");
        assert!(output.status.success(), "{to}: {}", String::from_utf8_lossy(&output.stderr));
        output
    }
}

/// `palisade restore` takes these bytes for a backup.
fn restores(bytes: &[u8]) {
    assert!(bytes.starts_with(MAGIC), "{:?}", &bytes[..bytes.len().min(80)]);
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("bytes");
    std::fs::write(&file, bytes).expect("a file");
    let mut restore = palisade();
    restore.args([
        "restore",
        "--no-wait",
        "--cluster",
        "new",
        "--node",
        "1",
        "--peers",
        "1=127.0.0.1:7401",
        "-",
    ]);
    let child = restore.arg(dir.path().join("new")).stdin(File::open(file).expect("the file")).output();
    let output = child.expect("a process");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn pipes_devices_and_stdout_get_the_bytes_and_stay_what_they_are() {
    let _one = one_cluster();
    let node = Alone::start();
    // The second is what /dev/stdout is a link to.
    for name in ["-", "/proc/self/fd/1"] {
        let output = node.back_up(name, Stdio::piped());
        restores(&output.stdout);
        let said: serde_json::Value =
            serde_json::from_slice(&output.stderr).expect("what was done is on stderr");
        assert_eq!(
            (&said["file"], said["bytes"].as_u64()),
            (&"stdout".into(), Some(output.stdout.len() as u64))
        );
    }
    let redirected = node.path("redirected");
    node.back_up("/proc/self/fd/1", File::create(&redirected).expect("a file").into());
    restores(&std::fs::read(&redirected).expect("it is there"));

    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    let unread = node.command(&["backup", "-"]).stdout(writer).output().expect("a process");
    assert_eq!((unread.status.code(), unread.stderr.len()), (Some(141), 0), "as where SIGPIPE ends it");

    let pipe = node.path("pipe");
    mknodat(CWD, &pipe, FileType::Fifo, Mode::RUSR | Mode::WUSR, 0).expect("a named pipe");
    let reader = std::thread::spawn({
        let pipe = pipe.clone();
        move || {
            let mut bytes = Vec::new();
            File::open(pipe).and_then(|mut pipe| pipe.read_to_end(&mut bytes)).expect("the bytes");
            bytes
        }
    });
    let said = node.back_up(&pipe, Stdio::piped()).stdout;
    assert!(said.starts_with(b"{"), "stdout is free for what is said");
    restores(&reader.join().expect("the reader"));
    assert!(std::fs::metadata(&pipe).expect("it is there").file_type().is_fifo());

    // Another /dev/null.
    let device = node.path("device");
    match mknodat(CWD, &device, FileType::CharacterDevice, Mode::RUSR | Mode::WUSR, makedev(1, 3)) {
        Ok(()) if File::options().write(true).open(&device).is_ok() => {
            node.back_up(&device, Stdio::piped());
            assert!(std::fs::metadata(&device).expect("it is there").file_type().is_char_device());
        }
        made => note(&format!("SKIPPED: no device of one's own: {made:?}")),
    }
}

#[test]
fn links_are_followed_and_a_file_system_without_hard_links_will_do() {
    let _one = one_cluster();
    let node = Alone::start();
    let (link, file) = (node.path("link"), node.path("file"));
    symlink("file", &link).expect("a link");
    for _ in 0..2 {
        node.back_up(&link, Stdio::piped());
        assert!(Path::new(&link).is_symlink() && !Path::new(&file).is_symlink());
        restores(&std::fs::read(&file).expect("it is there"));
    }
    let other = node.path("other");
    for (code, says) in [(0, "with everything that"), (1, "already exists")] {
        let end = finish(without_links(&mut node.command(&["backup", &other])));
        assert_eq!(end.code, Some(code), "{}", end.stderr);
        assert!(end.stdout.contains(says) || end.stderr.contains(says), "{}{}", end.stdout, end.stderr);
        restores(&std::fs::read(&other).expect("it is there"));
        assert!(!Path::new(&node.path("other.tmp")).exists());
    }
}

/// So are disks mounted that have failed, and copies of them.
#[test]
fn the_directory_of_a_stopped_node_is_read_also_where_nothing_can_be_written() {
    let _one = one_cluster();
    let mut node = Alone::start();
    let (dir, file) = (node.path("node"), node.path("rescued"));
    node.back_up(&node.path("first"), Stdio::piped());
    node.process.signal(Signal::TERM);
    node.process.wait();
    let read_only =
        "mount --bind \"$1\" \"$1\" && mount -o remount,ro,bind \"$1\" && ! touch \"$1/x\" 2>/dev/null";
    let may = Command::new("unshare").args(["-m", "sh", "-c", read_only, "sh", &dir]).status();
    if !may.is_ok_and(|end| end.success()) {
        return note("SKIPPED: no mount namespaces");
    }
    let read = format!("{read_only}; \"$0\" log verify \"$1\" && \"$0\" backup --offline \"$1\" \"$2\"");
    let mut apart = Command::new("unshare");
    let end = finish(apart.args(["-m", "sh", "-c", &read]).arg(palisade().get_program()).args([&dir, &file]));
    assert_eq!(end.code, Some(0), "{}{}", end.stdout, end.stderr);
    restores(&std::fs::read(&file).expect("it is there"));
}

/// What in a directory others than its owner may use.
fn exposed(dir: &Path) -> Vec<String> {
    let mut all = Vec::new();
    for entry in std::fs::read_dir(dir).expect("a directory").flatten() {
        let path = entry.path();
        if path.metadata().expect("it is there").mode() & 0o077 != 0 {
            all.push(path.display().to_string());
        }
        if path.is_dir() {
            all.extend(exposed(&path));
        }
    }
    all
}

/// Whoever reads them has the tokens of live sessions.
#[test]
fn backups_and_directories_of_nodes_are_for_their_owner_whatever_the_umask() {
    let _one = one_cluster();
    let mut node = Alone::start();
    let (dir, file) = (node.path("node"), node.path("running"));
    let end = finish(without_umask(&mut node.command(&["backup", &file])));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    node.process.signal(Signal::TERM);
    node.process.wait();
    let stopped = node.path("stopped");
    let end = finish(without_umask(&mut node.command(&["backup", "--offline", &dir, &stopped])));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    let restored = node.path("restored");
    let restore = [
        "restore",
        "--no-wait",
        "--cluster",
        "new",
        "--node",
        "1",
        "--peers",
        "1=127.0.0.1:7401",
        &file,
        &restored,
    ];
    let end = finish(without_umask(&mut node.command(&restore)));
    assert_eq!(end.code, Some(0), "{}", end.stderr);
    assert_eq!(exposed(node.dir.path()), [""; 0]);
}
