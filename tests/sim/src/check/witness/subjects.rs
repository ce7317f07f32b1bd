//! What a command or a request is about, by which the witness matches a reply to its entry in the log.

use palisade_machine::{Command, Deed, Named};
use palisade_wire::Request;

use super::Subject;
use crate::workloads::pools::pool_or_key;

pub(super) fn subject_of_command(command: Command) -> Option<Subject> {
    match command {
        Command::OpenSession { token, .. } => Some(Subject::Token(token)),
        Command::EndSession { session, .. } => Some(Subject::Session(session)),
        Command::Acquire { session, ticket, .. }
        | Command::AcquirePlace { session, ticket, .. }
        | Command::AcquireStep { session, ticket, .. }
        | Command::Release { session, ticket }
        | Command::ReleaseOverheld { session, ticket }
        | Command::Cancel { session, ticket, .. }
        | Command::Downgrade { session, ticket, .. }
        | Command::Campaign { session, ticket, .. }
        | Command::Proclaim { session, ticket, .. }
        | Command::JoinPool { session, ticket, .. }
        | Command::Register { session, ticket, .. }
        | Command::Put { session, ticket, .. }
        | Command::Write { session, ticket, .. }
        | Command::SetNote { session, ticket, .. }
        | Command::Once { session, ticket, .. }
        | Command::FinishRun { session, ticket, .. }
        | Command::Delete { session, ticket, .. } => Some(Subject::Claim(session, ticket)),
        Command::Operator { act, .. } => Some(Subject::Act(act.to_string())),
        Command::ClaimResource { resource, key } => Some(Subject::Resource(resource, pool_or_key(&key))),
        Command::Named { bytes } => match Named::decode(&bytes).ok()?.deed {
            Deed::SetAccess { .. } => Some(Subject::Access),
            Deed::ResizePool { key, .. } => Some(Subject::Pool(key)),
            Deed::Reserve { new, .. } => Some(Subject::Reservation(new.key, new.id)),
            Deed::ChangeReservation(order) => Some(Subject::Reservation(order.key, order.id)),
            _ => None,
        },
        Command::Sweep { .. }
        | Command::Date { .. }
        | Command::Leap { .. }
        | Command::SeenTtl { .. }
        | Command::ExpectOffer { .. }
        | Command::WithdrawOffer { .. }
        | Command::PinResource { .. }
        | Command::RaiseVersion { .. }
        | Command::Heard { .. }
        | Command::Leaderships { .. } => None,
    }
}

pub(super) fn subject_of_request(request: &Request) -> Option<Subject> {
    match request {
        Request::SetAccess { .. } => Some(Subject::Access),
        Request::ResizePool { key, .. } => Some(Subject::Pool(key.clone())),
        Request::Reserve { new, .. } => Some(Subject::Reservation(new.key.clone(), new.id.clone())),
        Request::ChangeReservation(order) => Some(Subject::Reservation(order.key.clone(), order.id.clone())),
        Request::OpenSession { token, .. } | Request::OpenSessionFor { token, .. } => {
            Some(Subject::Token(*token))
        }
        Request::CloseSession { session } => Some(Subject::Session(*session)),
        Request::Acquire { session, ticket, .. }
        | Request::Release { session, ticket }
        | Request::ReleaseOverheld { session, ticket }
        | Request::Cancel { session, ticket }
        | Request::Downgrade { session, ticket, .. }
        | Request::Campaign { session, ticket, .. }
        | Request::Proclaim { session, ticket, .. }
        | Request::JoinPool { session, ticket, .. }
        | Request::Register { session, ticket, .. }
        | Request::Put { session, ticket, .. }
        | Request::Write { session, ticket, .. }
        | Request::SetNote { session, ticket, .. }
        | Request::AcquirePlace { session, ticket, .. }
        | Request::AcquireStep { session, ticket, .. }
        | Request::OnceOnOffer { session, ticket, .. }
        | Request::StopRun { session, ticket, .. }
        | Request::FinishRun { session, ticket, .. }
        | Request::Delete { session, ticket, .. } => Some(Subject::Claim(*session, *ticket)),
        Request::Operate { act, .. } => Some(Subject::Act(act.to_string())),
        Request::ClaimResource { resource, key } => {
            Some(Subject::Resource(resource.clone(), pool_or_key(key)))
        }
        _ => None,
    }
}
