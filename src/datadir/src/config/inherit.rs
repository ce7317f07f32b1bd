//! The settings that a new node takes over from another node, or from a backup.
//!
//! They go into a file of their own, which `palisade.toml` overrides. Scripts add their lines to `palisade.toml` after
//! `member add` or `restore`, and TOML refuses a key that is there twice.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use toml::{Table, Value};

use super::keys::{Allowed, Scope, Section, environment, spelled};
use super::settings::{KEYS, declared, key_names};
use super::sources::Sources;
use super::{ConfigError, FILE, NodeConfig};
use crate::directory::{remove, write_new};
use crate::format::FormatError;

/// The name of the file.
pub const INHERITED_FILE: &str = "inherited.toml";

const SIGNING_KEY: &str = "fence_signing_key";

/// The settings of another node.
#[derive(Clone, Debug)]
pub struct Inherited(Table);

/// What a node has taken over.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Adopted {
    /// The keys in its [`INHERITED_FILE`].
    pub taken: Vec<String>,
    /// Keys that the other node has set, and this one has not.
    pub left: Vec<String>,
    /// The files that it still needs, each with its key.
    pub missing: Vec<(&'static str, PathBuf)>,
}

impl Inherited {
    /// Reads a node's directory, or one file. Variables do not count, because they are this process's and not that node's.
    ///
    /// # Errors
    /// When it cannot be read, or is not a configuration.
    pub fn read(path: &Path) -> Result<Inherited, ConfigError> {
        let sources = match path.is_dir() {
            true => Sources::of_directory(path)?,
            false => Sources::new(path).and_file(path, true)?,
        };
        Ok(Inherited(sources.table))
    }

    /// Reads what [`Inherited::text`] gave. Keys of later builds are dropped. `origin` is for the messages.
    ///
    /// # Errors
    /// When it is not a configuration.
    pub fn parse(origin: &Path, text: &str) -> Result<Inherited, ConfigError> {
        let syntax = |e: toml::de::Error| ConfigError::Syntax {
            file: origin.to_owned(),
            message: e.to_string().into(),
        };
        let table: Table = toml::from_str(text).map_err(syntax)?;
        Ok(Inherited(Sources::new(origin).and_text(origin, &text_of(&table))?.table))
    }

    /// Whether this key is set.
    pub fn has(&self, key: &str) -> bool {
        self.0.contains_key(key)
    }

    /// As TOML, without the peers.
    pub fn text(&self) -> String {
        text_of(&self.0)
    }

    /// Gives the node in `dir` the settings for which it has neither a line nor a variable. It does not start until the
    /// files that they name are there.
    ///
    /// # Errors
    /// When the directory cannot be written.
    pub fn adopt(self, dir: &Path) -> Result<Adopted, FormatError> {
        self.adopt_only(dir, |_, _| true)
    }

    /// The same for a node that is starting already, with nobody to bring it files. It takes nothing that could stop it.
    ///
    /// # Errors
    /// As [`Inherited::adopt`].
    pub fn adopt_unattended(self, dir: &Path) -> Result<Adopted, FormatError> {
        let is_safe = |key: &str, value: &Value| match key {
            SIGNING_KEY => value.as_str().is_some_and(|path| dir.join(path).is_file()),
            // The node has set up TLS and tokens before it has asked the cluster.
            _ => declared(key).is_some_and(|key| key.section != Section::Tls),
        };
        let adopted = self.clone().adopt_only(dir, is_safe)?;
        if NodeConfig::read(dir).is_ok() { Ok(adopted) } else { self.adopt_only(dir, |_, _| false) }
    }

    fn adopt_only(self, dir: &Path, wants: impl Fn(&str, &Value) -> bool) -> Result<Adopted, FormatError> {
        if dir.join(INHERITED_FILE).exists() {
            remove(dir, INHERITED_FILE)?;
        }
        // The start of the node says what is wrong with its own file or variables.
        let own = Sources::of_directory(dir)
            .and_then(|files| files.clone().and_variables(&environment).or(Ok(files)));
        let own = own.map(|sources| sources.table).unwrap_or_default();
        let listen = |table: &Table| table.get("listen")?.as_str()?.trim().parse::<SocketAddr>().ok();
        let move_between = listen(&self.0).zip(listen(&own));
        let (mut taken, mut adopted) = (Table::new(), Adopted::default());
        for (key, value) in self.0 {
            let scope = declared(&key).map(|key| key.scope);
            if scope == Some(Scope::Command) || own.contains_key(&key) {
                continue;
            }
            if scope == Some(Scope::Host) || !wants(&key, &value) {
                adopted.left.push(key);
                continue;
            }
            let http = value.as_str().filter(|_| key == "http").zip(move_between);
            let moved = http.map(|(addresses, (from, to))| Value::from(moved(addresses, from, to)));
            adopted.taken.push(key.clone());
            taken.insert(key, moved.unwrap_or(value));
        }
        if !taken.is_empty() {
            let head =
                format!("# Settings that this node inherited when it was created. {FILE} overrides them.\n");
            write_new(dir, INHERITED_FILE, (head + &text_of(&taken)).as_bytes())?;
        }
        taken.extend(own);
        adopted.missing = missing_files(dir, &taken);
        Ok(adopted)
    }
}

/// The known keys but the peers, as TOML.
pub(super) fn text_of(table: &Table) -> String {
    let keys = key_names().filter(|key| *key != "peers");
    keys.filter_map(|key| Some(format!("{key} = {}\n", spelled(table.get(key)?)?))).collect()
}

fn missing_files(dir: &Path, settings: &Table) -> Vec<(&'static str, PathBuf)> {
    let text = |key: &str| settings.get(key)?.as_str().filter(|text| !text.is_empty());
    let has_tls = text("tls").is_some_and(|mode| mode != "off");
    let files = KEYS.iter().filter(|key| matches!(key.allowed, Allowed::File(_))).map(|key| key.name);
    let used = files.filter(|key| has_tls || !key.starts_with("tls"));
    used.filter_map(|key| Some((key, dir.join(text(key)?)))).filter(|(_, file)| !file.exists()).collect()
}

/// The addresses of the HTTP API for a node that listens at `to`, from those of a node that listens at `from`.
fn moved(addresses: &str, from: SocketAddr, to: SocketAddr) -> String {
    let one = |text: &str| {
        let mut address: SocketAddr = text.parse().ok()?;
        // Nodes on one machine differ by their ports.
        if from.ip() == to.ip() && to.ip().is_loopback() {
            let port = i32::from(address.port()) + i32::from(to.port()) - i32::from(from.port());
            address.set_port(port.try_into().ok()?);
        } else if address.ip() == from.ip() && !from.ip().is_unspecified() {
            address.set_ip(to.ip());
        }
        Some(address.to_string())
    };
    let each = addresses.split(',').map(str::trim).map(|text| one(text).unwrap_or_else(|| text.to_owned()));
    each.collect::<Vec<_>>().join(",")
}

#[cfg(test)]
mod tests {
    use palisade_types::{Name, NodeId};

    use super::*;
    use crate::format::{FormatSpec, format};

    const OTHER: &str = r#"
        listen = "127.0.0.1:7401"
        insecure = true
        http = "127.0.0.1:7701"
        cores = [1]
        lease_reads = true
        tokens = "tokens"
        fence_signing_key = "fence.pem"
        of_a_later_build = 1
    "#;

    fn node(own: &str) -> (tempfile::TempDir, Inherited) {
        let (dir, peers) = (tempfile::tempdir().unwrap(), [(NodeId(1), "127.0.0.1:7404".to_owned())]);
        std::fs::write(dir.path().join(FILE), own).unwrap();
        format(dir.path(), &FormatSpec::new(Name::new("test").unwrap(), NodeId(1), peers.into())).unwrap();
        (dir, Inherited::parse(Path::new("other"), OTHER).unwrap())
    }

    #[test]
    fn a_node_takes_what_it_has_not_set_and_its_own_file_wins_later_too() {
        let (dir, other) = node("lease_reads = false");
        let Adopted { taken, left, missing } = other.adopt(dir.path()).unwrap();
        assert_eq!(
            (taken.join(" "), left.join(" ")),
            ("fence_signing_key http tokens".into(), "cores".into())
        );
        assert_eq!(
            missing,
            [("tokens", dir.path().join("tokens")), (SIGNING_KEY, dir.path().join("fence.pem"))]
        );
        let config = NodeConfig::read(dir.path()).unwrap();
        assert!(config.portable.contains("http = \"127.0.0.1:7704\"\n"), "{}", config.portable);
        assert!(config.base.fence_signing_key.is_some() && !config.base.lease_reads && !config.base.insecure);
        std::fs::write(dir.path().join(FILE), "fence_signing_key = \"\"").unwrap();
        assert_eq!(NodeConfig::read(dir.path()).unwrap().base.fence_signing_key, None);
    }

    #[test]
    fn an_unattended_node_takes_nothing_that_would_stop_it() {
        let (dir, mut other) = node("");
        let adopted = other.clone().adopt_unattended(dir.path()).unwrap();
        assert_eq!((adopted.taken.join(" "), adopted.missing), ("http lease_reads".into(), vec![]));
        other.0.insert("http".to_owned(), "0.0.0.0:7701".into());
        assert!(other.adopt_unattended(dir.path()).unwrap().taken.is_empty(), "it needs `insecure`");
        assert!(NodeConfig::read(dir.path()).is_ok());
    }

    #[test]
    fn any_text_in_a_value_comes_back_and_sets_no_other_key() {
        let names = vec!["cn:a \"b\" \\ \u{fc}", "\"]\ninsecure = true\n#\u{7f}"];
        let settings = Inherited(Table::from_iter([("admins".to_owned(), names.into())]));
        assert_eq!(Inherited::parse(Path::new("other"), &settings.text()).unwrap().0, settings.0);
    }

    #[test]
    fn the_http_api_follows_the_address_of_its_node() {
        let (from, to) = ("10.0.0.1:7400".parse().unwrap(), "10.0.0.4:7402".parse().unwrap());
        assert_eq!(
            moved("10.0.0.1:7700, 127.0.0.1:7700,[::]:80,unix:/run/p", from, to),
            "10.0.0.4:7700,127.0.0.1:7700,[::]:80,unix:/run/p"
        );
    }
}
