//! The advice on restarting a node, over all shards.

use std::collections::BTreeSet;
use std::net::IpAddr;

use palisade_client::{NodeId, RestartAdvice};
use palisade_types::Explain;
use palisade_types::report::Report;
use palisade_types::shards::node_address;

use crate::args::Global;
use crate::exit::{self, Failure};
use crate::output::{self, row::rows};

fn no_overview() -> RestartAdvice {
    RestartAdvice::Unknown("the endpoints have not given an overview of the whole cluster".into())
}

/// The advice in a sentence.
pub(super) fn text(node: &str, advice: &RestartAdvice) -> String {
    match (advice, advice.why()) {
        (_, None) => format!("{node} may be restarted"),
        (RestartAdvice::Unsafe(_), Some(why)) => format!("do not restart {node}: {why}"),
        (_, Some(why)) => format!("a restart of {node} is not known to be safe: {why}"),
    }
}

/// Whether `name` is this address, its host, or the first label of its host name.
fn is_named(address: &str, name: &str) -> bool {
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host).trim_matches(['[', ']']);
    let label = host.split('.').next().filter(|_| host.parse::<IpAddr>().is_err());
    [address, host].into_iter().chain(label).any(|it| it.eq_ignore_ascii_case(name))
}

/// Answers `--may-restart`.
pub(super) fn answer(global: &Global, report: &Report<'_>, name: &str) -> Result<u8, Failure> {
    let (name, mut nodes) = (name.trim(), BTreeSet::new());
    for (shard, overview) in report.overviews() {
        nodes.extend(overview.members.iter().filter_map(|it| {
            let is_meant =
                name.parse() == Ok(it.node.0) || is_named(&node_address(&it.address, shard)?, name);
            is_meant.then_some(it.node)
        }));
    }
    let knows_all =
        report.overviews().filter(|(_, it)| it.is_from_leader()).count() == report.shards as usize;
    if nodes.len() > 1 || (nodes.is_empty() && knows_all) {
        let which = if nodes.is_empty() { "no member" } else { "several members" };
        return Err(Failure::usage(
            format!("--may-restart `{name}` matches {which}")
                .hint("give a node ID from `palisade member list`"),
        ));
    }
    let node = nodes.first().copied();
    let advice = node.map_or_else(no_overview, |node| report.restart_advice(node));
    let named = format!("node {}", node.map_or(name.to_owned(), |node| node.to_string()));
    output::print(global, RestartJson::new(node, &advice), text(&named, &advice))?;
    Ok(match advice {
        RestartAdvice::Safe => 0,
        RestartAdvice::Unsafe(_) => exit::REFUSED,
        _ => exit::UNAVAILABLE,
    })
}

rows! {
    /// Whether a node can be restarted now.
    struct RestartJson(node: Option<NodeId>, advice: &RestartAdvice) {
        node: Option<u32> = node.map(|node| node.0),
        restart: &'static str = advice.word(),
        restart_why: Option<String> = advice.why().map(str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_named_by_its_address_its_host_or_the_first_label() {
        for (address, name) in [("a.b:1", "a.b:1"), ("a.b:1", "A.b"), ("a.b:1", "a"), ("[::1]:1", "::1")] {
            assert!(is_named(address, name), "{name}");
        }
        for (address, name) in [("10.0.0.1:1", "10"), ("db-10.b:1", "db-1"), ("a.b:1", "a.b:2"), ("a:1", "")]
        {
            assert!(!is_named(address, name), "{name}");
        }
    }
}
