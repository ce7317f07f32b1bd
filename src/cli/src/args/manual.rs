//! Checks docs/commands.md and docs/tools.md against the argument tree. `UPDATE=1` writes the pages.

use clap::{Arg, Command};

use super::topics::GROUPS;
use super::{tree, visible};

const INTRODUCTION: &str = "\
# Commands and options

Every command and option of `palisade`. `palisade help COMMAND` adds examples, and [command line](cli.md) explains how
to use them. A `TIME` is written as `500ms`, `30s`, `2m`, `1h`, or as plain seconds. `proxy`, `gate` and
`completions` are on [a page of their own](tools.md).

<!-- Generated from the help texts by `UPDATE=1 cargo test -p palisade-cli manual`. -->
";

const TOOLS_INTRODUCTION: &str = "\
# Options of the tools

What [Commands and options](commands.md) has for the other commands. The global options are there.

<!-- Generated from the help texts by `UPDATE=1 cargo test -p palisade-cli manual`. -->
";

/// A command and its visible subcommands, each with the words that call it.
pub(super) fn with_subcommands(command: &Command) -> Vec<(String, &Command)> {
    let below = visible(command).flat_map(with_subcommands);
    let below = below.map(|(path, below)| (format!("{command} {path}"), below));
    std::iter::once((command.to_string(), command)).chain(below).collect()
}

/// A help text as the cell of a table.
fn cell(text: Option<&clap::builder::StyledStr>) -> String {
    let text = text.expect("every command and option has a help text").to_string();
    text.replace("\n\n", " ").replace('|', "\\|").trim_end_matches('.').to_owned()
}

fn value_name(arg: &Arg) -> String {
    let names = arg.get_value_names().expect("a derived argument names its value");
    names.iter().map(clap::builder::Str::as_str).collect::<Vec<_>>().join(" ")
}

fn command_row(path: &str, command: &Command) -> String {
    let operands = command.get_positionals().map(|arg| {
        let name = value_name(arg);
        // Such an operand is required unless an option stands in for it, as `--key` does.
        let has_twin = command.get_arguments().any(|other| other.get_long() == Some(arg.get_id().as_str()));
        match (arg.is_last_set(), arg.is_required_set() || has_twin) {
            (true, _) => format!(" [-- {name}]"),
            (false, true) => format!(" {name}"),
            (false, false) => format!(" [{name}]"),
        }
    });
    let about = cell(command.get_long_about().or(command.get_about()));
    format!("| `{path}{}` | {about} |\n", operands.collect::<String>())
}

/// The name of an option, and the cells with its default and its meaning.
fn option_cells(arg: &Arg) -> (String, String) {
    let mut names: Vec<String> = arg.get_short().iter().map(|short| format!("`-{short}`")).collect();
    let value = match arg.get_action().takes_values() {
        true if arg.is_require_equals_set() => format!("[={}]", value_name(arg)),
        true => format!(" {}", value_name(arg)),
        false => String::new(),
    };
    names
        .extend(arg.get_long_and_visible_aliases().iter().flatten().map(|long| format!("`--{long}{value}`")));
    let mut meaning = cell(arg.get_long_help().or(arg.get_help()));
    let in_words = meaning.split_once(" [default: ").and_then(|(_, rest)| rest.split_once(']'));
    let default = match (arg.get_default_values(), in_words) {
        ([value, ..], _) => format!("`{}`", value.display()),
        ([], Some((words, _))) => words.to_owned(),
        _ if arg.is_required_set() => "required".to_owned(),
        _ => String::new(),
    };
    meaning = meaning.replace(&format!(" [default: {default}]"), "");
    meaning.extend(arg.get_env().map(|name| format!(". Variable: `{}`", name.display())));
    (names.join(", "), format!("{default} | {meaning}"))
}

/// One row for each option, with all the commands that share it.
fn option_table<'a>(options: impl Iterator<Item = (String, &'a Arg)>) -> String {
    let mut rows: Vec<((String, String), Vec<String>)> = Vec::new();
    for (command, arg) in options.filter(|(_, arg)| !arg.is_positional() && !arg.is_hide_set()) {
        let cells = option_cells(arg);
        match rows.iter_mut().find(|(known, _)| *known == cells) {
            Some((_, commands)) => commands.push(command),
            None => rows.push((cells, vec![command])),
        }
    }
    let mut table = "\n| Option | Commands | Default | Meaning |\n|---|---|---|---|\n".to_owned();
    table.extend(rows.iter().map(|((name, rest), of)| format!("| {name} | {} | {rest} |\n", of.join(", "))));
    table
}

/// The page of most commands, and that of the tools.
fn pages() -> [(&'static str, String); 2] {
    let tree = tree();
    let mut page = format!("{INTRODUCTION}\n## Global options\n");
    page += &option_table(tree.get_arguments().map(|arg| ("all".to_owned(), arg)));
    let mut tools = TOOLS_INTRODUCTION.to_owned();
    for (heading, topics) in GROUPS {
        let page = if *heading == "Tools" { &mut tools } else { &mut page };
        let commands = topics.iter().filter_map(|topic| tree.find_subcommand(topic.name));
        let commands: Vec<_> = commands.flat_map(with_subcommands).collect();
        *page += &format!("\n## {heading}\n\n| Command | Purpose |\n|---|---|\n");
        page.extend(commands.iter().map(|(path, command)| command_row(path, command)));
        let options = commands
            .iter()
            .flat_map(|(path, command)| command.get_arguments().map(move |arg| (format!("`{path}`"), arg)));
        *page += &option_table(options);
    }
    [("commands.md", page), ("tools.md", tools)]
}

#[test]
fn every_command_and_option_has_its_row_in_the_manual() {
    for (name, page) in pages() {
        let path = format!("{}/../../docs/{name}", env!("CARGO_MANIFEST_DIR"));
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(&path, &page).unwrap();
        }
        let written = std::fs::read_to_string(path).unwrap();
        let missing: Vec<&str> = page.lines().filter(|row| !written.contains(row)).collect();
        assert!(
            written == page,
            "docs/{name} is out of date: run this test with UPDATE=1. It lacks {missing:#?}"
        );
    }
}
