//! Gives the binary its version with the commit: from `PALISADE_COMMIT`, or else from git.

use std::process::Command;

fn git(arguments: &str) -> Option<String> {
    let output = Command::new("git").args(arguments.split(' ')).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// A copy of the source may lie inside the repository of something else.
fn own_commit() -> Option<String> {
    git("rev-parse --show-prefix").filter(String::is_empty)?;
    for file in ["HEAD", "logs/HEAD"] {
        let path = git(&format!("rev-parse --git-path {file}"))
            .filter(|path| std::fs::exists(path).unwrap_or(false));
        path.inspect(|path| println!("cargo::rerun-if-changed={path}"));
    }
    git("rev-parse --short=7 HEAD")
}

fn main() {
    println!("cargo::rerun-if-env-changed=PALISADE_COMMIT");
    let given = std::env::var("PALISADE_COMMIT")
        .ok()
        .map(|text| text.replace(|c: char| !c.is_ascii_alphanumeric(), ""));
    let commit = given.filter(|commit| !commit.is_empty()).or_else(own_commit);
    let suffix = commit.map(|commit| format!("+{commit}")).unwrap_or_default();
    println!("cargo::rustc-env=PALISADE_BUILD={}{suffix}", env!("CARGO_PKG_VERSION"));
}
