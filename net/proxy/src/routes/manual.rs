//! Checks docs/reference/http-fields.md against the OpenAPI document. `UPDATE=1` rewrites the page.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/http-fields.md");
const LINE_CHARS_MAX: usize = 120;

const INTRODUCTION: &str = "\
# HTTP fields

<!-- This page is generated from the OpenAPI document by `UPDATE=1 cargo test --lib manual`. -->

This page lists the fields of every request and response. [HTTP API](http.md) has examples, the
[headers](http.md#headers), the [events of a watch](http.md#watches) and the [error codes](http.md#errors).

In a response, a required field is always present. `null` is the same as an absent field. The body of an error is a
[Problem](#problem). For the largest allowed values, see [Limits](limits.md).

";

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

fn entries(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

fn one_line(value: &Value) -> String {
    text(value).split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|")
}

fn first_sentence(value: &Value) -> String {
    one_line(value).split(". ").next().unwrap_or_default().trim_end_matches('.').to_owned()
}

fn route_link(method: &str, path: &str) -> String {
    format!("[`{path}`](#{}-{})", method.to_lowercase(), path.replace(['/', '.'], ""))
}

struct Page<'a> {
    schemas: &'a Value,
    text: String,
    /// The types that fields link to. Each needs a section.
    linked: BTreeSet<&'a str>,
    /// For each type of body, a link to the first route that lists its fields.
    listed: BTreeMap<&'a str, String>,
}

impl<'a> Page<'a> {
    /// Follows references and unwraps optional values. Returns the type's name, if it has one, and its schema.
    fn resolve(&self, schema: &'a Value) -> (Option<&'a str>, &'a Value) {
        if let Some((_, name)) = text(&schema["$ref"]).rsplit_once('/') {
            let (inner, schema) = self.resolve(&self.schemas[name]);
            return (inner.or(Some(name)), schema);
        }
        match items(&schema["anyOf"]).filter(|choice| choice["type"] != "null").collect::<Vec<_>>()[..] {
            [only] => self.resolve(only),
            _ => (None, schema),
        }
    }

    fn type_of(&mut self, schema: &'a Value) -> String {
        let (name, schema) = self.resolve(schema);
        let values = items(&schema["enum"]).chain(schema.get("const"));
        let values: Vec<_> = values.map(|value| format!("`{}`", text(value))).collect();
        let kind = text(items(&schema["type"]).next().unwrap_or(&schema["type"]));
        if let Some(name) = name {
            self.linked.insert(name);
            let link = format!("[{name}](#{})", name.to_lowercase());
            return if kind == "object" { link } else { format!("{kind} ({link})") };
        }
        match kind {
            _ if !values.is_empty() => values.join(", "),
            "array" => format!("array of {}", self.type_of(&schema["items"])),
            "" => "any JSON".to_owned(),
            kind => kind.to_owned(),
        }
    }

    fn paragraph(&mut self, words: &str) {
        let mut lines = Vec::<String>::new();
        for word in words.split_whitespace() {
            match lines.last_mut() {
                Some(line) if line.len() + word.len() < LINE_CHARS_MAX => line.extend([" ", word]),
                _ => lines.push(word.to_owned()),
            }
        }
        if !lines.is_empty() {
            self.text.extend([&lines.join("\n"), "\n\n"]);
        }
    }

    fn rows(&mut self, prefix: &str, object: &'a Value) {
        let is_required = |name: &str| items(&object["required"]).any(|required| required == name);
        let mut fields: Vec<_> = entries(&object["properties"]).collect();
        fields.sort_by_key(|&(name, _)| (!is_required(name), name));
        for (name, field) in fields.into_iter().filter(|(_, field)| field.get("const").is_none()) {
            let of_type = || first_sentence(&self.resolve(field).1["description"]);
            let meaning = field.get("description").map_or_else(of_type, one_line);
            let (kind, required) = (self.type_of(field), if is_required(name) { "yes" } else { "no" });
            let row =
                format!("| `{prefix}{name}` | {kind} | {required} | {} |\n", meaning.trim_end_matches('.'));
            self.text += &row;
            self.rows(&format!("{prefix}{name}."), field);
            self.rows(&format!("{prefix}{name}[]."), &field["items"]);
        }
    }

    /// Lists the common fields of an object, and then the fields of each variant.
    fn fields(&mut self, object: &'a Value) {
        if entries(&object["properties"]).any(|(_, field)| field.get("const").is_none()) {
            self.text += "| Field | Type | Required | Meaning |\n|---|---|---|---|\n";
            self.rows("", object);
            self.text += "\n";
        }
        for variant in items(&object["oneOf"]) {
            let tag =
                entries(&variant["properties"]).find_map(|(name, field)| Some((name, field.get("const")?)));
            let (name, value) = tag.expect("a field that tells the variants apart");
            self.paragraph(&format!(
                "**If `{name}` is `{}`:** {}",
                text(value),
                text(&variant["description"])
            ));
            self.fields(variant);
        }
    }

    fn body(&mut self, title: &str, route: &str, body: &'a Value) {
        for (media_type, content) in entries(&body["content"]) {
            let (name, schema) = self.resolve(&content["schema"]);
            let title = format!("**{title}:** {}", text(&body["description"]));
            if schema.get("properties").is_none() {
                let form = if name.is_some() { "{}" } else { media_type };
                self.paragraph(&format!("{title} The body is `{form}`."));
            } else if let Some(first) = name.and_then(|name| self.listed.get(name)) {
                let place = if first == route { "above".to_owned() } else { format!("for {first}") };
                self.paragraph(&format!("{title} The fields are the same as {place}."));
            } else {
                self.listed.extend(name.map(|name| (name, route.to_owned())));
                self.paragraph(&format!("{title} {}", text(&schema["description"])));
                self.fields(schema);
            }
        }
    }

    fn route(&mut self, method: &str, path: &str, operation: &'a Value) {
        let link = route_link(method, path);
        self.paragraph(&format!("### `{method} {path}`"));
        self.paragraph(text(&operation["summary"]));
        self.body("Request", &link, &operation["requestBody"]);
        for (status, response) in
            entries(&operation["responses"]).filter(|(status, _)| status.starts_with('2'))
        {
            self.body(&format!("Response {status}"), &link, response);
        }
    }

    /// Describes every linked type in alphabetical order, including the types that only other types link to.
    fn types(&mut self) {
        let mut sections = BTreeMap::new();
        while let Some(&name) = self.linked.iter().find(|name| !sections.contains_key(*name)) {
            let (start, schema) = (self.text.len(), &self.schemas[name]);
            self.paragraph(&format!("### {name}"));
            let description = text(&schema["description"]);
            let (prose, list) = description.split_once("\n- ").unwrap_or((description, ""));
            self.paragraph(prose);
            if !list.is_empty() {
                self.text.extend(["- ", list, "\n\n"]);
            }
            if list.is_empty() && schema.get("enum").is_some() {
                let values = self.type_of(schema);
                self.paragraph(&format!("Values: {values}."));
            }
            match self.listed.get(name) {
                Some(route) => self.paragraph(&format!("The fields are listed under {route}.")),
                None => self.fields(schema),
            }
            sections.insert(name, self.text.split_off(start));
        }
        self.text.extend(sections.into_values());
    }
}

#[test]
fn the_manual_lists_the_fields_of_every_route() {
    let document = crate::openapi::document(&super::TABLE);
    let mut page = Page {
        schemas: &document["components"]["schemas"],
        text: format!("{INTRODUCTION}## Routes\n\n| Route | Purpose |\n|---|---|\n"),
        linked: BTreeSet::from(["Problem"]),
        listed: BTreeMap::new(),
    };
    let routes = super::TABLE.iter().map(|operation| {
        let (method, path) = (operation.method.as_str(), operation.path);
        (method, path, &document["paths"][path][method.to_lowercase()])
    });
    for (method, path, operation) in routes.clone() {
        let purpose = first_sentence(&operation["summary"]);
        page.text.extend(["| ", &route_link(method, path), " | ", &purpose, " |\n"]);
    }
    page.text += "\n";
    for (method, path, operation) in routes {
        page.route(method, path, operation);
    }
    page.paragraph("## Types");
    page.types();

    let updated = format!("{}\n", page.text.trim_end());
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(PAGE, &updated).expect("a writable page");
    }
    let found = std::fs::read_to_string(PAGE).expect("the page");
    let missing: Vec<_> = updated.lines().filter(|line| !found.contains(line)).collect();
    assert!(found == updated, "{PAGE} is out of date: run this test with UPDATE=1. It lacks {missing:#?}");
    let unexplained: Vec<_> = updated.lines().filter(|row| row.ends_with("|  |")).collect();
    assert!(unexplained.is_empty(), "these fields need a doc comment: {unexplained:#?}");
}
