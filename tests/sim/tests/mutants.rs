//! Bugs that other systems have shipped, switched on one at a time: the rules must find each of them
//! within the seeds given here. A simulator that finds none of them would prove nothing.

use palisade_sim::options::{FaultOptions, Options, Profile, Rate};
use palisade_sim::runner::{Job, run};
use palisade_sim::trace::Story;
use palisade_sim::world::World;
use palisade_types::{Mutant, Mutants};
use std::time::Duration;

/// How many seeds a bug may take.
const SEEDS_MAX: u64 = 150;

/// The profile whose seeds hunt this bug.
fn profile(mutant: Mutant) -> Profile {
    match mutant {
        Mutant::StaleSyncCounts => Profile::SlowDisk,
        Mutant::RejectLongestWaiting
        | Mutant::AdmitSessionsLast
        | Mutant::LeaderNotAnnounced
        | Mutant::VisitorsKeepPlaces => Profile::Crowds,
        Mutant::CommitOldTermByCount
        | Mutant::ReplyByIndexOnly
        | Mutant::RenewBeforeHeard
        | Mutant::LeadershipAgeCountedTwice => Profile::Elections,
        Mutant::InheritSessionClocks
        | Mutant::ExpireWithoutDrain
        | Mutant::ExpireRenewedSession
        | Mutant::InheritExpiries
        | Mutant::RenewWithoutRound
        | Mutant::RenewEndingSession => Profile::Pauses,
        Mutant::FirstCoreEndsDrain | Mutant::StalledCoreNotCredited | Mutant::StalledCoreHoldsAll => {
            Profile::Cores
        }
        Mutant::SilenceFromLastHeardTerm => Profile::Relays,
        Mutant::QuarantinedWritesNote
        | Mutant::SharedHolderWritesNote
        | Mutant::NoteDiesWithSession
        | Mutant::PushedGrantLacksNote
        | Mutant::LateHostRunsAgain
        | Mutant::WaitersRunAgain
        | Mutant::LostRunIsNoTry
        | Mutant::LostRunIsDone => Profile::Notes,
        Mutant::AdmittedIsAllowed
        | Mutant::RevokedWaiterIsGranted
        | Mutant::WatchKeepsOldRights
        | Mutant::RefusedEvictionStopsClock => Profile::Rights,
        Mutant::VoteInRepair
        | Mutant::AckCountsInRepair
        | Mutant::RepairEndsAtContact
        | Mutant::StandWithLostTail
        | Mutant::OneWitnessClearsTail => Profile::Rot,
        Mutant::LeaseFromAckTime
        | Mutant::StallExtendsLease
        | Mutant::LeaseDuringTransfer
        | Mutant::InvitationOfAnyTerm
        | Mutant::LeaseAfterFailedTransfer => Profile::Leases,
        Mutant::ResumeSkipsRevision
        | Mutant::ResumeHidesGap
        | Mutant::ResumeRepeatsEvents
        | Mutant::ProclamationNotWatched
        | Mutant::SessionKeyLossNotWatched
        | Mutant::InstallHiddenFromWatchers => Profile::Watches,
        Mutant::AckBeforeDurable
        | Mutant::VoteBeforeDurable
        | Mutant::AppendCutsMatchingTail
        | Mutant::EntriesBeforeTerm
        | Mutant::SnapshotLacksTickets
        | Mutant::LeaderCountsUnsynced
        | Mutant::GrantToEndedSession
        | Mutant::ChangeBeforeOwnCommit
        | Mutant::InstallKeepsConflictingTail
        | Mutant::SnapshotLabelledEarly
        | Mutant::NoJointConsensus
        | Mutant::CutMembersStay
        | Mutant::PromotedLearnerAbstains
        | Mutant::CompactedIndexIsConflict
        | Mutant::MixSnapshotChunks
        | Mutant::SnapshotLacksEpochFloor
        | Mutant::SnapshotReversesQueues
        | Mutant::SnapshotLacksEndedSessions
        | Mutant::SnapshotNotFrozen
        | Mutant::InstallKeepsCommit
        | Mutant::CompactBeforeDurable
        | Mutant::ForceIgnoresEpoch
        | Mutant::RetiredKeyReusesEpoch
        | Mutant::FollowerReadsOwnCommit
        | Mutant::ProposeDuringTransfer
        | Mutant::SharedGrantRaisesBarrier
        | Mutant::DowngradeKeepsEpoch
        | Mutant::SkipQuarantine
        | Mutant::SharedOvertakesExclusive
        | Mutant::ProclamationNotKept
        | Mutant::RetiredKeyKeepsResources
        | Mutant::KeyOutlivesSession
        | Mutant::PutOverwritesForeignKey
        | Mutant::TrustSnapshotHeader
        | Mutant::DeleteBeforeRenameDurable
        | Mutant::RecoverContradictedTail
        | Mutant::RecoverAcrossGap
        | Mutant::RecoverLeftoverSegments
        | Mutant::RaiseWithoutSupport
        | Mutant::SkipVersionCheck
        | Mutant::SnapshotLacksVersion
        | Mutant::RenameBeforeSync
        | Mutant::CutBelowCommit
        | Mutant::DivergedReplicaGoesOn
        | Mutant::RestoreKeepsEpochs
        | Mutant::RestoreLiftsQuarantine
        | Mutant::BackupLacksLog
        | Mutant::BackupHoldsUncommitted
        | Mutant::BackupMixesSnapshots
        | Mutant::ClientUsesSlewedClock
        | Mutant::ServerUsesSlewedClock => Profile::Swarm,
    }
}

/// Only the bugs of socket cores are hunted with them.
fn cluster(profile: Profile, seed: u64) -> Job {
    Job::new(profile, seed).on_cores(if profile == Profile::Cores { 3 } else { 1 })
}

fn hunt(mutant: Mutant) {
    hunt_with(mutant, cluster);
}

/// Goes on past seeds in which another rule sees the bug first, to show that this rule can fail.
fn hunt_by(mutant: Mutant, rule: &str) {
    let breaks = |seed: &u64| {
        let ended = run(cluster(profile(mutant), *seed).with(mutant), Story::No);
        ended.is_err_and(|failure| failure.cause.is_ok_and(|violation| violation.rule == rule))
    };
    let Some(seed) = (0..SEEDS_MAX).find(breaks) else { panic!("{mutant:?} never broke {rule}") };
    println!("{mutant:?} killed by seed {seed} ({}): {rule}", profile(mutant).name());
}

fn hunt_in_raft(mutant: Mutant) {
    hunt_with(mutant, Job::raft);
}

fn hunt_with(mutant: Mutant, job: fn(Profile, u64) -> Job) {
    for seed in 0..SEEDS_MAX {
        if let Err(failure) = run(job(profile(mutant), seed).with(mutant), Story::No) {
            println!("{mutant:?} killed by seed {seed} ({}): {failure}", profile(mutant).name());
            return;
        }
    }
    panic!("{mutant:?} survived {SEEDS_MAX} seeds");
}

#[test]
fn an_acknowledgement_before_the_disk_is_found() {
    hunt(Mutant::AckBeforeDurable);
}

#[test]
fn a_vote_before_the_disk_is_found() {
    hunt(Mutant::VoteBeforeDurable);
}

#[test]
fn deleting_what_matches_is_found() {
    hunt(Mutant::AppendCutsMatchingTail);
}

#[test]
fn committing_older_terms_by_counting_is_found() {
    hunt(Mutant::CommitOldTermByCount);
}

#[test]
fn a_stale_disk_completion_is_found() {
    hunt(Mutant::StaleSyncCounts);
}

#[test]
fn entries_durable_before_their_term_are_found() {
    hunt(Mutant::EntriesBeforeTerm);
}

#[test]
fn a_leader_that_counts_itself_too_early_is_found() {
    hunt(Mutant::LeaderCountsUnsynced);
}

#[test]
fn success_reported_for_another_s_entry_is_found() {
    hunt(Mutant::ReplyByIndexOnly);
}

#[test]
fn deadlines_kept_from_an_earlier_term_are_found() {
    hunt(Mutant::InheritSessionClocks);
}

#[test]
fn an_expiry_beside_a_renewal_that_nobody_has_read_is_found() {
    hunt(Mutant::ExpireWithoutDrain);
}

#[test]
fn an_end_in_spite_of_a_renewal_that_came_while_it_waited_is_found() {
    hunt(Mutant::ExpireRenewedSession);
}

#[test]
fn ends_that_survive_their_leadership_are_found() {
    hunt(Mutant::InheritExpiries);
}

#[test]
fn a_grant_to_the_dead_is_found() {
    hunt(Mutant::GrantToEndedSession);
}

#[test]
fn a_conflicting_tail_behind_an_installed_snapshot_is_found() {
    hunt_in_raft(Mutant::InstallKeepsConflictingTail);
}

#[test]
fn chunks_of_two_snapshots_taken_for_one_are_found() {
    hunt_in_raft(Mutant::MixSnapshotChunks);
}

#[test]
fn an_installation_that_raises_nothing_is_found() {
    hunt_in_raft(Mutant::InstallKeepsCommit);
}

#[test]
fn a_forced_release_of_another_grant_is_found() {
    hunt(Mutant::ForceIgnoresEpoch);
}

#[test]
fn a_retired_key_that_forgets_its_epoch_is_found() {
    hunt(Mutant::RetiredKeyReusesEpoch);
}

#[test]
fn a_retirement_that_leaves_the_claims_is_found() {
    hunt(Mutant::RetiredKeyKeepsResources);
}

#[test]
fn a_value_that_outlives_its_session_is_found() {
    hunt(Mutant::KeyOutlivesSession);
}

#[test]
fn a_put_over_another_s_key_is_found() {
    hunt(Mutant::PutOverwritesForeignKey);
}

#[test]
fn a_follower_that_does_not_ask_the_leader_is_found() {
    hunt(Mutant::FollowerReadsOwnCommit);
}

#[test]
fn a_lease_that_runs_from_its_answers_is_found() {
    hunt(Mutant::LeaseFromAckTime);
}

#[test]
fn a_lease_that_outlives_a_stall_is_found() {
    hunt(Mutant::StallExtendsLease);
}

#[test]
fn a_watch_that_misses_what_follows_its_cursor_is_found() {
    hunt(Mutant::ResumeSkipsRevision);
}

#[test]
fn a_forgotten_history_that_is_not_admitted_is_found() {
    hunt(Mutant::ResumeHidesGap);
}

#[test]
fn a_node_that_takes_a_watch_back_in_time_is_found() {
    hunt(Mutant::ResumeRepeatsEvents);
}

#[test]
fn a_proclamation_that_is_told_to_nobody_is_found() {
    hunt(Mutant::ProclamationNotWatched);
}

#[test]
fn an_ephemeral_key_that_vanishes_in_silence_is_found() {
    hunt(Mutant::SessionKeyLossNotWatched);
}

#[test]
fn a_snapshot_without_finished_tickets_is_found() {
    hunt(Mutant::SnapshotLacksTickets);
}

#[test]
fn a_snapshot_that_is_named_one_block_too_early_is_found() {
    hunt(Mutant::SnapshotLabelledEarly);
}

#[test]
fn a_snapshot_without_the_floor_of_the_epochs_is_found() {
    hunt(Mutant::SnapshotLacksEpochFloor);
}

#[test]
fn a_snapshot_with_its_queues_backwards_is_found() {
    hunt(Mutant::SnapshotReversesQueues);
}

#[test]
fn a_snapshot_without_ended_sessions_is_found() {
    hunt(Mutant::SnapshotLacksEndedSessions);
}

#[test]
fn a_snapshot_in_which_later_commands_show_is_found() {
    hunt(Mutant::SnapshotNotFrozen);
}

#[test]
fn watchers_who_are_not_told_of_an_installation_are_found() {
    hunt(Mutant::InstallHiddenFromWatchers);
}

#[test]
fn a_log_that_is_cut_behind_a_snapshot_that_is_not_durable_is_found() {
    hunt(Mutant::CompactBeforeDurable);
}

#[test]
fn a_door_that_turns_away_who_has_waited_longest_is_found() {
    hunt(Mutant::RejectLongestWaiting);
}

#[test]
fn a_leader_that_nobody_is_told_of_is_found() {
    hunt(Mutant::LeaderNotAnnounced);
}

#[test]
fn visitors_that_keep_their_places_are_found() {
    hunt(Mutant::VisitorsKeepPlaces);
}

#[test]
fn a_client_that_measures_its_lease_by_a_slewed_clock_is_found() {
    hunt(Mutant::ClientUsesSlewedClock);
}

#[test]
fn a_server_that_measures_silence_by_a_slewed_clock_is_found() {
    hunt(Mutant::ServerUsesSlewedClock);
}

#[test]
#[allow(deprecated)]
fn every_mutant_has_its_test() {
    // They have theirs in the tests of Raft itself: here whatever they do is soon set right. N1 takes a disk that goes back
    // in time, which is a story of its own (`copies.rs`).
    let elsewhere = [
        Mutant::CompactedIndexIsConflict,
        Mutant::StandWithLostTail,
        Mutant::OneWitnessClearsTail,
        Mutant::CutBelowCommit,
    ];
    let source = include_str!("mutants.rs");
    let beside = [
        &Mutant::OF_THE_LOG[..],
        &Mutant::OF_RESTORES,
        &Mutant::OF_BACKUPS,
        &Mutant::OF_SHARDS,
        &Mutant::OF_MEMBERS,
        &Mutant::OF_NOTES,
        &elsewhere,
    ]
    .concat();
    for mutant in Mutant::ALL.into_iter().filter(|m| !beside.contains(m)) {
        let hunted = |how: &str| source.contains(&format!("{how}(Mutant::{mutant:?});"));
        let by_rule = source.contains(&format!("hunt_by(Mutant::{mutant:?},"));
        let is_aimed = source.contains(&format!("let mutant = Mutant::{mutant:?};"));
        assert!(
            hunted("hunt") || hunted("hunt_in_raft") || by_rule || is_aimed,
            "{mutant:?} is hunted by no test"
        );
    }
}

#[test]
fn a_version_that_not_all_members_support_is_found() {
    hunt(Mutant::RaiseWithoutSupport);
}

#[test]
fn a_snapshot_without_the_version_of_its_cluster_is_found() {
    hunt(Mutant::SnapshotLacksVersion);
}

#[test]
fn sharers_that_shut_each_other_out_are_found() {
    hunt(Mutant::SharedGrantRaisesBarrier);
}

#[test]
fn a_downgrade_without_a_new_epoch_is_found() {
    hunt(Mutant::DowngradeKeepsEpoch);
}

#[test]
fn a_quarantine_that_nobody_keeps_is_found() {
    hunt(Mutant::SkipQuarantine);
}

#[test]
fn a_reader_that_overtakes_a_writer_is_found() {
    hunt(Mutant::SharedOvertakesExclusive);
}

#[test]
fn a_proclamation_that_is_lost_is_found() {
    hunt(Mutant::ProclamationNotKept);
}

#[test]
fn a_lease_that_is_kept_while_leadership_is_handed_over_is_found() {
    hunt(Mutant::LeaseDuringTransfer);
}

/// An old invitation must arrive while the leader is slow to hear of the election. Few plain seeds have that.
#[test]
fn an_invitation_that_counts_in_any_term_is_found() {
    let mutant = Mutant::InvitationOfAnyTerm;
    let rule = |seed, mutants| {
        let mut options = Options { mutants, ..Options::draw(seed, profile(mutant)) };
        let (gap, low) = (Duration::from_millis(500), Duration::from_millis(300));
        let often = Some(Rate { gap, low, high: gap });
        options.faults = FaultOptions {
            hand_overs: often,
            slow_links: often,
            slow_answers: true,
            leader_per_mille: 1_000,
            ..FaultOptions::default()
        };
        let network = &mut options.network;
        (network.ordered, network.duplicate_per_mille, network.late_per_mille) = (false, 700, 900);
        World::run(options, Story::No).err().map(|(violation, _)| violation.rule)
    };
    let seed =
        (0..SEEDS_MAX).find(|seed| rule(*seed, Mutants::only(mutant)) == Some("R11")).expect("it is found");
    println!("{mutant:?} killed by seed {seed}");
    assert_eq!(rule(seed, Mutants::NONE), None);
}

#[test]
fn a_lease_that_comes_back_when_a_hand_over_is_given_up_is_found() {
    hunt(Mutant::LeaseAfterFailedTransfer);
}

#[test]
fn a_leader_that_proposes_while_it_hands_over_is_found() {
    hunt(Mutant::ProposeDuringTransfer);
}

#[test]
fn a_node_in_repair_that_votes_is_found() {
    hunt(Mutant::VoteInRepair);
}

#[test]
fn a_node_in_repair_whose_word_counts_is_found() {
    hunt(Mutant::AckCountsInRepair);
}

#[test]
fn a_repair_that_ends_too_early_is_found() {
    hunt(Mutant::RepairEndsAtContact);
}

#[test]
fn a_renewal_without_a_round_of_its_own_is_found() {
    hunt(Mutant::RenewWithoutRound);
}

#[test]
fn silence_that_counts_from_the_last_roll_call_of_a_session_is_found() {
    hunt(Mutant::SilenceFromLastHeardTerm);
}

#[test]
fn a_note_of_a_shared_holder_is_found() {
    hunt_by(Mutant::SharedHolderWritesNote, "N2");
}

#[test]
fn a_note_that_dies_with_its_session_is_found() {
    hunt_by(Mutant::NoteDiesWithSession, "N1");
}

#[test]
fn a_pushed_grant_without_its_note_is_found() {
    hunt_by(Mutant::PushedGrantLacksNote, "N1");
}

#[test]
fn a_late_host_that_runs_a_done_slot_is_found() {
    hunt_by(Mutant::LateHostRunsAgain, "O1");
}

#[test]
fn a_waiter_that_runs_a_done_slot_is_found() {
    hunt_by(Mutant::WaitersRunAgain, "O1");
}

#[test]
fn a_lost_run_that_is_not_counted_is_found() {
    hunt_by(Mutant::LostRunIsNoTry, "O2");
}

#[test]
fn a_lost_run_that_counts_as_a_success_is_found() {
    hunt_by(Mutant::LostRunIsDone, "O3");
}

#[test]
fn a_command_that_is_not_judged_again_is_found() {
    hunt_by(Mutant::AdmittedIsAllowed, "P1");
}

#[test]
fn a_grant_to_a_waiter_that_has_lost_its_right_is_found() {
    hunt_by(Mutant::RevokedWaiterIsGranted, "P1");
}

#[test]
fn a_watch_that_keeps_its_old_rights_is_found() {
    hunt_by(Mutant::WatchKeepsOldRights, "P2");
}

/// Nodes of an older build have none, and each of their leaders gives every session a full TTL.
#[test]
fn the_dead_that_live_on_from_leader_to_leader_without_roll_calls_are_found() {
    let rule = |seed| {
        let mut options = Options::draw(seed, Profile::Relays);
        options.upgrades = vec![Duration::from_secs(3_600); options.nodes];
        World::run(options, Story::No).err().map(|(violation, _)| violation.rule)
    };
    assert!((0..40).any(|seed| rule(seed) == Some("S13")));
}

#[test]
fn a_mark_that_one_core_answers_for_all_is_found() {
    let mutant = Mutant::FirstCoreEndsDrain;
    hunt_by(mutant, "S11");
}

#[test]
fn a_stall_of_a_core_that_is_taken_for_silence_is_found() {
    let mutant = Mutant::StalledCoreNotCredited;
    hunt_by(mutant, "S11");
}

#[test]
fn a_stalled_core_that_holds_up_all_sessions_is_found() {
    let mutant = Mutant::StalledCoreHoldsAll;
    hunt_by(mutant, "S14");
}

#[test]
fn a_clock_that_stops_for_a_refused_eviction_is_found() {
    hunt(Mutant::RefusedEvictionStopsClock);
}
