//! Which query a name stands for, and which instances it returns in which order.

use super::*;
use crate::Command;
use crate::tables::rig::{HELD, Rig, put_check, put_node};
use model::{Coordinate, Instance, NodeCoordinate, QueryId, QueryTemplate};
use std::collections::BTreeSet;

fn texts(texts: &[&str]) -> Option<Vec<Text>> {
    Some(texts.iter().map(Text::new).collect())
}

fn create(rig: &mut Rig, name: &str, regexp: Option<&str>, service: ServiceQuery) -> QueryId {
    let template = regexp.map_or_else(QueryTemplate::default, |regexp| QueryTemplate {
        kind: "name_prefix_match".into(),
        regexp: regexp.into(),
        removes_empty_tags: true,
    });
    let id = QueryId::from_u128(rig.view.index().0.into());
    let query = PreparedQuery { id, name: name.into(), template, service, ..Default::default() };
    assert_eq!(check_template(&query), Ok(()));
    rig.does(Command::CreateQuery(Box::new(query)));
    id
}

fn of(service: &str) -> ServiceQuery {
    ServiceQuery { service: service.into(), ..ServiceQuery::default() }
}

#[test]
fn an_id_precedes_a_name_and_that_the_longest_prefix_of_a_template() {
    let mut rig = Rig::new();
    let check = |rig: &Rig, name: &str, expected: Result<&str, Unresolved>| {
        let found = resolve(&rig.view, Tenant::DEFAULT, name).expect(HELD);
        let found = found.map(|found| found.service.service.to_string());
        assert_eq!(found, expected.map(str::to_owned), "{name}");
    };
    let plain = create(&mut rig, "geo-db", None, of("${plain}"));
    let template = create(&mut rig, "geo-", Some(""), of("${name.prefix}|${name.suffix}"));
    create(&mut rig, "geo-x-", Some("^geo-x-(.*)-(.*)$"), of("${match(2)}${match(3)}"));
    check(&rig, "other", Err(Unresolved::NotFound));
    create(&mut rig, "", Some(""), of("all ${name.full}"));
    check(&rig, &plain.to_string().to_uppercase(), Ok("${plain}"));
    check(&rig, &template.to_string(), Err(Unresolved::TemplateById));
    check(&rig, "GEO-DB", Ok("${plain}"));
    check(&rig, "geo-db2", Ok("geo-|db2"));
    check(&rig, "geo-", Ok("geo-|"));
    check(&rig, "Geo-ä", Ok("geo-|Geo-ä"));
    check(&rig, "geo-x-a-b", Ok("b"));
    check(&rig, "geo-x-a", Ok(""));
    check(&rig, "other", Ok("all other"));
    check(&rig, "", Err(Unresolved::NotFound));
    check(&rig, &"x".repeat(MAX_NAME + 1), Err(Unresolved::NotFound));
}

/// `web` on a (passing, v1), b (warning, v2), c (critical, v1) and d (no check, no tag, no coordinate).
fn four_nodes() -> Rig {
    let mut rig = Rig::new();
    let nodes =
        [("a", "v1", "passing"), ("b", "v2", "warning"), ("c", "V1", "critical"), ("d", "", "")];
    for (number, (node, tag, status)) in (1..).zip(nodes) {
        rig.does(put_node(node, number, &format!("10.0.0.{number}")));
        rig.does(Command::PutInstance(Box::new(Instance {
            node: node.into(),
            id: "web".into(),
            service: "web".into(),
            tags: [Text::new(tag)].into(),
            meta: Some([(Text::new("on"), Text::new(node))].into_iter().collect()),
            ..Instance::default()
        })));
        if !status.is_empty() {
            rig.does(put_check(node, &format!("of-{node}"), "", status));
            let mut coordinate = Coordinate::ORIGIN;
            coordinate.vec[0] = (number * number) as f64;
            let row = NodeCoordinate { node: node.into(), segment: Text::EMPTY, coordinate };
            rig.does(Command::PutCoordinates(vec![row]));
        }
    }
    rig
}

/// The nodes of the result, one letter each.
fn nodes(service: &ServiceQuery, near: &str, limit: usize, random: u64) -> String {
    let mut rig = four_nodes();
    create(&mut rig, "q", Some("^q-?(.*)$"), service.clone());
    let token = &Token::default();
    let address = "::ffff:10.0.0.2".parse().ok();
    let caller = Caller { token, agent: "C", address, near, connect: false, limit, random };
    let query = resolve(&rig.view, Tenant::DEFAULT, "q").expect(HELD).expect("found");
    query.execute(&caller).expect(HELD).served.iter().map(|(of, _)| of.node.name.as_str()).collect()
}

#[test]
fn instances_are_selected_by_health_tags_and_metadata() {
    let check = |service: ServiceQuery, expected: &str| {
        assert_eq!(nodes(&service, "a", usize::MAX, 0), expected, "{service:?}");
    };
    let on = |node: &str| Some([(Text::new("on"), Text::new(node))].into_iter().collect());
    check(of("WEB"), "abd");
    check(ServiceQuery { only_passing: true, ..of("web") }, "ad");
    check(ServiceQuery { ignored_checks: texts(&["of-c"]), ..of("web") }, "abcd");
    check(ServiceQuery { ignored_checks: texts(&["OF-C"]), ..of("web") }, "abd");
    check(ServiceQuery { tags: texts(&["V1", "${match(1)}"]), ..of("web") }, "a");
    check(ServiceQuery { tags: texts(&["!V1", "!v3"]), ..of("web") }, "bd");
    check(ServiceQuery { service_meta: on("b"), ..of("web") }, "b");
    check(ServiceQuery { node_meta: on("b"), ..of("web") }, "");
    check(ServiceQuery { connect: true, ..of("web") }, "");
    check(ServiceQuery { peer: "east".into(), ..of("web") }, "");
}

#[test]
fn the_result_is_sorted_by_distance_before_it_is_limited_and_otherwise_shuffled() {
    let all = ServiceQuery { ignored_checks: texts(&["of-c"]), ..of("web") };
    let near_agent = ServiceQuery { near: "_agent".into(), ..all.clone() };
    for random in 0..8 {
        assert_eq!(nodes(&near_agent, "", 9, random), "cbad");
        assert_eq!(nodes(&near_agent, "_ip", 2, random), "ba");
        assert_eq!(nodes(&all, "d", 1, random), "d");
    }
    let orders: BTreeSet<_> = (0..200).map(|random| nodes(&all, "unknown", 9, random)).collect();
    assert_eq!(orders.len(), 24);
}
