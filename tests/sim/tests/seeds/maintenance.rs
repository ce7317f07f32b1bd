//! The seeds of the profile `maintenance`.

use palisade_sim::options::Profile;

#[test]
fn no_permitted_step_stops_a_cluster_and_each_step_is_both_done_and_refused() {
    let reports = super::reports(Profile::Maintenance);
    let mut scarce = Vec::new();
    let mut reached = |step, outcome| {
        let times: u64 = reports.iter().filter_map(|it| it.maintenance.get(&(step, outcome))).sum();
        println!("{times:>5}  {step}: {outcome}");
        scarce.extend((times < 3).then_some((step, outcome, times)));
    };
    let changes = ["promote", "remove", "remove the leader", "replace", "replace the leader"];
    for step in changes.into_iter().chain(["stop", "stop the leader", "transfer", "transfer to a node"]) {
        for outcome in ["done", "done with faults", "refused"] {
            reached(step, outcome);
        }
    }
    reached("remove", "done for a dead voter");
    reached("replace", "done for a dead voter");
    reached("leave a failed disk", "done with faults");
    reached("leave a failed disk", "refused");
    assert_eq!(scarce, []);
}
