//! The manual says what is so: it names every key of the configuration, every metric and every exit status, its links lead
//! somewhere, and its pages can be read on a screen.

#[path = "docs/comments.rs"]
mod comments;
#[path = "docs/json.rs"]
mod json;
#[path = "docs/permissions.rs"]
mod permissions;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::fs;
use std::path::{Path, PathBuf};

use palisade::config;
use palisade_types::ClusterLimit;
use palisade_types::NodeId;
use palisade_types::access::DOCUMENT_BYTES_MAX;
use palisade_types::caller::{NAMES_BYTES_MAX, NAMES_MAX};
use palisade_types::limits::{self, ClusterLimits};
use palisade_types::members::{MEMBERS_MAX, VOTERS_MAX};
use palisade_types::name::NAME_BYTES_MAX;

/// The most characters of a line of prose.
const LINE_CHARS_MAX: usize = 120;

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn read(path: impl AsRef<Path>) -> String {
    let path = root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// The pages below docs/.
fn manual() -> Vec<PathBuf> {
    let mut pages = Vec::new();
    markdown(&root().join("docs"), &mut pages);
    assert!(pages.len() >= 12, "{pages:?}");
    pages
}

/// Every Markdown file of the repository.
fn all_pages() -> Vec<PathBuf> {
    let mut pages = Vec::new();
    markdown(&root(), &mut pages);
    assert!(pages.len() > manual().len(), "{pages:?}");
    pages
}

/// All Markdown files below a folder, without build output and hidden folders.
fn markdown(dir: &Path, out: &mut Vec<PathBuf>) {
    let mut entries: Vec<_> = fs::read_dir(dir).expect("a folder").flatten().map(|e| e.path()).collect();
    entries.sort();
    for path in entries {
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if path.is_dir() {
            if !["target", "node_modules"].contains(&name.as_str()) && !name.starts_with('.') {
                markdown(&path, out);
            }
        } else if name.ends_with(".md") {
            out.push(path);
        }
    }
}

/// The lines outside of code blocks, with their numbers.
fn prose(text: &str) -> Vec<(usize, &str)> {
    let mut within_code = false;
    let mut lines = Vec::new();
    for (n, line) in text.lines().enumerate() {
        if line.trim_start().starts_with("```") {
            within_code = !within_code;
        } else if !within_code {
            lines.push((n + 1, line));
        }
    }
    lines
}

#[test]
fn lines_of_prose_fit_on_a_screen() {
    let mut wrong = Vec::new();
    for page in all_pages() {
        let text = read(&page);
        let is_long = |line: &str| !line.starts_with('|') && line.chars().count() > LINE_CHARS_MAX;
        for (n, _) in prose(&text).into_iter().filter(|(_, line)| is_long(line)) {
            wrong.push(format!("{}:{n}: more than {LINE_CHARS_MAX} characters", page.display()));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn no_page_cites_a_design_that_is_not_in_the_repository() {
    let citing: Vec<_> =
        all_pages().into_iter().filter(|page| read(page).contains(concat!("DES", "IGN"))).collect();
    assert!(citing.is_empty(), "{citing:#?}");
}

/// Whether the code has these words, and not only as part of a longer name.
fn has_word(code: &str, words: &str) -> bool {
    let is_in_name = |c: char| c.is_alphanumeric() || c == '_';
    code.match_indices(words)
        .any(|(at, _)| !code[..at].ends_with(is_in_name) && !code[at + words.len()..].starts_with(is_in_name))
}

#[test]
fn every_source_file_that_a_page_names_is_there_with_the_item_named_after_it() {
    let mut wrong = Vec::new();
    let mut pages = manual();
    pages.push(root().join("ARCHITECTURE.md"));
    pages.push(root().join("tests/GUARANTEES.md"));
    let is_path = |word: &str| {
        word.ends_with(".rs") && word.split('/').next().is_some_and(|top| root().join(top).is_dir())
    };
    for page in pages {
        let text = read(&page);
        let parts: Vec<&str> = text.split('`').collect();
        for words in parts.windows(3).filter(|words| is_path(words[0])) {
            let item = if words[1].trim().is_empty() { words[2].rsplit("::").next().unwrap() } else { "" };
            if !fs::read_to_string(root().join(words[0]))
                .is_ok_and(|source| item.is_empty() || has_word(&source, item))
            {
                wrong.push(format!("{}: {} {item}", page.display(), words[0]));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn every_page_is_in_the_table_of_contents() {
    let (docs, listed) = (root().join("docs"), links(&read("docs/SUMMARY.md")));
    let mut expected: Vec<PathBuf> = listed.iter().map(|link| docs.join(link)).collect();
    expected.push(docs.join("SUMMARY.md"));
    let missing: Vec<_> = manual().into_iter().filter(|page| !expected.contains(page)).collect();
    assert!(missing.is_empty(), "docs/SUMMARY.md lacks {missing:#?}");
}

/// Whether the text has the word "version" before a number. Blocks of code may, because `status` prints that.
fn names_a_version(text: &str) -> bool {
    let words: Vec<&str> = prose(text).into_iter().flat_map(|(_, line)| line.split_whitespace()).collect();
    words.windows(2).any(|pair| {
        pair[0].to_lowercase().trim_end_matches('s').ends_with("version")
            && pair[1].starts_with(|c: char| c.is_ascii_digit())
    })
}

#[test]
fn only_the_page_on_upgrades_names_a_cluster_version() {
    assert!(names_a_version("It needs [cluster\nversion 6](upgrade.md)."));
    let exempt = ["docs/internals", "docs/operate/upgrade.md"];
    let exempt = exempt.map(|path| root().join(path));
    let pages = manual().into_iter().filter(|page| !exempt.iter().any(|path| page.starts_with(path)));
    let naming: Vec<_> = pages.filter(|page| names_a_version(&read(page))).collect();
    assert!(naming.is_empty(), "{naming:#?}");
}

/// The name by which a heading is linked to.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = text.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

/// Whether the text has a heading or an `<a id="…">` with this name.
fn has_anchor(text: &str, name: &str) -> bool {
    let tag = format!("<a id=\"{name}\">");
    prose(text).iter().any(|(_, line)| line.contains(&tag) || (line.starts_with('#') && anchor(line) == name))
}

/// Where the links of a text lead.
fn links(text: &str) -> Vec<String> {
    let lines = prose(text).into_iter().map(|(_, line)| line).collect::<Vec<_>>().join("\n");
    let behind = lines.split("](").skip(1);
    behind.filter_map(|rest| Some(rest.split_once(')')?.0.to_owned())).collect()
}

#[test]
fn every_link_leads_to_a_file_and_a_heading() {
    let (mut wrong, mut followed) = (Vec::new(), 0);
    for file in all_pages() {
        for link in links(&read(&file)) {
            if link.contains("://") {
                continue;
            }
            followed += 1;
            let (path, heading) = link.split_once('#').unwrap_or((&link, ""));
            let target = match path {
                "" => file.clone(),
                path => file.parent().expect("a folder").join(path),
            };
            let is_there = target.exists() && (heading.is_empty() || has_anchor(&read(&target), heading));
            if !is_there {
                wrong.push(format!("{}: {link}", file.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    assert!(followed > 100, "only {followed} links were found");
}

/// The configuration that `format` writes, with every default in a comment.
fn template() -> String {
    let peers = BTreeMap::from([(NodeId(1), "127.0.0.1:7401".to_owned())]);
    config::template("127.0.0.1:7401".parse().expect("an address"), false, &peers)
}

#[test]
fn every_command_is_in_the_table_of_commands() {
    let page = read("docs/reference/cli.md");
    let (_, rest) = page.split_once("\n## Commands and options").expect("the commands");
    let (table, _) = rest.split_once("\n## ").expect("what follows them");
    let code = read("src/cli/src/commands/verbs.rs");
    let (_, verbs) = code.split_once("enum Verb {").expect("the verbs");
    let (verbs, _) = verbs.split_once("\n}").expect("their end");
    let (mut commands, mut is_hidden) = (0, false);
    for line in verbs.lines().map(str::trim) {
        if line.starts_with("#[") {
            is_hidden = line.contains("hide = true");
        } else if line.starts_with(char::is_uppercase) && !std::mem::take(&mut is_hidden) {
            let name = line.split(['(', ',']).next().unwrap_or_default();
            let dashed = name.char_indices().flat_map(|(at, c)| {
                (at > 0 && c.is_uppercase()).then_some('-').into_iter().chain(c.to_lowercase())
            });
            let command: String = dashed.collect();
            assert!(
                [' ', '`'].iter().any(|end| table.contains(&format!("\n| `{command}{end}"))),
                "{command}"
            );
            commands += 1;
        }
    }
    assert!(commands >= 29, "only {commands} commands were found");
}

#[test]
fn every_exit_status_has_its_row() {
    let page = read("docs/reference/cli.md");
    let (_, table) = page.split_once("## Exit statuses").expect("the statuses");
    let cells = table.lines().filter_map(|row| row.strip_prefix("| ")?.split(" | ").next());
    let listed: Vec<&str> = cells.flat_map(|cell| cell.split([' ', ','])).collect();
    let (command_line, mut server) = (read("src/cli/src/exit.rs"), String::new());
    sources(&root().join("src/server"), &mut server);
    let constants = command_line.lines().filter(|line| line.starts_with("pub(crate) const "));
    let constants = constants.chain(server.lines().filter(|line| line.contains("const EXIT_")));
    let numbers: Vec<&str> =
        constants.filter_map(|line| line.rsplit_once(" = ")?.1.strip_suffix(';')).collect();
    assert!(numbers.len() >= 13, "{numbers:?}");
    for number in numbers {
        assert!(listed.contains(&number), "status {number}");
    }
}

/// A number as the manual writes it.
fn count(number: impl Display) -> String {
    let digits = number.to_string();
    let groups = digits.as_bytes().rchunks(3).rev().map(String::from_utf8_lossy);
    groups.collect::<Vec<_>>().join(",")
}

/// Bytes in the largest unit that divides them.
fn size(bytes: u64) -> String {
    let power = (bytes.trailing_zeros() / 10).min(3);
    format!("{} {}", bytes >> (10 * power), ["bytes", "KiB", "MiB", "GiB"][power as usize])
}

/// The row of docs/reference/limits.md that begins with these words has a value that begins with those.
#[track_caller]
fn limit_is(words: &str, value: impl Display) {
    let page = read("docs/reference/limits.md");
    let mut rows = page.lines().filter_map(|row| row.strip_prefix("| ")).filter(|row| row.starts_with(words));
    let cell =
        rows.next().and_then(|row| row.split(" | ").nth(1)).unwrap_or_else(|| panic!("no row {words}"));
    assert_eq!(rows.next(), None, "two rows begin with {words}");
    let rest = cell.strip_prefix(&value.to_string());
    let ends = |rest: &str| rest.is_empty() || [", ", "; ", " "].iter().any(|gap| rest.starts_with(gap));
    assert!(rest.is_some_and(ends), "{words}: the page says {cell:?}, the code {value}");
}

#[test]
fn every_limit_that_can_change_has_a_row_with_its_bounds() {
    let page = read("docs/reference/limits.md");
    for &limit in ClusterLimit::ALL {
        let shown = |value| match limit {
            ClusterLimit::StateBytes => size(value),
            ClusterLimit::TtlMax => limit.spell(value),
            _ => count(value),
        };
        let bounds = format!("| {} | {} |", shown(*limit.bounds().start()), shown(*limit.bounds().end()));
        let row = page.lines().find(|row| row.starts_with(&format!("| `{limit}` |")));
        assert!(row.is_some_and(|row| row.ends_with(&bounds)), "{limit}: {bounds}");
    }
}

#[test]
fn every_limit_of_a_cluster_is_that_of_its_row() {
    let cluster = ClusterLimits::default();
    assert_eq!(limits::KEPT_SHARE, 4, "the page says a quarter");
    limit_is("Size of the state", size(cluster.state_bytes));
    limit_is("Sessions |", count(cluster.sessions));
    limit_is("Keys held or awaited", count(cluster.claims));
    limit_is("Waiters per key", count(cluster.waiters_per_key));
    limit_is("Records of free keys", count(cluster.idle_keys));
    limit_is("[Notes]", count(limits::NOTES_MAX));
    limit_is("[Jobs]", count(limits::JOBS_MAX));
    limit_is("[Drained places]", count(limits::DRAINED_PLACES_MAX));
    limit_is("Slots remembered", format!("{0} that are done, and {0} others", count(limits::SLOTS_KEPT)));
    let per_key = limits::RESOURCES_PER_KEY_MAX;
    limit_is("Records of [which key", format!("{}; {per_key} per key", count(cluster.resource_claims)));
    limit_is("Ended sessions", count(cluster.ended_sessions));
    limit_is("Operator actions", count(limits::OPERATOR_ACTS_KEPT));
    limit_is("Transitions remembered", limits::TRANSITIONS_KEPT);
    limit_is("Members", format!("{MEMBERS_MAX}, of which {VOTERS_MAX} vote"));
    limit_is("Commands by which a learner", count(limits::BEHIND_MAX));
    limit_is("Keys per session", count(limits::KEYS_PER_SESSION_MAX));
    limit_is("Force-released locks", count(limits::KEYS_PER_SESSION_MAX));
    limit_is("Finished tickets", limits::OUTCOMES_KEPT);
    let (shortest, longest) = (limits::TTL_MIN.as_millis(), limits::TTL_MAX_DEFAULT.as_secs() / 60);
    limit_is("Session TTL", format!("{shortest} ms to {longest} min"));
    limit_is("Length of a key", format!("1 to {NAME_BYTES_MAX} bytes"));
    limit_is("Size of a key", size(limits::VALUE_BYTES_MAX as u64));
    limit_is("[Lasting (persistent) keys]", count(limits::LASTING_KEYS_DEFAULT));
    limit_is(
        "Changes per",
        format!("{}, and {} guards", limits::WRITE_CHANGES_MAX, limits::WRITE_GUARDS_MAX),
    );
    limit_is("Total size of the keys and values", count(limits::WRITE_BYTES_MAX));
    limit_is("Successful writes", limits::RECEIPTS_KEPT);
    limit_is("Rows per page", count(limits::PAGE_ROWS_MAX));
    limit_is("Waiters that `describe`", limits::DESCRIBE_WAITERS_MAX);
    limit_is("Size of the access policy", size(DOCUMENT_BYTES_MAX as u64));
    limit_is("Names that one client", format!("{NAMES_MAX}, with {} bytes in total", count(NAMES_BYTES_MAX)));
}

#[test]
fn every_default_limit_of_a_node_is_that_of_its_row() {
    let template = template();
    let default = |key: &str| -> u64 {
        let value = template.lines().find_map(|line| line.strip_prefix(&format!("# {key} = ")));
        value.and_then(|value| value.parse().ok()).expect(key)
    };
    limit_is("Client connections", count(default("connections_max")));
    limit_is("Unanswered requests", count(default("inflight_max")));
    let [all, each] = ["watches_max", "watches_per_connection"].map(|key| count(default(key)));
    limit_is("Watches", format!("{all}; {each} per connection"));
    limit_is("Events kept", count(default("watch_history")));
    limit_is("Size of the log", size(default("log_bytes_max")));
}

/// All source text below a folder, with continued strings joined, and without its tests.
fn sources(dir: &Path, out: &mut String) {
    let mut entries: Vec<_> = fs::read_dir(dir).expect("a folder").flatten().map(|e| e.path()).collect();
    entries.sort();
    for path in entries {
        if path.is_dir() && !path.ends_with("tests") {
            sources(&path, out);
        } else if path.extension().is_some_and(|kind| kind == "rs" || kind == "sql") {
            let text = read(&path);
            let mut parts = text.split("\\\n");
            out.push_str(parts.next().unwrap_or_default());
            parts.for_each(|part| out.push_str(part.trim_start()));
        }
    }
}

#[test]
fn every_message_that_is_explained_is_one_of_ours() {
    let mut code = String::new();
    for dir in ["src", "types/src", "net/client/src", "net/client-core/src", "net/tls/src", "wal/src"] {
        sources(&root().join(dir), &mut code);
    }
    let page = read("docs/on-call.md");
    let (_, table) = page.split_once("\n## Error messages\n").expect("the messages");
    let cells = table.lines().filter_map(|line| line.strip_prefix("| `")?.split(" | ").next());
    let (mut wrong, mut looked_up) = (Vec::new(), 0);
    for cell in cells {
        // A message with back ticks of its own stands between two of them.
        let messages: Vec<&str> = match cell.strip_prefix('`') {
            Some(message) => vec![message.trim_end_matches('`')],
            None => cell.trim_end_matches('`').split("`, `").collect(),
        };
        for message in messages {
            looked_up += 1;
            // `context` adds the colon.
            let said = |part: &str| code.contains(part.trim().trim_end_matches(':'));
            if !message.split('…').all(said) {
                wrong.push(message);
            }
        }
    }
    assert!(wrong.is_empty(), "said nowhere: {wrong:#?}");
    assert!(looked_up > 15, "only {looked_up} messages were found");
}

#[test]
fn every_call_that_the_page_of_the_client_names_is_there() {
    let mut code = String::new();
    sources(&root().join("net/client/src"), &mut code);
    let page = read("docs/clients/rust.md");
    let mut calls = 0;
    for span in prose(&page).into_iter().flat_map(|(_, line)| line.split('`').skip(1).step_by(2)) {
        let names = span.split('(').rev().skip(1);
        for name in
            names.filter_map(|before| before.rsplit(|c: char| !c.is_alphanumeric() && c != '_').next())
        {
            assert!(name.is_empty() || has_word(&code, &format!("fn {name}")), "{span}: {name}");
            calls += 1;
        }
    }
    assert!(calls > 30, "only {calls} calls were found");
}

#[test]
fn every_answer_of_the_gate_is_explained() {
    let page = read("docs/fencing/gate.md");
    let code = read("net/gate/src/answers.rs");
    let errors: Vec<&str> =
        code.split("answer(StatusCode::").skip(1).filter_map(|call| call.split('"').nth(1)).collect();
    assert!(errors.len() >= 14, "{errors:?}");
    let rows = || page.lines().filter(|line| line.starts_with('|'));
    for error in errors {
        assert!(rows().any(|row| row.contains(&format!("`{error}`"))), "{error}");
    }
}

#[test]
fn the_haproxy_block_does_not_hold_watch_events_back() {
    assert!(read("docs/deploy/proxy.md").contains("\n    option http-no-delay\n"));
}
