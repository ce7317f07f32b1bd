//! The options for TLS and tokens.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use palisade_client::CredentialFiles;
use palisade_tls::{Files, Token};

use super::variable;
use crate::process::shell::absolute;

pub(crate) const DIR: &str = "PALISADE_CREDENTIALS";
const AUTHORITIES: &str = "PALISADE_AUTHORITIES";
const CERTIFICATE: &str = "PALISADE_CERTIFICATE";
const KEY: &str = "PALISADE_CERTIFICATE_KEY";
const TOKEN: &str = "PALISADE_TOKEN_FILE";
/// It has no option, because everybody can read a command line.
pub(crate) const TOKEN_TEXT: &str = "PALISADE_TOKEN";

/// The ids of the options. They affect the commands that `--endpoints` affects.
pub(crate) const OPTIONS: [&str; 5] =
    ["credentials", "authorities", "certificate", "certificate_key", "token_file"];

#[derive(Args, Debug, Clone)]
pub(crate) struct CredentialArgs {
    /// Use TLS with the ca.crt, tls.crt and tls.key files in this directory.
    #[arg(long, global = true, env = DIR, value_name = "DIR")]
    credentials: Option<PathBuf>,
    /// Use TLS, and trust the CA certificates in this PEM file.
    #[arg(long, global = true, env = AUTHORITIES, value_name = "FILE")]
    #[arg(visible_aliases = ["ca-file", "cacert"])]
    authorities: Option<PathBuf>,
    /// Authenticate to the nodes with this client certificate.
    #[arg(long, global = true, env = CERTIFICATE, value_name = "FILE")]
    #[arg(visible_aliases = ["cert-file", "cert"])]
    certificate: Option<PathBuf>,
    /// Read the client certificate's private key from this file [default: the certificate file].
    #[arg(long, global = true, env = KEY, value_name = "FILE")]
    #[arg(visible_alias = "key-file")]
    certificate_key: Option<PathBuf>,
    /// Authenticate with the token in this file or pipe [default: the token in PALISADE_TOKEN].
    #[arg(long, global = true, env = TOKEN, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

impl CredentialArgs {
    /// Drops the variables that an option stands in for, so that a command does not act under an inherited name.
    pub(crate) fn prefer_options(&mut self, matches: &ArgMatches) {
        let [dir, authorities, certificate, key, _] =
            OPTIONS.map(|id| matches.value_source(id) == Some(ValueSource::CommandLine));
        self.authorities.take_if(|_| dir && !authorities);
        self.certificate.take_if(|_| dir && !certificate);
        self.certificate_key.take_if(|_| (dir || certificate) && !key);
    }

    /// The files meant. A single file takes the place of the directory's.
    pub(crate) fn files(&self) -> CredentialFiles {
        let mut files = self.credentials.as_ref().map(CredentialFiles::in_dir).unwrap_or_default();
        files.authorities = self.authorities.clone().or(files.authorities);
        files.key = self.certificate_key.clone().or(files.key.filter(|_| self.certificate.is_none()));
        files.certificate = self.certificate.clone().or(files.certificate);
        files.token.clone_from(&self.token_file);
        files.token_text = variable(TOKEN_TEXT).and_then(|text| Token::new(&text));
        files
    }

    /// The variables that give a command the same credentials in any working directory. An inherited one that is not
    /// in use is emptied.
    pub(crate) fn environment(&self) -> impl Iterator<Item = (&'static str, String)> {
        // A pipe has nothing left for the command.
        let pipe = self
            .token_file
            .as_ref()
            .filter(|file| !file.is_file() || file.starts_with("/dev/stdin") || file.starts_with("/dev/fd"));
        let piped = pipe.and_then(|pipe| Files::default().token(pipe).ok());
        let token_file = self.token_file.clone().filter(|_| piped.is_none());
        let all = [
            (DIR, &self.credentials),
            (AUTHORITIES, &self.authorities),
            (CERTIFICATE, &self.certificate),
            (KEY, &self.certificate_key),
            (TOKEN, &token_file),
        ];
        let paths = all.map(|(name, path)| match path {
            Some(path) => Some((name, absolute(path))),
            None => std::env::var_os(name).map(|_| (name, String::new())),
        });
        paths.into_iter().flatten().chain(piped.map(|token| (TOKEN_TEXT, token.as_str().to_owned())))
    }
}
