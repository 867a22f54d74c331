//! Tables of members, and the rows that follow from them.

use super::compare::liveness_of;
use super::*;
use crate::leader::members::agent_rows;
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
        Knowledge { members: &members, silent: None },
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
        Knowledge { members: &members, silent: None },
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
        (None, 1, true),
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

        let liveness = liveness_of(&member, &node, None, &view).expect("held");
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
        let changed = state.changed(&members, began + after)?;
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
        Knowledge { members: &members, silent: None },
        Some(CLUSTER),
        &catalog.view(),
    )
    .expect("held");
    assert!(found.failed.is_empty());
}

#[test]
fn nodes_that_gossip_has_forgotten_are_removed_and_unknown_ones_much_later() {
    let catalog = catalog(&["a", "b", "c"]);
    let began = Instant::now();
    let mut state = SyncState::default();
    let mut compare = |known: &[&str], after: Duration| {
        let known = known.iter().map(|name| Folded::new(name)).collect();
        let mut found = Expected::default();
        let now = began + after;
        add_unknown(&mut found, &known, &catalog.view(), &mut state, now, FORGOTTEN_AFTER)
            .expect("held");
        let names = |list: Vec<NodeName>| {
            list.iter().map(NodeName::to_string).collect::<Vec<_>>().join(" ")
        };
        (names(found.failed), names(found.gone))
    };
    let none = String::new();
    let c = "c".to_owned();
    assert_eq!(compare(&["a", "b"], Duration::ZERO), (none.clone(), none.clone()));
    assert_eq!(compare(&["a", "b"], UNKNOWN_FOR), (c.clone(), none.clone()));
    assert_eq!(compare(&["a"], HOUR), (c.clone(), "b".to_owned()), "b was a member");
    assert_eq!(compare(&["a"], HOUR), (c.clone(), "b".to_owned()), "until it is removed");
    assert_eq!(compare(&["a", "b"], FORGOTTEN_AFTER), (none, c));
}
