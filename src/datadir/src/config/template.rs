//! The configuration of a new directory.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;

use palisade_types::{CompactSort, NodeId};

use super::FILE;
use super::keys::{Key, Section, spelled};
use super::settings::{KEYS, Settings, key_names};
use super::sources::FORMED_FILE;
use crate::directory::{DirectoryError, failed, write_new};

const HEAD: &str = "\
# Configuration of one Palisade node. Unknown keys are an error.
# A commented-out key shows its default. After `member add` or `restore`,
# inherited.toml may set keys that are not set here.
";

/// The file `format` writes: what must be there, and every default as a comment.
pub fn template(listen: SocketAddr, insecure: bool, peers: &BTreeMap<NodeId, String>) -> String {
    let peers: String = peers.iter().map(|(id, address)| format!("{id} = \"{address}\"\n")).collect();
    let mut keys: Vec<&Key> = KEYS.iter().collect();
    keys.compact_sort_by_key(|key| position(key));
    let mut text = HEAD.to_owned();
    for key in keys {
        text.extend(key.comment.iter().flat_map(|line| [*line, "\n"]));
        text += &match key.name {
            "listen" => format!("listen = \"{listen}\"\n"),
            "insecure" => format!("insecure = {insecure}\n"),
            "peers" => format!("[peers]\n{peers}"),
            name => format!("# {name} = {}\n", spelled(&key.default).unwrap_or_default()),
        };
    }
    text
}

/// The template follows the order of the declarations, but moves some keys to just after another key.
fn position(key: &Key) -> usize {
    let after = match (key.name, key.section) {
        ("insecure", _) => "listen",
        (_, Section::Tls) => "http_tokens_max",
        ("lease_reads", _) => "election_max_ms",
        // TOML treats all lines after `[peers]` as part of that table.
        ("peers", _) => return usize::MAX,
        (name, _) => name,
    };
    key_names().take_while(|name| *name != after).count()
}

/// Gives a new directory these settings. A file that is there stays the operator's, and the settings go beside it, unless
/// it is what an earlier format has left.
pub(crate) fn write(dir: &Path, settings: &str, was_begun: bool) -> Result<(), DirectoryError> {
    let (file, formed) = (dir.join(FILE), dir.join(FORMED_FILE));
    match std::fs::symlink_metadata(&file) {
        Err(_) => write_new(dir, FILE, settings.as_bytes())?,
        // A file that is mounted there cannot be replaced.
        Ok(there)
            if was_begun
                && there.is_file()
                && is_untouched(&file)
                && write_new(dir, FILE, settings.as_bytes()).is_ok() => {}
        Ok(_) => {
            let head = format!("# The settings that this node was formatted with. {FILE} overrides them.\n");
            let lines = settings.lines().filter(|line| !line.starts_with('#') && !line.is_empty());
            return write_new(dir, FORMED_FILE, lines.fold(head, |text, line| text + line + "\n").as_bytes());
        }
    }
    if formed.exists() { std::fs::remove_file(&formed).map_err(failed(&formed, "unlink")) } else { Ok(()) }
}

fn is_untouched(file: &Path) -> bool {
    let again = |text: &str| {
        let raw: Settings = toml::from_str(text).ok()?;
        let peers = raw.peers.into_iter().map(|(node, address)| Some((NodeId(node.parse().ok()?), address)));
        Some(template(raw.listen.parse().ok()?, raw.insecure, &peers.collect::<Option<_>>()?))
    };
    std::fs::read_to_string(file).is_ok_and(|text| again(&text).is_some_and(|again| again == text))
}
