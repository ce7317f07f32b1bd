//! Where the value of each key comes from: a variable, or else `palisade.toml`, or else what the node was formatted with,
//! or else what it has inherited.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use toml::de::DeTable;
use toml::{Table, Value};

use super::inherit::INHERITED_FILE;
use super::keys::{KEYS, Kind, number, variable_of};
use super::{ConfigError, FILE, Raw, cores, http, security};
use crate::{directory, format};

/// Has what a format would have written into [`FILE`], if that was there already.
pub(crate) const FORMED_FILE: &str = "formed.toml";

/// Looks up a variable.
pub(super) type Variables<'a> = &'a dyn Fn(&str) -> Option<String>;

#[derive(Clone)]
pub(super) struct Sources {
    pub(super) table: Table,
    /// The file or variable of each key that has a value.
    origins: BTreeMap<String, PathBuf>,
    /// Where a missing key belongs.
    pub(super) file: PathBuf,
}

impl Sources {
    pub(super) fn new(file: &Path) -> Sources {
        Sources { table: Table::new(), origins: BTreeMap::new(), file: file.to_owned() }
    }

    pub(super) fn of_directory(dir: &Path) -> Result<Sources, ConfigError> {
        let inherited = Sources::new(&dir.join(FILE)).and_file(&dir.join(INHERITED_FILE), false)?;
        let formed = inherited.and_file(&dir.join(FORMED_FILE), false)?;
        let is_needed = !formed.table.contains_key("peers");
        formed.and_file(&dir.join(FILE), is_needed)
    }

    pub(super) fn and_file(self, file: &Path, is_needed: bool) -> Result<Sources, ConfigError> {
        match std::fs::read_to_string(file) {
            Ok(text) => self.and_text(file, &text),
            Err(error) if error.kind() == ErrorKind::NotFound && !is_needed => Ok(self),
            Err(error) => Err(ConfigError::Read { file: self.file.clone(), error }),
        }
    }

    pub(super) fn and_text(mut self, file: &Path, text: &str) -> Result<Sources, ConfigError> {
        let syntax = |e: toml::de::Error| ConfigError::Syntax {
            file: file.to_owned(),
            message: e.to_string().trim_end().to_owned(),
        };
        let text = &with_numbers(file, text, DeTable::parse(text).map_err(syntax)?.get_ref())?;
        let table: Table = toml::from_str(text).map_err(syntax)?;
        if let Some(key) = table.keys().find(|key| !KEYS.iter().any(|(known, _)| known == key)) {
            return Err(ConfigError::UnknownKey { file: file.to_owned(), key: key.clone() });
        }
        let peers = table.get("peers").and_then(Value::as_table);
        if let Some((key, _)) =
            KEYS.iter().find(|(key, _)| peers.is_some_and(|peers| peers.contains_key(*key)))
        {
            let why =
                "is inside the `[peers]` table, which can contain only nodes; hint: move the key above the \
                 `[peers]` line"
                    .to_owned();
            return Err(ConfigError::Value { file: file.to_owned(), key, why });
        }
        // From the text again, so that a wrong type is reported with its line.
        toml::from_str::<Raw>(text).map_err(syntax)?;
        toml::from_str::<security::Raw>(text).map_err(syntax)?;
        toml::from_str::<cores::Raw>(text).map_err(syntax)?;
        toml::from_str::<http::Raw>(text).map_err(syntax)?;
        table.into_iter().for_each(|(key, value)| self.set(key, value, file));
        Ok(self)
    }

    pub(super) fn and_variables(mut self, variables: Variables<'_>) -> Result<Sources, ConfigError> {
        let default = (!self.table.contains_key("cores"))
            .then(|| ("cores", Kind::Cpus, cores::DEFAULT_VARIABLE.to_owned()));
        for (key, kind, name) in
            default.into_iter().chain(KEYS.map(|(key, kind)| (key, kind, variable_of(key))))
        {
            let Some(text) = variables(&name) else { continue };
            let value = kind.read(key, &text).map_err(|why| invalid(name.as_ref(), key, &text, &why))?;
            self.set(key.to_owned(), value, name.as_ref());
        }
        Ok(self)
    }

    /// The same for a formatted directory, whose node listens at its own address unless a source says otherwise.
    pub(super) fn and_variables_of(
        self,
        dir: &Path,
        variables: Variables<'_>,
    ) -> Result<Sources, ConfigError> {
        let identity = directory::peek_identity(dir).ok();
        let own = |sources: &Sources| {
            let address = sources.table.get("peers")?.get(identity.as_ref()?.node.to_string())?;
            address.as_str().map(str::to_owned)
        };
        let listen = self.table.get("listen").and_then(Value::as_str);
        let follows = listen.is_none() || listen == own(&self).as_deref();
        // The founders say which cluster this is. That they were never changed does not undo a move.
        let has_peers = self.table.contains_key("peers");
        let is_news = |name: &str, text: &str| {
            name != variable_of("peers") || !has_peers || !format::are_founders(dir, text)
        };
        let mut all = self.and_variables(&|name| variables(name).filter(|text| is_news(name, text)))?;
        let insecure = all.table.get("insecure").and_then(Value::as_bool) == Some(true);
        if let Some(listen) = own(&all).and_then(|own| format::listen_at(&own, insecure).ok())
            && follows
            && variables(&variable_of("listen")).is_none()
            && (!all.table.contains_key("listen") || !listen.ip().is_unspecified())
        {
            all.table.insert("listen".to_owned(), listen.to_string().into());
        }
        Ok(all)
    }

    /// The first source says who the peers are. Later ones only move them: all nodes may share those, while a
    /// replacement has a number that they lack.
    fn set(&mut self, key: String, value: Value, origin: &Path) {
        self.origins.insert(key.clone(), origin.to_owned());
        match (self.table.get_mut(&key), value) {
            (Some(Value::Table(peers)), Value::Table(mut moved)) => {
                for (node, address) in peers.iter_mut() {
                    moved.remove(node).into_iter().for_each(|moved| *address = moved);
                }
            }
            (_, value) => drop(self.table.insert(key, value)),
        }
    }

    /// The keys that one part of the configuration reads.
    pub(super) fn part<T: serde::de::DeserializeOwned>(&self) -> Result<T, ConfigError> {
        let syntax = |e: toml::de::Error| ConfigError::Syntax {
            file: self.file.clone(),
            message: e.to_string().replace('\n', " "),
        };
        self.table.clone().try_into().map_err(syntax)
    }

    /// Makes an error name the source of its key.
    pub(super) fn blame(&self, error: ConfigError) -> ConfigError {
        let origin = |key: &str, file| self.origins.get(key).cloned().unwrap_or(file);
        match error {
            ConfigError::Value { file, key, why } => ConfigError::Value { file: origin(key, file), key, why },
            ConfigError::Exposed { file, listen } => {
                ConfigError::Exposed { file: origin("listen", file), listen }
            }
            other => other,
        }
    }
}

/// Replaces each string that stands for a number, such as `"2s"`, with that number. Nodes pass their settings on, and
/// earlier releases read only numbers.
fn with_numbers(file: &Path, text: &str, table: &DeTable<'_>) -> Result<String, ConfigError> {
    let mut numbers = Vec::new();
    for (key, kind) in KEYS {
        if let (Kind::Number, Some(value)) = (kind, table.get(key))
            && let Some(typed) = value.get_ref().as_str()
        {
            numbers.push((value.span(), number(key, typed).map_err(|why| invalid(file, key, typed, &why))?));
        }
    }
    numbers.sort_by_key(|(span, _)| span.start);
    let mut text = text.to_owned();
    numbers.into_iter().rev().for_each(|(span, number)| text.replace_range(span, &number.to_string()));
    Ok(text)
}

fn invalid(origin: &Path, key: &'static str, text: &str, why: &str) -> ConfigError {
    ConfigError::Value { file: origin.to_owned(), key, why: format!("has the invalid value {text:?}: {why}") }
}
