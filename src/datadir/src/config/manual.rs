//! Checks the tables of keys in docs/reference/configuration.md against the declarations. `UPDATE=1` rewrites them.

use super::keys::{Allowed, Key, Scope, Section, spelled};
use super::settings::KEYS;

const PAGE: &str = "docs/reference/configuration.md";
const HEAD: &str = "| Key | Default | Allowed values | Description |\n|---|---|---|---|\n";

fn heading(section: Section) -> &'static str {
    match section {
        Section::Network => "Network",
        Section::Http => "HTTP API",
        Section::Tls => "TLS and tokens",
        Section::Log => "Log and snapshots",
        Section::Elections => "Elections",
        Section::Latency => "Latency and throughput",
        Section::Watches => "Watches",
        Section::History => "History",
        Section::Fences => "Fences and upgrades",
    }
}

fn default_cell(key: &Key) -> String {
    let value = || spelled(&key.default).unwrap();
    match key.default.as_integer().filter(|_| key.name.contains("_bytes")) {
        Some(bytes) if bytes % (1 << 30) == 0 => format!("`{bytes}` ({} GiB)", bytes >> 30),
        Some(bytes) if bytes % (1 << 20) == 0 => format!("`{bytes}` ({} MiB)", bytes >> 20),
        _ if ["listen", "peers"].contains(&key.name) => "required".to_owned(),
        _ => format!("`{}`", value()),
    }
}

fn allowed_cell(key: &Key) -> String {
    match key.allowed {
        Allowed::Flag => "`true`, `false`".to_owned(),
        Allowed::Range(least, most) | Allowed::Time(least, most) => format!("{least} to {most}"),
        Allowed::UpTo(most) => format!("0 to {most}"),
        Allowed::AtLeast(least) => format!("At least {least}"),
        Allowed::Size(words, _) => words[..1].to_uppercase() + &words[1..],
        Allowed::File(kind) => format!("The path of {kind}"),
        Allowed::Words(words) => words.to_owned(),
    }
}

fn row(key: &Key) -> String {
    let name = if key.default.is_table() { format!("[{}]", key.name) } else { key.name.to_owned() };
    let description = key.description.trim().trim_end_matches('.');
    let scope = if key.scope == Scope::Host { ". Not [inherited](#inherited-settings)" } else { "" };
    format!("| `{name}` | {} | {} | {description}{scope} |\n", default_cell(key), allowed_cell(key))
}

/// The page with each table of keys replaced by the keys of the section that the table is in.
fn with_tables(page: &str) -> String {
    let mut parts = page.split(HEAD);
    let mut updated = parts.next().unwrap().to_owned();
    for part in parts {
        let title = updated.lines().rfind(|line| line.starts_with('#')).unwrap();
        let title = title.trim_start_matches(['#', ' ']);
        let rows: String = KEYS.iter().filter(|key| heading(key.section) == title).map(row).collect();
        let rest: String = part.split_inclusive('\n').skip_while(|line| line.starts_with('|')).collect();
        updated += &format!("{HEAD}{rows}{rest}");
    }
    updated
}

#[test]
fn every_setting_has_its_row_in_the_manual() {
    let path = format!("{}/../../{PAGE}", env!("CARGO_MANIFEST_DIR"));
    let page = std::fs::read_to_string(&path).unwrap();
    let updated = with_tables(&page);
    for key in KEYS.iter() {
        assert!(updated.contains(&row(key)), "{PAGE} has no table under \"{}\"", heading(key.section));
    }
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(path, updated).unwrap();
        return;
    }
    let missing: Vec<&str> = updated.lines().filter(|row| !page.contains(row)).collect();
    assert!(page == updated, "{PAGE} is out of date: run this test with UPDATE=1. It lacks {missing:#?}");
}
