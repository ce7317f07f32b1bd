//! Checks that the endpoints of a client without a cluster ID belong to one cluster, before the client uses any of them.
//!
//! The first cluster that passes is *chosen* for all tasks of the client. A hello from another cluster is checked again.
//! That check ignores nodes without a leader, because a restore replaces the nodes one at a time.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use futures_util::stream::{self, FuturesUnordered, Stream, StreamExt};
use palisade_types::shards::node_address;
use palisade_types::{Diagnostic, Explain};
use palisade_wire::ServerHello;
use tokio::time::sleep;

use crate::settings::addresses::AddressBook;
use crate::settings::choice::{Chosen, ClusterIds};
use crate::settings::config::{CLUSTER_VARIABLE, ClientConfig};
use crate::transport::link::Dialer;

/// How long the other addresses may take to answer.
const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// The same for a member's address. A hung member must not delay every client.
const MEMBER_WITHIN: Duration = Duration::from_millis(200);
/// The longest pause before a proxy asks a skipped endpoint again.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// What a node's hello says about its cluster, and where the node was reached.
#[derive(Clone)]
pub(crate) struct Greeting {
    pub(crate) ids: ClusterIds,
    has_leader: bool,
    /// This and the other addresses have the node's first port, as configured endpoints do.
    endpoint: String,
    address: String,
    members: Vec<String>,
}

impl Greeting {
    pub(crate) fn new(hello: &ServerHello, endpoint: &str, address: SocketAddr) -> Greeting {
        let first_port = |it: &str| node_address(it, hello.shard).unwrap_or_else(|| it.to_owned());
        Greeting {
            ids: ClusterIds { format: hello.cluster, identity: hello.identity },
            has_leader: hello.leader.is_some(),
            endpoint: first_port(endpoint),
            address: first_port(&address.to_string()),
            members: hello.members.iter().map(|member| first_port(&member.address)).collect(),
        }
    }

    /// Whether this hello proves that an address belongs to its cluster. The list of members counts only if the node was
    /// reached at one of them, because a cluster that was formatted alike lists the same addresses.
    fn covers(&self, address: &String) -> bool {
        let is_listed = |it| self.members.contains(it);
        *address == self.address
            || is_listed(address) && (is_listed(&self.endpoint) || is_listed(&self.address))
    }

    /// The endpoints that are known to lead to this cluster.
    fn endpoints(&self) -> impl Iterator<Item = &String> {
        self.members.iter().filter(|it| self.covers(it)).chain([&self.endpoint])
    }

    fn place(&self) -> String {
        let Greeting { endpoint, address, .. } = self;
        if endpoint == address { endpoint.clone() } else { format!("{endpoint} ({address})") }
    }
}

/// What to do with a node that has sent its hello.
pub(crate) enum Verdict {
    Use,
    /// The node belongs to another cluster than the chosen one, and that cluster has not replaced the chosen one.
    Skip,
    Mixed(Diagnostic),
}

#[derive(Clone)]
pub(crate) struct ClusterCheck {
    endpoints: Arc<[String]>,
    within: Duration,
    book: AddressBook,
    dialer: Dialer,
}

impl ClusterCheck {
    /// Returns `None` for a client that needs no check.
    pub(crate) fn of(config: &ClientConfig, book: &AddressBook, dialer: &Dialer) -> Option<ClusterCheck> {
        (config.checks_endpoints && !config.names_cluster()).then(|| ClusterCheck {
            endpoints: config.endpoints.as_slice().into(),
            // A call with a short timeout must still succeed beside an address that hangs.
            within: ANSWER_WITHIN.min(config.call_timeout / 2),
            book: book.clone(),
            dialer: dialer.clone(),
        })
    }

    /// Returns the verdict, if no other address has to be asked for it.
    pub(crate) fn decide(&self, own: &Greeting) -> Option<Verdict> {
        let chosen = self.book.choice().lock().as_ref().map(|chosen| chosen.ids);
        let is_clear =
            chosen.is_some_and(|ids| !ids.differ(own.ids)) || self.endpoints.iter().all(|it| own.covers(it));
        is_clear.then(|| self.conclude(std::slice::from_ref(own), false))
    }

    /// Asks all other addresses concurrently, and returns the verdict.
    pub(crate) async fn ask_others(self, own: Greeting) -> Verdict {
        let is_first = self.book.choice().lock().is_none();
        let others = self.endpoints.iter().filter(|it| !own.covers(it));
        let answers = stream::select_all(others.map(|it| self.ask(it, Some(&own)).boxed()));
        let (mut answers, mut heard) = (pin!(answers.take_until(sleep(self.within))), vec![own.clone()]);
        while let Some(answer) = answers.next().await {
            if !is_first && !answer.has_leader && answer.ids.differ(own.ids) {
                continue;
            }
            match heard.iter().find(|earlier| earlier.ids.differ(answer.ids)) {
                Some(_) if !is_first && !own.has_leader => return Verdict::Skip,
                Some(earlier) => return self.mixed((earlier.ids, earlier.place()), &answer),
                None => heard.push(answer),
            }
        }
        self.conclude(&heard, is_first)
    }

    /// Greets each address of an endpoint, unless `known` answers for it. An address that fails is skipped.
    fn ask<'a>(
        &'a self,
        endpoint: &'a str,
        known: Option<&'a Greeting>,
    ) -> impl Stream<Item = Greeting> + Send + 'a {
        let members = known.map_or(&[][..], |known| &known.members);
        let ask_at = move |address: SocketAddr| async move {
            let text = address.to_string();
            if let Some(known) = known.filter(|known| known.covers(&text)) {
                return Some(Greeting { endpoint: endpoint.to_owned(), address: text, ..known.clone() });
            }
            tokio::select! {
                hello = self.dialer.hello_by(endpoint, &text) => {
                    hello.ok().map(|hello| Greeting::new(&hello, endpoint, address))
                }
                () = is_slow_member(address, members) => None,
            }
        };
        stream::once(palisade_dial::addresses(endpoint))
            .flat_map(move |all| all.into_iter().map(ask_at).collect::<FuturesUnordered<_>>())
            .filter_map(std::future::ready)
    }

    /// Chooses the cluster of these hellos, unless another cluster stays chosen. The verdict is for the first hello.
    fn conclude(&self, heard: &[Greeting], is_first: bool) -> Verdict {
        let own = heard.iter().find(|it| it.ids.identity.is_some()).unwrap_or(&heard[0]);
        let endpoints: BTreeSet<&String> = heard.iter().flat_map(Greeting::endpoints).collect();
        let mut choice = self.book.choice().lock();
        if let Some(chosen) = choice.as_ref().filter(|chosen| chosen.ids.differ(own.ids)) {
            // Another task has made its choice during this check.
            if is_first {
                return self.mixed((chosen.ids, chosen.place.clone()), own);
            }
            // A successor has taken over an address of the chosen cluster. Otherwise that cluster may only be down.
            let listed = self.endpoints.iter().filter(|it| endpoints.contains(it));
            if listed.chain([&heard[0].endpoint]).all(|it| chosen.unproven.contains(it)) {
                return Verdict::Skip;
            }
            *choice = None;
        }
        let chosen = choice.get_or_insert_with(|| Chosen {
            ids: own.ids,
            place: own.place(),
            unproven: self.endpoints.iter().cloned().collect(),
        });
        chosen.ids.identity = chosen.ids.identity.or(own.ids.identity);
        chosen.unproven.retain(|it| !endpoints.contains(it));
        Verdict::Use
    }

    fn mixed(&self, one: (ClusterIds, String), other: &Greeting) -> Verdict {
        let mut both = [one, (other.ids, other.place())].map(|(ids, place)| match ids.identity {
            Some(identity) => format!("{place} in cluster {identity}"),
            None => format!("{place} in the cluster with the format ID {}", ids.format),
        });
        both.sort();
        let mixture = format!(
            "the endpoints belong to 2 different clusters, whose locks do not exclude each other: {}",
            both.join("; ")
        )
        .hint(format!(
            "correct the endpoints, or set {CLUSTER_VARIABLE} to the ID of the cluster that you want"
        ));
        self.book.choice().mixture.send_replace(Some(mixture.clone()));
        Verdict::Mixed(mixture)
    }

    /// Completes when any task has found a mixture. Meanwhile it asks the endpoints that the check has skipped, because a
    /// proxy often starts before its nodes.
    pub(crate) async fn until_mixed(&self) -> Diagnostic {
        let (mut found, mut pause) = (self.book.choice().mixture.subscribe(), ANSWER_WITHIN);
        loop {
            if let Some(mixture) = found.borrow_and_update().clone() {
                return mixture;
            }
            if tokio::time::timeout(pause, found.changed()).await.is_ok() {
                continue;
            }
            let skipped =
                self.book.choice().lock().as_ref().map(|it| it.unproven.clone()).unwrap_or_default();
            pause = if skipped.is_empty() { ANSWER_WITHIN } else { PAUSE_MAX.min(2 * pause) };
            let answers = stream::select_all(skipped.iter().map(|it| self.ask(it, None).boxed()));
            for answer in answers.take_until(sleep(self.within)).collect::<Vec<_>>().await {
                if self.decide(&answer).is_none() {
                    self.clone().ask_others(answer).await;
                }
            }
        }
    }
}

/// Completes after [`MEMBER_WITHIN`] if this is the address of a member, and otherwise never.
async fn is_slow_member(address: SocketAddr, members: &[String]) {
    sleep(MEMBER_WITHIN).await;
    if !join_all(members.iter().map(|it| palisade_dial::addresses(it))).await.concat().contains(&address) {
        std::future::pending().await
    }
}
