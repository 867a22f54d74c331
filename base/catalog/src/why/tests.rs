//! Tests every cause for which an instance is withheld, their order, and their texts.

use super::*;
use crate::NodeKey;
use crate::entry::Command;
use crate::tables::rig::{Rig, put_check, put_instance, put_node};
use model::{Row, Status};
use std::sync::Arc;

/// Checks the causes for an instance with these checks (id, instance, status) in this phase.
#[track_caller]
fn check(terms: &Terms, checks: &[(&str, &str, &str)], phase: Phase, expected: &[&str]) {
    let mut rig = Rig::new();
    rig.does(put_node("n1", 0, "10.0.0.1"));
    let Command::PutInstance(mut instance) = put_instance("n1", "a", "web") else { unreachable!() };
    instance.phase = phase;
    instance.tags = ["v1".into(), "Blue".into()].into();
    rig.does(Command::PutInstance(instance));
    for (id, of, status) in checks {
        rig.does(put_check("n1", id, of, status));
    }
    let node = NodeKey::new(Tenant::DEFAULT, &"n1".into());
    let instance = rig.view.instances_on(&node).expect("held")[0].clone();
    let judge = Judge::new(terms.clone(), &rig.view, Tenant::DEFAULT);
    let causes = judge.causes(&instance);
    let texts: Vec<String> = causes.first.iter().map(ToString::to_string).collect();
    assert_eq!(texts, expected);
    assert_eq!(causes.count, expected.len());
    let judged = judge.judge(&instance);
    assert_eq!(judged.err().as_deref(), causes.first.first());
    assert_eq!(
        terms.admit(&rig.view, Tenant::DEFAULT, &instance).is_some(),
        causes.is_empty(),
        "{causes:?}"
    );
}

/// The conditions of an HTTP list: all instances, or only passing ones, in any phase.
fn listed(passing: bool, tags: Vec<Folded>) -> Terms {
    let worst = if passing { Health::Passing } else { Health::Critical };
    Terms { worst, running: false, tags }
}

#[test]
fn maintenance_comes_first_and_the_node_before_the_instance() {
    let all = [
        ("mem", "a", "critical"),
        ("_service_maintenance:a", "a", "critical"),
        ("disk", "", "critical"),
        ("load", "", "warning"),
        ("_node_maintenance", "", "critical"),
    ];
    check(
        &Terms::dns(false),
        &all,
        Phase::Draining,
        &[
            "node n1 is in maintenance",
            "it is in maintenance",
            "check \"disk\" of node n1 is critical",
            "check \"mem\" is critical",
            "its source says it is draining",
        ],
    );
    check(&listed(false, Vec::new()), &all, Phase::Draining, &[]);
}

#[test]
fn warnings_are_causes_only_if_instances_must_be_passing() {
    let checks = [("mem", "a", "warning"), ("odd", "a", "strange"), ("disk", "", "passing")];
    check(&Terms::dns(false), &checks, Phase::Running, &[]);
    for terms in [Terms::dns(true), listed(true, Vec::new())] {
        check(
            &terms,
            &checks,
            Phase::Running,
            &[
                "check \"mem\" warns, and only passing instances are served",
                "check \"odd\" is \"strange\", and only passing instances are served",
            ],
        );
    }
}

#[test]
fn tags_are_compared_without_case_and_no_instance_has_an_empty_one() {
    let tags = |tags: &[&str]| listed(false, tags.iter().map(|tag| Folded::new(tag)).collect());
    check(&tags(&["V1", "blue"]), &[], Phase::Running, &[]);
    check(&tags(&["v1", "v2"]), &[], Phase::Running, &["it has no tag \"v2\""]);
    check(&tags(&[""]), &[], Phase::Running, &["it has no tag \"\""]);
}

#[test]
fn the_length_of_a_sentence_is_limited() {
    let row = Row {
        claim: Check {
            id: "ö".repeat(100).as_str().into(),
            status: Status::Critical,
            ..Check::default()
        },
        owner: model::Owner::http(),
        created: model::Index(1),
        modified: model::Index(1),
    };
    let instance = Instance { id: "a".into(), node: "n1".into(), ..Instance::default() };
    let text = sentence(&instance, &Cause::Check(Arc::new(row)));
    assert!(text.len() <= MAX_SENTENCE && text.ends_with('…'), "{text}");
    let text = sentence(&instance, &Cause::Phase(Phase::Killing));
    assert_eq!(text, "a on n1: its source says it is being killed");
    let evil = Instance { id: "\u{1b}[2J\u{202e}a".into(), ..instance };
    let text = sentence(&evil, &Cause::Phase(Phase::Killing));
    assert_eq!(text, "\\x1b[2J\\u202ea on n1: its source says it is being killed");
}

#[test]
fn the_remedy_depends_on_the_owner_of_the_check() {
    let remedy = |owner: &str, id: &str, kind: &str, alias: &str| {
        let definition = model::CheckDefinition {
            alias_service: alias.into(),
            ..model::CheckDefinition::default()
        };
        let details = model::CheckDetails { kind: kind.into(), ..model::CheckDetails::default() };
        let claim = Check {
            node: "n1".into(),
            id: id.into(),
            definition: (!alias.is_empty()).then(|| Box::new(definition)),
            details: details.into(),
            ..Check::default()
        };
        let created = model::Index(1);
        let modified = model::Index(1);
        let row = Arc::new(Row { claim, owner: model::Owner::new(owner), created, modified });
        let cause = Cause::of(&row);
        (cause.remedy(), row)
    };
    let db = || Remedy::Follow { node: "n1".into(), instance: "db".into() };
    let table: [(_, fn(_) -> Remedy); 6] = [
        (remedy("agent/n1", "c", "ttl", ""), Remedy::Report),
        (remedy("agent/n1", "c", "http", ""), Remedy::Run),
        (remedy("http", "c", "ttl", ""), Remedy::Register),
        (remedy("http", "c", "alias", "db"), Remedy::Register),
        (remedy("agent/n1", "_node_maintenance", "", ""), Remedy::Resume),
        (remedy("http", "_node_maintenance", "", ""), Remedy::Deregister),
    ];
    for ((remedy, check), expected) in table {
        assert_eq!(remedy, expected(check));
    }
    assert_eq!(remedy("agent/n1", "c", "alias", "db").0, db());
}
