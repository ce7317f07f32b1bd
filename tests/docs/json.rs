//! Checks the end of docs/reference/cli.md against the declarations of the JSON rows. `UPDATE=1` rewrites that part.
//!
//! A field's meaning is its doc comment. A variant or a function describes its fields in a list in its own comment.
//! The rows are read from the source, because that also finds a row that the page does not list yet.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use crate::{comments, read, root};

const PAGE: &str = "docs/reference/cli.md";

/// The text after this line is generated here.
const MARKER: &str = "\
<!-- The JSON fields are generated from their declarations by `UPDATE=1 cargo test --test docs json`. -->
";

/// Each row that the command line declares must appear on the page.
const CLI: &str = "src/cli/src";

/// The other files that declare rows which the command line prints.
const SHARED: [&str; 5] = [
    "net/proxy/src/account_row.rs",
    "net/proxy/src/rows.rs",
    "net/proxy/src/job_report.rs",
    "net/proxy/src/problem_row.rs",
    "tuning/src/placement.rs",
];

/// The headings and captions of the page. After `=`, a caption names the rows that are merged into one object, as `Row`,
/// `Enum::Variant` or `file/Row`. The fields of a row with `?` can be absent. `PATH#function` names a function that
/// builds its fields with `json!`.
const OUTLINE: &str = include_str!("json-outline.txt");

/// The type of a `Value`. The field's comment must say what it contains.
const UNTYPED: &str = "JSON value";

/// A struct, or a variant of an enum.
struct Row {
    file: String,
    name: String,
    fields: Vec<Field>,
}

struct Field {
    name: String,
    kind: String,
    meaning: String,
    is_optional: bool,
    is_flattened: bool,
}

/// A field of a struct, or a variant of an enum, as the source has it.
struct Member<'a> {
    text: &'a str,
    attributes: String,
    comment: Vec<&'a str>,
}

/// A field as the page shows it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    name: String,
    kind: String,
    meaning: String,
}

/// The value of `name = "..."` among the attributes.
fn attribute<'a>(attributes: &'a str, name: &str) -> Option<&'a str> {
    attributes.split_once(&format!("{name} = \""))?.1.split('"').next()
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    text.strip_prefix(start)?.strip_suffix(end)
}

fn parse_field(text: &str, attributes: &str) -> Field {
    let (name, kind) = text.split_once(": ").unwrap_or_else(|| panic!("cannot read the field `{text}`"));
    let name = name.rsplit([' ', '#']).next().unwrap_or(name);
    let kind = kind.split(" =").next().unwrap_or(kind).trim_end_matches(',');
    let kind = ["&'a ", "&'static ", "<'a>"].iter().fold(kind.to_owned(), |kind, it| kind.replace(it, ""));
    let is_flattened = name.starts_with("..") || attributes.contains("flatten");
    let is_skipped = name.starts_with('?') || attributes.contains("skip_serializing_if");
    let if_present = between(&kind, "Option<", ">").filter(|_| is_skipped || is_flattened);
    Field {
        name: attribute(attributes, "rename").unwrap_or(name.trim_start_matches('?')).to_owned(),
        kind: if_present.unwrap_or(&kind).to_owned(),
        meaning: String::new(),
        is_optional: is_skipped || if_present.is_some(),
        is_flattened,
    }
}

/// The members of a struct or an enum.
fn members<'a>(lines: &[&'a str], indent: &str) -> Vec<Member<'a>> {
    let lines = lines.iter().filter(|line| !line.is_empty()).map_while(|line| line.strip_prefix(indent));
    let lines: Vec<&str> = lines.collect();
    let (mut members, mut attributes) = (Vec::new(), String::new());
    for (n, &text) in lines.iter().enumerate() {
        if text.starts_with('#') {
            attributes += text;
        } else if !text.starts_with([' ', '/', '}', ')']) {
            let comment = comments::at_end(&lines[..n]);
            members.push(Member { text, attributes: std::mem::take(&mut attributes), comment });
        }
    }
    members
}

/// The fields of a variant, with the meanings that its comment lists.
fn variant_fields<'a>(texts: impl Iterator<Item = &'a str>, comment: &[&str]) -> Vec<Field> {
    let mut fields: Vec<Field> = texts.map(|text| parse_field(text, "")).collect();
    for (names, meaning) in comments::items(comment) {
        for name in names.split('`').skip(1).step_by(2) {
            let field = fields.iter_mut().find(|field| field.name == name);
            field.unwrap_or_else(|| panic!("a variant has no field `{name}`")).meaning.clone_from(&meaning);
        }
    }
    fields
}

/// Reads the types in `rows!` and `objects!`, and those that derive `Serialize`. Types that are also deserialized are
/// not output, except the events that the demo's workers send it.
fn parse_file(file: &str, rows: &mut Vec<Row>) {
    let text = read(file);
    let lines: Vec<&str> = text.lines().collect();
    let (mut indent, mut tag) = (None, None);
    for (n, &line) in lines.iter().enumerate() {
        match line {
            "}" => (indent, tag) = (None, None),
            "rows! {" | "objects! {" => indent = Some("        "),
            _ if line.starts_with("#[derive") && line.contains("Serialize") => {
                indent = (!line.contains("Deserialize") || file.ends_with("demo/tell.rs")).then_some("    ");
            }
            _ => tag = tag.or(attribute(line, "#[serde(tag")),
        }
        let Some(indent) = indent.filter(|_| line.ends_with('{')) else { continue };
        let name_after = |keyword| line.split_once(keyword)?.1.split(['(', '<', ' ']).next();
        let mut add = |name, fields| rows.push(Row { file: file.to_owned(), name, fields });
        let members = members(&lines[n + 1..], indent);
        if let Some(name) = name_after("struct ") {
            // The HTTP API leaves out every `None`.
            let skips = |text: &str| file.starts_with("net/proxy") && text.contains(": Option<");
            let field = |Member { text, attributes, comment }: &Member| Field {
                meaning: comments::cell(comment),
                ..parse_field(text, if skips(text) { "skip_serializing_if" } else { attributes })
            };
            add(name.to_owned(), members.iter().map(field).collect());
        } else if let Some(name) = name_after("enum ") {
            for member in &members {
                let Some((variant, fields)) = member.text.split_once(" {") else { continue };
                let fields = between(fields, " ", " },").expect("a variant is on one line");
                let tag = tag.map(|tag| format!("{tag}: str"));
                let fields = tag.as_deref().into_iter().chain(fields.split(", "));
                add(format!("{name}::{variant}"), variant_fields(fields, &member.comment));
            }
        }
    }
}

fn parse_folder(folder: &Path, rows: &mut Vec<Row>) {
    for entry in fs::read_dir(root().join(folder)).expect("a folder").flatten() {
        let path = folder.join(entry.file_name());
        if entry.path().is_dir() {
            parse_folder(&path, rows);
        } else if path.extension().is_some_and(|it| it == "rs") {
            parse_file(&path.to_string_lossy(), rows);
        }
    }
}

/// Writes the tables, and remembers which rows they show.
struct Tables<'a> {
    rows: &'a [Row],
    shown: BTreeSet<(&'a str, &'a str)>,
    /// The rows that are the values of fields, which get their own sections.
    nested: Vec<&'a Row>,
}

impl<'a> Tables<'a> {
    /// Finds a struct, a variant, or all variants of an enum. `file` decides between types with the same name.
    fn find(&self, name: &str, file: &str) -> Vec<&'a Row> {
        let name = name.strip_prefix("palisade_proxy::").unwrap_or(name);
        let is_named = |row: &&Row| row.name == name || row.name.starts_with(&format!("{name}::"));
        let mut found: Vec<&Row> = self.rows.iter().filter(is_named).collect();
        if found.iter().any(|row| row.file != found[0].file) {
            found.retain(|row| row.file.ends_with(file));
        }
        assert!(!found.is_empty(), "`{name}` is unknown or ambiguous");
        found
    }

    /// Describes a Rust type in the terms of JSON.
    fn describe(&mut self, kind: &str, file: &str) -> String {
        if let Some(inner) = between(kind, "Option<", ">") {
            return format!("null or {}", self.describe(inner, file));
        }
        if let Some(inner) = between(kind, "Vec<", ">").or(between(kind, "[", "]")) {
            return format!("array of {}", self.describe(inner.split(';').next().unwrap_or(inner), file));
        }
        if let Some(inner) = between(kind, "BTreeMap<String, ", ">") {
            return format!("map from name to {}", self.describe(inner, file));
        }
        match kind.rsplit("::").next().unwrap_or(kind) {
            "String" | "str" | "Name" | "SessionName" => "string".to_owned(),
            "u8" | "u16" | "u32" | "u64" | "usize" | "i64" => "integer".to_owned(),
            "bool" => "boolean".to_owned(),
            "Value" => UNTYPED.to_owned(),
            name => {
                let row = self.find(name, file)[0];
                if !self.nested.iter().any(|known| std::ptr::eq(*known, row)) {
                    self.nested.push(row);
                }
                format!("[{}](#{}-object)", title(row), title(row).to_lowercase())
            }
        }
    }

    /// The fields of a struct, or of any of several variants.
    fn fields(&mut self, rows: &[&'a Row], is_optional: bool) -> Vec<Entry> {
        let mut fields = Vec::new();
        for row in rows {
            self.shown.insert((&row.file, &row.name));
            for field in &row.fields {
                let is_in_all = rows.iter().all(|row| row.fields.iter().any(|it| it.name == field.name));
                let is_optional = is_optional || field.is_optional || !is_in_all;
                if !field.is_flattened {
                    let kind = self.describe(&field.kind, &row.file);
                    let (name, meaning) = (field.name.clone(), field.meaning.clone());
                    assert!(!kind.contains(UNTYPED) || !meaning.is_empty(), "`{name}` needs a doc comment");
                    fields.push(Entry {
                        name,
                        kind: kind + if is_optional { ", optional" } else { "" },
                        meaning,
                    });
                } else if !["Value", "Map<String, Value>"].contains(&field.kind.as_str()) {
                    fields.extend(self.fields(&self.find(&field.kind, &row.file), is_optional));
                }
            }
        }
        fields
    }

    /// The fields of a row that the outline names.
    fn fields_of_part(&mut self, part: &str) -> Vec<Entry> {
        let name = part.trim_start_matches('?');
        let (file, name) = name.split_once('/').unwrap_or(("", name));
        self.fields(&self.find(name, &format!("/{file}.rs")), part.starts_with('?'))
    }
}

fn title(row: &Row) -> &str {
    row.name.trim_end_matches("Json")
}

/// A table in which fields with the same type and meaning share a line.
fn table(fields: &[Entry]) -> String {
    let (mut lines, mut seen) = (Vec::<(Vec<&str>, &Entry)>::new(), BTreeSet::new());
    // A field can be null in only some variants of an enum.
    let is_widest = |field: &Entry| {
        !fields
            .iter()
            .any(|other| other.name == field.name && other.kind == format!("null or {}", field.kind))
    };
    for field in fields.iter().filter(|field| is_widest(field) && seen.insert(*field)) {
        match lines.iter_mut().find(|(_, first)| first.kind == field.kind && first.meaning == field.meaning) {
            Some((names, _)) => names.push(&field.name),
            None => lines.push((vec![&field.name], field)),
        }
    }
    let has_meanings = fields.iter().any(|field| !field.meaning.is_empty());
    let head = if has_meanings { "Type | Meaning |\n|---" } else { "Type |\n" };
    let rows = lines.iter().map(|(names, Entry { kind, meaning, .. })| {
        let meaning = if has_meanings { format!(" {meaning} |") } else { String::new() };
        format!("| `{}` | {kind} |{meaning}\n", names.join("`, `"))
    });
    format!("\n| Fields | {head}|---|---|\n{}", rows.collect::<String>())
}

/// The source of a function, and its doc comment.
fn function<'a>(source: &'a str, name: &str) -> (String, Vec<&'a str>) {
    let lines: Vec<&str> = source.lines().collect();
    let at = lines.iter().position(|line| line.contains(&format!("fn {name}("))).expect(name);
    let end = format!("{}}}", &lines[at][..lines[at].len() - lines[at].trim_start().len()]);
    (lines[at..].iter().copied().take_while(|line| *line != end).collect(), comments::at_end(&lines[..at]))
}

/// Checks that a text names every field that this code writes.
fn names_all_fields(text: &str, code: &str) {
    for name in code.split('"').skip(1).step_by(2).filter(|text| !text.contains(' ')) {
        assert!(text.contains(&format!("`{name}`")), "`{name}` is not described in: {text}");
    }
}

/// The lines of a table for a function that builds its fields with `json!`.
fn untyped_lines(part: &str) -> String {
    let (file, name) = part.split_once('#').expect("a function");
    let source = read(file);
    let (code, comment) = function(&source, name);
    let lines = comments::items(&comment)
        .into_iter()
        .map(|(names, meaning)| ["| ", &names, " | ", &meaning, " |\n"].concat());
    let lines: String = lines.collect();
    names_all_fields(&lines, &code);
    lines
}

fn generated() -> String {
    let mut rows = Vec::new();
    parse_folder(Path::new(CLI), &mut rows);
    let own = rows.len();
    for file in SHARED {
        parse_file(file, &mut rows);
    }
    let mut tables = Tables { rows: &rows, shown: BTreeSet::new(), nested: Vec::new() };
    let mut page = String::new();
    for line in OUTLINE.lines().filter(|line| !line.is_empty()) {
        page += &match line.split_once(" = ") {
            Some((caption, parts)) if parts.contains('#') => {
                let lines: String = parts.split(' ').map(untyped_lines).collect();
                format!("\n{caption}:\n\n| Fields | Meaning |\n|---|---|\n{lines}")
            }
            Some((caption, parts)) => {
                let fields: Vec<_> = parts.split(' ').flat_map(|part| tables.fields_of_part(part)).collect();
                format!("\n{caption}:\n{}", table(&fields))
            }
            None => format!("\n{line}\n"),
        };
    }
    let mut sections = Vec::new();
    while let Some(&row) = tables.nested.get(sections.len()) {
        sections.push(format!("\n### {} object\n{}", title(row), table(&tables.fields(&[row], false))));
    }
    sections.sort();
    for Row { file, name, .. } in &rows[..own] {
        assert!(tables.shown.contains(&(file, name)), "add `{name}` of {file} to json-outline.txt");
    }
    page + &sections.concat()
}

#[test]
fn every_declared_field_is_on_the_page() {
    let page = read(PAGE);
    let (before, written) = page.split_once(MARKER).expect("the page has the marker");
    if std::env::var_os("UPDATE").is_some() {
        fs::write(root().join(PAGE), format!("{before}{MARKER}{}", generated())).unwrap();
    } else {
        assert!(written == generated(), "{PAGE} is out of date: run this test with UPDATE=1");
    }
}

#[test]
fn every_field_of_a_rule_and_a_limit_is_described() {
    let source = read("src/cli/src/commands/access/file.rs");
    let (_, row) = source.split_once("struct DocumentJson").expect("the row");
    let (row, _) = row.split_once("\n}").expect("its end");
    for name in ["rule_fields", "limit_fields", "quota_fields"] {
        names_all_fields(row, &function(&source, name).0);
    }
}
