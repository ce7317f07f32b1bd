//! The answer to a claim.

use axum::http::StatusCode;
use axum::response::Response;
use palisade_client::upstream;
use palisade_types::{ClusterIdentity, Fence, Reply, RunState, Ticket};
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;

use super::sessions::Opened;
use crate::answer::{self, Answer, JSON, Part, Shape};
use crate::fields::{Digits, Name};
use crate::problem::Problem;
use crate::resources::Conflict;
use crate::rows::{Holder, Note, Run};

/// The result of a claim. The session fields are present only if this request opened the session.
#[derive(Serialize, JsonSchema)]
pub(super) struct Claimed {
    #[serde(flatten)]
    pub(super) state: State,
    /// The ticket of the claim.
    ticket: u64,
    /// The actual size of the pool, if it differs from the requested size.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) of: Option<u16>,
    /// Present if the proxy knows that another key protects the same resource.
    #[serde(skip_serializing_if = "Option::is_none")]
    conflict: Option<Box<Conflict>>,
    #[serde(flatten)]
    pub(super) opened: Option<Box<Opened>>,
}

#[derive(Serialize, JsonSchema)]
#[serde(tag = "state", rename_all = "snake_case")]
pub(super) enum State {
    /// You hold the key. The grant is valid only while the session is alive.
    Granted {
        /// The fencing token, in ASCII. Send it to the resource with every write.
        fence: String,
        /// The ID of the cluster that gave the grant. A takeover at a resource needs it.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[schemars(with = "Option<String>")]
        cluster: Option<Cluster>,
        /// The key.
        key: Name,
        /// The epoch of the grant.
        epoch: Digits,
        /// Every grant of the key with an epoch below this number has ended.
        barrier: Digits,
        /// The place that you hold in the pool, starting at 0.
        #[serde(skip_serializing_if = "Option::is_none")]
        place: Option<u16>,
        /// The signature of the fence, if the cluster signs fences.
        #[serde(skip_serializing_if = "Option::is_none")]
        signature: Option<String>,
        /// The note that an earlier holder left.
        #[serde(skip_serializing_if = "Option::is_none")]
        note: Option<Note>,
    },
    /// The claim is waiting in the queue.
    Queued {
        /// The number of waiters ahead of this claim.
        place: u32,
        holder: Holder,
    },
    /// The slot has already succeeded.
    Done {
        #[serde(skip_serializing_if = "Option::is_none")]
        run: Option<Run>,
    },
    /// The slot has used all its attempts.
    GivenUp { run: Run },
}

pub(super) struct Cluster(ClusterIdentity);

impl Serialize for Cluster {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(&self.0)
    }
}

impl State {
    fn of(
        upstream::Answer { reply, signature }: upstream::Answer,
        cluster: Option<ClusterIdentity>,
    ) -> Result<State, Problem> {
        let granted = |fence: Fence, note| State::Granted {
            fence: fence.to_ascii(),
            cluster: cluster.map(Cluster),
            key: Name(fence.key().clone()),
            epoch: Digits(fence.epoch().0),
            barrier: Digits(fence.barrier().0),
            place: None,
            signature: signature.map(|signature| signature.to_string()),
            note,
        };
        match reply {
            Reply::Granted { fence, .. } => Ok(granted(fence, None)),
            Reply::GrantedWithNote(grant) => Ok(granted(grant.fence, Some(Note::new(grant.note)))),
            Reply::Queued { place, holder, .. } => Ok(State::Queued { place, holder: Holder::new(*holder) }),
            Reply::SlotOver { run, .. } if run.state == RunState::Done => {
                Ok(State::Done { run: Some(Run::new(*run)) })
            }
            Reply::SlotOver { run, .. } => Ok(State::GivenUp { run: Run::new(*run) }),
            Reply::Denied { holder, waiting, .. } => Err(Problem::held(*holder, waiting)),
            _ => Err(Problem::unexpected()),
        }
    }
}

impl Claimed {
    pub(super) fn new(ticket: Ticket, state: State) -> Claimed {
        Claimed { state, ticket: ticket.0, of: None, conflict: None, opened: None }
    }

    /// The result of a claim that `upstream` has just answered.
    pub(super) fn of(
        upstream: &upstream::Upstream,
        ticket: Ticket,
        answer: upstream::Answer,
        cluster: Option<ClusterIdentity>,
    ) -> Result<Claimed, Problem> {
        let conflict = Conflict::of(upstream, &answer.reply);
        Ok(Claimed { conflict, ..Claimed::new(ticket, State::of(answer, cluster)?) })
    }

    fn status(&self) -> StatusCode {
        if matches!(self.state, State::Queued { .. }) { StatusCode::ACCEPTED } else { StatusCode::OK }
    }
}

impl Answer for Claimed {
    const PART: Option<fn(Self) -> Part> = Some(|claimed| Part::new(claimed.status(), &claimed));

    fn respond(self) -> Response {
        answer::json(self.status(), JSON, &self)
    }

    fn shapes(generator: &mut SchemaGenerator) -> Vec<Shape> {
        let queued = "The claim is `queued`. To keep waiting, repeat the request with the same session and \
                      ticket. To leave the queue, release the ticket.";
        vec![
            Shape::json::<Claimed>(
                StatusCode::OK,
                "The claim is `granted`, or the job's slot is `done` or `given_up`.",
                generator,
            ),
            Shape::json::<Claimed>(StatusCode::ACCEPTED, queued, generator),
        ]
    }
}
