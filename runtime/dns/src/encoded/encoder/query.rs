//! Encodes the result of a prepared query, for one response.
//!
//! The result depends on the client and is not kept. Its rows are added to a copy of the table under
//! [`QUERY_KEY`], so that the code for services writes the records and finds the targets of host names.

use super::{Encoder, TENANT};
use crate::config::seconds;
use crate::encoded::Draft;
use crate::encoded::service::ServiceDraft;
use crate::encoded::view::{CONSUL, EncodedView};
use crate::naming::{RowInput, Rows, Selection, Subject};
use catalog::query::{self, Caller, Execution, Unresolved};
use catalog::why::Cause;
use catalog::{Health, Held, Offer, View};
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

impl Encoder {
    /// Executes a prepared query as DNS clients do.
    pub fn execute<'v>(
        &self,
        view: &'v View,
        request: &QueryRequest,
    ) -> Held<Result<(Execution<'v>, u32), Absence>> {
        let found = match query::resolve(view, TENANT, &request.name)? {
            Ok(found) => found,
            Err(Unresolved::NotFound) => return Ok(Err(Absence::NoSuchQuery)),
            Err(_) => return Ok(Err(Absence::UnusableTemplate)),
        };
        self.run(&found, request).map(Ok)
    }

    /// The settings.
    pub fn config(&self) -> &crate::Config {
        &self.config
    }

    /// The result of a query of another datacenter in this encoder's; `None` without instances.
    pub fn failed_over(
        &self,
        query: &query::Resolved<'_>,
        view: &View,
        base: &EncodedView,
        request: &QueryRequest,
    ) -> Held<Option<EncodedView>> {
        let query = query.elsewhere(view);
        let (Execution { served, .. }, ttl) = self.run(&query, request)?;
        if served.is_empty() {
            return Ok(None);
        }
        // `base` has the nodes of the other datacenter, which may have the same names.
        let (mut encoded, nodes) = (base.clone(), self.empty());
        let rows = served
            .into_iter()
            .flat_map(|(offer, health)| self.rows_of(view, &nodes, offer, Ok(health)));
        let row = ServiceDraft::from_rows(rows.collect()).finish(ttl.into(), Selection::All);
        encoded.rows[CONSUL].put(&Folded::new(QUERY_KEY), row);
        let edns = request.edns.map(Edns::scoped);
        encoded.query =
            Some(Arc::new(QueryFacts { absence: None, is_sorted: false, edns, is_empty: false }));
        Ok(Some(encoded))
    }

    fn run<'v>(
        &self,
        found: &query::Resolved<'v>,
        request: &QueryRequest,
    ) -> Held<(Execution<'v>, u32)> {
        let subnet = request.edns.and_then(|edns| edns.subnet);
        let execution = found.execute(&Caller {
            token: &self.config.token,
            agent: &self.config.node,
            address: subnet.map(|subnet| subnet.address()).or(request.client),
            near: "",
            connect: false,
            limit: usize::MAX,
            random: RandomState::new().hash_one(()),
        })?;
        let service = Folded::new(&found.service.service);
        let ttl = found.ttl().map_or_else(|| self.config.service_ttl(service.as_str()), seconds);
        Ok((execution, ttl))
    }

    /// `base` with the result of a prepared query.
    pub fn one_query(
        &self,
        view: &View,
        base: &EncodedView,
        request: &QueryRequest,
    ) -> Held<EncodedView> {
        let mut encoded = base.clone();
        let mut facts = QueryFacts { absence: None, is_sorted: false, edns: None, is_empty: false };
        let mut has_instances = false;
        match self.execute(view, request)? {
            Err(absence) => facts.absence = Some(absence),
            Ok((Execution { served, withheld, is_sorted, .. }, ttl)) => {
                has_instances = !served.is_empty();
                (facts.is_sorted, facts.is_empty) = (is_sorted, !has_instances);
                // The result may depend on the client's subnet (RFC 7871 §7.2.1).
                facts.edns = request.edns.filter(|_| has_instances).map(Edns::scoped);
                let served = served.into_iter().map(|(offer, health)| (offer, Ok(health)));
                // Withheld instances are only needed as the reason for an empty response.
                let withheld = withheld.into_iter().filter(|_| !has_instances);
                let withheld = withheld.filter_map(|(offer, causes)| {
                    Some((offer, Err(Box::new(causes.first.into_iter().next()?))))
                });
                let rows = served.chain(withheld);
                let rows =
                    rows.flat_map(|(offer, verdict)| self.rows_of(view, base, offer, verdict));
                let row =
                    ServiceDraft::from_rows(rows.collect()).finish(ttl.into(), Selection::All);
                encoded.rows[CONSUL].put(&Folded::new(QUERY_KEY), row);
            }
        }
        if !has_instances && has_names_below(view, &request.name)? {
            facts.absence = Some(Absence::OnlyBelow);
        }
        encoded.query = Some(Arc::new(facts));
        Ok(encoded)
    }

    /// The rows of an instance in Consul's scheme, without those of its named ports.
    pub fn rows_of(
        &self,
        view: &View,
        base: &EncodedView,
        offer: Offer<'_>,
        verdict: Result<Health, Box<Cause>>,
    ) -> Vec<Draft> {
        let node = &self.facts_of(base, offer.node);
        let judged = Some((&offer.instance.claim, verdict));
        let input = RowInput { view, node, hasher: &self.hasher, judged };
        let mut rows = Rows::at(&input, None);
        self.schemes[CONSUL].rows(Subject::Instance(offer.node, offer.instance), &mut rows);
        rows.into_drafts().map(|(_, draft)| Draft { ports: Default::default(), ..draft }).collect()
    }
}

/// Whether names of queries end in a dot and this name (RFC 8020). `_tcp` is the parent of `_NAME._tcp`.
fn has_names_below(view: &View, name: &str) -> Held<bool> {
    let queries = view.queries(TENANT)?.value;
    if name.starts_with('_') && !name.contains('.') {
        return Ok(!queries.is_empty());
    }
    let suffix = Folded::new(&format!(".{name}"));
    Ok(queries.iter().any(|query| Folded::new(&query.name).as_str().ends_with(suffix.as_str())))
}
