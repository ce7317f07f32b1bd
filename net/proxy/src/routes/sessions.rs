//! Opens, renews and closes sessions. The proxy passes life on and makes none.
//!
//! With several shards a session has *parts*: ordinary sessions with one secret. One that is opened for no key is *whole*:
//! it has a part in every shard, and its handle names them all. Any other lives in one shard, and for keys of others its
//! caller opens further parts, each with a handle and tickets of its own.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use palisade_client::upstream::Renewal;
use palisade_types::limits::{TTL_DEFAULT, TTL_MAX, TTL_MIN};
use palisade_types::shards::all_shards;
use palisade_types::{
    Explain, Refusal, Reply, SHARDS_MAX, SessionId, SessionToken, ShardId, Ticket, shard_of,
};
use palisade_wire::{RENEW_SESSIONS_MAX, Request};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::answer::{Empty, Json};
use crate::asker::Asker;
use crate::call::{Call, with_token};
use crate::fields::{Name, Secret, Session, SessionName, Whole};
use crate::operation::Operation;
use crate::problem::{Code, Problem};
use crate::quota::Lane;

/// An open that may go elsewhere waits so long for its shard, or for a sixth of its TTL: a caller gives a proxy a third.
const NEAR_WITHIN: Duration = Duration::from_secs(1);
const PARTS_MAX: usize = SHARDS_MAX as usize - 1;

type Handles = Vec<(SessionToken, SessionId)>;

pub(super) fn operations() -> Vec<Operation> {
    vec![
        Operation::post(
            "/v1/sessions/open",
            "Open a session, or return the session that has this `secret`.",
            open,
        )
        .refuses(&[Code::LimitReached, Code::SessionEnded]),
        Operation::post(
            "/v1/sessions/renew",
            "Renew a session. Count the new TTL from when you sent the request.",
            renew,
        )
        .refuses(&[Code::SessionEnded])
        .lane(Lane::Renewals)
        .alone(),
        Operation::post("/v1/sessions/renew-many", "Renew several sessions.", renew_many)
            .lane(Lane::Lists)
            .alone(),
        Operation::post(
            "/v1/sessions/close",
            "Close a session, release its locks and delete its ephemeral keys.",
            close,
        )
        .lane(Lane::Endings),
        Operation::post("/v1/keys/shard", "Get the shard of a key.", shard_of_key),
    ]
}

/// The settings of a new session.
#[derive(Default, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct Open {
    /// The secret of the session. If absent, the proxy generates a secret, and a retry opens a second session.
    pub(super) secret: Option<Secret>,
    /// How long the session lives without a renewal, in milliseconds. The default is 30,000. The cluster refuses a
    /// TTL above its limit `ttl-max`, which is 5 minutes by default.
    pub(super) ttl_ms: Option<Whole<{ TTL_MIN.as_millis() as u64 }, { TTL_MAX.as_millis() as u64 }>>,
    /// A free-form tag that identifies the client, such as a host name.
    pub(super) owner: Option<Name>,
    /// A free-form tag that identifies this instance of the client, such as a pod UID.
    pub(super) incarnation: Option<Name>,
    /// Open the session only in the shard of this key. Takes precedence over `near`. If both fields are absent, the
    /// session is *whole* and can use all keys. Each request of a whole session costs a command in every shard. A whole
    /// session ends if any shard is down for longer than the TTL.
    pub(super) key: Option<Name>,
    /// Like `key`, but the session is opened in another shard if this key's shard does not respond.
    pub(super) near: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct Opened {
    pub(super) session: Session,
    session_id: SessionName,
    /// The TTL, in milliseconds. Count it from when you sent the first attempt.
    pub(super) ttl_ms: u32,
    /// The session's shard, if the cluster has several shards and the session can use only one.
    #[serde(skip_serializing_if = "Option::is_none")]
    shard: Option<u32>,
    /// For a whole session of several shards: its ID in each shard, as shown in holders and events. The first ID is
    /// `session_id`.
    #[serde(skip_serializing_if = "Option::is_none")]
    session_ids: Option<Vec<SessionName>>,
}

impl Open {
    /// Answers only when all parts are open, so none ends before a lease that is counted from the first try.
    pub(super) async fn send(&self, call: &Call) -> Result<Opened, Problem> {
        let (entry, token) = (&call.entry, self.secret.map_or_else(draw, |secret| Ok(secret.0))?);
        let shards = entry.shards().await?;
        let only = match (&self.key, &self.near) {
            (Some(key), _) => Some(shard_of(&key.0, shards)),
            (None, Some(near)) => {
                let ttl = self.ttl_ms.map_or(TTL_DEFAULT, |ttl| Duration::from_millis(ttl.0));
                Some(entry.working_shard(shard_of(near, shards), NEAR_WITHIN.min(ttl / 6)).await?)
            }
            (None, None) => None,
        };
        let open = |shard| async move {
            let (part, ttl_ms) = self.send_to(entry, shard, token).await?;
            let untold = self.secret.is_none().then(|| Untold::new(entry, Session::new(token, part, &[])));
            Ok::<_, Problem>((part, ttl_ms, untold))
        };
        let wanted = all_shards(shards).filter(|shard| only.is_none_or(|only| only == *shard));
        // All are awaited, so that the failure of one leaves no other behind.
        let opened: Result<Vec<_>, _> = join_all(wanted.map(open)).await.into_iter().collect();
        let (mut parts, mut ttl_ms) = (Vec::new(), u32::MAX);
        for (part, of_part, untold) in opened? {
            parts.push(part);
            ttl_ms = ttl_ms.min(of_part);
            untold.into_iter().for_each(Untold::told);
        }
        let (&first, further) = parts.split_first().ok_or_else(Problem::unexpected)?;
        Ok(Opened {
            session: Session::new(token, first, further),
            session_id: SessionName(first),
            ttl_ms,
            shard: only.filter(|_| shards > 1).map(|shard| shard.0),
            session_ids: (!further.is_empty()).then(|| parts.iter().copied().map(SessionName).collect()),
        })
    }

    /// Returns the session and its TTL.
    async fn send_to(
        &self,
        entry: &Asker,
        shard: ShardId,
        token: SessionToken,
    ) -> Result<(SessionId, u32), Problem> {
        let ttl_ms = self.ttl_ms.map_or(0, |ttl| ttl.0 as u32);
        let [owner, incarnation] = [&self.owner, &self.incarnation].map(|tag| tag.clone().map(|name| name.0));
        let open = with_token(token, Request::OpenSession { token, ttl_ms, owner, incarnation });
        match entry.call_at(shard, open).await?.reply {
            Reply::Opened { session, ttl_ms, .. } => Ok((session, ttl_ms)),
            _ => Err(Problem::unexpected()),
        }
    }
}

/// A session in one shard whose secret only the proxy knows. It is closed if its request fails, or its caller hangs up.
pub(super) struct Untold(Option<(Asker, Session)>);

impl Untold {
    pub(super) fn new(entry: &Asker, session: Session) -> Untold {
        Untold(Some((entry.clone(), session)))
    }

    pub(super) fn told(mut self) {
        self.0 = None;
    }
}

impl Drop for Untold {
    fn drop(&mut self) {
        if let (Some((entry, session)), Ok(runtime)) = (self.0.take(), tokio::runtime::Handle::try_current())
        {
            // If that fails too, the session expires.
            runtime.spawn(async move { release_and_end(&entry, session.token(), session.id()).await });
        }
    }
}

fn draw() -> Result<SessionToken, Problem> {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).map_err(|error| {
        Problem::new(
            Code::Unavailable,
            format!("cannot generate a session secret: {error}").hint("supply your own `secret`"),
        )
    })?;
    Ok(SessionToken(u128::from_le_bytes(bytes)))
}

async fn open(call: Call, request: Open) -> Result<Json<Opened>, Problem> {
    request.send(&call).await.map(Json)
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct WhichShard {
    /// The key.
    key: Name,
}

#[derive(Serialize, JsonSchema)]
struct KeyShard {
    /// The shard of the key. It does not change during the life of any session.
    shard: u32,
    /// The number of shards in the cluster.
    shards: u32,
}

async fn shard_of_key(call: Call, WhichShard { key }: WhichShard) -> Result<Json<KeyShard>, Problem> {
    let shards = call.entry.shards().await.map_err(Problem::of_read)?;
    Ok(Json(KeyShard { shard: shard_of(&key.0, shards).0, shards }))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct WithParts {
    session: Session,
    /// All additional parts that you opened for this session in other shards.
    #[schemars(length(max = PARTS_MAX))]
    parts: Option<Vec<Session>>,
}

pub(super) fn handles_of(session: &Session) -> impl Iterator<Item = (SessionToken, SessionId)> {
    session.parts().map(|part| (session.token(), part))
}

/// For each part, the `session_id` under which the caller knows it.
struct Names(BTreeSet<(SessionId, SessionId)>);

impl Names {
    fn new<'a>(sessions: impl Iterator<Item = &'a Session>) -> Names {
        Names(sessions.flat_map(|session| session.parts().map(|part| (part, session.id()))).collect())
    }

    /// More than one only if a part is named both alone and in its whole.
    fn of(&self, part: SessionId) -> impl Iterator<Item = SessionId> {
        let from = (part, SessionId::default());
        self.0.range(from..).take_while(move |(named, _)| *named == part).map(|(_, name)| *name)
    }
}

impl WithParts {
    fn all(&self) -> impl Iterator<Item = &Session> {
        [&self.session].into_iter().chain(self.parts.iter().flatten())
    }

    fn handles(&self) -> Result<Handles, Problem> {
        if self.parts.as_ref().is_some_and(|parts| parts.len() > PARTS_MAX) {
            return Err(Problem::bad_field(
                "parts",
                format!("a session can have at most {PARTS_MAX} additional parts"),
            ));
        }
        let mut all = self.all().flat_map(handles_of).collect();
        match take_ambiguous(&mut all).first() {
            Some(id) => Err(Problem::new(
                Code::NotAllowed,
                format!("session {id} is listed with two different secrets"),
            )
            .because("two_secrets")),
            None => Ok(all),
        }
    }
}

#[derive(Serialize, JsonSchema)]
struct Renewed {
    /// The tickets of claims that an operator force-released. Each renewal lists them until you release them.
    lost_tickets: Vec<u64>,
    /// The force-released claims of the sessions in `parts`. Absent if there are none.
    #[serde(skip_serializing_if = "Option::is_none")]
    lost: Option<Vec<Lost>>,
}

async fn by_shard(entry: &Asker, sessions: Handles) -> Result<BTreeMap<ShardId, Handles>, Problem> {
    let mut shards = BTreeMap::<_, Handles>::new();
    for session in sessions {
        shards.entry(entry.shard_of_session(session.1).await?).or_default().push(session);
    }
    Ok(shards)
}

async fn renew_at(entry: &Asker, shard: ShardId, sessions: Handles) -> Result<Renewal, Problem> {
    entry.upstreams.local()?.renew(shard, sessions).await.map_err(|failure| entry.problem(failure))
}

/// Succeeds only if all parts are renewed, and returns their lost claims. The end of one is told at once, and closes no
/// other: the work under their locks may still be stopping.
pub(super) async fn renew_parts(entry: &Asker, parts: Handles) -> Result<Vec<(SessionId, Ticket)>, Problem> {
    let renew = |(shard, parts)| async move {
        let Renewal { mut refused, lost } = renew_at(entry, shard, parts).await?;
        refused.pop().map_or(Ok(lost), |(_, refusal)| Err(Problem::from(refusal)))
    };
    let shards = by_shard(entry, parts).await?;
    Ok(try_join_all(shards.into_iter().map(renew)).await?.concat())
}

async fn renew(call: Call, request: WithParts) -> Result<Json<Renewed>, Problem> {
    let lost = renew_parts(&call.entry, request.handles()?).await?;
    let mut lost = Lost::of(lost, &Names::new(request.all()));
    let own = lost.extract_if(.., |lost| lost.session_id.0 == request.session.id()).next();
    let lost_tickets = own.map(|own| own.tickets).unwrap_or_default();
    Ok(Json(Renewed { lost_tickets, lost: (!lost.is_empty()).then_some(lost) }))
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RenewMany {
    /// The handles of the sessions to renew.
    /// A session that you name with two different secrets fails with `not_allowed`.
    #[schemars(length(max = RENEW_SESSIONS_MAX))]
    sessions: Vec<Session>,
}

#[derive(Serialize, JsonSchema)]
struct RenewedMany {
    /// The sessions that were not renewed. All other sessions were renewed.
    failed: Vec<Failed>,
    /// The claims that an operator force-released, by session.
    lost: Vec<Lost>,
}

#[derive(Serialize, JsonSchema)]
struct Failed {
    session_id: SessionName,
    /// `session_ended`, `not_allowed` or `unavailable`. `unavailable` means that one of the session's shards did not
    /// renew the session, although another shard responded.
    code: Code,
    /// Why the session ended, as in the `session_ended` error.
    #[serde(skip_serializing_if = "Option::is_none")]
    cause: Option<&'static str>,
}

/// A session's claims that an operator force-released.
#[derive(Serialize, JsonSchema)]
struct Lost {
    session_id: SessionName,
    /// The tickets of the claims.
    tickets: Vec<u64>,
}

impl Lost {
    fn of(claims: Vec<(SessionId, Ticket)>, names: &Names) -> Vec<Lost> {
        let mut by_session = BTreeMap::<_, Vec<_>>::new();
        for (part, ticket) in claims {
            names.of(part).for_each(|id| by_session.entry(id).or_default().push(ticket.0));
        }
        by_session.into_iter().map(|(id, tickets)| Lost { session_id: SessionName(id), tickets }).collect()
    }
}

/// Renews what can be renewed, and also returns the sessions of the shards that have failed. It fails if all have.
async fn renew_each(entry: &Asker, sessions: Handles) -> Result<(Renewal, Handles), Problem> {
    let mut shards = by_shard(entry, sessions).await?;
    let renew = |(shard, sessions)| async move { (shard, renew_at(entry, shard, sessions).await) };
    let answers = join_all(shards.clone().into_iter().map(renew)).await;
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
        let why = format!(
            "the list can have at most {RENEW_SESSIONS_MAX} sessions, and this list has {}",
            sessions.len()
        )
        .hint("split the list into several requests");
        return Err(Problem::bad_field("sessions", why));
    }
    let names = Names::new(sessions.iter());
    let mut sessions: Vec<_> = sessions.iter().flat_map(handles_of).collect();
    let ambiguous = take_ambiguous(&mut sessions);
    let (Renewal { mut refused, lost }, unanswered) = renew_each(&call.entry, sessions).await?;
    refused.extend(
        ambiguous
            .into_iter()
            .map(|id| (id, Refusal::not_allowed("the session is listed with two different secrets"))),
    );
    let refused = refused.into_iter().map(|(part, refusal)| match Problem::from(refusal) {
        Problem { code: code @ (Code::SessionEnded | Code::NotAllowed), facts, .. } => {
            Ok((part, code, facts.cause))
        }
        passing => Err(passing),
    });
    let silent = unanswered.into_iter().map(|(_, part)| Ok((part, Code::Unavailable, None)));
    let (mut failed, mut named) = (Vec::new(), BTreeSet::new());
    // A session is named once, and its end goes before the silence of another shard.
    for failure in refused.chain(silent) {
        let (part, code, cause) = failure?;
        let new = names.of(part).filter(|id| named.insert(*id));
        failed.extend(new.map(|id| Failed { session_id: SessionName(id), code, cause }));
    }
    Ok(Json(RenewedMany { failed, lost: Lost::of(lost, &names) }))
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

/// Closes a part whose caller runs no work under its locks, so that even the locks with quarantine can be freed.
async fn release_and_end(entry: &Asker, token: SessionToken, session: SessionId) -> Result<(), Problem> {
    loop {
        let tickets = match end(entry, token, session).await {
            Err(problem) if !problem.facts.to_release.is_empty() => problem.facts.to_release,
            closed => return closed,
        };
        let release = |ticket| entry.call(with_token(token, Request::Release { session, ticket }));
        match try_join_all(tickets.into_iter().map(release)).await {
            Err(problem) if problem.code != Code::SessionEnded => return Err(problem),
            _ => {}
        }
    }
}

/// Closes a part, unless it has ended. The leader refuses if the part holds a lock with quarantine.
async fn end(entry: &Asker, token: SessionToken, session: SessionId) -> Result<(), Problem> {
    match entry.call(with_token(token, Request::CloseSession { session })).await {
        Err(problem) if problem.code != Code::SessionEnded => Err(problem),
        _ => Ok(()),
    }
}

/// Closes the part that a session may have in a shard. Only an open finds it by the secret, and makes one if there is none.
/// So an open that is still on its way finds the part ended.
pub(super) async fn end_in(entry: &Asker, shard: ShardId, session: &Session) -> Result<(), Problem> {
    let token = session.token();
    if let Some(known) = session.part_in(shard) {
        return end(entry, token, known).await;
    }
    match Open::default().send_to(entry, shard, token).await {
        Ok((part, _)) => end(entry, token, part).await,
        // A part that lives is found whatever the limits.
        Err(Problem { code: Code::SessionEnded | Code::LimitReached, .. }) => Ok(()),
        Err(problem) => Err(problem),
    }
}

async fn close(call: Call, request: WithParts) -> Result<Json<Empty>, Problem> {
    let ends = request.handles()?.into_iter().map(|(token, part)| release_and_end(&call.entry, token, part));
    // A shard that fails must not keep the others from hearing of it.
    join_all(ends).await.into_iter().try_for_each(|closed| closed).map(|()| Json(Empty {}))
}
