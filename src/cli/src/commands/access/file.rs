//! The access document as a TOML file.

use std::io::Read;
use std::path::Path;

use palisade_client::{Bounds, Document, DocumentError, Limit, Rule, Verb};
use palisade_tls::decode_text;
use palisade_types::caller::NAME_KINDS;
use palisade_types::{Diagnostic, Explain};
use serde::Deserialize;
use serde_json::{Value, json};
use toml::Spanned;

use super::{gaps, overrides, tags};
use crate::args::amount;
use crate::exit::{self, Failure};
use crate::output::remark;
use crate::output::row::rows;

/// Leaves much room for comments.
const FILE_BYTES_MAX: u64 = 1 << 20;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    allow: Option<Vec<Spanned<AllowTable>>>,
    #[serde(default)]
    limit: Vec<Spanned<LimitTable>>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with `who`, `may` and `keys`")]
struct AllowTable {
    who: Vec<String>,
    may: Vec<Spanned<String>>,
    #[serde(default)]
    keys: Vec<String>,
    #[serde(default)]
    except: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table with `who` or `prefix`")]
struct LimitTable {
    #[serde(default)]
    who: Vec<String>,
    prefix: Option<String>,
    sessions: Option<u32>,
    keys: Option<u32>,
    waiters: Option<u32>,
    requests_per_second: Option<u32>,
    bytes: Option<Size>,
    watches: Option<u32>,
    connections: Option<u32>,
    #[serde(default)]
    except: Vec<String>,
}

/// A number of bytes, or a text with a unit.
#[derive(Clone, Copy, Deserialize)]
#[serde(try_from = "Value")]
struct Size(u64);

impl TryFrom<Value> for Size {
    type Error = String;

    fn try_from(value: Value) -> Result<Size, String> {
        let bytes = value.as_u64().or_else(|| amount(value.as_str()?, true));
        bytes.map(Size).ok_or_else(|| {
            format!("invalid size {value}, expected a number of bytes or a size such as \"10MiB\"")
        })
    }
}

impl Size {
    /// The size in the largest unit that keeps it exact.
    fn written(self) -> Value {
        let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
        match units.into_iter().find(|(bits, _)| self.0 > 0 && self.0.trailing_zeros() >= *bits) {
            Some((bits, unit)) => json!(format!("{}{unit}", self.0 >> bits)),
            // The integers of TOML have a sign.
            None if i64::try_from(self.0).is_err() => json!(self.0.to_string()),
            None => json!(self.0),
        }
    }
}

/// Reads and checks a file, or stdin for `-`. Returns its text too.
///
/// # Errors
/// With 78, the line and the cause.
pub(super) fn read(path: &Path) -> Result<(Document, String), Failure> {
    let mut bytes = Vec::new();
    let mut take = |from: &mut dyn Read| from.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    let (name, taken) = match path.as_os_str() == "-" {
        true => (Path::new("stdin"), take(&mut std::io::stdin())),
        false => (path, std::fs::File::open(path).and_then(|mut file| take(&mut file))),
    };
    let document = match taken {
        Ok(length) if length as u64 > FILE_BYTES_MAX => {
            Err(format!("the file is larger than the limit of {FILE_BYTES_MAX} bytes").into())
        }
        Ok(_) => decode_text(&bytes).map_err(|why| why.explain()).and_then(|text| Ok((parse(&text)?, text))),
        Err(error) => Err(format!("cannot read the access policy: {error}").into()),
    };
    let (document, text) = document.map_err(|why| Failure::new(exit::CONFIG, why.context(name.display())))?;
    slips(&document)
        .chain(gaps::warnings(&document))
        .for_each(|slip| remark(slip.context(format!("warning: {}", name.display()))));
    Ok((document, text))
}

/// What is allowed, and was probably meant otherwise.
fn slips(document: &Document) -> impl Iterator<Item = Diagnostic> {
    let (rules, limits) = (document.rules().iter(), document.limits().iter());
    let prefixes = rules.flat_map(|rule| &rule.keys).chain(limits.filter_map(|limit| limit.prefix.as_ref()));
    let padded = prefixes.filter(|prefix| prefix.trim() != *prefix);
    tags::warnings(document).chain(overrides::warnings(document)).chain(padded.map(|prefix| {
        format!("the prefix {prefix:?} begins or ends with a space, so it matches only keys with that space")
            .into()
    }))
}

/// Finds several names in one pair of quotes. They would match nobody, so nobody would be limited or left out.
fn list_as_name(document: &Document) -> Option<Diagnostic> {
    let of_rules = document.rules().iter().flat_map(|rule| [&rule.who, &rule.except]);
    let of_limits =
        document.limits().iter().filter(|it| it.prefix.is_none()).flat_map(|it| [&it.who, &it.except]);
    let list = of_rules.chain(of_limits).flatten().find(|name| {
        name.split([',', ' ']).skip(1).any(|word| NAME_KINDS.iter().any(|kind| word.starts_with(kind)))
    })?;
    Some(format!("{list:?} would be read as a single name").hint("put each name in its own quotes"))
}

/// Soft hyphen, zero-width space, word joiner and byte order mark. They come along with text from a web page, and a rule
/// with one fits nothing. A name that does have one can be written with an escape of TOML.
const INVISIBLE: [char; 4] = ['\u{ad}', '\u{200b}', '\u{2060}', '\u{feff}'];

const FORM: &str =
    "a table begins with [[allow]] or [[limit]], and a list looks like who = [\"cn:a\", \"cn:b\"]";

fn parse(text: &str) -> Result<Document, Diagnostic> {
    let at = |offset, why: Diagnostic| {
        why.context(format!("line {}", 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count()))
    };
    let file: File = toml::from_str(text)
        .map_err(|error| at(error.span().unwrap_or_default().start, error.message().hint(FORM)))?;
    let allow = file.allow.ok_or_else(|| {
        "the policy has no [[allow]] rule, so it would forbid everything"
            .hint("if you want that, begin the file with `allow = []`")
    })?;
    let verb = |word: &Spanned<String>| {
        Verb::parse(word.get_ref()).ok_or_else(|| {
            at(
                word.span().start,
                format!("unknown permission {:?}", word.get_ref())
                    .hint(format!("use one of {}", words(Verb::ALL).join(", "))),
            )
        })
    };
    if let Some((offset, found)) = text.match_indices(INVISIBLE).next() {
        let code = found.chars().next().map_or(0, u32::from);
        return Err(at(
            offset,
            format!("found the invisible character U+{code:04X}").hint("type the line again"),
        ));
    }
    let mut rules = Vec::new();
    for AllowTable { who, may, keys, except } in allow.iter().map(Spanned::get_ref) {
        let mut rule = Rule::new(who, &may.iter().map(verb).collect::<Result<Vec<_>, _>>()?, keys);
        rule.except.clone_from(except);
        rules.push(rule);
    }
    let limits = file.limit.iter().map(|table| table.get_ref().limit()).collect();
    let document = Document::new(rules, limits).map_err(|error| match error {
        DocumentError::Rule(number, _) => at(allow[number - 1].span().start, error.explain()),
        DocumentError::Limit(number, _) => at(file.limit[number - 1].span().start, error.explain()),
        _ => error.explain(),
    })?;
    let misspelled =
        |(rule, table): (&Rule, &Spanned<AllowTable>)| Some(at(table.span().start, tags::misspelling(rule)?));
    document
        .rules()
        .iter()
        .zip(&allow)
        .find_map(misspelled)
        .or_else(|| list_as_name(&document))
        .map_or(Ok(document), Err)
}

impl LimitTable {
    fn limit(&self) -> Limit {
        let mut limit = Limit::default();
        (limit.who, limit.prefix) = (self.who.clone(), self.prefix.clone());
        (limit.bounds.sessions, limit.bounds.keys) = (self.sessions, self.keys);
        (limit.bounds.waiters, limit.bounds.requests_per_second) = (self.waiters, self.requests_per_second);
        (limit.bounds.watches, limit.bounds.connections) = (self.watches, self.connections);
        (limit.bounds.bytes, limit.except) = (self.bytes.map(|size| size.0), self.except.clone());
        limit
    }
}

fn words(verbs: &[Verb]) -> Vec<&'static str> {
    verbs.iter().map(|verb| verb.word()).collect()
}

type Fields = Vec<(&'static str, Value)>;

fn rule_fields(Rule { who, except, may, keys, .. }: &Rule) -> Fields {
    vec![("who", json!(who)), ("except", json!(except)), ("may", json!(words(may))), ("keys", json!(keys))]
}

fn limit_fields(Limit { who, prefix, except, bounds, .. }: &Limit) -> Fields {
    [vec![("who", json!(who)), ("prefix", json!(prefix)), ("except", json!(except))], quota_fields(bounds)]
        .concat()
}

fn quota_fields(bounds: &Bounds) -> Fields {
    vec![
        ("sessions", json!(bounds.sessions)),
        ("keys", json!(bounds.keys)),
        ("waiters", json!(bounds.waiters)),
        ("bytes", json!(bounds.bytes)),
        ("watches", json!(bounds.watches)),
        ("connections", json!(bounds.connections)),
        ("requests_per_second", json!(bounds.requests_per_second)),
    ]
}

rows! {
    /// A document with the keys of its file.
    pub(super) struct DocumentJson(document: &Document) {
        /// The rules, each with `who`, `except`, `may` and `keys`.
        allow: Vec<Value> = document.rules().iter().map(rule_fields).map(Value::from_iter).collect(),
        /// The quotas, each with `who`, `prefix`, `except`, `sessions`, `keys`, `waiters`, `bytes`, `watches`,
        /// `connections` and `requests_per_second`.
        limit: Vec<Value> = document.limits().iter().map(limit_fields).map(Value::from_iter).collect(),
    }
}

/// A document as [`read`] takes it.
pub(super) fn to_toml(document: &Document) -> String {
    let none = document.rules().is_empty().then(|| "allow = []".to_owned());
    let limits = document.limits().iter().map(|limit| table("limit", &limit_fields(limit)));
    document.rules().iter().map(rule_toml).chain(none).chain(limits).collect::<Vec<_>>().join("\n\n")
}

pub(super) fn rule_toml(rule: &Rule) -> String {
    table("allow", &rule_fields(rule))
}

/// Each rule and each limit on one line.
pub(super) fn entries(document: &Document) -> Vec<String> {
    let line = |name, fields| format!("[[{name}]] {}", assignments(&fields).join(", "));
    let rules = document.rules().iter().map(|rule| line("allow", rule_fields(rule)));
    rules.chain(document.limits().iter().map(|limit| line("limit", limit_fields(limit)))).collect()
}

/// The quotas that are set, on one line.
pub(super) fn quotas(bounds: &Bounds) -> String {
    assignments(&quota_fields(bounds)).join(", ")
}

fn table(name: &str, fields: &Fields) -> String {
    format!("[[{name}]]\n{}", assignments(fields).join("\n"))
}

fn assignments(fields: &Fields) -> Vec<String> {
    let given = fields.iter().filter(|(_, value)| !value.is_null() && *value != json!([]));
    let assignment = |(key, value): &(&str, Value)| {
        let size = value.as_u64().filter(|_| *key == "bytes").map(|bytes| Size(bytes).written());
        format!("{key} = {}", literal(size.as_ref().unwrap_or(value)))
    };
    given.map(assignment).collect()
}

/// Characters that cannot be seen are escaped, so that a reviewer sees them.
fn literal(value: &Value) -> String {
    let escape = |c: char| match c {
        '"' | '\\' => format!("\\{c}"),
        _ if c == '\'' || c.escape_debug().len() == 1 => c.to_string(),
        _ => format!("\\U{:08X}", u32::from(c)),
    };
    match value {
        Value::String(text) => format!("\"{}\"", text.chars().map(escape).collect::<String>()),
        Value::Array(all) => format!("[{}]", all.iter().map(literal).collect::<Vec<_>>().join(", ")),
        number => number.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RULE: &str = "[[allow]]\nwho = [\"cn:zoë\"]\nmay = [\"lock\"]\nkeys = [\"a/\"]\n";

    #[test]
    fn a_list_in_one_name_is_refused_and_a_padded_prefix_is_remarked_upon() {
        for list in ["cn:a, cn:b", "cn:a token:b"] {
            let limit = format!("{RULE}[[limit]]\nwho = [{list:?}]\nkeys = 1");
            for text in [
                RULE.replace("cn:zoë", list),
                format!("{}except = [{list:?}]", RULE.replace("zoë", "*")),
                limit,
            ] {
                assert!(parse(&text).is_err_and(|why| why.to_string().contains("a single name")), "{text}");
            }
        }
        let slips_of =
            |key| slips(&parse(&RULE.replace("zoë", "Lee, Ann").replace("a/", key)).unwrap()).count();
        assert_eq!(["a/ ", "my keys/"].map(slips_of), [1, 0]);
    }

    #[test]
    fn a_misspelled_placeholder_is_refused_in_a_file_and_stays_a_tag_in_a_stored_policy() {
        let file = |prefix| RULE.replace("a/", prefix).replace("zoë", "{ns}/{app}");
        for prefix in ["{ns}/{ap}/", "{sn}/{app}/", "{ns}/{App}/", "{ns}/{ app }/", "{{ns}}/x/{apps}"] {
            assert!(
                parse(&file(prefix)).is_err_and(|why| why.to_string().contains("does not define")),
                "{prefix}"
            );
            assert!(
                Document::new(vec![Rule::new(&["cn:{ns}/{app}"], &[Verb::Lock], &[prefix])], vec![]).is_ok()
            );
        }
        let warnings = |text: String| slips(&parse(&text).unwrap()).count();
        assert_eq!(
            ["{ns}/", "{ns}/{{app}}/", "{apps}/{ns}/{app}/", "{ns}/{service}/"].map(file).map(warnings),
            [0, 0, 0, 1]
        );
        let limit = |prefix| format!("{}[[limit]]\nprefix = '{prefix}'\nkeys = 1", file("{app}/"));
        assert_eq!(["{ap}/", "x/{App}/", "{service}/", "{app}/{sn}/"].map(limit).map(warnings), [1; 4]);
        assert_eq!(["{app}/", "{{app}}/", "x/{orders}/", "{app}/{orders}/"].map(limit).map(warnings), [0; 4]);
    }

    #[test]
    fn a_limit_is_remarked_upon_if_a_lower_one_always_applies() {
        let warnings = |low: &str, high: &str| {
            let text = format!(
                "{}[[limit]]\n{low}\nkeys = 2\n[[limit]]\n{high}\nkeys = 50",
                RULE.replace("zoë", "{t}")
            );
            slips(&parse(&text).unwrap()).collect::<Vec<_>>()
        };
        for (low, high) in [
            ("who = ['token:*']", "who = ['token:b']"),
            ("who = ['token:b']", "who = ['cn:b', 'token:b']"),
            ("who = ['*']", "who = ['uri:x/{t}/*']"),
            ("who = ['cn:*']\nexcept = ['cn:a']", "who = ['cn:b']"),
            ("prefix = 't/{t}/'", "prefix = 't/b/'"),
            ("prefix = 't/'", "prefix = 't/{t}/'"),
            ("prefix = ''\nexcept = ['a/']", "prefix = 'b/'"),
        ] {
            let said = warnings(low, high);
            assert!(
                matches!(&said[..], [one] if one.to_string().contains("number 2 has no effect")),
                "{low}, {high}: {said:?}"
            );
        }
        for (low, high) in [
            ("who = ['token:b']", "who = ['token:*']"),
            ("who = ['token:*']\nexcept = ['token:b']", "who = ['token:b']"),
            ("who = ['token:*']\nexcept = ['token:b']", "who = ['token:*']"),
            ("who = ['uri:x/{t}']", "who = ['uri:x/*']"),
            ("who = ['*']", "who = ['anonymous']"),
            ("who = ['*']", "prefix = 'b/'"),
            ("prefix = 't/b/'", "prefix = 't/{t}/'"),
            ("prefix = 't/{t}/'", "prefix = 't/'"),
            ("prefix = 't/{t}/'\nexcept = ['t/b/']", "prefix = 't/b/'"),
            ("prefix = 't/'\nexcept = ['t/b/big/']", "prefix = 't/{t}/'"),
        ] {
            assert_eq!(warnings(low, high), [], "{low}, {high}");
        }
    }

    #[test]
    fn sizes_are_read_as_people_write_them_and_printed_exactly() {
        let file = |size| format!("allow = []\n\n[[limit]]\nprefix = \"a/\"\nbytes = {size}");
        for (written, shown) in [
            ("10485760", "\"10MiB\""),
            ("'10 mib'", "\"10MiB\""),
            ("'1.5G'", "\"1536MiB\""),
            ("'1kB'", "1000"),
            ("0", "0"),
            ("'18446744073709551615'", "\"18446744073709551615\""),
        ] {
            assert_eq!(to_toml(&parse(&file(written)).unwrap()), file(shown));
            assert_eq!(parse(&file(written)), parse(&file(shown)));
        }
        for wrong in ["-1", "1.5", "'1,5G'", "'ten'", "''", "[1]", "'99999999TiB'"] {
            assert!(
                parse(&file(wrong)).unwrap_err().to_string().starts_with("line 5: invalid size"),
                "{wrong}"
            );
        }
        assert!(parse(&file("10MiB")).unwrap_err().to_string().contains("quote"));
    }

    #[test]
    fn a_document_is_printed_as_it_is_read() {
        let odd = RULE.replace("a/", r#"a\"], # \\ ' \U0000200B", ""#);
        let by_name =
            "[[limit]]\nwho = [\"*\"]\nsessions = 0\nkeys = 2\nwaiters = 3\nrequests_per_second = 4";
        let excepting = "[[allow]]\nwho = [\"cn:*\"]\nexcept = [\"cn:b\"]\nmay = [\"backup\"]\n\n[[limit]]\n\
            who = [\"*\"]\nexcept = [\"cn:b\"]\nbytes = \"1KiB\"\nwatches = 2\nconnections = 3";
        for text in
            [&format!("{odd}\n{by_name}"), excepting, "allow = []\n\n[[limit]]\nprefix = \"\"\nkeys = 1"]
        {
            assert_eq!(to_toml(&parse(text).unwrap()), text);
        }
    }

    #[test]
    fn a_mistake_is_refused_with_its_line() {
        let second = |right, wrong| format!("{RULE}{}", RULE.replace(right, wrong));
        for (text, said) in [
            (second("keys", "key"), "line 8: unknown field `key`"),
            (second("allow", "deny"), "line 5: unknown field `deny`"),
            (second("lock", "write"), "line 7: unknown permission \"write\"; hint: use one of read, lock"),
            (second("a/", "a/*"), "line 5: [[allow]] number 2"),
            (second("a/", "a\u{200b}/"), "line 8: found the invisible character U+200B"),
            (second("[\"lock\"]", "\"lock\""), "line 7: invalid type: string \"lock\", expected a sequence"),
            (RULE.replace("[[allow]]", "[allow]"), "a table begins with [[allow]]"),
            (format!("{RULE}[[limit]]\nkeys = 1"), "line 5: [[limit]] number 1"),
            (format!("{RULE}[[limit]]\nkeys = -1"), "line 6: "),
            (RULE.repeat(1_000), "the maximum is 16384"),
            (String::new(), "`allow = []`"),
            ("[[limit]]\nprefix = \"a\"\nkeys = 1".to_owned(), "would forbid everything"),
        ] {
            let error = parse(&text).unwrap_err();
            assert!(error.to_string().contains(said), "{said}: {error}");
        }
    }

    #[test]
    fn the_examples_of_the_manual_are_one_document() {
        let page = include_str!("../../../../../docs/security/access.md");
        let text: String =
            page.split("```toml").skip(1).filter_map(|rest| rest.split("```").next()).collect();
        assert_eq!(parse(&text).map(|document| document.limits().len()), Ok(4));
    }
}
