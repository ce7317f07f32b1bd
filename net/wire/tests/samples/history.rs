//! Who had a key, and the owners in the audit.

use palisade_types::history::{
    GapCause, HistoryGap, HistoryPage, HistoryPosition, HistoryQuery, TenureEnd, TenureRef,
};
use palisade_types::{Actor, AuditRow, Caller, ClusterIdentity, Mode, TransitionKind};

use super::*;

pub(crate) fn all() -> Vec<(String, Message)> {
    let (id, session, read, key) = (RequestId(0xa1b2), session(), read(), name("k#1"));
    let (revision, epoch, owner, reason) = (Revision(0x0a0b), Epoch(9), name("o"), name("why"));
    let caller = Caller::new(vec![name("cn:a")], Some(name("10.0.0.7:5100"))).unwrap();
    let held = TenureRef {
        key: &key,
        is_place: true,
        session,
        owner: None,
        trailer: &[],
        epoch,
        mode: Mode::Shared,
        from_ms: 1_000,
        end: None,
        taken_by: None,
        details: None,
    };
    let forced = TenureRef {
        owner: Some(&owner),
        trailer: &Actor::of(&caller).trailer(),
        end: Some(TenureEnd { revision, at_ms: 2_000, how: TransitionKind::Forced }),
        taken_by: Some((&owner, &reason)),
        ..held
    };
    let below = HistoryPosition { revision, epoch };
    let page = Box::new(HistoryPage {
        cluster: ClusterIdentity(0xfeed),
        node: NodeId(2),
        tenures: vec![held.to_tenure(), forced.to_tenure()],
        next: Some(below),
        gaps: GapCause::ALL[..4].iter().map(|&why| HistoryGap { from_ms: 3, until_ms: 4, why }).collect(),
        unlisted: 5,
    });
    let query = HistoryQuery { key: name("k"), since_ms: 1_000, until_ms: 2_000, below, rows: 10 };
    let mut row = AuditRow::new(revision, "granted", &caller);
    (row.time, row.owner) = (Some(1_700_000_000), Some(owner.clone()));
    let all = [
        ("request history", Message::Request(id, read_of(Query::History(Box::new(query))))),
        ("request recent holders", Message::Request(id, read_of(Query::RecentHolders { key: name("k") }))),
        (
            "request taken by",
            Message::Request(id, read_of(Query::TakenBy { key: name("k"), session, epoch })),
        ),
        ("reply history", Message::Reply(id, Reply::History { read, page })),
        ("reply audit, with owners", Message::Reply(id, Reply::Audit { read, rows: vec![row], more: false })),
    ];
    all.map(|(name, message)| (name.to_owned(), message)).into()
}
