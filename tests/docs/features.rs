//! Every name in docs/reference/features.md is a public member of the type that the table gives.
//!
//! The libraries' sources are formatted, so indentation shows which type a declaration belongs to. Commands and routes
//! come from the generated pages, which other tests compare with the code.

use std::collections::BTreeSet;

use super::{read, root};

#[derive(Clone, Copy, PartialEq)]
enum Language {
    Python,
    Node,
    Go,
    Java,
    Rust,
}

const RUST_FOLDERS: &[&str] = &[
    "client/src",
    "client/src/admin",
    "client/src/admin/operator",
    "client/src/cluster",
    "client/src/elections",
    "client/src/errors",
    "client/src/fleets",
    "client/src/jobs",
    "client/src/keys",
    "client/src/locks",
    "client/src/queries",
    "client/src/sessions",
    "client/src/settings",
];

fn words(code: &str) -> impl Iterator<Item = &str> {
    code.split(|c: char| !c.is_alphanumeric() && !"_$#".contains(c)).filter(|word| !word.is_empty())
}

fn quoted(text: &str) -> impl Iterator<Item = &str> {
    text.split('`').skip(1).step_by(2)
}

fn indent(line: &str) -> usize {
    line.len() - line.trim_start().len()
}

impl Language {
    fn sources(self) -> Vec<String> {
        let (folders, suffix): (&[&str], _) = match self {
            Self::Python => (&["python/palisade"], ".py"),
            Self::Node => (&["node/src"], ".ts"),
            Self::Go => (&["go", "go/palisadetest"], ".go"),
            Self::Java => (&["java/src/main/java/palisade"], ".java"),
            Self::Rust => (RUST_FOLDERS, ".rs"),
        };
        let files =
            folders.iter().flat_map(|folder| root().join("net").join(folder).read_dir().expect("a folder"));
        let paths = files.map(|file| file.expect("a file").path().display().to_string());
        // The second flavor of a library has types of the same names, and must not stand in for the first.
        let is_skipped = |path: &str| ["_test.go", "/aio.py"].iter().any(|end| path.ends_with(end));
        paths.filter(|path| path.ends_with(suffix) && !is_skipped(path)).map(read).collect()
    }

    /// If the line opens a type, returns the type's name, followed by the names that it may inherit from.
    fn opened_type(self, line: &str) -> Option<Vec<&str>> {
        let (start, keywords): (_, &[&str]) = match self {
            Self::Python => ("class ", &["class"]),
            Self::Node => ("export ", &["class", "interface", "type"]),
            Self::Go => ("type ", &["type"]),
            Self::Java => ("public ", &["class"]),
            Self::Rust => ("impl ", &["impl"]),
        };
        let names = words(line).skip_while(|word| !keywords.contains(word)).skip(1);
        let names: Vec<_> = names.take_while(|word| *word != "permits").collect();
        let is_reexport = line.starts_with("export type {");
        (line.starts_with(start) && !is_reexport && !names.is_empty()).then_some(names)
    }

    /// The public member that a line directly inside a type declares.
    fn member(self, line: &str) -> Option<&str> {
        let (head, _) = line.split_once(if self == Self::Go { &[' '][..] } else { &['(', ':'] })?;
        let name = words(if self == Self::Java { head } else { head.split('<').next()? }).last()?;
        let starts = |starts: &[&str]| starts.iter().any(|start| line.starts_with(start));
        let is_public = match self {
            Self::Python => starts(&["def "]) && (name == "__init__" || !name.starts_with('_')),
            Self::Node => !starts(&["/", "private ", "protected "]) && !head.contains(['#', '=']),
            Self::Go => line.starts_with(char::is_uppercase),
            Self::Java => starts(&["public "]),
            Self::Rust => starts(&["pub fn ", "pub async fn "]),
        };
        is_public.then_some(name)
    }

    /// The public members in the body of a type. A Python parameter is listed as `method(parameter)`.
    fn members(self, body: &[&str]) -> Vec<String> {
        let (mut members, mut is_internal) = (Vec::new(), false);
        for (at, line) in body.iter().enumerate() {
            is_internal |= line.contains("@internal");
            if indent(line) != indent(body[0])
                || line.trim().starts_with('/')
                || std::mem::take(&mut is_internal)
            {
                continue;
            }
            let Some(name) = self.member(line.trim()) else { continue };
            members.push(name.to_owned());
            if self == Self::Python && line.ends_with('(') {
                let parameters = body[at + 1..].iter().take_while(|next| indent(next) > indent(line));
                members
                    .extend(parameters.filter_map(|next| Some(format!("{name}({})", words(next).next()?))));
            }
        }
        members
    }

    /// All public members, written as the table writes them.
    fn names(self) -> BTreeSet<String> {
        let (sources, mut members, mut parents) = (self.sources(), Vec::new(), Vec::new());
        let lines: Vec<_> =
            sources.iter().flat_map(|source| source.lines()).filter(|line| !line.is_empty()).collect();
        for (at, line) in lines.iter().enumerate() {
            if let Some(names) = self.opened_type(line.trim()) {
                let body =
                    lines[at + 1..].split(|next| indent(next) <= indent(line)).next().unwrap_or_default();
                members.extend(self.members(body).into_iter().map(|member| (names[0], member)));
                if !matches!(self, Self::Go | Self::Rust) {
                    parents.extend(names[1..].iter().map(|parent| (names[0], *parent)));
                }
            } else if let Some((receiver, rest)) =
                line.strip_prefix("func (").and_then(|rest| rest.split_once(") "))
            {
                let method = words(rest).next().filter(|name| name.starts_with(char::is_uppercase));
                members.extend(words(receiver).last().zip(method.map(str::to_owned)));
            }
        }
        let mut names = BTreeSet::new();
        while let Some((owner, member)) = members.pop() {
            let name = match (owner, member.strip_prefix("__init__")) {
                (_, Some(parameter)) => format!("{owner}{parameter}"),
                ("Client", _) => member.clone(),
                // Macros declare the methods that Rust's lock requests share.
                ("$name", _) => format!(".{member}"),
                _ if self == Self::Rust => format!("{owner}::{member}"),
                _ => format!("{owner}.{member}"),
            };
            if names.insert(name) {
                let heirs = parents.iter().filter(|(_, parent)| *parent == owner);
                members.extend(heirs.map(|(heir, _)| (*heir, member.clone())));
            }
        }
        names
    }
}

/// Every command, alone and with each of its options.
fn commands() -> BTreeSet<String> {
    let (page, mut names) = (read("docs/reference/cli.md"), BTreeSet::new());
    let (_, generated) = page.split_once("\n## Commands and options").expect("the generated part");
    for row in generated.lines().filter(|row| row.starts_with("| `")) {
        let cells: Vec<_> = row.split(" | ").collect();
        for usage in quoted(cells[0]) {
            let name = usage.split(|c: char| c.is_uppercase() || c == '[').next().unwrap_or_default().trim();
            if name.starts_with('-') {
                names.extend(quoted(cells[1]).map(|command| format!("{command} {name}")));
            } else {
                names.insert(name.to_owned());
            }
        }
    }
    names
}

/// Every route, alone and with each field of its request.
fn routes() -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    for section in read("docs/reference/http-fields.md").split("\n### `POST /v1/").skip(1) {
        let (path, rest) = section.split_once('`').expect("a path");
        let request = rest.lines().take_while(|line| !line.starts_with("**Response"));
        let fields = request.filter_map(|row| quoted(row.strip_prefix('|')?).next());
        names.extend(fields.map(|field| format!("{path}({field})")).chain([path.to_owned()]));
    }
    names
}

fn declared(interface: &str) -> BTreeSet<String> {
    match interface {
        "Python" => Language::Python.names(),
        "Node" => Language::Node.names(),
        "Go" => Language::Go.names(),
        "Java" => Language::Java.names(),
        "Rust" => Language::Rust.names(),
        "Command line" => commands(),
        "HTTP" => routes(),
        other => panic!("unknown interface {other}"),
    }
}

/// The cells that are neither a dash nor a list of declared names.
fn wrong_cells(page: &str) -> Vec<String> {
    let rows = page.lines().filter(|row| row.starts_with('|'));
    let rows: Vec<Vec<_>> =
        rows.map(|row| row.trim_matches('|').split('|').map(str::trim).collect()).collect();
    let mut wrong = Vec::new();
    for (column, interface) in rows[0].iter().enumerate().skip(1) {
        let names = declared(interface);
        for cell in rows[2..].iter().map(|row| row[column]) {
            if cell != "—" && !cell.split(", ").all(|name| names.contains(name.trim_matches('`'))) {
                wrong.push(format!("{interface}: {cell}"));
            }
        }
    }
    wrong
}

#[test]
fn every_call_in_the_table_of_features_is_declared() {
    let wrong = wrong_cells(&read("docs/reference/features.md"));
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_partial_misplaced_or_private_name_is_rejected() {
    let wrong = wrong_cells(
        "|Fault|Python|Node|Go|Java|Rust|Command line|HTTP|\n|-|\n\
         |Partial|lock_al|lockAl|LockAl|lockAl|lock_al|force|locks|\n\
         |Misplaced|elect(shared)|Lock.proclaim|Proclaim|Lock.proclaim|Guard::proclaim|once --shared|locks/acquire(fence)|\n\
         |Private|Lock.__enter__|Lock.refute|—|—|Request::spec|—|—|",
    );
    assert_eq!(wrong.len(), 17, "{wrong:#?}");
}
