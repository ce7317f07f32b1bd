//! `completions` and `man-pages`: both are generated from the argument tree.

use std::path::Path;
use std::{fs, io};

use clap::Command;
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};

use crate::args::{self, CompletionsArgs, ManPagesArgs};
use crate::exit::{self, Failure};
use crate::output::Output;

/// Prints the completion script of a shell.
pub(crate) fn completions(args: &CompletionsArgs) -> Result<u8, Failure> {
    // The generator would offer hidden commands too.
    let tree = args::tree();
    let mut visible = Command::new("palisade")
        .version(env!("CARGO_PKG_VERSION"))
        .args(tree.get_arguments())
        .subcommands(args::visible(&tree));
    // It panics if a write fails, so it must not write to a pipe itself.
    let mut script = Vec::new();
    clap_complete::generate(args.shell, &mut visible, "palisade", &mut script);
    let mut out = Output::new(false);
    out.bytes(&script)?;
    out.flush()?;
    Ok(0)
}

/// Writes `palisade.1`, and a page for each visible command.
pub(crate) fn man_pages(args: &ManPagesArgs) -> Result<u8, Failure> {
    let mut tree = args::tree().disable_help_subcommand(true);
    tree.build();
    fs::create_dir_all(&args.dir).and_then(|()| write_pages(&tree, &args.dir)).map_err(|e| {
        Failure::new(exit::OS, format!("cannot write man pages to {}: {e}", args.dir.display()))
    })?;
    Ok(0)
}

fn write_pages(command: &Command, dir: &Path) -> io::Result<()> {
    let man = Man::new(command.clone().after_help(None::<&str>))
        .source(concat!("palisade ", env!("CARGO_PKG_VERSION")));
    let mut page = Vec::new();
    man.render(&mut page)?;
    closing_sections(command).to_writer(&mut page)?;
    fs::write(dir.join(man.get_filename()), page)?;
    args::visible(command).try_for_each(|below| write_pages(below, dir))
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
    roff
}
