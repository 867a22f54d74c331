//! `GET /v1/rutter/labels/services` and `…/nodes`: the tags, metadata and sources for the lists of the web UI.
//!
//! They are too large for an overview of all names. So the page requests them for the names that it shows, with `name`,
//! and gets the names that match a search, with `word`.

use crate::response::{of_view, shortened};
use api::{LabelList, LabelRow};
use catalog::{IfCached, Interest, NodeKey, ServiceKey};
use consul_api::catalog::may_read;
use model::{Folded, Owner, Text, TextMap};
use rutter_http::problem::{Problem, Stop};
use rutter_http::read::{ReadInput, ReadOutput};
use std::collections::BTreeSet;

/// The most names, and the most words, in a request.
const MAX_NAMES: usize = 200;
const MAX_WORDS: usize = 16;

/// The most labels of each kind that are returned for a name, and the length at which one is cut off.
const MAX_LABELS: usize = 12;
const MAX_LABEL: usize = 200;

/// What an instance or a node is searched by.
struct Labels<'v> {
    /// Of a node; empty for an instance.
    address: &'v str,
    tags: &'v [Text],
    meta: Option<&'v TextMap>,
    owner: &'v Owner,
}

impl Labels<'_> {
    fn pairs(&self) -> impl Iterator<Item = String> {
        self.meta.into_iter().flatten().map(|(key, value)| format!("{key}={value}"))
    }

    /// Nomad and other programs that register through an agent name themselves in the metadata.
    fn source(&self) -> Option<&str> {
        let named = || self.meta?.get("external-source").map(Text::as_str);
        self.owner.as_str().strip_prefix("source/").or_else(named)
    }

    /// Whether the name or the labels contain each word, which is in lower case.
    fn matches(&self, name: &Folded, words: &[String]) -> bool {
        let own = [name.as_str(), self.address, self.source().unwrap_or_default()];
        let texts = own.into_iter().chain(self.tags.iter().map(Text::as_str)).map(str::to_owned);
        let text = Vec::from_iter(texts.chain(self.pairs())).join("\n").to_lowercase();
        words.iter().all(|word| text.contains(word))
    }
}

/// With `word`, returns the folded names that match; otherwise the labels of each `name`.
pub fn labels(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let view = input.view;
    let query = &input.call.query;
    let tenant = input.tenant();
    let of = match &input.call.rest[..] {
        b"services" => of_service,
        b"nodes" => of_node,
        _ => return Err(Problem::Absent("services and nodes have labels".to_owned()).into()),
    };
    let words = Vec::from_iter(query.all("word").map(str::to_lowercase));
    let names = Vec::from_iter(query.all("name").map(Folded::new));
    if words.len() > MAX_WORDS || names.len() > MAX_NAMES {
        let text = format!("Too many parameters: at most {MAX_WORDS} words and {MAX_NAMES} names");
        return Err(Problem::Bad(text).into());
    }
    view.require(Interest::Registry(tenant))?;
    let mut rows = Vec::new();
    if words.is_empty() {
        for name in names {
            rows.push(LabelRow::Labels(summary(&name, &of(input, &name)?)));
        }
        return Ok(of_view(input, &LabelList { rows }));
    }
    let all: Vec<Folded> = match &input.call.rest[..] {
        b"nodes" => view.nodes(tenant)?.value.iter().map(|row| row.name.fold()).collect(),
        _ => view.service_keys(tenant)?.map(|key| key.service.clone()).collect(),
    };
    for name in all {
        if of(input, &name)?.iter().any(|labels| labels.matches(&name, &words)) {
            rows.push(LabelRow::Match(name.to_string()));
        }
    }
    Ok(of_view(input, &LabelList { rows }))
}

/// Those of each instance that the token may read.
fn of_service<'v>(input: &'v ReadInput, name: &Folded) -> IfCached<Vec<Labels<'v>>> {
    let offers =
        input.view.service(&ServiceKey { tenant: input.tenant(), service: name.clone() })?;
    let rows = offers.into_iter().filter(|offer| may_read(input, offer)).map(|it| it.instance);
    Ok(Vec::from_iter(rows.map(|row| Labels {
        address: "",
        tags: &row.tags,
        meta: row.meta.as_ref(),
        owner: &row.owner,
    })))
}

/// Those of the node, if the token may read it.
fn of_node<'v>(input: &'v ReadInput, name: &Folded) -> IfCached<Vec<Labels<'v>>> {
    let row = input.view.node(&NodeKey { tenant: input.tenant(), node: name.clone() })?.value;
    let row = row.filter(|row| input.auth.node_read(row.name.as_str()));
    Ok(Vec::from_iter(row.map(|row| Labels {
        address: row.address.as_str(),
        tags: &[],
        meta: row.meta.as_ref(),
        owner: &row.owner,
    })))
}

/// The distinct labels of a name.
fn summary(name: &Folded, all: &[Labels]) -> api::Labels {
    let first = |texts: &BTreeSet<&str>| {
        Vec::from_iter(texts.iter().take(MAX_LABELS).map(|text| shortened(text, MAX_LABEL)))
    };
    let tags = all.iter().flat_map(|it| it.tags).map(Text::as_str).collect();
    let pairs = Vec::from_iter(all.iter().take(MAX_LABELS).flat_map(Labels::pairs));
    api::Labels {
        name: name.to_string(),
        tags: first(&tags),
        more_tags: tags.len().saturating_sub(MAX_LABELS),
        meta: first(&pairs.iter().map(String::as_str).collect()),
        sources: first(&all.iter().filter_map(Labels::source).collect()),
    }
}
