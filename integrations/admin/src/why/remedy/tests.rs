//! The text of each remedy, by the reason that it removes.

use super::*;
use catalog::why::Cause;
use model::{Index, Instance, Phase};
use std::sync::Arc;

/// A check of `a` on `n1` with this owner.
fn owned(owner: &str, id: &str, kind: &str, interval: &str, alias: &str) -> Arc<Row<Check>> {
    let definition = (!alias.is_empty()).then(|| {
        Box::new(model::CheckDefinition {
            alias_service: alias.into(),
            ..model::CheckDefinition::default()
        })
    });
    Arc::new(Row {
        claim: Check {
            node: "n1".into(),
            id: id.into(),
            instance: "it's a".into(),
            definition,
            details: model::CheckDetails {
                kind: kind.into(),
                interval: interval.into(),
                ..model::CheckDetails::default()
            }
            .into(),
            ..Check::default()
        },
        owner: Owner::new(owner),
        created: Index(1),
        modified: Index(1),
    })
}

#[test]
fn every_reason_has_a_remedy() {
    let agents = |id: &str, kind: &str, interval: &str, alias: &str| {
        Cause::Check(owned("agent/n1", id, kind, interval, alias))
    };
    let past_agents = |kind: &str| Cause::NodeCheck(owned("http", "c", kind, "10s", "db"));
    let register = "no agent runs it: register it again with Status passing";
    let instance = Instance { tags: ["v1".into()].into(), ..Instance::default() };
    let unconfirmed = owned("source/marathon/main", "it's a:unconfirmed", "", "", "");
    for (cause, expected) in [
        (
            Cause::Check(unconfirmed),
            "wait until source/marathon/main lists the task; `rutter sources` shows why it does not",
        ),
        (
            agents("c", "ttl", "", ""),
            "report it as passing: `PUT /v1/agent/check/pass/c` to the agent on n1",
        ),
        (
            agents("a b/c", "ttl", "", ""),
            "report it as passing: `PUT /v1/agent/check/pass/a%20b%2Fc` to the agent on n1",
        ),
        (agents("c", "http", "10s", ""), "wait for its next http probe, which runs every 10s"),
        (agents("c", "", "", ""), "wait until it passes"),
        (agents("c", "alias", "", "db"), "wait until the checks of instance db on n1 pass"),
        (past_agents(""), register),
        (past_agents("ttl"), register),
        (past_agents("http"), register),
        (past_agents("alias"), register),
        (Cause::NodeCheck(owned("nobody", "c", "", "", "")), register),
        (
            Cause::NodeCheck(owned("leader", "serfHealth", "", "", "")),
            "wait until the leader reports it as passing",
        ),
        (
            Cause::Maintenance(owned("agent/n1", "_service_maintenance:it's a", "", "", "")),
            r"`rutter maint -disable -service='it'\''s a'` on node n1",
        ),
        (
            Cause::NodeMaintenance(owned("http", "_node_maintenance", "", "", "")),
            "no agent has it: deregister check \"_node_maintenance\" of node \"n1\" from the \
             catalog",
        ),
        (Cause::lacks("v2", &instance), "query the tag \"v1\", or register it with the tag \"v2\""),
        (Cause::lacks("edge", &instance), "register it with the tag \"edge\""),
        (Cause::Port("http".into()), "register it with a port named \"http\""),
        (Cause::Phase(Phase::Staging), "wait until its source reports it as running"),
        (Cause::Address(Family::V6), "register it with an IPv6 address"),
        (Cause::Address(Family::Host), "register it with a host name for an address"),
        (Cause::Address(Family::Zone), "query A, AAAA or SRV"),
        (Cause::Address(Family::Service), "query A or AAAA; names of SRV records begin with _"),
        (Cause::NodeAddress("h.test".into()), "give h.test an address in DNS or /etc/hosts"),
        (Cause::Address(Family::Below), "query SRV"),
    ] {
        assert_eq!(text(&cause.remedy()), expected);
    }
}

#[test]
fn checks_whose_id_fits_no_path_are_registered_again() {
    let check = |id: &str, instance: &str| {
        let check = Check {
            node: "n1".into(),
            id: id.into(),
            instance: instance.into(),
            ..Check::default()
        };
        let created = Index(1);
        let modified = Index(1);
        Arc::new(Row { claim: check, owner: Owner::http(), created, modified })
    };
    for (remedy, expected) in [
        (Remedy::Report(check("..", "w")), "with the agent on n1 as a check that needs no reports"),
        (
            Remedy::Report(check("a\u{200e}", "")),
            "with the agent on n1 as a check that needs no reports",
        ),
        (Remedy::Resume(check("m", ".")), "with the agent on n1 with ?replace-existing-checks"),
        (Remedy::Resume(check("m", "w")), "`rutter maint -disable -service=w` on node n1"),
    ] {
        let text = text(&remedy);
        assert!(text.contains(expected), "{text}");
        assert_eq!(text.contains('`'), expected.contains('`'), "{text}");
    }
}
