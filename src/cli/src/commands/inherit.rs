//! Gives a new node the settings of its cluster, and tells the operator what is left to do.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use clap::Args;
use palisade_datadir::config::FILE;
use palisade_datadir::config::inherit::{Adopted, INHERITED_FILE, Inherited};
use palisade_types::Explain;

use crate::dev::layout::format_failure;
use crate::exit::{self, Failure};
use crate::output::remark;

#[derive(Args, Debug)]
pub(crate) struct SettingsArg {
    /// Take the settings from this palisade.toml or data directory, instead of from the cluster or the backup.
    ///
    /// The settings are written to inherited.toml, except for host-specific ones. Key files are not copied.
    #[arg(long, value_name = "PATH")]
    settings: Option<PathBuf>,
}

/// Settings, and where they come from.
pub(crate) struct Source {
    name: String,
    settings: Option<Inherited>,
}

impl SettingsArg {
    /// Call it before anything is changed.
    pub(crate) fn read(&self) -> Result<Option<Source>, Failure> {
        let Some(path) = &self.settings else { return Ok(None) };
        let settings =
            Inherited::read(path).map_err(|e| Failure::new(exit::CONFIG, e.context("--settings")))?;
        Ok(Some(Source { name: path.display().to_string(), settings: Some(settings) }))
    }
}

impl Source {
    /// What a node or a backup has handed on. Backups of earlier releases hand on nothing.
    pub(crate) fn of(name: &str, text: Option<&str>) -> Source {
        let parsed = text.map(|text| Inherited::parse(Path::new(name), text));
        let settings = parsed.and_then(|parsed| parsed.inspect_err(|e| remark(e.context("warning"))).ok());
        Source { name: name.to_owned(), settings }
    }

    /// Writes the settings into a new directory. It reports on stderr, because scripts read stdout.
    pub(crate) fn hand_to(self, dir: &Path) -> Result<(), Failure> {
        let Source { name, settings } = self;
        let Some(settings) = settings else {
            remark(
                format!(
                    "warning: {name} provided no settings, so this node uses the defaults (no signed \
                     fences, HTTP API or TLS)"
                )
                .hint(format!(
                    "copy the cluster's settings into {}, and copy the files that they refer to",
                    dir.join(FILE).display()
                )),
            );
            return Ok(());
        };
        let Adopted { taken, left, missing } = settings.adopt(dir).map_err(|e| format_failure(&e))?;
        if taken.is_empty() {
            remark(format!("no settings were copied from {name}").hint(
                "if the other nodes are configured with environment variables, set the same \
                 variables for this node",
            ));
        } else {
            let file = dir.join(INHERITED_FILE);
            remark(format!("copied these settings from {name} to {}: {}", file.display(), taken.join(", ")));
        }
        if !left.is_empty() {
            remark(
                format!("these settings were not copied: {}", left.join(", "))
                    .hint(format!("set them in {FILE} if this host needs them")),
            );
        }
        if !missing.is_empty() {
            let mut text = "the node needs these files before it can start:".to_owned();
            for (key, file) in missing {
                // Writing to a String cannot fail.
                let _ = write!(text, "\n  {} (`{key}`): {}", file.display(), how_to_get(key));
            }
            remark(&text);
        }
        Ok(())
    }
}

fn how_to_get(key: &str) -> &'static str {
    match key {
        "tls_certificate" => {
            "a certificate for this node's ID and address, which `palisade certs node` can issue"
        }
        "tls_key" => "the private key of that certificate, with mode 0600",
        "fence_signing_key" => "a copy of the file that the other nodes use, with mode 0600",
        _ => "a copy of the file that the other nodes use",
    }
}
