//! The certificates and settings of `palisade dev --tls`.

use std::path::{Path, PathBuf};

use palisade_datadir::directory::failed;
use palisade_tls::issue::{AUTHORITY_KEY_FILE, Authority, IssueError, Subject, Validity, create_token};
use palisade_tls::{AUTHORITIES_FILE, CERTIFICATE_FILE, Files, KEY_FILE};
use palisade_types::NodeId;

use super::layout::Layout;
use crate::exit::{self, Failure};
use crate::output::row;

/// Ends each line of palisade.toml that is written here. The other lines are the user's.
const MARK: &str = " # set by `palisade dev --tls`\n";

/// The token of callers by HTTP, in the client's directory. A certificate cannot be passed on by a proxy.
pub(super) const TOKEN_FILE: &str = "token";

/// How long an authority lasts by default.
pub(crate) const AUTHORITY_DAYS: u32 = 3_650;

/// How long a certificate does.
pub(crate) const CERTIFICATE_DAYS: u32 = 365;

/// Renews all certificates, and makes the nodes require them or the token. Returns the directory of the client's.
pub(crate) fn turn_on(layout: &Layout) -> Result<PathBuf, Failure> {
    let [ca, client] = ["tls/ca", "tls/client"].map(|name| layout.dir.join(name));
    let authority = match ca.join(AUTHORITY_KEY_FILE).exists() {
        true => Authority::open(&ca)?,
        false => Authority::create(&ca, Validity::days(AUTHORITY_DAYS))?,
    };
    let validity = Validity::days(CERTIFICATE_DAYS);
    authority.issue(&Subject::client("dev")?, validity, &client)?;
    let (file, list) = (client.join(TOKEN_FILE), layout.dir.join("tls/tokens"));
    let token = Files::default().token(&file).or_else(|_| create_token(&file))?;
    std::fs::write(&list, format!("dev {}\n", token.hash()))
        .map_err(|e| Failure::new(exit::OS, format!("cannot write {}: {e}", list.display())))?;
    for node in 1..=layout.nodes {
        let own = format!("tls/node-{node}");
        authority.issue(
            &Subject::node(Some(NodeId(node)), &["127.0.0.1", "localhost"])?,
            validity,
            &layout.dir.join(&own),
        )?;
        configure(
            &layout.node_dir(node),
            &format!(
                "{}\nadmins = [\"cn:dev\"]\ntokens = \"../tls/tokens\"",
                node_settings(&Path::new("..").join(own))
            ),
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
    let key = |line: &str| line.split('=').next().unwrap_or_default().trim().to_owned();
    // TOML refuses a key that stands twice.
    let is_unset = |line: &&str| key(line) != "tokens" || kept.clone().all(|own| key(own) != "tokens");
    let ours = settings.lines().filter(is_unset).flat_map(|line| [line, MARK]);
    let new: String = ours.chain(kept.clone()).collect();
    if new == old {
        return Ok(());
    }
    let draft = file.with_added_extension("new");
    let written = std::fs::write(&draft, new).and_then(|()| std::fs::rename(&draft, &file));
    written.map_err(|e| Failure::new(exit::OS, format!("cannot write {}: {e}", file.display())))
}

impl From<IssueError> for Failure {
    fn from(error: IssueError) -> Failure {
        let code = match error {
            IssueError::Name(..) => exit::USAGE,
            IssueError::Exists(_) => exit::REFUSED,
            IssueError::Read(_) => exit::CONFIG,
            IssueError::Write(path, cause) => return Failure::new(exit::OS, failed(&path, "write")(cause)),
            _ => exit::OS,
        };
        Failure::new(code, error)
    }
}

/// The lines of palisade.toml for a node with the credentials of this directory.
pub(crate) fn node_settings(dir: &Path) -> String {
    // A string of JSON is one of TOML too.
    let [own, key, trusted] = [CERTIFICATE_FILE, KEY_FILE, AUTHORITIES_FILE]
        .map(|name| row::json(dir.join(name).display().to_string()));
    format!("tls = \"require\"\ntls_certificate = {own}\ntls_key = {key}\ntls_authorities = {trusted}")
}
