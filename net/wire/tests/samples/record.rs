//! What version 9 adds to the record: the details of grants, and pauses and drains.

use palisade_types::RunState;
use palisade_types::actions::{Action, ActionRow, Setting};
use palisade_types::history::{Outage, Quarantine, TenureRun};

use super::*;

fn detailed_history() -> Message {
    let (_, mut message) = history::all().into_iter().find(|(name, _)| name == "reply history").unwrap();
    let Message::Reply(_, Reply::History { page, .. }) = &mut message else { panic!("no history") };
    let details = &mut page.tenures[1].details;
    (details.is_election, details.is_overheld) = (true, true);
    details.run = Some(TenureRun { slot: name("mon"), state: RunState::of_status(3) });
    details.quarantine = Some(Quarantine { cause: Cause::Expired { silent_ms: 7 }, since_ms: Some(1_900) });
    details.outage = Some(Outage { from_ms: 1_100, until_ms: 1_800 });
    message
}

pub(crate) fn all() -> Vec<(String, Message)> {
    let (id, session, ticket) = (RequestId(0xa1b2), session(), Ticket(7));
    let act = ActionRow::from(operator_rows().remove(0));
    let action = Action::Service { key: name("gpus"), place: Some(1), in_service: false };
    let rows = vec![act.clone(), ActionRow { action, ..act }];
    let all = [
        ("request release, overheld", Message::Request(id, Request::ReleaseOverheld { session, ticket })),
        ("reply actions", Message::Reply(id, Reply::Actions { read: read(), rows, more: true })),
        ("reply history, with details", detailed_history()),
    ];
    all.map(|(name, message)| (name.to_owned(), message)).into()
}

/// What version 12 adds: the changes of the access policy and the limits.
pub(crate) fn changes() -> Vec<(String, Message)> {
    let (id, act) = (RequestId(0xa1b2), ActionRow::from(operator_rows().remove(0)));
    let row = |setting| ActionRow { action: Action::Configured(setting), ..act.clone() };
    let rows = vec![row(Setting::Access), row(Setting::Limits)];
    let query = Query::ListAllActions { after: Revision(8), rows: 100 };
    let all = [
        ("request list all actions", Message::Request(id, read_of(query))),
        (
            "reply actions, with changes",
            Message::Reply(id, Reply::Actions { read: read(), rows, more: false }),
        ),
    ];
    all.map(|(name, message)| (name.to_owned(), message)).into()
}
