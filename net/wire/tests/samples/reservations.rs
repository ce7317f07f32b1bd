//! Reservations, which version 13 adds.

use palisade_types::reservation::{
    NewReservation, Reservation, ReservationChange, ReservationOrder, not_reserved,
};

use super::*;

pub(crate) fn all() -> Vec<(String, Message)> {
    let (session, ticket, request, read) = (session(), Ticket(0x0708), RequestId(0xa1b2), read());
    let [key, id, by, reason] = ["deploy", "run-7", "ann", "release"].map(|text| move || name(text));
    let change =
        |change| Request::ChangeReservation(ReservationOrder { key: key(), id: id(), change }.into());
    let new = NewReservation { key: key(), id: id(), by: by(), reason: reason(), for_ms: Some(0x0102) };
    let step = Request::AcquireStep {
        session,
        ticket,
        key: key(),
        class: Class::Fenced,
        resource: Some(name("k8s")),
        mode: Mode::Shared,
        wait: Wait::Millis(0x0304),
        on_death: OnDeath::Quarantine,
        reservation: id().into(),
    };
    let query = Query::ListReservations { prefix: Some(name("de")), after: Some(key()), rows: 9 };
    let requests = [
        ("acquire step", step),
        ("reserve", Request::Reserve { session, holds: ticket, new: new.into() }),
        ("confirm reservation", change(ReservationChange::Confirm)),
        ("extend reservation", change(ReservationChange::Extend { for_ms: 0x0506 })),
        ("end reservation", change(ReservationChange::End { by: by() })),
        ("list reservations", Request::Read { consistency: read.consistency, query }),
    ];
    let row = Reservation {
        key: key(),
        id: id(),
        by: by(),
        name: name("cn:ci"),
        reason: reason(),
        epoch: Epoch(3),
        revision: Revision(4),
        ago_ms: 5,
        ends_in_ms: Some(6),
    };
    let replies = [
        ("reservations", Reply::Reservations { read, rows: vec![row], more: true }),
        ("refused, not reserved", Reply::Refused(not_reserved("run-7"))),
    ];
    let requests = requests.map(|(name, it)| (format!("request {name}"), Message::Request(request, it)));
    let replies = replies.map(|(name, it)| (format!("reply {name}"), Message::Reply(request, it)));
    requests.into_iter().chain(replies).collect()
}
