//! Help, completions and man pages, as the binary gives them.

use std::process::Command;

use crate::support::{finish, palisade};

fn printed(command: &mut Command) -> String {
    let end = finish(command);
    assert_eq!((end.code, &*end.stderr), (Some(0), ""), "{command:?}");
    end.stdout
}

#[test]
fn help_of_a_command_has_the_details_that_its_summary_leaves_out() {
    let help = printed(palisade().args(["help", "lock"]));
    assert_eq!(help, printed(palisade().args(["lock", "--help"])));
    let summary = printed(palisade().args(["lock", "-h"]));
    assert!(summary.len() < help.len() && summary.contains("Examples:"), "{summary}");
}

#[test]
fn bash_completes_commands_and_their_options() {
    let offered = |words: &[&str]| {
        let script = r#"source <("$0" completions bash)
            COMP_WORDS=(palisade "$@") COMP_CWORD=$#
            _palisade palisade "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
            echo "${COMPREPLY[*]}""#;
        printed(Command::new("bash").args(["-c", script]).arg(palisade().get_program()).args(words))
    };
    assert_eq!(offered(&["forc"]), "force-release");
    assert_eq!(offered(&["lock", "--adv"]), "--advisory");
    assert_eq!(offered(&["report-dead", "--ev"]), "--evidence");
    assert_eq!(offered(&["member", "add", "--end"]), "--endpoints");
}

#[test]
fn a_command_that_prints_a_script_ignores_json() {
    for command in [["completions", "bash"], ["sql", "sqlite"]] {
        let script = printed(palisade().args(command));
        assert_eq!(printed(palisade().arg("--json").args(command)), script);
        assert_eq!(printed(palisade().env("PALISADE_JSON", "1").args(command)), script);
    }
}

#[test]
fn every_shell_gets_a_script_without_the_hidden_commands() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = printed(palisade().args(["completions", shell]));
        assert!(script.contains("kill-after") && !script.contains("man-pages"), "{shell}");
    }
    let unknown = finish(palisade().args(["completions", "csh"]));
    assert!(unknown.code == Some(64) && unknown.stderr.contains("bash"), "{}", unknown.stderr);
}

#[test]
fn man_pages_are_written_for_the_visible_commands() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("man/man1");
    printed(palisade().arg("man-pages").arg(&dir));
    let page = |name: &str| std::fs::read_to_string(dir.join(name)).unwrap().replace("\\-", "-");
    assert!(page("palisade.1").contains("palisade-lock(1)"));
    let lock = page("palisade-lock.1");
    let help = printed(palisade().args(["lock", "--help"]));
    let usage = help.lines().find_map(|line| line.strip_prefix("Usage: ")).expect("a usage line");
    for text in [usage, "--kill-after", "Alias: --pool-size", "palisade(1)"] {
        assert!(lock.contains(text), "{text}: {lock}");
    }
    assert!(page("palisade-member-add.1").contains(".SH EXAMPLES\n.nf\npalisade member add "));
    assert!(!page("palisade-serve.1").contains("--endpoints"));
    assert!(!dir.join("palisade-man-pages.1").exists());

    let into_a_file = finish(palisade().arg("man-pages").arg(dir.join("palisade.1")));
    assert!(
        into_a_file.code == Some(71) && into_a_file.stderr.contains("palisade.1"),
        "{}",
        into_a_file.stderr
    );
}
