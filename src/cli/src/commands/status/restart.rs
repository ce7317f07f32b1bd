//! The advice on restarting a node, over all shards.

use std::collections::BTreeSet;
use std::net::IpAddr;

use palisade_client::{NodeId, RestartAdvice};
use palisade_types::Explain;
use palisade_types::shards::node_address;

use crate::args::Global;
use crate::connect::endpoint_status::Survey;
use crate::exit::{self, Failure};
use crate::output::{self, row::rows};

pub(super) fn advice(shards: u32, surveys: &[Survey], node: NodeId) -> RestartAdvice {
    let advice =
        RestartAdvice::for_process(node, (0..shards as usize).map(|at| surveys.get(at)?.overview.as_ref()));
    match surveys.iter().find_map(|survey| survey.own_failure.as_ref()) {
        Some(why) if advice == RestartAdvice::Safe => {
            RestartAdvice::Unknown(format!("this client cannot take a lock: {why}"))
        }
        _ => advice,
    }
}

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
pub(super) fn answer(global: &Global, shards: u32, surveys: &[Survey], name: &str) -> Result<u8, Failure> {
    let (name, mut nodes) = (name.trim(), BTreeSet::new());
    for survey in surveys {
        let members = survey.overview.iter().flat_map(|it| &it.members);
        nodes.extend(members.filter_map(|it| {
            let is_meant =
                name.parse() == Ok(it.node.0) || is_named(&node_address(&it.address, survey.shard)?, name);
            is_meant.then_some(it.node)
        }));
    }
    let knows_all = surveys.iter().flat_map(|it| &it.overview).filter(|it| it.is_from_leader()).count()
        == shards as usize;
    if nodes.len() > 1 || (nodes.is_empty() && knows_all) {
        let which = if nodes.is_empty() { "no member" } else { "several members" };
        return Err(Failure::usage(
            format!("--may-restart `{name}` matches {which}")
                .hint("give a node ID from `palisade member list`"),
        ));
    }
    let node = nodes.first().copied();
    let advice = node.map_or_else(no_overview, |node| advice(shards, surveys, node));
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
