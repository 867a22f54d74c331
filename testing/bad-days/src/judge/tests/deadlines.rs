//! The deadlines of new and failed instances and of dead machines, and the end of excuses.

use super::*;

/// The port of a further instance.
const THIRD: u16 = 3;

/// A day whose third instance becomes healthy in second 12, during a long mishap.
fn with_third(service: Service, failed: Option<u64>, served: Range<u64>) -> Day {
    let mut day = Day::of(service).with_mishap(5..70);
    day.0.instances.push(Instance {
        ready: Some(Duration::from_secs(12)),
        failed: failed.map(Duration::from_secs),
        ..Instance::new(service, endpoint(THIRD), Some(Node::A1))
    });

    day.serving(served, &[STEADY, THIRD])
}

#[test]
#[ignore = "full tier: bad days"]
fn a_new_instance_has_a_deadline_during_a_mishap() {
    const LATE: &[Rule] = &[Rule::HealthyIsServed];
    let served_from = |service, second| with_third(service, None, second..END);
    let full = Trouble::DiskFull(Node::A1);

    served_from(Service::Search, 33).breaks(&[]);
    served_from(Service::Search, 34).breaks(LATE);

    served_from(Service::Search, 61).with(full, 5..40).breaks(&[]);
    served_from(Service::Search, 62).with(full, 5..40).breaks(LATE);
    served_from(Service::Billing, 61).with(full, 5..40).breaks(LATE);

    served_from(Service::Shop, 50)
        .with(Trouble::Unreachable(Orchestrator::Marathon), 5..40)
        .breaks(&[]);
    served_from(Service::Shop, 50)
        .with(Trouble::Unreachable(Orchestrator::Mesos), 5..40)
        .breaks(LATE);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_healthy_instance_stays_in_answers_unless_a_restore_removes_it() {
    let day = || with_third(Service::Search, None, 13..END).serving(50..51, &[STEADY]);

    day().breaks(&[Rule::HealthyIsServed]);
    day().with(Trouble::Restore, 48..49).breaks(&[]);

    // One sample of a proxy need not have every instance.
    day().by(Way::HaProxy).breaks(&[]);
    day().by(Way::HaProxy).serving(50..60, &[STEADY]).breaks(&[Rule::HealthyIsServed]);
}

#[test]
#[ignore = "full tier: bad days"]
fn a_failed_instance_has_a_deadline_during_a_mishap() {
    const LATE: &[Rule] = &[Rule::FailedInstancesLeave];
    let served_until = |second| with_third(Service::Search, Some(15), 13..second);

    served_until(36).breaks(&[]);
    served_until(37).breaks(LATE);

    served_until(50).with(Trouble::CutFromServers(Node::A1), 14..40).breaks(&[]);
    served_until(50).with(Trouble::GossipClosed(Node::A1), 14..40).breaks(LATE);
    served_until(50).with(Trouble::ServiceTokenDeleted(Service::Search), 14..40).breaks(LATE);
}

#[test]
#[ignore = "full tier: bad days"]
fn the_instances_of_a_dead_machine_leave_although_nobody_deregisters_them() {
    let served_until =
        |second| Day::of(Service::Billing).losing(Node::A1, 15).serving(second..END, &[]);

    served_until(36).breaks(&[]);
    served_until(37).breaks(&[Rule::DeadMachinesLeave]);
    served_until(50).with(Trouble::CutFromServers(Node::Edge), 14..40).breaks(&[]);

    for (elected, expected) in [(25, &[][..]), (20, &[Rule::DeadMachinesLeave])] {
        let mut day = served_until(40);
        day.0.store.terms.insert(2, Duration::from_secs(elected));
        day.breaks(expected);
    }

    let at_a_server = || served_until(50).at(Node::S1).with(Trouble::CutOff(Node::A2), 15..40);
    at_a_server().breaks(&[Rule::DeadMachinesLeave]);
    at_a_server().with(Trouble::CutOff(Node::Edge), 15..40).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn one_witness_keeps_the_instances_of_an_agent_in_answers() {
    let empty = |trouble| Day::of(Service::Billing).with(trouble, 15..40).serving(30..35, &[]);
    let no_gossip = Trouble::GossipClosed(Node::A1);
    let no_server = Trouble::CutFromServers(Node::A1);

    empty(no_gossip).breaks(&[Rule::NeverEmpty]);
    empty(no_server).breaks(&[Rule::NeverEmpty]);
    empty(no_server).with(no_gossip, 15..40).breaks(&[]);
}

#[test]
#[ignore = "full tier: bad days"]
fn an_excuse_ends_when_the_client_could_hear_that_its_cause_has_ended() {
    let restarted = || Day::of(Service::Billing).with(Trouble::Left(Node::A1), 15..20);
    let drained =
        || Day::of(Service::Billing).with_order(Instruction::Drain(endpoint(STEADY)), 15..20);

    for day in [restarted, drained] {
        day().serving(15..41, &[]).breaks(&[]);
        day().serving(15..42, &[]).breaks(&[Rule::NeverEmpty]);
        day().serving(90..91, &[]).breaks(&[Rule::NeverEmpty]);
        day().serving(15..70, &[]).with(Trouble::CutFromServers(Node::Edge), 18..50).breaks(&[]);
    }
}

#[test]
#[ignore = "full tier: bad days"]
fn a_task_that_mesos_listed_first_may_wait_for_the_first_result_from_marathon() {
    let empty_at = |service, second| {
        let mut day = Day::of(service).with_mishap(5..40).serving(second..second + 1, &[]);
        day.0.instances[0].ready = Some(Duration::from_secs(20));
        day
    };

    empty_at(Service::Shop, 23).breaks(&[]);
    empty_at(Service::Shop, 24).breaks(&[Rule::NeverEmpty]);
    empty_at(Service::Cart, 23).breaks(&[Rule::NeverEmpty]);
}
