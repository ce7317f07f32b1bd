//! The certificates and settings of `palisade dev --tls`.

use std::path::{Path, PathBuf};

use palisade_tls::issue::{AUTHORITY_KEY_FILE, Authority, Subject, Validity};
use palisade_types::NodeId;

use super::layout::Layout;
use crate::commands::certs::{AUTHORITY_DAYS, CERTIFICATE_DAYS, node_settings};
use crate::exit::{self, Failure};

/// Ends each line of palisade.toml that is written here. The other lines are the user's.
const MARK: &str = " # set by `palisade dev --tls`\n";

/// Renews all certificates, and makes the nodes require them. Returns the directory of the client's.
pub(crate) fn turn_on(layout: &Layout) -> Result<PathBuf, Failure> {
    let [ca, client] = ["tls/ca", "tls/client"].map(|name| layout.dir.join(name));
    let authority = match ca.join(AUTHORITY_KEY_FILE).exists() {
        true => Authority::open(&ca)?,
        false => Authority::create(&ca, Validity::days(AUTHORITY_DAYS))?,
    };
    let validity = Validity::days(CERTIFICATE_DAYS);
    authority.issue(&Subject::client("dev")?, validity, &client)?;
    for node in 1..=layout.nodes {
        let own = format!("tls/node-{node}");
        authority.issue(
            &Subject::node(Some(NodeId(node)), &["127.0.0.1", "localhost"])?,
            validity,
            &layout.dir.join(&own),
        )?;
        configure(
            &layout.node_dir(node),
            &format!("{}\nadmins = [\"cn:dev\"]", node_settings(&Path::new("..").join(own))),
        )?;
    }
    Ok(client)
}

/// Removes the settings of an earlier start with TLS.
pub(crate) fn turn_off(layout: &Layout) -> Result<(), Failure> {
    (1..=layout.nodes).try_for_each(|node| configure(&layout.node_dir(node), ""))
}

fn configure(dir: &Path, settings: &str) -> Result<(), Failure> {
    let file = dir.join(palisade_datadir::config::FILE);
    // The node itself says what is wrong with a file that cannot be read.
    let Ok(old) = std::fs::read_to_string(&file) else { return Ok(()) };
    let kept = old.split_inclusive('\n').filter(|line| !line.ends_with(MARK));
    let new: String = settings.lines().flat_map(|line| [line, MARK]).chain(kept).collect();
    if new == old {
        return Ok(());
    }
    let draft = file.with_added_extension("new");
    let written = std::fs::write(&draft, new).and_then(|()| std::fs::rename(&draft, &file));
    written.map_err(|e| Failure::new(exit::OS, format!("{}: {e}", file.display())))
}
