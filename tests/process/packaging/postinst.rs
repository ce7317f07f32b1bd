//! Which data directories the Debian package takes over.

use std::process::Command;

use crate::support::containers::output_of;
use crate::support::note;

/// Runs the script with its paths below the working directory, and with an existing user as the service's.
const INSTALL: &str = r#"sed -E -e 's, /(etc|run)/, \1/,; s,/var/lib/palisade,data,; s,/usr/share/palisade,'"$0"',' \
    -e '/^getent|useradd/d; s,palisade:palisade,65534:65534,' "$0/deb/postinst" > postinst
    if grep -E '[ =]/(etc|run|var)/' postinst; then exit 1; fi
    eval "$1"; sh postinst configure; echo $(stat -c '%u %a' data/) $(find data/ -mindepth 1 ! -user 0) $(ls -d etc)"#;

#[test]
fn the_package_takes_over_only_an_empty_directory_of_root() {
    if !rustix::process::geteuid().is_root() {
        return note("SKIPPED: only root can give a directory away");
    }
    for (before, after) in [
        ("", "65534 700 etc"),
        ("mkdir -m 755 data", "65534 700 etc"),
        ("mkdir -m 755 data data/lost+found", "65534 700 etc"),
        ("mkdir -m 755 disk; ln -s disk data", "65534 700 etc"),
        ("install -d -o 7 -m 750 data", "7 750 etc"),
        ("mkdir -m 755 data data/lost+found; touch data/thesis", "0 755"),
        ("mkdir -m 755 data data/.git", "0 755"),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let args = ["-ec", INSTALL, concat!(env!("CARGO_MANIFEST_DIR"), "/packaging"), before];
        assert_eq!(output_of(Command::new("sh").args(args).current_dir(&dir)).trim(), after, "{before}");
    }
}
