//! Prepared queries, config entries and coordinates: their bytes stay the same, a snapshot restores them,
//! and each change touches only the watch of its table.

use crate::bytes::table;
use crate::golden::{check_entry, check_outcome, check_snapshot};
use crate::samples::{self, entry};
use catalog::{
    Command, Entry, Holdings, Interest, NotCached, Outcome, Rejection, Reply, View, Watch, apply,
};
use model::{
    ConfigEntry, Coordinate, Failover, FailoverTarget, Index, NodeCoordinate, PreparedQuery,
    QueryId, QueryTemplate, ServiceQuery, Session, Tenant, Text,
};

/// A query with a value in every field.
fn query(id: u128, name: &str) -> Box<PreparedQuery> {
    let pairs = |key: &str| Some([(Text::new(key), Text::new("1"))].into_iter().collect());
    let target = FailoverTarget { peer: "east".into(), datacenter: "dc3".into() };
    Box::new(PreparedQuery {
        id: QueryId::from_u128(id),
        name: name.into(),
        session: Some(samples::SESSION),
        token: "secret".into(),
        template: QueryTemplate {
            kind: "name_prefix_match".into(),
            regexp: "^geo-(.*)$".into(),
            removes_empty_tags: true,
        },
        service: ServiceQuery {
            service: "${match(1)}".into(),
            sameness_group: "group".into(),
            failover: Failover {
                nearest: 2,
                datacenters: Some(vec![]),
                targets: Some(vec![target]),
            },
            only_passing: true,
            ignored_checks: Some(vec!["disk".into()]),
            near: "_agent".into(),
            tags: Some(vec!["v1".into(), "!old".into()]),
            node_meta: pairs("rack"),
            service_meta: pairs("version"),
            connect: true,
            peer: "west".into(),
        },
        dns_ttl: "10s".into(),
    })
}

/// One command of each kind, in an order in which all change something.
fn commands(tenant: Tenant) -> Vec<(&'static str, Command, Watch)> {
    let config = |name: &str, unchanged| {
        let entry = ConfigEntry { kind: "mesh".into(), name: name.into(), body: "{}".into() };
        Command::PutConfigEntry(Box::new(entry), unchanged)
    };
    let remove =
        Command::RemoveConfigEntry { kind: "mesh".into(), name: "b".into(), unchanged: None };
    let vec = [0.5, -0.0, 0.0, 1e-9, -3.0, 4.0, 5.0, 6.0];
    let coordinate = Coordinate { vec, error: 0.25, adjustment: -0.0, height: 1e-5 };
    let row = NodeCoordinate { node: "N1".into(), segment: "Alpha".into(), coordinate };
    let queries = Watch::Queries(tenant);
    let entries = Watch::ConfigEntries(tenant);
    vec![
        ("create-query", Command::CreateQuery(query(1, "geo-")), queries.clone()),
        ("create-second-query", Command::CreateQuery(query(2, "")), queries.clone()),
        ("update-query", Command::UpdateQuery(query(1, "Geo")), queries.clone()),
        ("remove-query", Command::RemoveQuery(QueryId::from_u128(2)), queries),
        ("put-config-entry", config("A", None), entries.clone()),
        ("put-new-config-entry", config("b", Some(Index(0))), entries.clone()),
        ("remove-config-entry", remove, entries),
        ("put-coordinates", Command::PutCoordinates(vec![row]), Watch::Coordinates(tenant)),
    ]
}

#[test]
fn golden_entries_and_snapshots_are_read() {
    let session = Session { id: samples::SESSION, node: "n1".into(), ..Session::default() };
    let first =
        entry(vec![Command::EnsureNode("n1".into()), Command::CreateSession(Box::new(session))]);
    let tenant = first.tenant;
    let mut view = apply(&View::default(), [(Index(1), first)]).view;
    for (name, command, watch) in commands(tenant) {
        let entry = Entry { request: None, ..entry(vec![command]) };
        check_entry(8, &format!("entry-{name}.bin"), &entry);
        let applied = apply(&view, [(Index(view.index().0 + 1), entry)]);
        assert_eq!(applied.outcomes, [Outcome::Done(vec![Reply::Done])], "{name}");
        assert_eq!(applied.touched.keys().collect::<Vec<_>>(), [&watch], "{name}");
        view = applied.view;
    }
    let bytes = check_snapshot(8, "snapshot.bin", &view);
    assert!((21..=23).all(|number| !table(&bytes, number).is_empty()));
}

#[test]
fn golden_refusals_are_read() {
    let taken = ("name-taken", Rejection::QueryNameTaken("web".into()));
    for (name, refusal) in [taken, ("name-is-id", Rejection::QueryNameIsId("0-0".into()))] {
        let outcome = Outcome::Refused(refusal);
        check_outcome(8, &format!("outcome-{name}.bin"), &outcome);
    }
}

#[test]
fn a_view_that_does_not_hold_a_table_names_it() {
    let view = View::default().restricted(Holdings::Only(Default::default()));
    let tenant = Tenant::DEFAULT;
    assert_eq!(view.queries(tenant), Err(NotCached(Interest::Queries(tenant))));
    assert_eq!(view.config_entries(tenant, ""), Err(NotCached(Interest::ConfigEntries(tenant))));
    assert_eq!(view.coordinates(tenant), Err(NotCached(Interest::Coordinates(tenant))));
}
