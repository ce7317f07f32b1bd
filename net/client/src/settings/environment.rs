//! Reads a client's settings from the environment variables of the command line.

use std::ffi::OsString;
use std::path::PathBuf;

use palisade_tls::Token;
use palisade_types::{Diagnostic, Explain};

use crate::errors::error::ConnectError;
use crate::settings::config::ClientConfig;
use crate::settings::credentials::{CredentialFiles, Credentials};

const ENDPOINTS: &str = "PALISADE_ENDPOINTS";
/// Where `palisade dev` listens.
const DEFAULT_ENDPOINTS: &str = "127.0.0.1:7401,127.0.0.1:7402,127.0.0.1:7403";

impl ClientConfig {
    /// Creates a configuration from the same environment variables as the `palisade` command. An empty variable counts
    /// as unset.
    ///
    /// | Variable | Meaning |
    /// |---|---|
    /// | `PALISADE_ENDPOINTS` | The nodes. The default is where `palisade dev` listens, unless `PALISADE_URL` is set |
    /// | `PALISADE_CLUSTER_ID` | The [only cluster](ClientConfig::only_cluster) to use |
    /// | `PALISADE_CREDENTIALS` | A [directory](Credentials::from_dir) with files for TLS |
    /// | `PALISADE_AUTHORITIES`, `PALISADE_CERTIFICATE`, `PALISADE_CERTIFICATE_KEY` | Single files, which take precedence |
    /// | `PALISADE_TOKEN_FILE`, or else `PALISADE_TOKEN` | A token |
    ///
    /// # Errors
    /// Returns [`ConnectError::Config`] if the credentials cannot be loaded, or if only `PALISADE_URL` names a cluster.
    pub fn from_env() -> Result<ClientConfig, ConnectError> {
        if variable(ENDPOINTS).is_none() {
            ClientConfig::check_default().map_err(ConnectError::Config)?;
        }
        let files = Some(credential_files(variable)?).filter(|files| *files != CredentialFiles::default());
        let credentials = files.map(Credentials::read).transpose()?;
        Ok(ClientConfig { credentials, ..ClientConfig::new([endpoints()]) })
    }

    /// Refuses the default endpoints while other programs in this environment use another cluster.
    #[doc(hidden)]
    pub fn check_default() -> Result<(), Diagnostic> {
        let why = "PALISADE_URL is set, but this program needs PALISADE_ENDPOINTS";
        let hint = "set PALISADE_ENDPOINTS to the nodes of the same cluster, as a list of HOST:PORT";
        variable("PALISADE_URL").map_or(Ok(()), |_| Err(why.hint(hint)))
    }
}

/// The endpoints of a client that is given none.
pub(crate) fn endpoints() -> String {
    variable(ENDPOINTS).map_or(DEFAULT_ENDPOINTS.to_owned(), |it| it.to_string_lossy().into_owned())
}

fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|it| !it.to_string_lossy().trim().is_empty())
}

fn credential_files(variable: impl Fn(&str) -> Option<OsString>) -> Result<CredentialFiles, ConnectError> {
    let path = |name| variable(name).map(PathBuf::from);
    let token = |text: OsString| {
        let invalid =
            || ConnectError::Config("PALISADE_TOKEN must contain exactly one token, on one line".into());
        text.to_str().and_then(Token::new).ok_or_else(invalid)
    };
    let in_dir = path("PALISADE_CREDENTIALS").map(CredentialFiles::in_dir).unwrap_or_default();
    let certificate = path("PALISADE_CERTIFICATE");
    Ok(CredentialFiles {
        authorities: path("PALISADE_AUTHORITIES").or(in_dir.authorities),
        key: path("PALISADE_CERTIFICATE_KEY").or(in_dir.key.filter(|_| certificate.is_none())),
        certificate: certificate.or(in_dir.certificate),
        token: path("PALISADE_TOKEN_FILE"),
        token_text: variable("PALISADE_TOKEN").map(token).transpose()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(variables: &[(&str, &str)]) -> Result<CredentialFiles, ConnectError> {
        credential_files(|name| variables.iter().find(|it| it.0 == name).map(|it| it.1.into()))
    }

    #[test]
    fn a_single_file_replaces_that_of_the_directory_and_a_bad_token_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("tls.key"), "").unwrap();
        let in_dir = ("PALISADE_CREDENTIALS", dir.path().to_str().unwrap());
        assert_eq!(files(&[]).unwrap(), CredentialFiles::default());
        assert_eq!(files(&[in_dir]).unwrap(), CredentialFiles::in_dir(&dir));
        let own = files(&[in_dir, ("PALISADE_CERTIFICATE", "own.pem")]).unwrap();
        assert_eq!((own.certificate, own.key), (Some("own.pem".into()), None));
        assert!(files(&[("PALISADE_TOKEN", "two\nlines")]).is_err());
    }
}
