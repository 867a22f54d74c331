//! Converts prepared queries, config entries and coordinates to and from their messages.

use super::error::Fault;
use super::wire::queries as wire;
use super::wire::{optional_uuid, strings, text_list, text_map, texts, uuid, uuid_bytes};
use model::{
    ConfigEntry, Coordinate, Failover, FailoverTarget, NodeCoordinate, NodeName, PreparedQuery,
    QueryTemplate, ServiceQuery, Text,
};

impl From<&PreparedQuery> for wire::Query {
    fn from(query: &PreparedQuery) -> Self {
        let list = |list: &[Text]| wire::List { items: strings(list) };
        let target = |to: &FailoverTarget| wire::Target {
            peer: to.peer.to_string(),
            datacenter: to.datacenter.to_string(),
        };
        let of = &query.service;
        wire::Query {
            id: uuid_bytes(&query.id),
            name: query.name.to_string(),
            session: query.session.as_ref().map(uuid_bytes),
            token: query.token.as_str().to_owned(),
            template_kind: query.template.kind.to_string(),
            regexp: query.template.regexp.to_string(),
            removes_empty_tags: query.template.removes_empty_tags,
            service: of.service.to_string(),
            sameness_group: of.sameness_group.to_string(),
            nearest: of.failover.nearest,
            datacenters: of.failover.datacenters.as_deref().map(list),
            targets: (of.failover.targets.as_ref())
                .map(|targets| wire::Targets { items: targets.iter().map(target).collect() }),
            only_passing: of.only_passing,
            ignored_checks: of.ignored_checks.as_deref().map(list),
            near: of.near.to_string(),
            tags: of.tags.as_deref().map(list),
            node_meta: of.node_meta.as_ref().map(texts),
            service_meta: of.service_meta.as_ref().map(texts),
            connect: of.connect,
            peer: of.peer.to_string(),
            dns_ttl: query.dns_ttl.to_string(),
        }
    }
}

impl TryFrom<wire::Query> for PreparedQuery {
    type Error = Fault;

    fn try_from(query: wire::Query) -> Result<Self, Fault> {
        let list = |list: wire::List| text_list(list.items);
        let target = |to: wire::Target| FailoverTarget {
            peer: to.peer.into(),
            datacenter: to.datacenter.into(),
        };
        Ok(PreparedQuery {
            id: uuid(&query.id)?,
            name: query.name.into(),
            session: optional_uuid(query.session.as_ref())?,
            token: query.token.into(),
            template: QueryTemplate {
                kind: query.template_kind.into(),
                regexp: query.regexp.into(),
                removes_empty_tags: query.removes_empty_tags,
            },
            service: ServiceQuery {
                service: query.service.into(),
                sameness_group: query.sameness_group.into(),
                failover: Failover {
                    nearest: query.nearest,
                    datacenters: query.datacenters.map(list),
                    targets: query.targets.map(|all| all.items.into_iter().map(target).collect()),
                },
                only_passing: query.only_passing,
                ignored_checks: query.ignored_checks.map(list),
                near: query.near.into(),
                tags: query.tags.map(list),
                node_meta: query.node_meta.map(text_map),
                service_meta: query.service_meta.map(text_map),
                connect: query.connect,
                peer: query.peer.into(),
            },
            dns_ttl: query.dns_ttl.into(),
        })
    }
}

impl From<&ConfigEntry> for wire::ConfigEntry {
    fn from(entry: &ConfigEntry) -> Self {
        wire::ConfigEntry {
            kind: entry.kind.to_string(),
            name: entry.name.to_string(),
            body: entry.body.to_string(),
        }
    }
}

impl From<wire::ConfigEntry> for ConfigEntry {
    fn from(entry: wire::ConfigEntry) -> Self {
        ConfigEntry { kind: entry.kind.into(), name: entry.name.into(), body: entry.body.into() }
    }
}

impl From<&NodeCoordinate> for wire::Coordinate {
    fn from(row: &NodeCoordinate) -> Self {
        let Coordinate { vec, error, adjustment, height } = row.coordinate;
        wire::Coordinate {
            node: row.node.to_string(),
            segment: row.segment.to_string(),
            values: vec.into_iter().chain([error, adjustment, height]).collect(),
        }
    }
}

impl TryFrom<wire::Coordinate> for NodeCoordinate {
    type Error = Fault;

    fn try_from(row: wire::Coordinate) -> Result<Self, Fault> {
        let Some((&vec, &[error, adjustment, height])) = row.values.split_first_chunk() else {
            return Err(Fault::Damaged(format!("a coordinate of {} values", row.values.len())));
        };
        Ok(NodeCoordinate {
            node: NodeName::new(row.node),
            segment: row.segment.into(),
            coordinate: Coordinate { vec, error, adjustment, height },
        })
    }
}
