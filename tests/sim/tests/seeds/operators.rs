//! The seeds of the profile `operators`.

use palisade_sim::operators::OperatorCounts;
use palisade_sim::options::Profile;

#[test]
fn changes_of_members_crash_loops_and_full_disks_break_no_rule() {
    let reports = super::reports(Profile::Operators);
    let reached = |case: &str, count: fn(&OperatorCounts) -> u64| {
        let seeds = reports.iter().filter(|report| count(&report.operators) > 0).count();
        println!("{seeds} of {} seeds have {case}", reports.len());
        assert!(seeds >= reports.len() / 10, "only {seeds} seeds have {case}");
    };
    reached("an added node", |it| it.added);
    reached("a promotion", |it| it.promoted);
    reached("a replacement", |it| it.replaced);
    reached("a removal", |it| it.removed);
    reached("a change that is refused as unsafe", |it| it.refused);
    reached("a node that is told of its removal", |it| it.dismissed);
    reached("a client that meets a starting node", |it| it.early_hellos);
    reached("a crash loop", |it| it.failed_starts);
    reached("a question about an old start", |it| it.questions);
    reached("a full disk", |it| it.full_disks);
    reached("a refused copy that is started again", |it| it.refused_copies);
    reached("an operator who vouches for forgotten starts", |it| it.vouched);
}
