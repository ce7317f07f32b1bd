//! Asks the nodes which names their token files contain.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use palisade_client::{Client, HostStatus, Overruled};
use palisade_types::doubt::named;
use palisade_types::{Diagnostic, Explain, Name, NodeId};

use crate::connect::{self, advice, shards};
use crate::exit::Failure;

/// How long to wait for each node.
const PATIENCE: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct TokenFiles {
    /// The nodes whose file has each name.
    pub(super) nodes: BTreeMap<Name, BTreeSet<NodeId>>,
    /// The nodes that have `tls = "off"`.
    pub(super) without_tls: Vec<NodeId>,
    has_renamed_token: bool,
    /// Why the answer may be incomplete.
    pub(super) doubt: Option<Diagnostic>,
}

impl TokenFiles {
    pub(super) async fn ask(client: &Client) -> Result<TokenFiles, Failure> {
        let mut files = TokenFiles::default();
        let members = match client.members().await {
            Ok(answer) => answer.value.members,
            Err(error) => {
                let why = advice::text(&error).context("cannot check the nodes' token files");
                return Ok(TokenFiles { doubt: Some(why), ..files });
            }
        };
        let mut asked = Vec::new();
        for member in members.iter().map(|row| &row.member) {
            let (node, client) = (member.node, connect::client_of_node(&member.address, PATIENCE)?);
            asked.push(async move { (node, client.host_status().await) });
        }
        let mut unknown = Vec::new();
        for (node, answer) in shards::each(asked).await? {
            let Ok(HostStatus { tls, file_tokens, has_renamed_token, .. }) = answer else {
                unknown.push(node);
                continue;
            };
            let (names, has_more) = file_tokens.unwrap_or_default();
            files.has_renamed_token |= has_renamed_token;
            unknown.extend(has_more.then_some(node));
            files.without_tls.extend(tls.filter(|tls| tls.mode == "off").map(|_| node));
            for name in names {
                files.nodes.entry(name).or_default().insert(node);
            }
        }
        files.doubt = (!unknown.is_empty()).then(|| {
            format!(
                "cannot check the token file of {} (no answer, a faulty file, or too many tokens)",
                named(unknown)
            )
            .into()
        });
        Ok(files)
    }

    pub(super) fn nodes_of(&self, name: &Name) -> impl Iterator<Item = NodeId> {
        self.nodes.get(name).into_iter().flatten().copied()
    }

    /// Leaves out what overrules no line of any file.
    pub(super) fn still_needed(&self, mut overruled: Overruled) -> Overruled {
        if self.doubt.is_none() {
            overruled.names.retain(|name| self.nodes.contains_key(name));
            overruled.fingerprints.retain(|_| self.has_renamed_token);
        }
        overruled
    }

    /// Says that the name has, or may have, a token in a file.
    pub(super) fn listing(&self, name: &Name) -> Option<Diagnostic> {
        let listed = || format!("the token file of {} lists the name", named(self.nodes_of(name))).into();
        self.nodes.contains_key(name).then(listed).or_else(|| self.doubt.clone())
    }
}
