//! Encodes the results of prepared queries.
//!
//! The rows of a query that only selects from one service are a [`Part`], which the table keeps up to date. A query that
//! sorts by distance or searches the mesh is executed for each response. In both cases the rows are added to a copy of the
//! table under [`QUERY_KEY`], so that the code for services writes the records and finds the targets of host names.

use super::{Encoder, TENANT};
use crate::config::seconds;
use crate::encoded::part::QueryRows;
use crate::encoded::service::ServiceDraft;
use crate::encoded::view::{CONSUL, EncodedView};
use crate::encoded::{Draft, Part, QuerySelection, ServiceRow};
use crate::naming::{RowInput, Rows, Selection, Subject};
use catalog::query::{self, Caller, Execution, Judged, Resolved, Unresolved};
use catalog::why::Cause;
use catalog::{Health, IfCached, Offer, ServiceKey, View};
use dnswire::Edns;
use model::Folded;
use rutter_core::Absence;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::Arc;

/// The key of a query's rows. No name in DNS stands for it, because a label has no dot.
pub(crate) const QUERY_KEY: &str = ".query";

/// A DNS query for a prepared query.
#[derive(Debug, Clone)]
pub(crate) struct QueryRequest {
    /// The name or id of the prepared query.
    pub name: String,
    pub client: Option<IpAddr>,
    pub edns: Option<Edns>,
}

/// What a response needs to know about a prepared query besides its rows.
#[derive(Debug)]
pub(crate) struct QueryFacts {
    /// Why it was not executed.
    pub absence: Option<Absence>,
    /// Whether the records must keep the order of the rows.
    pub is_sorted: bool,
    /// The OPT record of the response, if it differs from the query's.
    pub edns: Option<Edns>,
    /// Whether it has found no instance.
    pub is_empty: bool,
}

/// The rows of a prepared query.
pub(crate) struct QueryResult {
    pub rows: Arc<ServiceRow>,
    /// Whether the records must keep the order of the rows.
    pub is_sorted: bool,
}

impl QueryRequest {
    /// Finds the query for its name.
    pub fn resolve<'v>(&self, view: &'v View) -> IfCached<Result<Resolved<'v>, Absence>> {
        let absence = |unresolved| match unresolved {
            Unresolved::NotFound => Absence::NoSuchQuery,
            _ => Absence::UnusableTemplate,
        };
        Ok(query::resolve(view, TENANT, &self.name)?.map_err(absence))
    }

    /// A copy of `base` from which this request can be answered.
    pub fn answerable_from(
        &self,
        base: &EncodedView,
        view: &View,
        result: Result<QueryResult, Absence>,
    ) -> IfCached<EncodedView> {
        let mut encoded = base.clone();
        let mut facts = QueryFacts { absence: None, is_sorted: false, edns: None, is_empty: false };

        match result {
            Err(absence) => facts.absence = Some(absence),
            Ok(QueryResult { rows, is_sorted }) => {
                facts.is_sorted = is_sorted;
                facts.is_empty = rows.served() == 0;
                encoded.rows[CONSUL].put(&Folded::new(QUERY_KEY), rows);
            }
        }

        if facts.absence.is_none() && !facts.is_empty {
            // The result may depend on the client's subnet (RFC 7871 §7.2.1).
            facts.edns = self.edns.map(Edns::scoped);
        } else if has_names_below(view, &self.name)? {
            facts.absence = Some(Absence::OnlyBelow);
        }

        encoded.query = Some(Arc::new(facts));
        Ok(encoded)
    }
}

impl Encoder {
    /// The settings.
    pub fn config(&self) -> &crate::Config {
        &self.config
    }

    fn query_ttl(&self, query: &Resolved<'_>) -> u32 {
        let of_service = || self.config.service_ttl(query.service_key().service.as_str());
        query.ttl().map_or_else(of_service, seconds)
    }

    /// The part with the rows of a query; `None` if it must be executed for each response.
    pub fn query_part(&self, query: &Resolved<'_>) -> IfCached<Option<Part>> {
        if !query.is_plain() {
            return Ok(None);
        }

        let selection = QuerySelection {
            service: query.service_key().service,
            criteria: query.criteria(&self.config.token)?,
            ttl: self.query_ttl(query),
        };
        Ok(Some(Part::Query(Arc::new(selection))))
    }

    /// Executes a prepared query as DNS clients do.
    pub fn execute<'v>(
        &self,
        query: &Resolved<'v>,
        request: &QueryRequest,
    ) -> IfCached<Execution<'v>> {
        let subnet = request.edns.and_then(|edns| edns.subnet);
        query.execute(&Caller {
            token: &self.config.token,
            agent: &self.config.node,
            address: subnet.map(|subnet| subnet.address()).or(request.client),
            near: "",
            connect: false,
            limit: usize::MAX,
            random: RandomState::new().hash_one(()),
        })
    }

    /// Executes a prepared query in a view, and encodes the result for one response.
    pub fn encode_execution(
        &self,
        view: &View,
        query: &Resolved<'_>,
        request: &QueryRequest,
    ) -> IfCached<QueryResult> {
        let Execution { served, withheld, is_sorted, .. } = self.execute(query, request)?;

        // Withheld instances are only needed as the reason for an empty response.
        let judged: Vec<Judged<'_>> = match served.is_empty() {
            true => withheld.into_iter().map(|(offer, causes)| (offer, Err(causes))).collect(),
            false => served.into_iter().map(|(offer, health)| (offer, Ok(health))).collect(),
        };

        let draft = ServiceDraft::from_rows(self.judged_drafts(view, judged));
        let rows = Arc::new(draft.finish(self.query_ttl(query).into(), Selection::All));
        Ok(QueryResult { rows, is_sorted })
    }

    /// Adds the rows that a prepared query selects.
    pub(super) fn add_query(
        &self,
        encoded: &mut EncodedView,
        view: &View,
        selection: &Arc<QuerySelection>,
    ) -> IfCached<()> {
        let key = ServiceKey { tenant: TENANT, service: selection.service.clone() };
        let drafts = self.query_drafts(encoded, selection, view.service(&key)?);

        let rows = ServiceDraft::from_rows(drafts).finish(selection.ttl.into(), Selection::All);
        encoded.put_query(QueryRows { selection: Arc::clone(selection), rows: Arc::new(rows) });
        Ok(())
    }

    /// The rows that these instances have in the result of a prepared query.
    pub(super) fn query_drafts<'v>(
        &self,
        encoded: &'v EncodedView,
        selection: &QuerySelection,
        offers: Vec<Offer<'v>>,
    ) -> Vec<Draft> {
        // Each instance is judged alone. In one call only the first withheld instances would get a cause, and no row could
        // explain an empty response once those were removed.
        let judged = offers
            .into_iter()
            .flat_map(|offer| selection.criteria.judge(&encoded.view, vec![offer]));
        self.judged_drafts(&encoded.view, judged.collect())
    }

    fn judged_drafts(&self, view: &View, judged: Vec<Judged<'_>>) -> Vec<Draft> {
        let mut drafts = Vec::with_capacity(judged.len());
        for (offer, verdict) in judged {
            let verdict = match verdict.map_err(|causes| causes.first.into_iter().next()) {
                Ok(health) => Ok(health),
                Err(Some(cause)) => Err(Box::new(cause)),
                Err(None) => continue,
            };
            drafts.extend(self.rows_of(view, offer, verdict));
        }
        drafts
    }

    /// The rows of an instance in Consul's scheme, without those of its named ports.
    pub fn rows_of(
        &self,
        view: &View,
        offer: Offer<'_>,
        verdict: Result<Health, Box<Cause>>,
    ) -> Vec<Draft> {
        let node = &self.facts_of(Some(offer.node));
        let judged = Some((&offer.instance.claim, verdict));
        let input = RowInput { view, node, hasher: &self.hasher, judged };
        let mut rows = Rows::at(&input, None);
        self.schemes[CONSUL].rows(Subject::Instance(offer.node, offer.instance), &mut rows);
        rows.into_drafts().map(|(_, draft)| Draft { ports: Default::default(), ..draft }).collect()
    }
}

/// Whether names of queries end in a dot and this name (RFC 8020). `_tcp` is the parent of `_NAME._tcp`.
fn has_names_below(view: &View, name: &str) -> IfCached<bool> {
    if name.starts_with('_') && !name.contains('.') {
        return view.has_queries(TENANT);
    }
    view.has_query_ending_with(TENANT, &format!(".{name}"))
}
