//! The clients, and how their drivers are started.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use crate::support::program;
use crate::support::requirements::works;

const GO_DRIVER: &str = "go-driver";
const JAVA_CLASSES: &str = "java-classes";
/// The libraries that the released jar includes.
const JAVA_LIBRARIES: &str = "java-libraries";
/// They make a short run cheap.
const JAVA_OPTIONS: [&str; 3] = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xshare:auto"];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Language {
    PythonSync,
    PythonAio,
    Node,
    Go,
    Java,
}

pub(super) fn in_tree(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(path)
}

/// With these variables, each start of Python would compile the client, and each start of Node would parse the CAs.
pub(super) fn start_quickly(command: &mut Command) {
    command.env_remove("PYTHONDONTWRITEBYTECODE").env_remove("NODE_EXTRA_CA_CERTS");
}

/// Runs a command that must succeed. It has no deadline, because compilers take their time.
pub(super) fn succeeds(command: &mut Command) -> String {
    let end = command.output().unwrap_or_else(|e| panic!("{command:?}: {e}"));
    let said = String::from_utf8_lossy(&[end.stdout, end.stderr].concat()).into_owned();
    assert!(end.status.success(), "{command:?}: {}\n{said}", end.status);
    said
}

impl Language {
    const ALL: [Language; 5] =
        [Language::PythonSync, Language::PythonAio, Language::Node, Language::Go, Language::Java];

    pub(super) fn installed() -> Vec<Language> {
        Language::ALL.into_iter().filter(|language| language.is_ready()).collect()
    }

    /// Whether its tools are installed. The first call builds the driver.
    pub(super) fn is_ready(self) -> bool {
        static READY: [OnceLock<bool>; Language::ALL.len()] = [const { OnceLock::new() }; _];
        *READY[self as usize].get_or_init(|| {
            let has_tools = self.has_tools();
            if has_tools {
                self.build(&in_tree("."));
            }
            has_tools
        })
    }

    fn has_tools(self) -> bool {
        match self {
            Language::PythonSync | Language::PythonAio => {
                works(&["python3", "-c", "import sys; sys.exit(sys.version_info < (3, 14))"], "Python 3.14")
            }
            Language::Node => {
                let compiler = in_tree("node_modules/typescript");
                works(&["npm", "--version"], "Node and npm")
                    && works(&["test", "-e", &compiler.to_string_lossy()], "`npm ci`")
            }
            Language::Go => works(&["go", "version"], "Go"),
            Language::Java => works(&["javac", "-version"], "a JDK") && works(&["mvn", "--version"], "Maven"),
        }
    }

    /// Builds the driver of the source in this folder.
    pub(super) fn build(self, source: &Path) {
        match self {
            Language::PythonSync | Language::PythonAio => (),
            Language::Node => drop(succeeds(program("npm").args(["run", "prepare"]).current_dir(source))),
            Language::Go => {
                let mut build = program("go");
                build
                    .args(["build", "-buildvcs=false", "-o"])
                    .arg(built(source, GO_DRIVER))
                    .arg("./internal/driver");
                succeeds(build.current_dir(source.join("net/go")));
            }
            Language::Java => {
                let libraries = format!("-DoutputDirectory={}", built(source, JAVA_LIBRARIES).display());
                let mut copy = program("mvn");
                copy.env("MAVEN_OPTS", JAVA_OPTIONS.join(" ")).current_dir(source.join("net/java"));
                succeeds(copy.args(["-B", "-q", "dependency:copy-dependencies", &libraries]));
                let mut build = program("javac");
                build.arg("-cp").arg(java_class_path(source));
                build.args(JAVA_OPTIONS.map(|option| format!("-J{option}"))).args([
                    "-encoding",
                    "UTF-8",
                    "-d",
                ]);
                succeeds(
                    build.arg(built(source, JAVA_CLASSES)).args(java_files(&source.join("net/java/src"))),
                );
            }
        }
    }

    pub(super) fn driver(self) -> Command {
        self.driver_of(&in_tree("."))
    }

    pub(super) fn driver_of(self, source: &Path) -> Command {
        let script = |interpreter, path, arguments: &[&str]| {
            let mut command = program(interpreter);
            command.arg(source.join(path)).args(arguments);
            start_quickly(&mut command);
            command
        };
        match self {
            Language::PythonSync => script("python3", "net/python/tests/driver.py", &["sync"]),
            Language::PythonAio => script("python3", "net/python/tests/driver.py", &["aio"]),
            Language::Node => script("node", "net/node/test/driver.mjs", &[]),
            Language::Go => program(built(source, GO_DRIVER)),
            Language::Java => java(source, "palisade.test.Driver"),
        }
    }
}

/// Runs a class that [`Language::build`] has compiled.
pub(super) fn java(source: &Path, class: &str) -> Command {
    let mut command = program("java");
    command.args(JAVA_OPTIONS).arg("-cp").arg(java_class_path(source)).arg(class);
    command
}

fn java_class_path(source: &Path) -> String {
    format!("{}:{}/*", built(source, JAVA_CLASSES).display(), built(source, JAVA_LIBRARIES).display())
}

fn java_files(path: &Path) -> Vec<PathBuf> {
    match std::fs::read_dir(path) {
        Ok(entries) => entries.flatten().flat_map(|entry| java_files(&entry.path())).collect(),
        Err(_) if path.extension().is_some_and(|extension| extension == "java") => vec![path.to_owned()],
        Err(_) => Vec::new(),
    }
}

/// Nothing is written into the working tree. Any other source is a copy.
fn built(source: &Path, name: &str) -> PathBuf {
    let folder = if source == in_tree(".") { Path::new(env!("CARGO_TARGET_TMPDIR")) } else { source };
    folder.join(name)
}
