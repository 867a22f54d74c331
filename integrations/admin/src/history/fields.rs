//! A row as named texts, so that rows of all tables are compared and shown in one way.
//!
//! The names are those of Consul's JSON, with a dot between the levels. Fields with their default value are omitted.

use super::access;
use crate::response::shortened;
use crate::routes::contents::{page_reference, password_reference};
use crate::routes::{protocol, texts, timeout_text};
use api::{ChangedField, HistoryRow, RowKind};
use catalog::acl::Directory;
use catalog::timeline::{Subject, Version};
use catalog::{Authorizer, ValueDigest};
use consul_api::types::{BareCheck, NodeService, NodeShape, SessionShape};
use consul_api::{config, query};
use model::route::{Group, PortName, Route, Tag};
use model::{Folded, Owner, Phase};
use rutter_http::blocked::Data;
use rutter_http::read::{ReadInput, time_text};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Longer values are cut off, after they were compared.
const MAX_VALUE: usize = 1_024;

/// Fields that are in the row's name, or that only repeat another row.
const OMITTED: [&str; 10] = [
    "CreateIndex",
    "ModifyIndex",
    "Datacenter",
    "Node",
    "CheckID",
    "ServiceID",
    "ServiceName",
    "ServiceTags",
    "Kind",
    "Hash",
];

/// The fields of a row by name.
pub type Fields = BTreeMap<String, String>;

/// Names a version of a row.
pub fn identify(version: &Version) -> HistoryRow {
    let (kind, name, node) = match version {
        Version::Node(row) => (RowKind::Node, row.name.to_string(), ""),
        Version::Instance(row) => (RowKind::Instance, row.id.to_string(), row.node.as_str()),
        Version::Check(row) => (RowKind::Check, row.id.to_string(), row.node.as_str()),
        Version::Key(key, ..) => (RowKind::Key, key.to_string(), ""),
        Version::Session(row) => (RowKind::Session, row.id.to_string(), row.node.as_str()),
        Version::Query(row) => (RowKind::Query, row.id.to_string(), ""),
        Version::ConfigEntry(row) => (RowKind::Config, format!("{}/{}", row.kind, row.name), ""),
        Version::Invitation(row) => (RowKind::Invitation, row.id.to_string(), ""),
        Version::Access(row) => (access::kind(row), access::name(row), ""),
        Version::Route(row) => (RowKind::Route, row.name.to_string(), ""),
        Version::DomainRule(row) => (RowKind::Domain, row.domain.to_string(), ""),
    };
    let service = version.service().unwrap_or_default().to_owned();
    HistoryRow { kind, name, node: node.to_owned(), service, modify_index: version.modified().0 }
}

/// Whether the endpoints of a row's table return it to this caller.
pub fn may_read(input: &ReadInput, subject: &Subject, version: &Version) -> bool {
    is_permitted(input.auth, subject, version) && !is_blocked(&input.call.context.settings, version)
}

fn is_blocked(settings: &rutter_http::Settings, version: &Version) -> bool {
    if settings.block_endpoints.is_empty() {
        return false;
    }
    let HistoryRow { name, node, service, .. } = identify(version);
    let (data, name) = match version {
        Version::Node(_) => (Data::Nodes, name),
        Version::Check(_) if service.is_empty() => (Data::Nodes, node),
        Version::Instance(_) | Version::Check(_) => (Data::Services, service),
        Version::Key(..) => (Data::Keys, name),
        Version::Session(_) => (Data::Sessions, name),
        Version::Query(_) => (Data::Queries, name),
        Version::ConfigEntry(_) => (Data::ConfigEntries, name),
        Version::Invitation(_) => return settings.blocks(b"/v1/rutter/invitations"),
        Version::Access(row) => return settings.blocks(access::endpoint(row)),
        Version::Route(_) if settings.blocks(b"/v1/rutter/routes") => return true,
        Version::Route(_) => (Data::Services, service),
        Version::DomainRule(_) => return settings.blocks(b"/v1/rutter/route-domains/"),
    };
    settings.blocked(data).has(name)
}

fn is_permitted(auth: &Authorizer, subject: &Subject, version: &Version) -> bool {
    match version {
        Version::Node(row) => auth.node_read(row.name.as_str()),
        Version::Instance(row) => auth.instance_read(row),
        Version::Check(row) => {
            auth.node_read(row.node.as_str())
                && version.service().is_none_or(|it| auth.service_read(it))
        }
        Version::Key(key, ..) => {
            let key = key.to_string();
            auth.key_read(&key) && (matches!(subject, Subject::Key(_)) || auth.key_list(&key))
        }
        Version::Session(row) => auth.session_read(row.node.as_str()),
        Version::Query(row) => query::may_read(auth, row),
        Version::Invitation(_) | Version::Access(_) => auth.acl_read(),
        Version::Route(row) => !row.is_hidden() && auth.service_read(row.service.as_str()),
        Version::DomainRule(_) => auth.operator_read(),
        Version::ConfigEntry(row) => {
            row.kind != rutter_http::imported::KIND && config::may_read(auth, &row.kind, &row.name)
        }
    }
}

/// The fields of a row.
pub fn fields(version: &Version, objects: Directory) -> Fields {
    let owned = |mut value: Value, owner: &Owner| {
        value["Owner"] = owner.as_str().into();
        value
    };
    let value = match version {
        Version::Node(row) => owned(json!(NodeShape(row, "")), &row.owner),
        Version::Instance(row) => {
            let mut value = owned(json!(NodeService(row)), &row.owner);
            value["ID"].take();
            value["ServiceKind"] = value["Kind"].take();
            if row.served_weights() == model::Weights::ONE {
                value["Weights"].take();
            }
            if let Some(port) = row.steered.service_port {
                value["ServicePort"] = port.get().into();
            }
            if row.steered.is_http {
                value["ServicePortProtocol"] = "http".into();
            }
            if row.phase != Phase::Running {
                value["Phase"] = format!("{:?}", row.phase).to_lowercase().into();
            }
            value
        }
        Version::Check(row) => owned(json!(BareCheck(row)), &row.owner),
        Version::Key(_, row, digest) => json!({
            "Value": digest_text(digest),
            "Flags": row.flags,
            "LockIndex": row.lock_index,
            "Session": row.session.map(|id| id.to_string()),
        }),
        Version::Session(row) => {
            let mut value = json!(SessionShape(row));
            value["ID"].take();
            value
        }
        // Its token is a secret.
        Version::Query(row) => json!({
            "Name": row.name,
            "Service": row.service.service,
            "Tags": row.service.tags,
            "OnlyPassing": row.service.only_passing,
            "Near": row.service.near,
            "Failover": { "NearestN": row.service.failover.nearest, "Datacenters": row.service.failover.datacenters },
        }),
        Version::ConfigEntry(row) => serde_json::from_str(&row.body).unwrap_or_default(),
        Version::Invitation(row) => json!({
            "Description": row.description,
            "Role": row.grant.role.as_str(),
            "Services": row.grant.services,
            "LoadBalancer": row.grant.is_load_balancer,
            "Expires": row.expires.map(time_text),
            "Revoked": row.revoked.is_some(),
            "MaxUses": row.max_uses,
            "Uses": row.uses,
            "LastUsedBy": row.last_used_by,
            "RootRotations": row.lineage.len().saturating_sub(1),
        }),
        Version::Access(row) => access::fields(row, objects),
        Version::Route(row) => route_fields(row),
        Version::DomainRule(row) => {
            json!({ "Services": Vec::from_iter(row.services.iter().map(Folded::as_str)) })
        }
    };
    let mut fields = Fields::new();
    for (name, member) in value.as_object().into_iter().flatten() {
        if !OMITTED.contains(&name.as_str()) {
            flatten(name.clone(), member, &mut fields);
        }
    }
    fields
}

fn route_fields(route: &Route) -> Value {
    let options = &route.options;
    let site = &options.site;
    let if_set = |flag: bool| flag.then_some(true);
    // The value `false` would be omitted as a default.
    let if_off = |is_off: bool| is_off.then_some("false");
    let unless_empty = |texts: Vec<String>| (!texts.is_empty()).then_some(texts);

    json!({
        "Service": route.service.as_str(),
        "Tag": route.tag.as_ref().map(Tag::as_str),
        "TargetPort": options.target_port.as_ref().map(PortName::as_str),
        "HTTPS": options.is_https,
        "StripPrefix": options.strips_prefix,
        "Timeout": options.timeout.map(timeout_text),
        "Sticky": options.is_sticky,
        "Group": options.group.as_ref().map(Group::as_str),
        "CloseConnections": options.closes_connections,
        "Protocol": (options.is_http || options.is_grpc).then(|| protocol(route)),
        "Eject": if_off(options.never_ejects),
        "Protected": if_off(options.exceptions.is_unprotected),
        "Watch": route.watch.as_ref().map(|watch| crate::routes::watch::outcome(watch)),
        "Aliases": unless_empty(texts(&site.aliases)),
        "AliasOf": route.alias_of.as_ref().map(ToString::to_string),
        "RedirectAliases": if_set(site.redirects_aliases),
        "HSTS": if_set(site.has_hsts),
        "AllowFrom": unless_empty(texts(&site.networks)),
        "Htpasswd": password_reference(route),
        "Paused": if_set(site.is_paused),
        "Page": page_reference(route),
    })
}

fn digest_text(digest: &ValueDigest) -> String {
    let unit = if digest.size == 1 { "byte" } else { "bytes" };
    format!("{} {unit}, SHA-256 {:.12}", digest.size, digest.to_string())
}

fn flatten(name: String, value: &Value, fields: &mut Fields) {
    let text = match value {
        Value::Null | Value::Bool(false) => return,
        Value::Object(members) => {
            return members
                .iter()
                .for_each(|(key, it)| flatten(format!("{name}.{key}"), it, fields));
        }
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    let is_default = matches!(text.as_str(), "" | "[]" | "0" | "0s");
    if !is_default || name.starts_with("Meta.") {
        fields.insert(name, text);
    }
}

/// The fields whose values differ.
pub fn differences(before: &Fields, after: &Fields) -> Vec<ChangedField> {
    let shown = |text: Option<&String>| text.map(|text| shortened(text, MAX_VALUE));
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let changed = names.into_iter().filter(|name| before.get(*name) != after.get(*name));
    let difference = |name: &String| ChangedField {
        name: name.clone(),
        before: shown(before.get(name)),
        after: shown(after.get(name)),
    };
    changed.map(difference).collect()
}
