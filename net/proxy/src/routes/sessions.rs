//! Opens, renews and closes sessions. The proxy passes life on and makes none.
//!
//! A session lives in one shard. For keys of others its caller opens further *parts*: ordinary sessions with the same
//! secret, and each with tickets of its own, because a shard keeps only so many gaps between finished tickets.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use palisade_client::upstream::Renewal;
use palisade_types::limits::{TTL_DEFAULT, TTL_MAX, TTL_MIN};
use palisade_types::{Refusal, Reply, SHARDS_MAX, SessionId, SessionToken, ShardId, Ticket, shard_of};
use palisade_wire::{RENEW_SESSIONS_MAX, Request};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::answer::{Empty, Json};
use crate::call::{Call, with_token};
use crate::fields::{Name, Secret, Session, SessionName, Whole};
use crate::operation::Operation;
use crate::pool::Entry;
use crate::problem::{Code, Problem};
use crate::quota::Lane;
use crate::shards::Several;

/// An open that may go elsewhere waits so long for its shard, or for a sixth of its TTL: a caller gives a proxy a third.
const NEAR_WITHIN: Duration = Duration::from_secs(1);
const PARTS_MAX: usize = SHARDS_MAX as usize - 1;

type Handles = Vec<(SessionToken, SessionId)>;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::post(
            "/v1/sessions/open",
            "Open a session, or find the one that `secret` has opened.",
            open,
        )
        .refuses(&[Code::LimitReached, Code::SessionEnded]),
        Operation::post("/v1/sessions/renew", "Renew a session for its TTL, from when you sent this.", renew)
            .refuses(&[Code::SessionEnded])
            .lane(Lane::Renewals),
        Operation::post("/v1/sessions/renew-many", "Renew several sessions.", renew_many).lane(Lane::Lists),
        Operation::post("/v1/sessions/close", "End a session, and release its locks and keys.", close)
            .lane(Lane::Endings),
        Operation::post("/v1/keys/shard", "Name the shard of a key.", shard_of_key),
    ]
}

/// A session to be opened.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Open {
    /// Without it the proxy draws one, and a repeat opens another session.
    pub(super) secret: Option<Secret>,
    /// How long the session lives without a renewal. The default is 30,000.
    pub(super) ttl_ms: Option<Whole<{ TTL_MIN.as_millis() as u64 }, { TTL_MAX.as_millis() as u64 }>>,
    /// A free tag, such as a host.
    pub(super) owner: Option<Name>,
    /// A free tag, such as the uid of a pod.
    pub(super) incarnation: Option<Name>,
    /// Open it in the shard of this key. This goes before `near`.
    pub(super) key: Option<Name>,
    /// The same, but in another shard if that one does not answer.
    pub(super) near: Option<String>,
}

#[derive(Clone, Copy, Serialize, JsonSchema)]
pub(super) struct Opened {
    pub(super) session: Session,
    session_id: SessionName,
    /// Count it from when you sent the first try.
    pub(super) ttl_ms: u32,
    /// If the cluster has several: the one whose keys this session takes.
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<u32>,
}

impl Open {
    pub(super) async fn send(self, call: &Call) -> Result<Opened, Problem> {
        let (entry, token) = (&call.entry, self.secret.map_or_else(draw, |secret| Ok(secret.0))?);
        let shards = entry.shards().await?;
        let shard = if let Some(key) = &self.key {
            shard_of(&key.0, shards)
        } else {
            // A repeat comes to the same shard.
            let by_secret = || ShardId((token.0 % u128::from(shards)) as u32);
            let wish = self.near.as_ref().map_or_else(by_secret, |near| shard_of(near, shards));
            let ttl = self.ttl_ms.map_or(TTL_DEFAULT, |ttl| Duration::from_millis(ttl.0));
            entry.working_shard(wish, NEAR_WITHIN.min(ttl / 6)).await?
        };
        let (id, ttl_ms) = self.send_to(entry, shard, token).await?;
        let shard = (shards > 1).then_some(shard.0);
        Ok(Opened { session: Session((token, id)), session_id: SessionName(id), ttl_ms, shard })
    }

    /// Returns the session and its TTL.
    async fn send_to(
        self,
        entry: &Entry,
        shard: ShardId,
        token: SessionToken,
    ) -> Result<(SessionId, u32), Problem> {
        let ttl_ms = self.ttl_ms.map_or(0, |ttl| ttl.0 as u32);
        let [owner, incarnation] = [self.owner, self.incarnation].map(|tag| tag.map(|name| name.0));
        let open = with_token(token, Request::OpenSession { token, ttl_ms, owner, incarnation });
        match entry.call_at(shard, open).await?.reply {
            Reply::Opened { session, ttl_ms, .. } => Ok((session, ttl_ms)),
            _ => Err(Problem::unexpected()),
        }
    }
}

fn draw() -> Result<SessionToken, Problem> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| {
        Problem::new(Code::Unavailable, format!("cannot draw a secret ({error}): give `secret`"))
    })?;
    Ok(SessionToken(u128::from_le_bytes(bytes)))
}

async fn open(call: Call, request: Open) -> Result<Json<Opened>, Problem> {
    request.send(&call).await.map(Json)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct WhichShard {
    key: Name,
}

#[derive(Serialize, JsonSchema)]
struct KeyShard {
    /// It stays the same for as long as any session lives.
    shard: u32,
    /// How many the cluster has.
    shards: u32,
}

async fn shard_of_key(call: Call, WhichShard { key }: WhichShard) -> Result<Json<KeyShard>, Problem> {
    let shards = call.entry.shards().await.map_err(Problem::of_read)?;
    Ok(Json(KeyShard { shard: shard_of(&key.0, shards).0, shards }))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct WholeSession {
    session: Session,
    /// All its further parts, in other shards.
    #[schemars(length(max = PARTS_MAX))]
    parts: Option<Vec<Session>>,
}

impl WholeSession {
    fn handles(self) -> Result<Handles, Problem> {
        let parts = self.parts.unwrap_or_default();
        if parts.len() > PARTS_MAX {
            return Err(Problem::bad_field(
                "parts",
                format!("a session has at most {PARTS_MAX} further ones"),
            ));
        }
        let mut all = [self.session].into_iter().chain(parts).map(|part| part.0).collect();
        match take_ambiguous(&mut all).first() {
            Some(id) => {
                Err(Problem::new(Code::NotAllowed, format!("session {id} is named with two secrets")))
            }
            None => Ok(all),
        }
    }
}

#[derive(Serialize, JsonSchema)]
struct Renewed {
    /// Claims that an operator has released by force. They are named until you release them.
    lost_tickets: Vec<u64>,
    /// The same of those `parts` that have lost any.
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<Vec<Lost>>,
}

async fn by_shard(entry: &Entry, sessions: Handles) -> Result<BTreeMap<ShardId, Handles>, Problem> {
    let mut shards = BTreeMap::<_, Handles>::new();
    for session in sessions {
        shards.entry(entry.shard_of_session(session.1).await?).or_default().push(session);
    }
    Ok(shards)
}

async fn renew_at(entry: &Entry, shard: ShardId, sessions: Handles) -> Result<Renewal, Problem> {
    entry.upstream.renew(shard, sessions).await.map_err(|failure| entry.problem(failure))
}

/// Succeeds only if all parts are renewed, and returns their lost claims. The end of one is told at once, and closes no
/// other: the work under their locks may still be stopping.
pub(super) async fn renew_parts(entry: &Entry, parts: Handles) -> Result<Vec<(SessionId, Ticket)>, Problem> {
    let renew = |shard, parts| async move {
        let Renewal { mut refused, lost } = renew_at(entry, shard, parts).await?;
        refused.pop().map_or(Ok(lost), |(_, refusal)| Err(refusal.into()))
    };
    let shards = by_shard(entry, parts).await?.into_iter();
    let asked: Several<_> = shards.map(|(shard, parts)| (shard, renew(shard, parts))).collect();
    Ok(asked.all_or_problem().await?.concat())
}

async fn renew(call: Call, request: WholeSession) -> Result<Json<Renewed>, Problem> {
    let id = request.session.0.1;
    let mut lost = Lost::of(renew_parts(&call.entry, request.handles()?).await?);
    let own = lost.extract_if(.., |lost| lost.session_id.0 == id).next();
    let lost_tickets = own.map(|own| own.tickets).unwrap_or_default();
    Ok(Json(Renewed { lost_tickets, lost: (!lost.is_empty()).then_some(lost) }))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RenewMany {
    #[schemars(length(max = RENEW_SESSIONS_MAX))]
    sessions: Vec<Session>,
}

#[derive(Serialize, JsonSchema)]
struct RenewedMany {
    /// All sessions but these are renewed.
    failed: Vec<Failed>,
    lost: Vec<Lost>,
}

#[derive(Serialize, JsonSchema)]
struct Failed {
    session_id: SessionName,
    /// `session_ended` or `not_allowed`. Or `unavailable`: its shard has not renewed it, and another has answered.
    code: Code,
    /// As in the problem `session_ended`.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'static str>,
}

/// Claims of a session that an operator has released by force.
#[derive(Serialize, JsonSchema)]
struct Lost {
    session_id: SessionName,
    tickets: Vec<u64>,
}

impl Lost {
    fn of(claims: Vec<(SessionId, Ticket)>) -> Vec<Lost> {
        let mut by_session = BTreeMap::<_, Vec<_>>::new();
        claims.into_iter().for_each(|(id, ticket)| by_session.entry(id).or_default().push(ticket.0));
        by_session.into_iter().map(|(id, tickets)| Lost { session_id: SessionName(id), tickets }).collect()
    }
}

/// Renews what can be renewed, and also returns the sessions of the shards that have failed. It fails if all have.
async fn renew_each(entry: &Entry, sessions: Handles) -> Result<(Renewal, Handles), Problem> {
    let mut shards = by_shard(entry, sessions).await?;
    let asked: Several<_> =
        shards.iter().map(|(&shard, sessions)| (shard, renew_at(entry, shard, sessions.clone()))).collect();
    let answers = asked.all().await;
    let (mut all, none_answers) = (Renewal::default(), answers.iter().all(|(_, answer)| answer.is_err()));
    for (shard, answer) in answers {
        match answer {
            Ok(Renewal { refused, lost }) => {
                all.refused.extend(refused);
                all.lost.extend(lost);
                shards.remove(&shard);
            }
            Err(problem) if none_answers => return Err(problem),
            Err(_) => {}
        }
    }
    Ok((all, shards.into_values().flatten().collect()))
}

async fn renew_many(call: Call, RenewMany { sessions }: RenewMany) -> Result<Json<RenewedMany>, Problem> {
    if sessions.len() > RENEW_SESSIONS_MAX {
        let why =
            format!("it has {} sessions: send at most {RENEW_SESSIONS_MAX} in one request", sessions.len());
        return Err(Problem::bad_field("sessions", why));
    }
    let mut sessions: Vec<_> = sessions.into_iter().map(|session| session.0).collect();
    let ambiguous = take_ambiguous(&mut sessions);
    let (Renewal { mut refused, lost }, unanswered) = renew_each(&call.entry, sessions).await?;
    refused
        .extend(ambiguous.into_iter().map(|id| (id, Refusal::not_allowed("it is named with two secrets"))));
    let failed = refused.into_iter().map(|(id, refusal)| match Problem::from(refusal) {
        Problem { code: code @ (Code::SessionEnded | Code::NotAllowed), facts, .. } => {
            Ok(Failed { session_id: SessionName(id), code, cause: facts.cause })
        }
        passing => Err(passing),
    });
    let silent = |(_, id)| Ok(Failed { session_id: SessionName(id), code: Code::Unavailable, cause: None });
    let failed = failed.chain(unanswered.into_iter().map(silent)).collect::<Result<_, _>>()?;
    Ok(Json(RenewedMany { failed, lost: Lost::of(lost) }))
}

/// Takes out the sessions that are named with two secrets: the answer could not say which of them was right.
fn take_ambiguous(sessions: &mut Handles) -> BTreeSet<SessionId> {
    sessions.sort_unstable_by_key(|(token, id)| (*id, *token));
    sessions.dedup();
    let ambiguous: BTreeSet<_> =
        sessions.windows(2).filter(|pair| pair[0].1 == pair[1].1).map(|pair| pair[0].1).collect();
    sessions.retain(|(_, id)| !ambiguous.contains(id));
    ambiguous
}

/// Closes a session, unless it has ended.
pub(super) async fn end(entry: &Entry, Session((token, session)): Session) -> Result<(), Problem> {
    match entry.call(with_token(token, Request::CloseSession { session })).await {
        Err(problem) if problem.code != Code::SessionEnded => Err(problem),
        _ => Ok(()),
    }
}

/// Closes the part that a session may have in a shard. Only an open finds it by the secret, and makes one if there is none.
/// So an open that is still on its way finds the part ended.
pub(super) async fn end_in(
    entry: &Entry,
    shard: ShardId,
    Session((token, known)): Session,
) -> Result<(), Problem> {
    if shard == known.shard {
        return end(entry, Session((token, known))).await;
    }
    match Open::default().send_to(entry, shard, token).await {
        Ok((part, _)) => end(entry, Session((token, part))).await,
        // A part that lives is found whatever the limits.
        Err(Problem { code: Code::SessionEnded | Code::LimitReached, .. }) => Ok(()),
        Err(problem) => Err(problem),
    }
}

async fn close(call: Call, request: WholeSession) -> Result<Json<Empty>, Problem> {
    let parts = request.handles()?.into_iter();
    let asked: Several<_> = parts.map(|part| (part.1.shard, end(&call.entry, Session(part)))).collect();
    // A shard that fails must not keep the others from hearing of it.
    asked.all().await.into_iter().try_for_each(|(_, closed)| closed).map(|()| Json(Empty {}))
}
