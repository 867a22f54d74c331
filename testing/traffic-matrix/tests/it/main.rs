//! Every reason against traffic, through every protocol and sink of the real program, with and without a healthy neighbour.
//!
//! All cases are in one catalog, which the server restores as a backup. The policies say what its clients must then see.
//! The table in the manual pins the policies themselves.

mod cases;
mod manual;
mod rows;
mod site;
mod ways;
mod why;

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};
use blackbox::own_machine::on_own_machine;
use blackbox::wait::until_at_ease;
use catalog::Health;
use catalog::assessment::{Assessment, Reason, Treatment, Workload, policy};
use catalog::why::{Judge, Terms};
use fakes::kubernetes::ControlPlane;
use model::Tenant;

use cases::{Case, Condition, Origin, Place};
use rows::Catalog;
use site::{Site, TOOLS};
use ways::Way;

/// How long the sinks may take to apply the catalog on a busy machine.
const APPLIED: Duration = Duration::from_secs(90);

const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// The cell of a protocol or sink that does not show such instances.
const NOT_SHOWN: &str = "-";

fn assessment(case: Case) -> Assessment {
    let mut catalog = Catalog::new();
    let row = catalog.add_instance(case, Place::Alone);
    catalog.impose(&row, case.condition);

    catalog.view.assess(Tenant::DEFAULT, &catalog.current(&row))
}

/// Whether the policy gives the instance new traffic: `yes`, `no`, or only `alone`.
fn expected(way: Way, case: Case) -> &'static str {
    let Some(policy) = way.policy(case.origin) else { return NOT_SHOWN };

    match policy.treat(assessment(case)) {
        Treatment::Serve => "yes",
        Treatment::LastResort if case.places().contains(&Place::Alone) => "alone",
        Treatment::LastResort | Treatment::Drain | Treatment::Omit => "no",
    }
}

/// Whether the instance gets new traffic, in the words of [`expected`].
fn observed(way: Way, case: Case, addresses: &BTreeSet<String>) -> &'static str {
    if way.policy(case.origin).is_none() {
        return NOT_SHOWN;
    }

    let is_served = |place: &Place| addresses.contains(&case.address(*place));

    // All instances of a service of Cloud Map are on one node.
    let affects_neighbour =
        case.origin.is_ecs() && case.condition == Condition::Has(Reason::NodeMaintenance);

    if !is_served(&Place::Neighbour) && !affects_neighbour {
        "not even the neighbour"
    } else if case.places().iter().all(is_served) {
        "yes"
    } else if is_served(&Place::Beside) {
        "only beside the neighbour"
    } else if is_served(&Place::Alone) {
        "alone"
    } else {
        "no"
    }
}

/// Fails with the wrong cells and the whole matrix, unless all clients see what the policies say.
fn compare(site: &Site, cases: &[Case], ways: &[Way]) -> Result<()> {
    let mut heading = "case".to_owned();
    let mut lines = Vec::from_iter(cases.iter().map(|case| case.title()));
    let mut wrong = String::new();

    for &way in ways {
        let addresses = way.addresses(site, cases)?;
        heading += &format!(" | {way:?}");

        for (line, &case) in lines.iter_mut().zip(cases) {
            let cell = observed(way, case, &addresses);
            *line += &format!(" | {cell}");

            let expected = expected(way, case);
            if cell != expected {
                wrong += &format!("{}, {way:?}: {cell} instead of {expected}\n", case.title());
            }
        }
    }

    ensure!(wrong.is_empty(), "\n{wrong}\n{heading}\n{}\n", lines.join("\n"));
    Ok(())
}

fn run_matrix(kubernetes: Option<ControlPlane>) -> Result<()> {
    let mut ways = Way::ALL.to_vec();
    ways.retain(|way| *way != Way::Kubernetes || kubernetes.is_some());

    let cases = Case::all();
    let site = Site::start(&Catalog::of(&cases).view, kubernetes)?;

    // Asking all clients is expensive, so wait first until each has its last healthy instance.
    for way in &ways {
        let shown = cases.iter().rfind(|case| way.policy(case.origin).is_some());
        let last = *shown.expect("each way shows some instances");

        until_at_ease(&format!("an instance in {way:?}"), APPLIED, RETRY_INTERVAL, || {
            ensure!(way.addresses(&site, &[last])?.contains(&last.address(Place::Neighbour)));
            Ok(())
        })?;
    }

    until_at_ease("the matrix", APPLIED / 3, APPLIED / 9, || compare(&site, &cases, &ways))?;
    why::agrees_with_the_policies(&site, &cases)
}

#[test]
#[ignore = "full tier: other programs"]
fn every_protocol_and_sink_follows_its_policy() -> Result<()> {
    on_own_machine(TOOLS, || run_matrix(None))
}

#[test]
#[ignore = "full tier: other programs"]
fn the_sink_for_kubernetes_follows_its_policy_too() -> Result<()> {
    on_own_machine(TOOLS, || run_matrix(Some(ControlPlane::start()?)))
}

#[test]
#[ignore = "full tier: the traffic matrix"]
fn each_case_has_exactly_its_reason() {
    for case in Case::all() {
        let reasons = Vec::from_iter(assessment(case).reasons());
        assert_eq!(reasons, case.condition.reason().as_slice(), "{}", case.title());
    }
}

#[test]
#[ignore = "full tier: the traffic matrix"]
fn each_origin_has_its_workload() {
    for case in Case::all() {
        let workload = match case.origin {
            Origin::Catalog | Origin::Ecs | Origin::EcsUnchecked => Workload::Other,
            Origin::Mesos => Workload::MesosTask,
            Origin::Marathon => Workload::MarathonTask,
        };

        let row = Catalog::new().add_instance(case, Place::Alone);
        assert_eq!(Workload::of(&row), workload, "{}", case.title());
    }
}

/// The manual's table lacks this policy.
#[test]
#[ignore = "full tier: the traffic matrix"]
fn cloud_map_without_a_health_check_serves_every_running_instance_that_is_not_withdrawn() {
    use Reason::{Drained, Killing, Maintenance, NodeMaintenance, Staging};

    for case in Case::all().into_iter().filter(|case| case.origin == Origin::EcsUnchecked) {
        let cell = match case.condition.reason() {
            Some(Staging | Killing | NodeMaintenance | Maintenance | Drained) => "no",
            _ => "yes",
        };

        assert_eq!(expected(Way::CloudMapDns, case), cell, "{}", case.title());
        assert_eq!(expected(Way::Discover, case), cell, "{}", case.title());
    }
}

#[test]
#[ignore = "full tier: the traffic matrix"]
fn the_hot_paths_agree_with_their_policies_for_all_pairs_of_reasons() {
    let passing = Terms { worst: Health::Passing, running: false, tags: Vec::new() };
    let hot_paths = [(Terms::dns(false), policy::CONSUL_DNS), (passing, policy::CONSUL_PASSING)];

    for case in Case::all().into_iter().filter(|case| case.origin != Origin::EcsUnchecked) {
        for &second in Reason::ALL.iter().filter(|reason| case.origin.can_have(**reason)) {
            let mut catalog = Catalog::new();
            let row = catalog.add_instance(case, Place::Alone);
            catalog.impose(&row, case.condition);
            catalog.impose(&row, Condition::Has(second));

            let row = catalog.current(&row);
            let view = &catalog.view;

            for (terms, policy) in &hot_paths {
                let is_served =
                    policy.treat(view.assess(Tenant::DEFAULT, &row)) == Treatment::Serve;
                let is_admitted = terms.admit(view, Tenant::DEFAULT, &row).is_some();
                let has_no_cause =
                    Judge::new(terms.clone(), view, Tenant::DEFAULT).judge(&row).is_ok();

                let context = format!("{}: {} and {second:?}", policy.name, case.title());
                assert_eq!([is_admitted, has_no_cause], [is_served; 2], "{context}");
            }
        }
    }
}
