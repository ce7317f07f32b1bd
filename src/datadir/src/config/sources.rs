//! Where the value of each key comes from: a variable, or else `palisade.toml`, or else what the node was formatted with,
//! or else what it has inherited.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use palisade_tls::decode_text;
use palisade_types::{Diagnostic, Explain};
use serde::Deserialize;
use toml::de::{DeTable, Deserializer};
use toml::{Table, Value};

use super::inherit::INHERITED_FILE;
use super::keys::{Key, Refusal, variable_of};
use super::settings::{KEYS, Settings, declared, key_names};
use super::{ConfigError, FILE, cores};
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
        match std::fs::read(file).map(|bytes| decode_text(&bytes)) {
            Ok(Ok(text)) => self.and_text(file, &text),
            Ok(Err(why)) => Err(ConfigError::Syntax { file: file.to_owned(), message: why.explain() }),
            Err(error) if error.kind() == ErrorKind::NotFound && !is_needed => Ok(self),
            Err(error) => Err(ConfigError::Read {
                file: self.file.clone(),
                error: crate::directory::explained(error, &self.file),
            }),
        }
    }

    pub(super) fn and_text(mut self, file: &Path, text: &str) -> Result<Sources, ConfigError> {
        let syntax = |e: toml::de::Error| ConfigError::Syntax {
            file: file.to_owned(),
            message: e.to_string().trim_end().into(),
        };
        let table: Table = toml::from_str(text).map_err(syntax)?;
        if let Some(key) = table.keys().find(|key| declared(key).is_none()) {
            return Err(ConfigError::UnknownKey { file: file.to_owned(), key: key.clone() });
        }
        let peers = table.get("peers").and_then(Value::as_table);
        if let Some(key) = key_names().find(|key| peers.is_some_and(|peers| peers.contains_key(*key))) {
            let why = "is inside the `[peers]` table, which can contain only nodes"
                .hint("move the key above the `[peers]` line");
            return Err(ConfigError::Value { file: file.to_owned(), key, why });
        }
        check_types(text, &table).map_err(syntax)?;
        for (name, value) in table {
            // A file can spell a number as text with a unit, but `Settings` takes only the number.
            let value = match number_as_text(&name, &value) {
                Some((key, typed)) => key.read(typed).map_err(|why| invalid(file, key.name, typed, &why))?,
                None => value,
            };
            self.set(name, value, file);
        }
        Ok(self)
    }

    pub(super) fn and_variables(mut self, variables: Variables<'_>) -> Result<Sources, ConfigError> {
        let default = declared("cores").filter(|key| !self.table.contains_key(key.name));
        let default = default.map(|key| (key, cores::DEFAULT_VARIABLE.to_owned()));
        for (key, name) in default.into_iter().chain(KEYS.iter().map(|key| (key, variable_of(key.name)))) {
            let Some(text) = variables(&name) else { continue };
            let value = key.read(&text).map_err(|why| invalid(name.as_ref(), key.name, &text, &why))?;
            self.set(key.name.to_owned(), value, name.as_ref());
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

    /// The values of these sources, and the defaults of all other keys.
    pub(super) fn settings(&self) -> Result<Settings, ConfigError> {
        let syntax = |e: toml::de::Error| ConfigError::Syntax {
            file: self.file.clone(),
            message: e.to_string().replace('\n', " ").into(),
        };
        self.table.clone().try_into().map_err(syntax)
    }

    /// Checks the numbers that are set against their declared bounds.
    pub(super) fn check_bounds(&self) -> Result<(), Refusal> {
        let mut numbers = KEYS.iter().filter_map(|key| Some((key, self.table.get(key.name)?.as_integer()?)));
        numbers.try_for_each(|(key, number)| key.check(number))
    }

    /// The file or variable that sets a key, or else the file where the key belongs.
    pub(super) fn origin(&self, key: &str) -> PathBuf {
        self.origins.get(key).unwrap_or(&self.file).clone()
    }

    /// An error that names the source of its key.
    pub(super) fn blame(&self, (key, why): Refusal) -> ConfigError {
        ConfigError::Value { file: self.origin(key), key, why }
    }
}

/// Whether the files of a directory give a key the value that this text would give it in a variable.
pub fn files_have(dir: &Path, key: &str, text: &str) -> bool {
    let value = declared(key).and_then(|key| key.read(text).ok());
    value.is_some() && Sources::of_directory(dir).is_ok_and(|files| files.table.get(key) == value.as_ref())
}

/// Checks the types in the text of one file, so that an error can show its line.
fn check_types(text: &str, values: &Table) -> Result<(), toml::de::Error> {
    let mut table = DeTable::parse(text)?;
    let converted = values.iter().filter_map(|(name, value)| Some(number_as_text(name, value)?.0.name));
    // These two are checked only after all sources are merged, so a later source can override a wrong type.
    for key in converted.chain(["history_bytes", "history_days"]) {
        table.get_mut().remove(key);
    }
    Settings::deserialize(Deserializer::from(table)).map(drop).map_err(|mut error| {
        error.set_input(Some(text));
        error
    })
}

/// The key and the string, if a string such as `"2s"` stands for a number.
fn number_as_text<'a>(name: &str, value: &'a Value) -> Option<(&'static Key, &'a str)> {
    declared(name).filter(|key| key.default.is_integer()).zip(value.as_str())
}

fn invalid(origin: &Path, key: &'static str, text: &str, why: &Diagnostic) -> ConfigError {
    ConfigError::Value {
        file: origin.to_owned(),
        key,
        why: why.context(format!("has the invalid value {text:?}")),
    }
}
