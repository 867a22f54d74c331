//! Tables of members, and the rows that follow from them.

use super::compare::liveness_of;
use super::unknown::{UNKNOWN_FOR, UnknownNodes};
use super::*;
use crate::liveness::{Reports, WithoutGossip};
use crate::member_rows::agent_rows;
use crate::tags::ServerTags;
use catalog::Acl;
use doubles::FakeCatalog;
use gossip::Tags;
use model::{Owner, Text};
use rutter_core::CatalogReader;

const CLUSTER: u128 = 7;
const HOUR: Duration = Duration::from_secs(3600);
const FORGOTTEN_AFTER: Duration = Duration::from_secs(8 * 3600);

fn member(name: &str, status: Status, cluster: u128) -> Member {
    let tags = ServerTags { cluster: Some(cluster), ..ServerTags::default() };
    let mut published =
        Tags::from([("role".into(), "consul".into()), ("port".into(), "8300".into())]);
    tags.add_to(&mut published);
    let address = "10.0.0.2:8301".parse().expect("an address");
    Member { name: name.into(), id: 2, address, tags: published, status }
}

/// Both witnesses agree about any failed member.
fn all_dead() -> Evidence {
    let verdicts = gossip::Verdicts { dead: [2].into(), ..Default::default() };
    Evidence { verdicts, ..Evidence::default() }
}

fn server(name: &str) -> ServerRow {
    let node = Node { name: name.into(), address: "10.0.0.2".into(), ..Node::default() };
    ServerRow { node, port: 8300, version: Text::default() }
}

/// A catalog with these servers, written as the leader does.
fn catalog(names: &[&str]) -> Arc<FakeCatalog> {
    let catalog = FakeCatalog::new(Acl::Off);
    for name in names {
        let commands = server(name).registration(&catalog.view());
        catalog.write_as(Owner::leader(), commands);
    }
    catalog
}

/// What follows from a member `b` with this status while `a` leads.
#[track_caller]
fn check(names: &[&str], status: Status, cluster: u128, expected: &str) {
    let catalog = catalog(names);
    let members = [member("b", status, cluster)];
    let found = compare(
        &server("a"),
        &members,
        Knowledge { members: &members, evidence: &all_dead() },
        Some(CLUSTER),
        &catalog.view(),
    )
    .expect("held");
    let alive = found.alive.iter().skip(1).map(|row| format!("alive {}", row.node.name));
    let failed = found.failed.iter().map(|name| format!("failed {name}"));
    let gone = found.gone.iter().map(|name| format!("gone {name}"));
    let shown: Vec<String> = alive.chain(failed).chain(gone).collect();
    assert_eq!(shown.join(", "), expected, "{names:?} {status:?} {cluster}");
}

#[test]
fn rows_follow_the_status_of_their_member() {
    check(&[], Status::Alive, CLUSTER, "alive b");
    check(&["a", "b"], Status::Alive, CLUSTER, "alive b");
    check(&["a", "b"], Status::Failed, CLUSTER, "failed b");
    check(&["a", "b"], Status::Left, CLUSTER, "gone b");
    check(&["a"], Status::Failed, CLUSTER, "");
    check(&["a"], Status::Left, CLUSTER, "");
    check(&["a"], Status::Alive, 8, "");
    check(&["a"], Status::Failed, 8, "");
    check(&["a", "b"], Status::Failed, 8, "failed b");
}

/// What follows from client agents with these names, IDs and statuses, if the catalog has `c` with the ID 1.
#[track_caller]
fn check_agents(agents: &[(&str, u128, Status)], expected: &str) {
    let id = |number| model::NodeId::from_u128(number);
    let catalog = catalog(&["a"]);
    let node = Node { id: Some(id(1)), ..server("c").node };
    let passing = liveness(&node.name, model::Status::Passing);
    catalog.write_as(
        Owner::leader(),
        agent_rows(&node, Some(&passing), &catalog.view()).expect("held"),
    );
    let client = |&(name, number, status): &(&str, u128, Status)| {
        let tags = [("role", "node".to_owned()), ("id", id(number).to_string())];
        let tags = tags.map(|(name, value)| (name.to_owned(), value)).into();
        Member { tags, ..member(name, status, CLUSTER) }
    };
    let members: Vec<Member> = agents.iter().map(client).collect();
    let found = compare(
        &server("a"),
        &members,
        Knowledge { members: &members, evidence: &all_dead() },
        Some(CLUSTER),
        &catalog.view(),
    )
    .expect("held");
    let alive = found.agents.iter().map(|one| match &one.former {
        Some(former) => format!("{former} renamed {}", one.node.name),
        None => format!("alive {}", one.node.name),
    });
    let failed = found.failed.iter().map(|name| format!("failed {name}"));
    let gone = found.gone.iter().map(|name| format!("gone {name}"));
    assert_eq!(alive.chain(failed).chain(gone).collect::<Vec<_>>().join(", "), expected);
}

#[test]
fn client_agents_are_registered_renamed_and_replaced() {
    check_agents(&[("c", 1, Status::Alive)], "");
    check_agents(&[("c", 1, Status::Failed), ("d", 2, Status::Alive)], "alive d, failed c");
    check_agents(&[("c", 1, Status::Left)], "gone c");
    check_agents(&[("c", 2, Status::Alive)], "alive c");
    check_agents(&[("c", 1, Status::Failed), ("d", 1, Status::Alive)], "c renamed d, failed c");
    check_agents(&[("c", 1, Status::Alive), ("d", 1, Status::Alive)], "");
}

#[test]
fn a_failed_agent_is_served_again_when_it_has_vouched_for_its_rows() {
    let catalog = catalog(&["a"]);
    let node = Node { id: Some(model::NodeId::from_u128(1)), ..server("c").node };
    catalog.write_as(Owner::leader(), vec![Command::PutNode(node.clone()), fail(&node.name)]);
    let view = catalog.view();
    let failed_at = view.index().0;

    for (tag, id, is_served) in [
        (None, 1, false),
        (Some(0), 1, false),
        (Some(failed_at + 1), 1, false),
        (Some(failed_at), 1, true),
        // A new machine has no rows to correct.
        (Some(0), 2, true),
    ] {
        let tags = tag.map(|index| ("rutter_vouched".to_owned(), index.to_string()));
        let member =
            Member { tags: tags.into_iter().collect(), ..member("c", Status::Alive, CLUSTER) };
        let node = Node { id: Some(model::NodeId::from_u128(id)), ..node.clone() };

        let liveness = liveness_of(&member, &node, &Reports::default(), &view).expect("held");
        assert_eq!(liveness.is_some(), is_served, "{tag:?} {id}");
    }
}

#[test]
fn only_changed_agents_are_compared_until_one_is_gone_or_the_period_ends() {
    let began = Instant::now();
    let mut state = SyncState::default();
    state.valid_until = Some(began + PERIOD);
    let mut changed = |names: &str, after: Duration| {
        // A capital letter is a failed agent, and `s` a server.
        let listed = |name: char| {
            let status = if name.is_uppercase() { Status::Failed } else { Status::Alive };
            let mut member = member(&name.to_lowercase().to_string(), status, CLUSTER);
            member.tags.extend((name != 's').then(|| ("role".into(), "node".into())));
            member
        };
        let members: Vec<Member> = names.chars().map(listed).collect();
        let changed = state.changed(&members, &Evidence::default(), began + after)?;
        Some(changed.iter().map(|it| it.name.as_str()).collect::<String>())
    };
    let rows = [("bds", Some("bds")), ("bds", Some("s")), ("abcDs", Some("acds")), ("acDs", None)];
    for (names, expected) in rows {
        assert_eq!(changed(names, Duration::ZERO).as_deref(), expected, "{names}");
    }
    assert_eq!(changed("acDs", PERIOD), None);
}

#[test]
fn a_failed_member_is_written_once() {
    let catalog = catalog(&["a", "b"]);
    catalog.write_as(Owner::leader(), vec![fail(&"b".into())]);
    let members = [member("b", Status::Failed, CLUSTER)];
    let found = compare(
        &server("a"),
        &members,
        Knowledge { members: &members, evidence: &all_dead() },
        Some(CLUSTER),
        &catalog.view(),
    )
    .expect("held");
    assert!(found.failed.is_empty());
}

/// A catalog with the server `a` and these client agents.
fn with_agents(names: &[&str]) -> Arc<FakeCatalog> {
    let catalog = catalog(&["a"]);
    for name in names {
        let node = server(name).node;
        let passing = liveness(&node.name, model::Status::Passing);
        catalog
            .write_as(Owner::leader(), agent_rows(&node, Some(&passing), &catalog.view()).unwrap());
    }
    catalog
}

fn reports_of(name: &str, vouched: Option<model::Index>, is_lasting: bool) -> Reports {
    let report = WithoutGossip { name: name.into(), vouched, is_lasting };
    Reports {
        without_gossip: [(Folded::new(name), report)].into(),
        has_agents: true,
        ..Reports::default()
    }
}

#[test]
fn gossip_alone_fails_nobody_and_an_agent_can_vouch_without_it() {
    let catalog = with_agents(&["c"]);
    let tags = [("role".to_owned(), "node".to_owned())].into();
    let members = [Member { tags, ..member("c", Status::Failed, CLUSTER) }];
    let expected = |reports: Reports| {
        let evidence = Evidence { reports, ..Evidence::default() };
        let knowledge = Knowledge { members: &members, evidence: &evidence };
        compare(&server("a"), &members, knowledge, Some(CLUSTER), &catalog.view()).unwrap()
    };
    assert!(expected(Reports::default()).failed.is_empty());

    catalog.write_as(Owner::leader(), vec![fail(&"c".into())]);
    for (vouched, is_lasting, is_served) in [
        (Some(model::Index(0)), true, false),
        (Some(catalog.view().index()), false, true),
        (None, false, false),
        (None, true, false),
    ] {
        let agents = expected(reports_of("c", vouched, is_lasting)).agents;
        assert_eq!(!agents.is_empty(), is_served, "{vouched:?} {is_lasting}");
    }
}

/// Each row has the time, the members, the agent that only reports, and what follows for the registered `agents`.
#[track_caller]
fn check_unknown(agents: &[&str], rows: &[(Duration, &str, Option<&str>, &str)]) {
    let catalog = with_agents(agents);
    let began = Instant::now();
    let mut unknown = UnknownNodes::default();

    for (after, members, reporting, expected) in rows {
        let census = Census {
            known: &members.split(' ').map(Folded::new).collect(),
            reports: &reporting.map(|name| reports_of(name, None, true)).unwrap_or_default(),
            forgotten_after: FORGOTTEN_AFTER,
            now: began + *after,
        };
        let mut found = Expected::default();
        unknown.add_to(&mut found, census, &catalog.view()).unwrap();

        let failed = found.failed.iter().map(|name| format!("failed {name}"));
        let gone = found.gone.iter().map(|name| format!("gone {name}"));
        assert_eq!(Vec::from_iter(failed.chain(gone)).join(", "), *expected, "after {after:?}");
    }
}

#[test]
fn nodes_that_gossip_has_forgotten_are_removed_and_unknown_ones_much_later() {
    let rows = [
        (Duration::ZERO, "a b", None, ""),
        (UNKNOWN_FOR, "a b", None, "failed c"),
        (HOUR, "a", None, "failed c, gone b"),
        (HOUR, "a", None, "failed c, gone b"),
        (FORGOTTEN_AFTER, "a b", None, "gone c"),
    ];
    check_unknown(&["b", "c"], &rows);
}

#[test]
fn a_node_is_not_reaped_while_it_reports() {
    let rows = [
        (Duration::ZERO, "a b", Some("b"), ""),
        (HOUR, "a", Some("b"), ""),
        (20 * HOUR, "a", Some("b"), ""),
        (21 * HOUR, "a", None, ""),
        (21 * HOUR + gossip::RECONNECT_TIME, "a", None, "failed b"),
        (21 * HOUR + FORGOTTEN_AFTER, "a", None, "gone b"),
    ];
    check_unknown(&["b"], &rows);
}

#[test]
fn restarted_servers_that_hear_no_agent_retain_them_for_a_time() {
    let never = [
        (Duration::ZERO, "a", None, ""),
        (2 * UNKNOWN_FOR, "a", None, ""),
        (gossip::RETENTION_LIMIT, "a", None, "failed b, failed c, failed d"),
    ];
    check_unknown(&["b", "c", "d"], &never);

    let healed = [
        (Duration::ZERO, "a", None, ""),
        (2 * UNKNOWN_FOR, "a", Some("b"), ""),
        (2 * UNKNOWN_FOR + gossip::RECONNECT_TIME, "a c", Some("b"), "failed d"),
    ];
    check_unknown(&["b", "c", "d"], &healed);
}
