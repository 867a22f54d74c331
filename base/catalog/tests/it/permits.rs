//! The permissions that commands need, and the stored form of the objects about nodes.

use crate::acl::{after, entry_of, links, permissions, policy, token};
use crate::golden::{check_entry, check_snapshot};
use catalog::acl::{Change, digest};
use catalog::{Acl, Command, Entry, Operation, View, apply};
use model::acl::{AgentRules, Enrolment, Exclusion, Object};
use model::{Check, ConfigEntry, Index, Instance, Timestamp};

fn instance(node: &str, id: &str, service: &str) -> Command {
    Command::PutInstance(
        Instance {
            node: node.into(),
            id: id.into(),
            service: service.into(),
            ..Instance::default()
        }
        .into(),
    )
}

fn check_of(id: &str, instance: &str) -> Command {
    Command::PutCheck(
        Check { node: "n".into(), id: id.into(), instance: instance.into(), ..Check::default() }
            .into(),
    )
}

/// A token that writes `web` and reads `api` sends commands, alone and in a transaction. `n` has `db` and a check.
#[track_caller]
fn check(commands: &[Command], lacks: &str) {
    let rows =
        vec![Command::EnsureNode("n".into()), instance("n", "main", "db"), check_of("disk", "")];
    let view = apply(&View::new(Acl::DENY), [(Index(1), Entry::new(Timestamp(1), rows))]).view;
    let rules = r#"service "web" { policy = "write" } service "api" { policy = "read" }"#;
    let view = after(&view, [Change::Create(policy(0, rules), None), token(0, links(&[0], &[]))]);
    let does = |command: &Command| Operation {
        does: Some(command.clone().into()),
        ..Operation::default()
    };
    for commands in [commands, &[Command::Transact(commands.iter().map(does).collect())]] {
        let found =
            view.permit_all(&permissions(&view, 0), commands).err().map(|it| it.to_string());
        assert_eq!(
            found.unwrap_or_default().trim_start_matches("the token lacks permission "),
            lacks
        );
    }
}

#[test]
fn replacing_a_row_needs_the_right_for_the_old_one() {
    let db = r#"'service:write' on "db""#;
    check(&[instance("n", "a", "web"), check_of("c", "A")], "");
    check(&[instance("n", "MAIN", "web")], db);
    check(&[check_of("c", "main")], db);
    check(&[instance("other", "main", "web"), check_of("c", "main")], db);
    check(&[instance("n", "a", "web"), check_of("disk", "a")], r#"'node:write' on "n""#);
    check(&[instance("n", "", "web"), check_of("c", "")], r#"'node:write' on "n""#);
    check(&[Command::RemoveInstance("n".into(), "main".into())], r#"'node:write' on "n""#);
}

#[test]
fn directing_traffic_needs_the_right_to_read_its_target() {
    for (kind, body) in [
        ("service-resolver", r#"{"Redirect":{"Service":"TO"}}"#),
        ("service-resolver", r#"{"Failover":{"*":{"Service":"TO"}}}"#),
        ("service-resolver", r#"{"Failover":{"v1":{"Targets":[{},{"Service":"TO"}]}}}"#),
        ("service-router", r#"{"Routes":[{"Destination":{"Service":"TO"}}]}"#),
        ("service-splitter", r#"{"Splits":[{"Service":""},{"Service":"TO"}]}"#),
    ] {
        for (target, lacks) in [("api", ""), ("db", r#"'service:read' on "db""#)] {
            let entry = ConfigEntry {
                kind: kind.into(),
                name: "web".into(),
                body: body.replace("TO", target).into(),
            };
            check(&[Command::PutConfigEntry(entry.into(), None)], lacks);
        }
    }
}

#[test]
fn golden_objects_about_nodes_are_read() {
    let objects = [
        Object::AgentRules(AgentRules { need_tokens: true }),
        Object::Enrolment(Enrolment { node: "A".into(), digest: digest("secret") }),
        Object::Exclusion(Exclusion { node: "b".into(), ..Exclusion::default() }),
        Object::Exclusion(Exclusion {
            node: "c".into(),
            lifted: Some(Timestamp(7)),
            barred: Vec::new(),
        }),
    ];
    let changes = objects.map(|object| Change::Create(object, None));
    check_entry(15, "entry-nodes.bin", &entry_of(changes.clone()));
    check_snapshot(15, "snapshot.bin", &after(&View::default(), changes));
}
