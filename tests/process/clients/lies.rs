//! Answers that are not a proxy's answer to the attempt that gets them.

use std::sync::atomic::{AtomicUsize, Ordering};

use serde_json::{Value, json};

use super::driver::{Asked, Held};
use super::http::Answer;
use super::meddler::{Call, Filter, Meddler, Trap};

/// How a lie is sent: [`Call::answer`], or [`Call::answer_itself`] if only its body is to give it away.
type Tell = fn(Call, Answer);

/// What other services say.
pub(super) fn foreign() -> Vec<Answer> {
    vec![
        Answer::new(200, json!({ "status": "ok" })),
        Answer::page(200),
        Answer::new(410, json!({ "code": "session_ended", "status": "gone" })),
    ]
}

/// The real answer's body with one field changed, and without a proxy's headers.
pub(super) fn altered(real: &Answer, field: &str, value: Value) -> Answer {
    let mut body = real.body.clone();
    body[field] = value;
    Answer::new(real.status, body)
}

/// Carries out the first attempt of a request. That attempt and the next get the lies that are made of the real answer.
/// The client must try again after each, and then gets the truth.
pub(super) fn lie_to(attempts: Trap, tell: Tell, lies: impl FnOnce(&Answer) -> Vec<Answer>) {
    let mut call = attempts.next();
    for lie in lies(&call.forward()) {
        let what = format!("another attempt at {} after {lie:?}", call.request.path);
        tell(call, lie);
        call = attempts.expect(&what);
    }
    drop(attempts);
    call.pass();
}

/// The same for the request of a command, which must succeed in the end.
pub(super) fn disbelieves<'a>(
    meddler: &Meddler,
    request: impl Filter,
    command: impl FnOnce() -> Asked<'a>,
    tell: Tell,
    lies: impl FnOnce(&Answer) -> Vec<Answer>,
) -> Held<'a> {
    let attempts = meddler.trap(request);
    let asked = command();
    lie_to(attempts, tell, lies);
    asked.done()
}

/// Answers each call with the next of these lies, round and round.
pub(super) fn in_turn(tell: Tell, lies: Vec<Answer>) -> impl Fn(Call) + Send + Sync {
    let told = AtomicUsize::new(0);
    move |call| tell(call, lies[told.fetch_add(1, Ordering::Relaxed) % lies.len()].clone())
}

/// Changes the real answer to this attempt, and to each next one, in one of these ways. All else in it is right, so the
/// client must notice just that change, and try again.
pub(super) fn falsify(mut call: Call, attempts: Trap, changes: &[fn(&mut Value)]) {
    let replayed = call.forward();
    for change in changes {
        let mut lie = call.forward();
        change(&mut lie.body);
        let what = format!("another attempt at {} after {}", call.request.path, lie.body);
        call.answer(lie);
        call = attempts.expect(&what);
    }
    call.answer(replayed);
    let last = attempts.expect("another attempt after a replayed answer");
    drop(attempts);
    last.pass();
}
