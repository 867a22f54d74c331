//! Suggests a name for one that has neither rows nor changes, among those that the token may list.
//!
//! Names that are only in the history count too: it is often queried for something that has gone.

use super::fields::may_read;
use catalog::timeline::{Subject, Version};
use catalog::why::nearest;
use catalog::{IfCached, Interest, KvRowKey};
use model::Index;
use rutter_http::blocked::Data;
use rutter_http::read::ReadInput;
use std::collections::BTreeSet;

/// The most changes, and the most keys, whose names are examined.
const MAX_ROWS: usize = 50_000;

type Names = BTreeSet<String>;

/// The most similar name, as the path of a request would have it.
pub fn name(input: &ReadInput, subject: &Subject) -> IfCached<Option<String>> {
    let typed = input.call.name();
    Ok(match subject {
        Subject::Service(key, Some(node)) => {
            let [services, nodes] = registry(input)?;
            let service = key.service.as_str();
            let node = node.as_str();
            let found = corrected(service, &services).zip(corrected(node, &nodes));
            let found = found.filter(|found| *found != (service, node));
            found.map(|(service, node)| format!("{service}@{node}"))
        }
        Subject::Service(key, None) => {
            let [mut names, nodes] = registry(input)?;
            if typed.is_empty() {
                return Ok(closest(key.service.as_str(), &names));
            }
            // A name in the path may have any meaning.
            let typed = typed.strip_prefix("kv/").unwrap_or(&typed);
            names.extend(nodes.into_iter().chain(keys(input, typed)?));
            closest(typed, &names)
        }
        Subject::Node(key) => closest(key.node.as_str(), &registry(input)?[1]),
        Subject::Key(row) | Subject::Prefix(row) => {
            let typed = row.key.to_string();
            closest(&typed, &keys(input, &typed)?)
        }
        Subject::Everything(_)
        | Subject::Registry(_)
        | Subject::Sessions(_)
        | Subject::Route(..) => None,
    })
}

/// A key in another case is another key, which [`nearest`] would take for the name itself.
fn closest(typed: &str, names: &Names) -> Option<String> {
    let in_other_case = names.iter().find(|it| *it != typed && it.eq_ignore_ascii_case(typed));
    in_other_case
        .cloned()
        .or_else(|| nearest(typed, names.iter().map(String::as_str)).map(Into::into))
}

/// The name itself if it is known, or else the most similar one.
fn corrected<'n>(typed: &'n str, names: &'n Names) -> Option<&'n str> {
    names
        .contains(typed)
        .then_some(typed)
        .or_else(|| nearest(typed, names.iter().map(String::as_str)))
}

/// The folded names of services, and those of nodes.
fn registry(input: &ReadInput) -> IfCached<[Names; 2]> {
    let view = input.view;
    let tenant = input.tenant();
    let mut services: Names =
        view.service_keys(tenant)?.map(|it| it.service.as_str().into()).collect();
    let mut nodes: Names =
        view.nodes(tenant)?.value.iter().map(|it| it.name.fold().as_str().into()).collect();
    let subject = Subject::Registry(tenant);
    let removed =
        view.changes_of(&subject, Index(0))?.take(MAX_ROWS).filter(|it| it.after.is_none());
    for version in removed.filter_map(|it| it.before).filter(|it| may_read(input, &subject, it)) {
        match version {
            Version::Instance(row) => services.insert(row.service.fold().as_str().into()),
            Version::Node(row) => nodes.insert(row.name.fold().as_str().into()),
            _ => continue,
        };
    }
    let blocked = |data| input.call.context.settings.blocked(data);
    let of_services = blocked(Data::Services);
    let of_nodes = blocked(Data::Nodes);
    services.retain(|name| input.auth.service_read(name) && !of_services.has(name));
    nodes.retain(|name| input.auth.node_read(name) && !of_nodes.has(name));
    Ok([services, nodes])
}

/// The keys and folders that are as deep as `typed`.
fn keys(input: &ReadInput, typed: &str) -> IfCached<Names> {
    let view = input.view;
    let path = typed.trim_end_matches('/');
    let below = |prefix: &str| KvRowKey::new(input.tenant(), prefix.as_bytes());
    let mut scopes = vec![below(folder_of(path)), below("")];
    scopes.dedup();
    // A client agent does not fetch the whole store for a suggestion.
    scopes.retain(|it| {
        !it.key.as_bytes().is_empty() || view.require(Interest::Kv(it.clone())).is_ok()
    });
    let depth = path.matches('/').count();
    let mut names = Names::new();
    let blocked = input.call.context.settings.blocked(Data::Keys);
    for scope in scopes {
        let changes = view.changes_of(&Subject::Prefix(scope.clone()), Index(0))?;
        let past = changes.take(MAX_ROWS).filter_map(|change| match change.before {
            Some(Version::Key(key, ..)) => Some(key.to_string()),
            _ => None,
        });
        let present = view.kv_below(&scope, None).take(MAX_ROWS).map(|(key, _)| key.to_string());
        for key in present.chain(past).filter(|key| input.auth.key_read(key) && !blocked.has(key)) {
            let end = key.match_indices('/').nth(depth).map_or(key.len(), |(at, _)| at);
            if input.auth.key_list(folder_of(&key[..end])) {
                let is_folder = end < key.len() && typed.ends_with('/');
                names.insert(key[..end + usize::from(is_folder)].to_owned());
            }
        }
    }
    Ok(names)
}

/// With its last slash; empty at the top.
fn folder_of(key: &str) -> &str {
    &key[..key.rfind('/').map_or(0, |at| at + 1)]
}
