//! Tests the roles of checks, and what all policies must have in common. The crate `traffic-matrix` tests each cell.

use super::policy::{self, Treatment};
use super::*;
use crate::ageing::{self, Age};
use crate::tables::rig::{Rig, put_check, put_instance, put_node};
use crate::unconfirmed::{self, Doubt};
use crate::{Command, Outcome};
use model::Owner;
use std::assert_matches;

const SOURCE: &str = "source/marathon/main";

/// A catalog with the instance `web` of a source.
fn rig() -> Rig {
    let mut rig = Rig::new();
    rig.does(put_node("n1", 0, "10.0.0.1"));
    rig.reconciles(SOURCE, put_instance("n1", "web", "web"));
    rig
}

fn reasons(rig: &Rig) -> Vec<Reason> {
    rig.view.assess(Tenant::DEFAULT, rig.instance("n1", "web").unwrap()).reasons().collect()
}

fn write_as_leader(rig: &mut Rig, commands: Vec<Command>) {
    for command in commands {
        assert_matches!(rig.run_fenced(Owner::leader(), None, command), Outcome::Done(_));
    }
}

#[test]
fn a_role_needs_its_exact_id_its_subject_its_owner_and_its_status() {
    for (owner, id, instance, status, expected) in [
        ("http", "_drain:web", "web", "critical", "drain"),
        ("http", "_drain:WEB", "web", "critical", "drain"),
        ("http", "_drain:web", "web", "passing", "health"),
        ("http", "_drain:queue", "web", "critical", "health"),
        ("http", "_drain:", "", "critical", "health"),
        ("agent/n1", "_drain:web", "web", "critical", "health"),
        ("agent/n1", "_service_maintenance:web", "web", "critical", "maintenance"),
        ("http", "_service_maintenance:web", "web", "critical", "maintenance"),
        ("http", "_service_maintenance:web", "web", "warning", "health"),
        ("http", "_service_maintenance:web", "", "critical", "health"),
        ("http", "_service_maintenance:db", "web", "critical", "health"),
        ("agent/n1", "_node_maintenance", "", "critical", "node_maintenance"),
        ("agent/n1", "_node_maintenance", "web", "critical", "health"),
        ("leader", "serfHealth", "", "critical", "agent_down"),
        ("http", "serfHealth", "web", "critical", "health"),
        ("leader", "_flapping:web", "web", "critical", "flapping"),
        ("http", "_flapping:web", "web", "critical", "health"),
        ("leader", "web:stale", "web", "critical", "source_stale"),
        ("agent/n1", "web:stale", "web", "critical", "health"),
        ("leader", "web:agent-returned", "web", "critical", "unconfirmed"),
        ("http", "web:machine-gone", "web", "critical", "health"),
        (SOURCE, "web:phase", "web", "warning", "phase"),
        ("source/file/main", "web:phase", "web", "critical", "health"),
        (SOURCE, "web:readiness", "web", "critical", "not_ready"),
        ("agent/n1", "web:readiness", "web", "critical", "health"),
    ] {
        let mut rig = rig();
        rig.reconciles(owner, put_check("n1", id, instance, status));

        let role = CheckRole::of(rig.check("n1", id).unwrap());
        assert_eq!(role.name(), expected, "{id} of {instance:?} by {owner}, {status}");
    }
}

#[test]
fn ageing_neither_uses_nor_replaces_a_users_check_with_its_id() {
    let mut rig = rig();
    rig.does(put_check("n1", "web:stale", "web", "passing"));

    let stale = &[Reason::SourceStale][..];
    for (age, writes, expected) in [
        (Age::Fresh, 0, &[][..]),
        (Age::Stale, 1, stale),
        (Age::Stale, 0, stale),
        (Age::Fresh, 1, &[]),
    ] {
        let commands = ageing::corrections(&rig.view, &Owner::new(SOURCE), |_| Some(age)).unwrap();
        assert_eq!(commands.len(), writes);
        write_as_leader(&mut rig, commands);

        assert_eq!(reasons(&rig), expected);
        assert_eq!(rig.check("n1", "web:stale").unwrap().owner, Owner::http());
    }
}

#[test]
fn a_doubt_does_not_replace_a_users_check_with_its_id() {
    let mut rig = rig();
    let node = "n1".into();
    rig.reconciles("agent/n1", put_check("n1", "web:machine-gone", "web", "warning"));
    rig.reconciles("leader", put_check("n1", "serfHealth", "", "critical"));

    let doubts = unconfirmed::doubts(&rig.view, &node, Doubt::MachineGone, |_| false).unwrap();
    write_as_leader(&mut rig, doubts);
    assert_eq!(reasons(&rig), [Reason::AgentDown, Reason::Unconfirmed, Reason::Warning]);

    let review = unconfirmed::review(&rig.view, &node, false, |_| true).unwrap();
    write_as_leader(&mut rig, review.removals);
    assert_eq!(reasons(&rig), [Reason::AgentDown, Reason::Warning]);
}

#[test]
fn no_policy_sends_traffic_to_a_withdrawn_instance_whatever_else_applies() {
    let variants = [
        policy::MESOS_DNS_ONLY_PASSING,
        policy::CLOUD_MAP_UNCHECKED,
        policy::HAPROXY_ANY_ALIVE,
        policy::HAPROXY_UNCHECKED,
    ];

    for workload in [Workload::Other, Workload::MesosTask, Workload::MarathonTask] {
        for withdrawal in [Reason::Drained, Reason::Maintenance, Reason::NodeMaintenance] {
            for other in Reason::ALL {
                let reasons = withdrawal.bit() | other.bit();
                let assessment = Assessment { reasons, workload, has_warning: false };

                for policy in policy::DEFAULTS.iter().chain(&variants) {
                    assert!(
                        matches!(policy.treat(assessment), Treatment::Drain | Treatment::Omit),
                        "{}: {withdrawal:?} and {other:?}",
                        policy.name
                    );
                }
            }
        }
    }
}

#[test]
fn of_two_reasons_the_first_that_stops_traffic_decides() {
    for (weaker, deciding, treatment) in [
        (Reason::Critical, Reason::Killing, Treatment::Drain),
        (Reason::Critical, Reason::Maintenance, Treatment::Drain),
        (Reason::Maintenance, Reason::Staging, Treatment::Omit),
        (Reason::Drained, Reason::Critical, Treatment::Omit),
        (Reason::AgentDown, Reason::Drained, Treatment::Drain),
        (Reason::Unreachable, Reason::AgentDown, Treatment::LastResort),
    ] {
        let mut assessment = Assessment { workload: Workload::MarathonTask, ..Default::default() };
        assessment.add(weaker);
        assessment.add(deciding);

        let expected = Decision { treatment, reason: Some(deciding) };
        assert_eq!(policy::HAPROXY.decide(assessment), expected);
    }
}
