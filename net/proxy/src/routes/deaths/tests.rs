//! Which sessions a report ends, in a model of a cluster. `tests/process/proxy/deaths.rs` uses real nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use futures_util::FutureExt;
use palisade_types::findings::SessionPart;
use palisade_types::reply::{Consistency, ReadMark};
use palisade_types::{Cause, Cursor, Refusal, SessionRow, SessionToken, ShardId};
use palisade_wire::Query;
use serde_json::{Value, json};

use super::*;

const CLUSTER: ClusterIdentity = ClusterIdentity(7);
const REVISION: u64 = 500;

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    Live,
    /// The shard forgets this part as soon as it is reported.
    LastTrace,
    /// The shard still shows this part, but refuses a report.
    Expired,
    /// This part opens just after the first lookup in its shard.
    Late,
}

struct Part {
    token: SessionToken,
    /// The owner and the incarnation. An empty tag is absent.
    tags: [&'static str; 2],
    state: State,
}

#[derive(Default)]
struct Model {
    shards: u32,
    page_rows: usize,
    parts: BTreeMap<SessionId, Part>,
    refuses_lookups: bool,
    reported: Mutex<BTreeSet<SessionId>>,
    looked_up: Mutex<BTreeSet<ShardId>>,
    /// A shard that fails after so many more requests.
    failing: Mutex<Option<(ShardId, u32)>>,
}

fn id(shard: u32, opened: u64) -> SessionId {
    format!("{shard}-{opened}").parse().unwrap()
}

impl Source for Model {
    type Error = Problem;

    async fn shards(&self) -> Result<u32, Problem> {
        Ok(self.shards)
    }

    async fn reach(&self) -> Result<Vec<ShardId>, Problem> {
        Ok((0..self.shards).map(ShardId).collect())
    }

    async fn ask(&self, shard: Option<ShardId>, query: Query) -> Result<Reply, Problem> {
        let shard = shard.expect("a report names each shard");
        self.pass(shard).and_then(|()| self.answer(shard, query))
    }
}

impl Model {
    fn new(shards: u32) -> Model {
        Model { shards, page_rows: 2, ..Model::default() }
    }

    fn fail(&self, failing: Option<(ShardId, u32)>) {
        *self.failing.lock().unwrap() = failing;
    }

    fn pass(&self, shard: ShardId) -> Result<(), Problem> {
        if let Some((_, left)) =
            self.failing.lock().unwrap().as_mut().filter(|(failing, _)| *failing == shard)
        {
            *left = left.checked_sub(1).ok_or_else(|| Problem::new(Code::Unavailable, "no leader"))?;
        }
        Ok(())
    }

    async fn end(&self, session: SessionId) -> Result<Revision, Problem> {
        self.pass(session.shard)?;
        if self.parts.get(&session).is_none_or(|part| part.state == State::Expired) {
            return Err(Refusal::SessionEnded { session, cause: Cause::Forgotten }.into());
        }
        self.reported.lock().unwrap().insert(session);
        Ok(Revision(0))
    }

    /// Parts that are opened at the same revision belong to one session.
    fn open(&mut self, id: SessionId, tags: [&'static str; 2], state: State) {
        self.parts.insert(id, Part { token: SessionToken(id.opened.0.into()), tags, state });
    }

    fn answer(&self, shard: ShardId, query: Query) -> Result<Reply, Problem> {
        let read = ReadMark { consistency: Consistency::Linearizable, revision: Revision(REVISION) };
        let is_first = self.looked_up.lock().unwrap().insert(shard);
        let is_reported = |id| self.reported.lock().unwrap().contains(id);
        let mut known = self.parts.iter().filter(|(id, part)| match part.state {
            _ if id.shard != shard => false,
            State::LastTrace => !is_reported(*id),
            State::Late => !is_first,
            State::Live | State::Expired => true,
        });
        let found = match query {
            Query::ListSessions { after, .. } => {
                let mut rest = known.filter(|(id, _)| Some(**id) > after && !is_reported(*id));
                let rows = rest.by_ref().take(self.page_rows).map(|(id, part)| row(*id, part)).collect();
                return Ok(Reply::Sessions { read, rows, more: rest.next().is_some() });
            }
            _ if self.refuses_lookups => return Err(Problem::new(Code::NotAllowed, "not an operator")),
            Query::PartById { session } => known.find(|(id, _)| **id == session),
            Query::PartByToken { token } => known.find(|(_, part)| part.token == token),
            other => panic!("{other:?}"),
        };
        let part = found.map(|(&session, &Part { token, state, .. })| {
            Box::new(SessionPart { session, token, is_last_trace: state == State::LastTrace })
        });
        Ok(Reply::Part { read, part })
    }

    fn report(&self, mut body: Value) -> Result<Vec<SessionId>, Code> {
        body["evidence"] = "test".into();
        let request = serde_json::from_str(&body.to_string()).unwrap();
        let answer = report((self, CLUSTER), |session| self.end(session), request)
            .now_or_never()
            .expect("the model never waits");
        answer.map(|Json(it)| it.ended.iter().map(|name| name.0).collect()).map_err(|problem| problem.code)
    }

    fn reported(&self) -> Vec<SessionId> {
        self.reported.lock().unwrap().iter().copied().collect()
    }

    /// The answer is as expected, and names exactly the sessions that have ended.
    #[track_caller]
    fn expect(&self, body: Value, expected: Result<Vec<SessionId>, Code>) {
        assert_eq!(self.report(body.clone()), expected, "{body}");
        assert_eq!(self.reported(), expected.unwrap_or_default(), "{body}");
    }
}

fn row(session: SessionId, part: &Part) -> SessionRow {
    let [owner, incarnation] = part.tags.map(|tag| palisade_types::Name::new(tag).ok());
    SessionRow { session, owner, incarnation, ttl_ms: 0, held: 0, waiting: 0, quarantined: false, values: 0 }
}

fn by_owner(revisions: &[u64]) -> Value {
    let revisions = (0..).zip(revisions).map(|(shard, at)| (id(shard, 1).shard, Revision(*at))).collect();
    json!({"owner": "dead", "as_of": Cursor { cluster: CLUSTER, revisions }.to_string()})
}

#[test]
fn a_report_by_owner_ends_the_owners_sessions_up_to_each_shards_cutoff_wherever_the_pages_end() {
    let owner = |id: &SessionId| ["dead", "dead", "dead-2", "dead", ""][id.opened.0 as usize % 5];
    let all = || (0..2).flat_map(|shard| (1..=200).map(move |opened| id(shard, opened)));
    for page_rows in [1, 2, 3, 7, 200, 201] {
        for first in (0..10).chain([199, 200, REVISION]) {
            let (mut model, cutoff) = (Model { page_rows, ..Model::new(2) }, [first, first / 2]);
            all().for_each(|id| model.open(id, [owner(&id), "a"], State::Live));
            let covered =
                all().filter(|id| owner(id) == "dead" && id.opened.0 <= cutoff[id.shard.0 as usize]);
            model.expect(by_owner(&cutoff), Ok(covered.collect()));
        }
    }
}

#[test]
fn a_report_by_owner_never_ends_two_incarnations() {
    for (incarnations, named, expected) in [
        (["a", "a"], None, Ok(vec![0, 1])),
        (["", ""], None, Ok(vec![0, 1])),
        (["a", "b"], None, Err(Code::BadRequest)),
        (["a", ""], None, Err(Code::BadRequest)),
        (["a", "b"], Some("b"), Ok(vec![1])),
        (["a", ""], Some("a"), Ok(vec![0])),
        (["a", "a"], Some("b"), Ok(vec![])),
    ] {
        let (mut model, mut body) = (Model::new(2), by_owner(&[2, 2]));
        (0..).zip(incarnations).for_each(|(shard, tag)| model.open(id(shard, 1), ["dead", tag], State::Live));
        model.open(id(0, 2), ["other", "c"], State::Live);
        model.open(id(0, 3), ["dead", "successor"], State::Live);
        body["incarnation"] = named.into();
        model.expect(body, expected.map(|shards| shards.into_iter().map(|shard| id(shard, 1)).collect()));
    }
}

#[test]
fn a_report_needs_only_a_session_or_an_owner_with_a_cutoff() {
    let as_of = format!("{}\n", by_owner(&[1])["as_of"].as_str().unwrap());
    let fields = [("session_id", "0-1"), ("owner", "dead"), ("as_of", &as_of), ("incarnation", "a")];
    for set in 0..16 {
        let sent = || (0..4).filter(|bit| set >> bit & 1 == 1).map(|bit| fields[bit]);
        let names: Vec<_> = sent().map(|(name, _)| name).collect();
        let is_valid = matches!(names[..], ["session_id"] | ["owner", "as_of", ..]);
        let mut model = Model::new(1);
        model.open(id(0, 1), ["dead", "a"], State::Live);
        model.expect(sent().collect(), if is_valid { Ok(vec![id(0, 1)]) } else { Err(Code::BadRequest) });
    }
}

/// Session 2 has a part with each of these states, one in each shard. Session 1 is a bystander.
fn with_parts(states: &[State]) -> Model {
    let mut model = Model::new(states.len() as u32);
    for (shard, state) in (0..).zip(states) {
        model.open(id(shard, 1), ["other", "a"], State::Live);
        model.open(id(shard, 2), ["dead", "a"], *state);
    }
    model
}

#[test]
fn a_cutoff_that_is_invalid_for_one_shard_ends_nothing_in_any_shard() {
    for cutoff in [&[2][..], &[2, REVISION + 1], &[REVISION + 1, 2]] {
        with_parts(&[State::Live; 2]).expect(by_owner(cutoff), Err(Code::BadRequest));
    }
}

#[test]
fn a_report_by_id_ends_every_part_that_is_left_and_fails_if_none_is() {
    use State::{Expired, LastTrace, Late, Live};
    for named in [Live, LastTrace, Expired] {
        for other in [Live, LastTrace, Expired, Late] {
            for states in [&[named][..], &[named, other], &[named, Live, other]] {
                let left = (0..).zip(states).filter(|(_, state)| **state != Expired);
                let left: Vec<_> = left.map(|(shard, _)| id(shard, 2)).collect();
                let expected = if left.is_empty() { Err(Code::SessionEnded) } else { Ok(left) };
                with_parts(states).expect(json!({"session_id": "0-2"}), expected);
                with_parts(states).expect(json!({"session_id": "0-3"}), Err(Code::SessionEnded));
            }
        }
    }
}

#[test]
fn a_caller_that_may_not_look_up_parts_reports_only_the_named_part() {
    let model = Model { refuses_lookups: true, ..with_parts(&[State::Live; 2]) };
    model.expect(json!({"session_id": "1-2"}), Ok(vec![id(1, 2)]));
}

#[test]
fn whenever_a_shard_fails_the_report_says_so_and_a_retry_ends_the_rest() {
    let parts = [0, 1, 2].map(|shard| id(shard, 2));
    for body in [json!({"session_id": "0-2"}), by_owner(&[2; 3])] {
        for state in [State::Live, State::LastTrace] {
            for failing in parts.iter().flat_map(|part| [(part.shard, 0), (part.shard, 1)]) {
                let model = with_parts(&[state; 3]);
                model.fail(Some(failing));
                assert_eq!(
                    model.report(body.clone()),
                    Err(Code::Unavailable),
                    "{body} {state:?} {failing:?}"
                );
                model.fail(None);
                assert!(model.report(body.clone()).is_ok(), "{body} {state:?} {failing:?}");
                assert_eq!(model.reported(), parts, "{body} {state:?} {failing:?}");
            }
        }
    }
}

#[test]
fn a_shard_that_is_down_does_not_keep_the_other_parts_alive() {
    let model = with_parts(&[State::Live; 3]);
    model.fail(Some((ShardId(1), 0)));
    assert_eq!(model.report(json!({"session_id": "0-2"})), Err(Code::Unavailable));
    assert_eq!(model.reported(), [id(0, 2), id(2, 2)]);
}
