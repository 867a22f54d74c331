//! Decides for each instance alone whether a prepared query serves it, so that a result can follow single changes.

use super::Judged;
use crate::why::{Cause, Judge, Terms, has_tag};
use crate::{Authorizer, Offer, View};
use model::{Folded, ServiceQuery, Tenant, TextMap};

/// The conditions of a query and the permissions that it runs with. Equal criteria give equal results.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Criteria {
    pub(super) tenant: Tenant,
    pub(super) query: ServiceQuery,
    pub(super) permissions: Authorizer,
}

impl Criteria {
    /// Judges instances of the query's service, and leaves out those that may not be read.
    pub fn judge<'v>(&self, view: &'v View, offers: Vec<Offer<'v>>) -> Vec<Judged<'v>> {
        let query = &self.query;
        let tags = query.tags.iter().flatten().filter(|tag| !tag.starts_with('!'));
        let tags = tags.map(|tag| Folded::new(tag)).collect();
        let terms = Terms { tags, ..Terms::dns(query.only_passing) };
        let ignored = query.ignored_checks.as_deref().unwrap_or_default();
        let judge = Judge::new(terms, view, self.tenant).ignoring(ignored);

        let readable = offers.into_iter().filter(|offer| {
            self.permissions.service_read(offer.instance.service.as_str())
                && self.permissions.node_read(offer.node.name.as_str())
        });

        let mut explained = 0;
        let judged = readable.map(|offer| {
            let mut others = unselected(query, offer).peekable();
            if let (None, Ok(health)) = (others.peek(), judge.judge(offer.instance)) {
                return (offer, Ok(health));
            }

            let mut causes = judge.causes(offer.instance);
            others.for_each(|cause| causes.push(cause));
            causes.settle(&mut explained);
            (offer, Err(causes))
        });
        judged.collect()
    }
}

/// The conditions of a query that only queries have, and that an instance does not meet.
fn unselected<'a>(query: &'a ServiceQuery, of: Offer<'a>) -> impl Iterator<Item = Cause> + 'a {
    let excluded = query.tags.iter().flatten().filter_map(|tag| tag.strip_prefix('!'));
    let excluded = excluded.filter(move |tag| has_tag(of.instance, &Folded::new(tag)));
    let lacks = |who: &'static str, required: &'a Option<TextMap>, has: &'a Option<TextMap>| {
        let pairs = required.iter().flatten();
        pairs
            .filter(move |(key, value)| has.as_ref().and_then(|has| has.get(key)) != Some(*value))
            .map(move |(key, value)| format!("{who} has no metadata {key}={value}"))
    };
    excluded
        .map(|tag| format!("it has the tag {tag:?}"))
        .chain(lacks("its node", &query.node_meta, &of.node.meta))
        .chain(lacks("it", &query.service_meta, &of.instance.meta))
        .map(|text| Cause::Unselected(text.into()))
}
