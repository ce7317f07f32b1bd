//! What version 13 adds to the access policy: the lines of token files that it overrules, and its origin.

use palisade_types::access::{AccessReport, Document, Origin, Overruled, Rule, StoredToken, Verb};
use palisade_types::reply::{HostStatus, TlsStatus};
use palisade_types::{Actor, Caller, Reply, RequestId, Revision};
use palisade_wire::Request;

use super::{Message, name, read};

fn replies() -> [(&'static str, Reply); 2] {
    let mut report = Box::new(AccessReport::new(Caller::anonymous(), Revision(0x0a0b)));
    report.document = Some((policy().into(), Actor::of(&Caller::anonymous())));
    let host = HostStatus::new("threads".into(), "asked".into());
    let mut host = host.with_tls(Some(TlsStatus::new("off".into(), 0, None))).with_links(Vec::new());
    (host.file_tokens, host.has_renamed_token) = (Some((vec![name("token:b")], false)), true);
    [("access", Reply::Access { read: read(), report }), ("host", Reply::Host(Box::new(host)))]
}

fn policy() -> Document {
    let rules = Document::new(vec![Rule::new(&["token:a"], &[Verb::Lock], &[""])], Vec::new()).unwrap();
    let tokens = vec![StoredToken::new(name("token:a"), [7; 32])];
    let overruled =
        Overruled { names: [name("token:c"), name("token:d")].into(), fingerprints: [1, 2].into() };
    let origin =
        Origin { last_change: Some((Revision(9), name("cn:ops"))), reader: Some(5), file: Some(0x0c0d) };
    rules.with_tokens_overruling(tokens, overruled).unwrap().with_origin(origin)
}

pub(crate) fn all() -> Vec<(String, Message)> {
    let (id, request) =
        (RequestId(0xa1b2), Request::SetAccess { if_revision: None, document: policy().into() });
    let replies =
        replies().map(|(what, it)| (format!("reply {what}, with revocations"), Message::Reply(id, it)));
    [("request set access, with revocations".into(), Message::Request(id, request))]
        .into_iter()
        .chain(replies)
        .collect()
}
