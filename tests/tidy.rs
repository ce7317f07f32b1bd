//! The rules of the house that the compiler does not know: who may import whom, what the pure crates
//! may not name, and how large a file may grow. ARCHITECTURE.md states them; this test refuses.

#[path = "tidy/layers.rs"]
mod layers;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use layers::{CLI_FOLDERS, LAYERS, Layer};
use palisade_types::Mutant;

/// The most lines of a source file, tests included.
const FILE_LINES_MAX: usize = 700;

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn manifest(dir: &str) -> toml::Table {
    let path = root().join(dir).join("Cargo.toml");
    let text = fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    text.parse().unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

fn dependencies(manifest: &toml::Table, section: &str) -> BTreeSet<String> {
    let table = manifest.get(section).and_then(toml::Value::as_table);
    table.map(|t| t.keys().cloned().collect()).unwrap_or_default()
}

/// All Rust files below a folder, without nested crates and build output.
fn sources(dir: &Path, out: &mut Vec<PathBuf>) {
    let mut entries: Vec<_> = fs::read_dir(dir).into_iter().flatten().flatten().map(|e| e.path()).collect();
    entries.sort();
    for path in entries {
        let name = path.file_name().map(|n| n.to_string_lossy().into_owned()).unwrap_or_default();
        if path.is_dir() {
            if name != "target" && !name.starts_with('.') && !path.join("Cargo.toml").exists() {
                sources(&path, out);
            }
        } else if name.ends_with(".rs") {
            out.push(path);
        }
    }
}

fn sources_of(layer: &Layer) -> Vec<PathBuf> {
    let mut out = Vec::new();
    if layer.dir == "." {
        for dir in ["src", "tests"] {
            sources(&root().join(dir), &mut out);
        }
    } else {
        sources(&root().join(layer.dir), &mut out);
    }
    assert!(!out.is_empty(), "{} has no sources", layer.name);
    out
}

/// The lines of a file outside its inline test module, comments stripped.
fn code_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut in_tests = false;
    text.lines().enumerate().filter_map(move |(n, line)| {
        in_tests = line == "mod tests {" || (in_tests && line != "}");
        (!in_tests).then(|| (n + 1, line.split("//").next().unwrap_or("")))
    })
}

#[test]
fn the_guards_skip_an_inline_test_module_and_nothing_around_it() {
    let text = "mod tests;\nfn before() {}\nmod tests {\n    fn within() {\n    }\n}\nfn after() {}";
    let seen = |word| code_lines(text).any(|(_, line)| names(line, word));
    assert_eq!(["before", "within", "after"].map(seen), [true, false, true]);
}

/// Whether a line names a word, and not just one that begins or ends with it.
fn names(line: &str, word: &str) -> bool {
    let goes_on = |c: Option<char>| c.is_some_and(|c| c.is_alphanumeric() || c == '_');
    line.match_indices(word).any(|(at, _)| {
        let (before, next) = (line[..at].chars().next_back(), line[at + word.len()..].chars().next());
        let begins = !word.starts_with(char::is_alphanumeric) || !goes_on(before);
        begins && (!word.ends_with(char::is_alphanumeric) || !goes_on(next))
    })
}

#[test]
fn every_crate_imports_only_what_its_layer_may() {
    let ours: BTreeSet<&str> = LAYERS.iter().map(|l| l.name).collect();
    let mut wrong = Vec::new();
    for layer in LAYERS {
        for import in dependencies(&manifest(layer.dir), "dependencies") {
            if ours.contains(import.as_str()) && !layer.imports.contains(&import.as_str()) {
                wrong.push(format!("{} imports {import}", layer.name));
            }
        }
    }
    assert!(wrong.is_empty(), "against ARCHITECTURE.md, section \"The map\": {wrong:?}");
}

#[test]
fn imports_between_the_top_folders_point_one_way() {
    const LOWEST_FIRST: &[&str] = &["types", "tuning", "raft", "wal", "net", "src", ".", "tests", "bench"];
    let rank = |name: &str| {
        let layer = LAYERS.iter().find(|layer| layer.name == name).expect("a layer");
        let top = layer.dir.split('/').next();
        LOWEST_FIRST.iter().position(|folder| Some(*folder) == top).expect("a known top folder")
    };
    for layer in LAYERS {
        for import in layer.imports {
            assert!(rank(import) <= rank(layer.name), "{} imports {import} from a higher folder", layer.name);
        }
    }
}

/// The crates in which no top-level module imports itself through others.
const WITHOUT_CYCLES: &[&str] = &[
    "net/client",
    "net/client-core",
    "net/dial",
    "net/fence",
    "net/gate",
    "net/wire",
    "src/os",
    "tests/disk",
    "tests/fuzz",
];

#[test]
fn modules_import_in_one_direction() {
    for dir in WITHOUT_CYCLES {
        let cycles = import_cycles(modules_of(dir));
        assert!(cycles.is_empty(), "in {dir}, these modules import each other: {cycles:?}");
    }
}

/// A folder whose `mod.rs` only lists modules groups them by subject, and must not hide a cycle among them.
#[test]
fn modules_of_one_subject_import_in_one_direction() {
    let files = modules_of("net/client");
    let is_list = |text: &str| code_lines(text).all(|(_, line)| line.is_empty() || names(line, "mod"));
    let lists = files.iter().filter(|(_, text)| is_list(text));
    let groups = Vec::from_iter(lists.filter_map(|(name, _)| name.strip_suffix("/mod")));
    assert!(groups.contains(&"locks"), "{groups:?}");
    let ungrouped = files.iter().map(|(name, text)| {
        let inner = name.split_once('/').filter(|(folder, _)| groups.contains(folder));
        let text = groups.iter().fold(text.clone(), |text, group| text.replace(&format!("{group}::"), ""));
        (inner.map_or(name.as_str(), |(_, rest)| rest).to_owned(), text)
    });
    let cycles = import_cycles(ungrouped);
    assert!(cycles.is_empty(), "these modules import each other: {cycles:?}");
}

/// The source files of a crate, each as its path below `src`, without the extension, and its text.
fn modules_of(dir: &str) -> Vec<(String, String)> {
    let (src, mut paths) = (root().join(dir).join("src"), Vec::new());
    sources(&src, &mut paths);
    assert!(!paths.is_empty(), "{dir} has no sources");
    let file = |path: &PathBuf| {
        let name = path.strip_prefix(&src).expect("a file below src").with_extension("");
        (name.to_string_lossy().into_owned(), fs::read_to_string(path).expect("a source file"))
    };
    paths.iter().map(file).collect()
}

#[test]
fn the_containers_and_records_of_the_state_machine_import_no_higher_layer() {
    let files = modules_of("src/machine");
    for layer in ["containers/mod", "records/mod"] {
        assert!(files.iter().any(|(name, _)| name == layer), "{layer} is gone");
    }
    let wrong =
        Vec::from_iter(files.iter().filter(|(name, text)| imports_upward(name, text)).map(|it| &it.0));
    assert!(wrong.is_empty(), "these files import from a higher layer, or from the crate's root: {wrong:?}");

    for (name, import, is_wrong) in [
        ("containers/a", "use crate::records::locks::Lock;", true),
        ("containers/a", "use palisade_types::{Key, Fence};", true),
        ("records/a", "use crate::{containers::{a, b},\n snapshot::v1};", true),
        ("records/a", "impl crate::Machine {}", true),
        ("records/a", "use crate::*;", true),
        ("records/a", "use crate as root;", true),
        ("records/a/b", "super::super::super::handlers::f()", true),
        ("records/a", "use super::{b, super::queries};", true),
        ("records/mod", "use super::command::Command;", true),
        ("records/a", "use super::b; pub(crate) use crate::{containers::{a, b}, records::c};", false),
    ] {
        assert_eq!(imports_upward(name, import), is_wrong, "{name}: {import}");
    }
}

#[test]
fn a_folder_of_the_command_line_imports_only_folders_below_it() {
    let files = modules_of("src/cli");
    let wrong = Vec::from_iter(files.iter().filter(|(name, text)| leaves_order(name, text)).map(|it| &it.0));
    assert!(wrong.is_empty(), "these files import from a folder above theirs in CLI_FOLDERS: {wrong:?}");

    for (name, import, is_wrong) in [
        ("args", "use crate::{exit::Failure,\n output::word};", true),
        ("output/a", "super::super::connect::client()", true),
        ("demo/mod", "use super::commands;", true),
        ("exec/a", "use crate::*;", true),
        ("connect/a", "mod tests {\n    use crate::commands::verbs::Cli;\n}", true),
        ("demo/a", "mod tests {\n    use super::super::b;\n    use super::*;\n}", false),
        ("output/a", "use super::b; use crate::{args::Global, output::c};", false),
    ] {
        assert_eq!(leaves_order(name, import), is_wrong, "{name}: {import}");
    }
}

/// Whether a file of the command line, with its tests, names a folder above its own.
fn leaves_order(name: &str, text: &str) -> bool {
    let path = Vec::from_iter(name.trim_end_matches("/mod").split('/'));
    let rank = CLI_FOLDERS.iter().position(|folder| *folder == path[0]);
    let rank = rank.unwrap_or_else(|| panic!("{} is not in CLI_FOLDERS of tests/tidy/layers.rs", path[0]));
    let is_wrong = |path: &[&str], text: &str| {
        let code = Vec::from_iter(code_lines(text).map(|(_, line)| line)).join(" ");
        imports_beyond(path, &code, &CLI_FOLDERS[rank..])
    };
    // Inline tests are one module deeper than their file.
    let tests = text.split_once("mod tests {").map_or("", |(_, tests)| tests);
    is_wrong(&path, text) || is_wrong(&[&path[..], &["tests"]].concat(), tests)
}

/// Whether a file of the state machine names something that its layer may not know. The root's re-exports are among
/// those things, because they hide where an item comes from.
fn imports_upward(name: &str, text: &str) -> bool {
    let path = Vec::from_iter(name.trim_end_matches("/mod").split('/'));
    let code = Vec::from_iter(code_lines(text).map(|(_, line)| line)).join(" ");
    let named_in = |parent| code.split(parent).skip(1).flat_map(first_segments);
    let allowed: &[&str] = match path[0] {
        "containers" if named_in("palisade_types::").any(|item| item != "Key") => return true,
        "containers" => &["containers"],
        "records" => &["containers", "records"],
        _ => return false,
    };
    imports_beyond(&path, &code, allowed)
}

/// Whether the code of the module at `path` names anything in the crate's root but these modules.
fn imports_beyond(path: &[&str], code: &str, allowed: &[&str]) -> bool {
    let code = code.replace(&"super::".repeat(path.len()), "crate::");
    let is_disguised = ["crate::*", "crate as ", "super as "].iter().any(|form| code.contains(form))
        || code.split(';').filter_map(|item| item.split_once("super::{")).any(|it| it.1.contains("super::"));
    is_disguised
        || code.split("crate::").skip(1).flat_map(first_segments).any(|module| !allowed.contains(&module))
}

#[test]
fn a_cycle_is_found_however_its_imports_are_written() {
    let modules = |import: &str| {
        let files = [
            ("lib", "pub use a::{A, Other};"),
            ("a", "use crate::{b::B, c};"),
            ("b/part", import),
            ("c", ""),
            ("d", "use crate::a::A;"),
        ];
        Vec::from_iter(import_cycles(files.map(|(name, text)| (name.into(), text.into()))).into_keys())
    };
    for import in
        ["use crate::a::A;", "crate::A::new()", "use crate::{c::{X, Y},\n a};", "super::super::a::f()"]
    {
        assert_eq!(modules(import), ["a", "b"], "{import}");
    }
    for import in ["use crate::{c::{X, a}};", "use super::a;", "/// See [`crate::A`]."] {
        assert!(modules(import).is_empty(), "{import}");
    }
}

/// The top-level modules that are part of a cycle, with their imports. Each file is a path below `src`, without its
/// extension, and a text. An item that the crate's root re-exports belongs to the module that defines it.
fn import_cycles(files: impl IntoIterator<Item = (String, String)>) -> BTreeMap<String, BTreeSet<String>> {
    let (mut graph, mut homes) = (BTreeMap::<String, BTreeSet<String>>::new(), BTreeMap::new());
    for (name, text) in files {
        let path: Vec<&str> = name.trim_end_matches("/mod").split('/').collect();
        let code = Vec::from_iter(code_lines(&text).map(|(_, line)| line)).join(" ");
        if name == "lib" {
            for export in code.split(';').filter_map(|item| Some(item.split_once("use ")?.1)) {
                let mut words = words(export).filter(|word| !["crate", "self"].contains(word));
                let home = words.next().unwrap_or_default();
                homes.extend(words.map(|item| (item.to_owned(), home.to_owned())));
            }
        } else if !path.contains(&"tests") {
            let code = code.replace(&"super::".repeat(path.len()), "crate::");
            let imports = code.split("crate::").skip(1).flat_map(first_segments).map(str::to_owned);
            graph.entry(path[0].to_owned()).or_default().extend(imports);
        }
    }
    let modules: BTreeSet<String> = graph.keys().cloned().collect();
    for (own, imports) in &mut graph {
        let module = |name| modules.get(name).or(homes.get(name)).filter(|module| *module != own).cloned();
        *imports = imports.iter().filter_map(module).collect();
    }
    // Each pass drops the modules that import none of the rest, and those that none of the rest import.
    loop {
        let before = graph.clone();
        graph.retain(|own, imports| {
            imports.retain(|import| before.contains_key(import));
            !imports.is_empty() && before.values().any(|imports| imports.contains(own))
        });
        if graph == before {
            return graph;
        }
    }
}

fn words(code: &str) -> impl Iterator<Item = &str> {
    code.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}

/// The first segment of the path that `code` begins with, or of each path in a group such as `{a::{B, C}, d}`.
fn first_segments(code: &str) -> Vec<&str> {
    let (mut starts, mut depth) = (vec![0], 0);
    for (at, c) in code.char_indices() {
        match c {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 1 && !code[at + 1..].trim_start().starts_with('}') => starts.push(at),
            _ => {}
        }
        if depth == 0 {
            break;
        }
    }
    starts.into_iter().filter_map(|at| words(&code[at..]).next()).collect()
}

/// Cargo unifies features over the packages that it builds. So no manifest but the simulator's may ask for `mutants`,
/// except for its tests, and a plain `cargo build` must leave the simulator out. The same holds for the test aids behind
/// `sim` and `model`, which the fuzzers and the benches may use too.
#[test]
fn what_ships_is_built_without_mutants() {
    for layer in LAYERS.iter().filter(|layer| layer.name != "palisade-sim") {
        let mut manifest = manifest(layer.dir);
        // Benches are built with dev-dependencies, and must measure what ships.
        if layer.name != "palisade-bench" {
            manifest.remove("dev-dependencies");
        }
        let declared = usize::from(layer.name == "palisade-types");
        assert_eq!(format!("{manifest:?}").matches("mutants").count(), declared, "{}", layer.name);
        assert!(
            !layer.imports.contains(&"palisade-sim") && !layer.imports.contains(&"palisade-fuzz"),
            "{}",
            layer.name
        );

        // A crate may declare these features, but none of its other features or dependencies may turn them on.
        let aids = ["sim", "model"];
        if let Some(features) = manifest.get_mut("features").and_then(toml::Value::as_table_mut) {
            features.retain(|name, _| !aids.contains(&name));
        }
        let mut lists = Vec::from_iter(
            ["features", "dependencies", "build-dependencies", "target"].map(|it| manifest.get(it)),
        );
        lists.push(manifest.get("workspace").and_then(|workspace| workspace.get("dependencies")));
        let has_aids = words(&format!("{lists:?}")).any(|word| aids.contains(&word));
        assert!(!has_aids || layer.name == "palisade-fuzz", "{} turns on `sim` or `model`", layer.name);
    }
}

/// A plain `cargo test` must test all of the product, and a plain `cargo build` must build nothing else.
#[test]
fn the_default_members_are_the_crates_of_the_product() {
    let is_product = |dir: &&str| *dir != "bench" && !dir.starts_with("tests/");
    let product: BTreeSet<String> =
        LAYERS.iter().map(|it| it.dir).filter(is_product).map(Into::into).collect();
    assert_eq!(members("default-members"), product);
}

fn members(list: &str) -> BTreeSet<String> {
    manifest(".")["workspace"][list].clone().try_into().expect("a list of folders")
}

#[test]
fn every_crate_of_the_workspace_is_in_a_layer() {
    let dirs: BTreeSet<&str> = LAYERS.iter().map(|l| l.dir).collect();
    for member in members("members") {
        assert!(dirs.contains(member.as_str()), "{member} is in no layer of tests/tidy/layers.rs");
    }
}

#[test]
fn every_folder_of_src_is_a_crate_in_a_layer() {
    for entry in fs::read_dir(root().join("src")).expect("src") {
        let name = format!("src/{}", entry.expect("an entry").file_name().to_string_lossy());
        let is_root = ["src/lib.rs", "src/main.rs"].contains(&name.as_str());
        assert!(is_root || LAYERS.iter().any(|l| l.dir == name), "{name} is no crate of a layer");
    }
}

#[test]
fn pure_crates_are_no_std_and_name_no_clock_file_thread_or_foreign_runtime() {
    const BANNED: &[&str] = &[
        "std::time",
        "std::fs",
        "std::net",
        "std::thread",
        "std::io",
        "std::process",
        "std::env",
        "glommio",
        "tokio",
        "rand::",
        "RandomState",
        // These would check nothing in the tests. Use `test_assert`.
        "debug_assert",
        "debug_assert_eq",
        "debug_assert_ne",
    ];
    // The state machine writes long work as functions that stop between steps (src/machine/src/containers/steps.rs): nobody else
    // polls them, and they wait for nothing.
    const WAITS: &[&str] = &["async fn", ".await"];
    const STEPS: &str = "palisade-machine";
    const BANNED_DEPENDENCIES: &[&str] = &["glommio", "tokio", "rand", "libc", "axum", "getrandom"];
    let mut wrong = Vec::new();
    for layer in LAYERS.iter().filter(|l| l.pure) {
        let lib = fs::read_to_string(root().join(layer.dir).join("src/lib.rs"))
            .expect("a pure crate has src/lib.rs");
        assert!(lib.contains("#![no_std]"), "{} is not no_std", layer.name);
        for import in dependencies(&manifest(layer.dir), "dependencies") {
            if BANNED_DEPENDENCIES.contains(&import.as_str()) {
                wrong.push(format!("{} depends on {import}", layer.name));
            }
        }
        let waits = if layer.name == STEPS { &[] } else { WAITS };
        let code = root().join(layer.dir).join("src");
        for path in sources_of(layer).into_iter().filter(|p| p.starts_with(&code)) {
            let text = fs::read_to_string(&path).unwrap_or_default();
            for (n, line) in code_lines(&text) {
                for word in BANNED.iter().chain(waits).filter(|w| names(line, w)) {
                    wrong.push(format!("{}:{n}: {word}", path.display()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "pure crates decide, they do not do: {wrong:#?}");
}

#[test]
fn only_the_clock_modules_ask_the_system_for_the_time() {
    const ASKS: &[&str] = &["Instant::now", "SystemTime::now", "clock_gettime"];
    const MAY: &[&str] = &[
        "src/os/src/clock.rs",
        "src/server/src/sys.rs",
        "net/client/src/system/clock.rs",
        "net/client/src/system/clock/linux.rs",
        "net/client/src/system/clock/portable/sys.rs",
    ];
    let mut wrong = Vec::new();
    let outside_src = [".", "types", "net/client"];
    for layer in LAYERS.iter().filter(|l| l.dir.starts_with("src/") || outside_src.contains(&l.dir)) {
        for path in sources_of(layer) {
            let name = path.strip_prefix(root()).unwrap_or(&path).to_string_lossy().into_owned();
            if MAY.contains(&name.as_str()) || name.starts_with("tests/") || name.contains("/tests/") {
                continue;
            }
            let text = fs::read_to_string(&path).unwrap_or_default();
            for (n, line) in code_lines(&text) {
                if ASKS.iter().any(|w| line.contains(w)) {
                    wrong.push(format!("{name}:{n}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "ask clock.rs: {wrong:#?}");
}

#[test]
fn unsafe_code_lives_in_the_named_modules_only() {
    let mut wrong = Vec::new();
    for layer in LAYERS {
        for path in sources_of(layer) {
            let text = fs::read_to_string(&path).unwrap_or_default();
            let name = path.strip_prefix(root()).unwrap_or(&path).to_string_lossy().into_owned();
            let allows = text.contains(concat!("allow(", "unsafe_code)"))
                || text.contains(concat!("expect(", "unsafe_code"));
            let may = ["/sys.rs", "/seccomp.rs"];
            if allows && !may.iter().any(|m| name.ends_with(m)) && name != "tests/tidy.rs" {
                wrong.push(name);
            }
        }
    }
    assert!(wrong.is_empty(), "unsafe belongs in the modules of system calls: {wrong:?}");
}

#[test]
fn files_stay_small_and_hold_no_leftovers() {
    const LEFTOVERS: &[&str] = &[
        concat!("TO", "DO"),
        concat!("FIX", "ME"),
        concat!("XX", "X"),
        concat!("for", " now"),
        concat!("DES", "IGN"),
    ];
    let mut wrong = Vec::new();
    for layer in LAYERS {
        for path in sources_of(layer) {
            let text = fs::read_to_string(&path).unwrap_or_default();
            let lines = text.lines().count();
            if lines > FILE_LINES_MAX {
                wrong.push(format!("{}: {lines} lines", path.display()));
            }
            for word in LEFTOVERS.iter().filter(|w| text.contains(**w)) {
                wrong.push(format!("{}: {word}", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

/// A hint inside a string cannot be told from a user's text.
#[test]
fn only_the_diagnostic_module_writes_the_label_of_a_hint() {
    let is_product = |dir: &str| dir != "." && dir != "bench" && !dir.starts_with("tests/");
    let mut wrong = Vec::new();
    for path in LAYERS.iter().filter(|layer| is_product(layer.dir)).flat_map(sources_of) {
        let name = path.strip_prefix(root()).expect("a file of the repository").with_extension("");
        if name != Path::new("types/src/base/diagnostic") && !name.iter().any(|part| part == "tests") {
            let text = fs::read_to_string(&path).expect("a source file");
            wrong.extend(lines_with_hint(&text).into_iter().map(|n| format!("{}:{n}", path.display())));
        }
    }
    assert!(wrong.is_empty(), "add these hints with `Explain::hint`: {wrong:#?}");

    for (code, lines) in [
        ("f(\"use http://a; hint: b\")", &[1][..]),
        ("f('\"', \"a \\\" \\\n hint: \\\n b\")", &[2]),
        ("f(r#\"a \"\nhint: b\"#)", &[2]),
        ("fn f(hint: &'static str) { g(\"a\", A { hint: \"b\" }) } // \"hint: c", &[]),
    ] {
        assert_eq!(lines_with_hint(code), lines, "{code}");
    }
}

/// The lines on which a string contains the label of a hint, outside an inline test module.
fn lines_with_hint(text: &str) -> Vec<usize> {
    let outside_tests: BTreeSet<usize> = code_lines(text).map(|(n, _)| n).collect();
    let (mut found, mut closing) = (Vec::new(), None);
    for (n, mut rest) in (1..).zip(text.lines()).filter(|(n, _)| outside_tests.contains(n)) {
        while let Some(first) = rest.chars().next() {
            let at = |start| rest.starts_with(start);
            let length;
            (closing, length) = match closing {
                None if at("//") => break,
                None if at("'\"'") || at("\\\"'") => (None, 3),
                None if at("r#\"") => (Some("\"#"), 3),
                None if at("\"") => (Some("\""), 1),
                Some("\"") if at("\\\"") || at("\\\\") => (closing, 2),
                Some(end) if at(end) => (None, end.len()),
                Some(_) if at("hint:") => {
                    found.push(n);
                    (closing, 1)
                }
                _ => (closing, first.len_utf8()),
            };
            rest = &rest[length..];
        }
    }
    found
}

#[test]
fn every_crate_keeps_the_lints_of_the_workspace() {
    for layer in LAYERS {
        let lints =
            manifest(layer.dir).get("lints").and_then(|l| l.get("workspace")).and_then(toml::Value::as_bool);
        assert_eq!(lints, Some(true), "{} does not take the lints of the workspace", layer.name);
    }
}

#[test]
fn every_test_that_a_report_names_is_there() {
    let named = tests_named("tests/REPORTS.md", "| U");
    assert!(named >= 20, "only {named} tests are named");
    rules_and_mutants_are_there(&fs::read_to_string(root().join("tests/REPORTS.md")).expect("the table"));
}

#[test]
fn every_fault_of_the_catalogue_is_held_or_left_out_with_a_reason() {
    const TABLE: &str = "tests/FAULTS.md";
    let named = tests_named(TABLE, "| B") + tests_named(TABLE, "| C");
    assert!(named >= 120, "only {named} tests are named");
    let text = fs::read_to_string(root().join(TABLE)).expect("the table");
    let (held, left_out) = text.split_once("## Left out").expect("two tables");
    let cells = |row: &str| row.split('|').map(|cell| cell.trim().to_owned()).collect::<Vec<_>>();
    let rows = |table: &str| table.lines().filter(|l| l.starts_with("| ")).map(cells).collect::<Vec<_>>();
    let (held, left_out) = (rows(held), rows(left_out));
    assert!(held.iter().all(|row| row.len() == 5 && !row[3].is_empty()), "a row is held by a test");
    assert!(
        left_out.iter().all(|row| row.len() == 6 && !row[3].is_empty()),
        "a row is left out for a reason"
    );
    let mut numbers: Vec<String> = held.iter().chain(&left_out).map(|row| row[1].clone()).collect();
    numbers.retain(|number| number != "Row");
    let mut all: Vec<String> =
        (1..=50).map(|n| format!("B{n}")).chain((1..=30).map(|n| format!("C{n}"))).collect();
    numbers.sort();
    all.sort();
    assert_eq!(numbers, all, "each row once, in one of the tables");
    rules_and_mutants_are_there(&text);
}

/// Every "rule X" must be one of the simulator's, every "mutant X" a mutant. The simulator's tests see that each is killed.
fn rules_and_mutants_are_there(text: &str) {
    let simulation = fs::read_to_string(root().join("tests/SIMULATION.md")).expect("the page");
    let (_, rules) = simulation.split_once("## The rules").expect("the rules");
    let (rules, _) = rules.split_once("\n## ").expect("what follows them");
    let rules: BTreeSet<&str> = rules
        .lines()
        .filter_map(|line| line.strip_prefix("| ")?.split(" |").next())
        .flat_map(|cell| cell.split(", "))
        .collect();
    let words: Vec<&str> = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').collect();
    let is_number = |word: &str| {
        let (letter, digits) = word.split_at(word.len().min(1));
        letter.chars().all(|c| c.is_ascii_uppercase()) && digits.parse::<u32>().is_ok()
    };
    for pair in words.windows(2).filter(|pair| is_number(pair[1])) {
        match pair[0] {
            "rule" => assert!(rules.contains(pair[1]), "there is no rule {}", pair[1]),
            "mutant" => assert!(Mutant::parse(pair[1]).is_some(), "there is no mutant {}", pair[1]),
            _ => {}
        }
    }
}

/// Where a crate has one test binary, cargo no longer finds the files beside its `main.rs` by itself.
#[test]
fn every_file_of_a_test_binary_is_compiled() {
    for dir in LAYERS.iter().map(|layer| root().join(layer.dir)) {
        let Ok(main) = fs::read_to_string(dir.join("tests/main.rs")) else { continue };
        let manifest = fs::read_to_string(dir.join("Cargo.toml")).expect("a manifest");
        for entry in fs::read_dir(dir.join("tests")).expect("a folder").flatten() {
            let file = entry.file_name().to_string_lossy().into_owned();
            let Some(name) = file.strip_suffix(".rs").filter(|name| *name != "main") else { continue };
            let is_target = manifest.contains(&format!("[[test]]\nname = \"{name}\""));
            assert!(is_target || main.contains(&format!("mod {name};")), "{}", entry.path().display());
        }
    }
}

/// The OpenAPI document calls a field required unless the field is an `Option` or has a default.
#[test]
fn a_field_that_responses_can_omit_is_optional_in_the_schema() {
    for (name, text) in modules_of("net/proxy") {
        for item in text.split("#[derive(").skip(1) {
            let (derived, fields) = item.split_once(")]").expect("the end of the attribute");
            for line in fields.lines().filter(|line| line.contains("skip_serializing_if")) {
                let is_optional = line.contains("Option::is_none") || names(line, "default");
                assert!(is_optional || !names(derived, "JsonSchema"), "{name}: add `default` to {line}");
            }
        }
    }
}

/// How many tests the last column of a table names; each must be there.
fn tests_named(table: &str, rows: &str) -> usize {
    let text = fs::read_to_string(root().join(table)).expect("the table");
    let mut named = 0;
    for row in text.lines().filter(|line| line.starts_with(rows)) {
        let held_by = row.trim_end_matches([' ', '|']).rsplit('|').next().expect("a last column");
        let mut file = String::new();
        // Between back ticks stands a file, or a test in the file before it.
        for word in held_by.split('`').skip(1).step_by(2) {
            if word.ends_with(".rs") {
                file = fs::read_to_string(root().join(word)).unwrap_or_else(|e| panic!("{word}: {e}"));
                continue;
            }
            assert!(file.contains(&format!("fn {word}()")), "{word} is not there: {row}");
            named += 1;
        }
    }
    named
}
