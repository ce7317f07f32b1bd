//! Checks the options in docs/reference/cli.md against the argument tree. `UPDATE=1` rewrites that part.

use clap::{Arg, Command};

use super::topics::GROUPS;
use super::{tree, visible};

const PAGE: &str = "docs/reference/cli.md";

/// The text before this line is written by hand.
const MARKER: &str = "\
<!-- The rest of this page is generated from the help texts by `UPDATE=1 cargo test --lib manual`. -->
";

/// tests/docs/json.rs generates the text from this line on.
const END: &str = "\n<!-- The JSON fields are generated";

const INTRODUCTION: &str = "
## Commands and options

This section lists every command and option. For examples and a description of the arguments, run
`palisade help COMMAND`. If an option has several names, you can use any of them. For the values of `TIME`, see
[Durations and times](#durations-and-times).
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
    options_as_code(&text.replace("\n\n", " ")).replace('|', "\\|").trim_end_matches('.').to_owned()
}

/// Puts backticks around the options in a text, because a Markdown renderer may turn `--` into a dash.
fn options_as_code(text: &str) -> String {
    let as_code = |word: &str| {
        let option = word.trim_end_matches(['.', ',', ';', ':', ')', ']']);
        match option.starts_with("--") {
            true => format!("`{option}`{}", &word[option.len()..]),
            false => word.to_owned(),
        }
    };
    let parts = text.split('`').enumerate().map(|(n, part)| match n % 2 {
        0 => part.split(' ').map(as_code).collect::<Vec<_>>().join(" "),
        _ => part.to_owned(),
    });
    parts.collect::<Vec<_>>().join("`")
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
    meaning.extend(arg.get_env().map(|name| format!(". Environment variable: `{}`", name.display())));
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
    let mut table = "\n| Option | Commands | Default | Description |\n|---|---|---|---|\n".to_owned();
    table.extend(rows.iter().map(|((name, rest), of)| format!("| {name} | {} | {rest} |\n", of.join(", "))));
    table
}

/// The part of the page that follows the marker.
fn generated() -> String {
    let tree = tree();
    let mut page = format!("{INTRODUCTION}\n### Global options\n");
    page += &option_table(tree.get_arguments().map(|arg| ("all".to_owned(), arg)));
    for (heading, topics) in GROUPS {
        let commands = topics.iter().filter_map(|topic| tree.find_subcommand(topic.name));
        let commands: Vec<_> = commands.flat_map(with_subcommands).collect();
        page += &format!("\n### {heading}\n\n| Command | Description |\n|---|---|\n");
        page.extend(commands.iter().map(|(path, command)| command_row(path, command)));
        let options = commands
            .iter()
            .flat_map(|(path, command)| command.get_arguments().map(move |arg| (format!("`{path}`"), arg)));
        page += &option_table(options);
    }
    page
}

#[test]
fn every_command_and_option_has_its_row_in_the_manual() {
    let path = format!("{}/../../{PAGE}", env!("CARGO_MANIFEST_DIR"));
    let page = std::fs::read_to_string(&path).unwrap();
    let (by_hand, written) = page.split_once(MARKER).unwrap_or_else(|| panic!("{PAGE} lacks {MARKER}"));
    let (written, json) = written.split_at(written.find(END).unwrap_or_else(|| panic!("{PAGE} lacks {END}")));
    let generated = generated();
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, format!("{by_hand}{MARKER}{generated}{json}")).unwrap();
        return;
    }
    let missing: Vec<&str> = generated.lines().filter(|row| !written.contains(row)).collect();
    assert!(
        written == generated,
        "{PAGE} is out of date: run this test with UPDATE=1. It lacks {missing:#?}"
    );
}

#[test]
fn options_in_a_help_text_become_code() {
    assert_eq!(
        options_as_code("Use --force, or `once --slot` [default: in --peers]."),
        "Use `--force`, or `once --slot` [default: in `--peers`]."
    );
}
