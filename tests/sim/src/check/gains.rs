//! P1: nobody gets what the document at that place in the log does not allow. A real machine replays the committed
//! log, and the naive reading of documents judges each change that it makes.

use palisade_machine::model::{Model, allows};
use palisade_machine::{Applied, Command, Deed, Effect, Machine, Named};
use palisade_types::access::{Need, Verb};
use palisade_types::write::Guard;
use palisade_types::{Caller, Happened, OperatorAct, Reply, Revision, SessionId};

use super::{Checked, Violation, demand, unwrapped};

/// The right that an operator's action needs. Simulated tenants change no members.
pub(super) fn need_of_act(act: &OperatorAct) -> Need<'_> {
    act.key().map_or(Need::All(Verb::Operate), |key| Need::Key(Verb::Operate, key))
}

/// Whether the guards of a write were looked at. Even a failure tells the client something about their keys.
fn is_evaluated(reply: &Reply, at: Revision) -> bool {
    matches!(reply, Reply::GuardFailed { .. })
        || matches!(reply, Reply::Written { revision, .. } if *revision == at)
}

/// Applies a command to the machine. The model has not applied it yet.
pub(super) fn judge(machine: &mut Machine, model: &Model, at: Applied, bytes: &[u8]) -> Checked {
    let mut effects = Vec::new();
    machine.apply(at, bytes, &mut effects).map_err(|e| Violation::new("R5", e.to_string()))?;
    let at = machine.revision();
    let Some(in_force) = model.access() else { return Ok(()) };
    let must = |caller: &Caller, need: Need<'_>| {
        demand(allows(Some(&in_force.document), caller, need), "P1", || {
            format!("at {at} {caller} uses {need}, against the document of {}", in_force.revision)
        })
    };
    for event in machine.news() {
        let verb = match event.what {
            Happened::Granted { .. } | Happened::Elected { .. } | Happened::Proclaimed { .. } => Verb::Lock,
            // A lasting key names no session. Its write is judged below.
            Happened::Put { .. } if !event.is_lasting() => Verb::Put,
            _ => continue,
        };
        must(model.caller_of(event.session), Need::Key(verb, event.key.as_deref().unwrap_or_default()))?;
    }
    for event in machine.noted().iter().filter(|event| event.session != SessionId::default()) {
        must(model.caller_of(event.session), Need::Key(Verb::Lock, &event.key))?;
    }
    let (caller, sets_access) = match Command::decode(bytes) {
        Ok(Command::Named { ref bytes }) if let Ok(named) = Named::decode(bytes) => {
            (named.caller, matches!(named.deed, Deed::SetAccess { .. }))
        }
        _ => (Caller::anonymous().into(), false),
    };
    let acted = effects.first() == Some(&Effect::Reply(Reply::OperatorDone { action: at }));
    match (unwrapped(bytes), &effects[..]) {
        (_, [_, Effect::SessionOpened { .. }]) => must(&caller, Need::Session),
        (Some(Command::Write { session, write, .. }), [Effect::Reply(reply)]) if is_evaluated(reply, at) => {
            let caller = model.caller_of(session);
            write
                .as_ref()
                .changes()
                .try_for_each(|change| must(caller, Need::Key(Verb::Put, change.key())))?;
            write.as_ref().guards().try_for_each(|guard| match guard {
                Guard::Held { key, .. } if must(caller, Need::Key(Verb::Lock, key)).is_ok() => Ok(()),
                guard => must(caller, Need::Key(Verb::Read, guard.key())),
            })
        }
        (Some(Command::ClaimResource { key, .. }), [Effect::Reply(Reply::ResourceClaimed { .. })]) => {
            must(&caller, Need::Key(Verb::Lock, &key))
        }
        (Some(Command::Operator { act: OperatorAct::ReportDead { session }, .. }), _)
            if model.is_own_run(&caller, session) =>
        {
            Ok(())
        }
        (Some(Command::Operator { act, .. }), _) if acted => must(&caller, need_of_act(&act)),
        _ if acted && sets_access => must(&caller, Need::All(Verb::Access)),
        _ => Ok(()),
    }
}
