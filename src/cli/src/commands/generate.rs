//! `completions` and `man-pages`: both are generated from the argument tree.

use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::{Arg, Args, Command};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

use super::verbs;
use crate::exit::{self, Failure};
use crate::output;

#[derive(Args, Debug)]
pub(crate) struct CompletionsArgs {
    /// The shell that will run the script.
    pub(crate) shell: clap_complete::Shell,
}

#[derive(Args, Debug)]
pub(crate) struct ManPagesArgs {
    /// The output directory, which is created if necessary. Existing pages are overwritten.
    pub(crate) dir: PathBuf,
}

/// Prints the completion script of a shell.
pub(crate) fn completions(args: &CompletionsArgs) -> Result<u8, Failure> {
    // The generator would offer hidden commands too.
    let tree = verbs::tree();
    let mut visible = Command::new("palisade")
        .version(env!("CARGO_PKG_VERSION"))
        .args(tree.get_arguments())
        .subcommands(verbs::visible(&tree));
    // It panics if a write fails, so it must not write to a pipe itself.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut visible, "palisade", &mut script);
    output::write(&script)?;
    Ok(0)
}

/// Writes `palisade.1`, and a page for each visible command.
pub(crate) fn man_pages(args: &ManPagesArgs) -> Result<u8, Failure> {
    let mut tree = verbs::tree().disable_help_subcommand(true);
    tree.build();
    fs::create_dir_all(&args.dir).and_then(|()| write_pages(&tree, &args.dir)).map_err(|e| {
        Failure::new(exit::OS, format!("cannot write man pages to {}: {e}", args.dir.display()))
    })?;
    Ok(0)
}

fn write_pages(command: &Command, dir: &Path) -> io::Result<()> {
    let man = Man::new(command.clone().mut_args(with_aliases))
        .source(concat!("palisade ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    man.render_title(&mut page)?;
    // A flag or a variable that is hyphenated at the end of a line cannot be copied or searched for.
    Roff::new().control("nr", ["HY", "0"]).control("nh", []).to_writer(&mut page)?;
    man.render_name_section(&mut page)?;
    synopsis(command).to_writer(&mut page)?;
    man.render_description_section(&mut page)?;
    man.render_options_section(&mut page)?;
    if command.has_subcommands() {
        man.render_subcommands_section(&mut page)?;
    }
    closing_sections(command).to_writer(&mut page)?;
    fs::write(dir.join(man.get_filename()), page)?;
    verbs::visible(command).try_for_each(|below| write_pages(below, dir))
}

/// The generator leaves out the aliases of an option.
fn with_aliases(arg: Arg) -> Arg {
    let Some(aliases) = arg.get_visible_aliases().filter(|aliases| !aliases.is_empty()) else { return arg };
    let help = arg.get_long_help().or(arg.get_help()).map(ToString::to_string).unwrap_or_default();
    let help = format!("{help}\n\nAlias: --{}", aliases.join(", --"));
    arg.long_help(help)
}

/// The usage of `--help`. The generator's synopsis lacks the values of options, and the `--` before a command.
fn synopsis(command: &Command) -> Roff {
    let mut roff = Roff::new();
    roff.control("SH", ["SYNOPSIS"]);
    for line in command.clone().render_usage().to_string().trim_start_matches("Usage:").lines() {
        roff.text([roman(line.trim())]).control("br", []);
    }
    roff
}

/// Exit statuses and examples as sections with their line breaks. The generator would put them under "EXTRA".
fn closing_sections(command: &Command) -> Roff {
    let mut roff = Roff::new();
    let text = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    for (heading, body) in text.split("\n\n").filter_map(|section| section.split_once(":\n")) {
        roff.control("SH", [heading.to_uppercase().as_str()]).control("nf", []);
        for line in body.lines() {
            roff.text([roman(line.strip_prefix("  ").unwrap_or(line))]);
        }
        roff.control("fi", []);
    }
    if command.get_name() != "palisade" {
        roff.control("SH", ["SEE ALSO"]).text([roman("palisade(1)")]);
    }
    roff
}
