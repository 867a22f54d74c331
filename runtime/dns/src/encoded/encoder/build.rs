//! Encodes a part when a query first needs it.

use super::{Encoder, Entity, ReadableView, TENANT, all_entities};
use crate::encoded::service::ServiceDraft;
use crate::encoded::view::{CONSUL, EncodedView, Pointer};
use crate::encoded::{Draft, Part};
use crate::naming::Rows;
use catalog::{IfCached, NodeKey, Offer, View};
use foldhash::quality::RandomState;
use model::Folded;
use std::collections::{BTreeSet, HashMap};
use std::net::IpAddr;
use std::sync::Arc;

impl Encoder {
    /// An encoded view that has only this part.
    pub fn build(&self, view: &Arc<View>, part: &Part) -> IfCached<EncodedView> {
        let mut encoded = self.empty(view);
        let readable = ReadableView::new(view, self);

        match part {
            Part::Service(key) => self.add_key(&mut encoded, &readable, CONSUL, key)?,
            Part::Scheme(scheme) => self.add_scheme(&mut encoded, &readable, *scheme)?,
            Part::Node(node) => self.add_node(&mut encoded, view, node)?,
            Part::Address(ip) => self.add_address(&mut encoded, view, *ip)?,
            Part::Query(selection) => self.add_query(&mut encoded, view, selection)?,
        }
        Ok(encoded)
    }

    /// An encoded view in which a scheme has only the rows under one key. It costs less than the whole scheme.
    pub fn build_key(
        &self,
        view: &Arc<View>,
        scheme: usize,
        key: &Folded,
    ) -> IfCached<EncodedView> {
        let mut encoded = self.empty(view);
        self.add_key(&mut encoded, &ReadableView::new(view, self), scheme, key)?;
        encoded.rows[scheme].is_complete = scheme != CONSUL;

        if scheme != CONSUL
            && encoded.rows[scheme].shared(key).is_some_and(|it| it.chunks.is_empty())
        {
            encoded.rows[scheme].remove(key);
        }
        Ok(encoded)
    }

    /// Adds the rows under a key, or an empty row to say that there are none.
    fn add_key(
        &self,
        encoded: &mut EncodedView,
        readable: &ReadableView<'_>,
        scheme: usize,
        key: &Folded,
    ) -> IfCached<()> {
        let entities = self.entities(readable.view, scheme, key, None)?;

        let mut drafts = Vec::with_capacity(entities.len());
        for entity in entities {
            let facts = self.facts_of(entity.node);
            drafts.extend(self.rows_under(readable, &facts, entity, scheme, key));
        }

        self.store(encoded, scheme, key, ServiceDraft::from_rows(drafts));
        Ok(())
    }

    /// Adds all rows of a scheme. An instance may have many keys, so its rows are made once and then sorted by key.
    fn add_scheme(
        &self,
        encoded: &mut EncodedView,
        readable: &ReadableView<'_>,
        scheme: usize,
    ) -> IfCached<()> {
        // The scheme may have been removed since the query asked for its rows.
        let Some(naming) = self.schemes.get(scheme) else { return Ok(()) };
        readable.view.require(naming.rows_depend_on())?;

        let mut by_key: HashMap<Folded, Vec<Draft>, RandomState> =
            HashMap::with_hasher(self.hasher.clone());

        // Most instances of a catalog are in no other scheme than Consul's, and need not be judged.
        let has_keys =
            |entity: &Entity<'_>| self.keys(readable.view, scheme, *entity).next().is_some();

        for entity in all_entities(readable.view)?.into_iter().filter(has_keys) {
            let facts = self.facts_of(entity.node);
            let Some(input) = self.input(readable, &facts, entity) else { continue };

            let mut rows = Rows::at(&input, None);
            naming.rows(entity.subject(readable.view), &mut rows);
            for (key, draft) in rows.into_drafts() {
                by_key.entry(key).or_default().push(draft);
            }
        }

        for (key, drafts) in by_key {
            self.store(encoded, scheme, &key, ServiceDraft::from_rows(drafts));
        }
        encoded.rows[scheme].is_complete = true;
        Ok(())
    }

    fn add_node(&self, encoded: &mut EncodedView, view: &View, node: &Folded) -> IfCached<()> {
        let row = view.node_row(&NodeKey { tenant: TENANT, node: node.clone() })?;
        if let Some(facts) = row.and_then(|row| self.readable_node(encoded, row)) {
            encoded.put_node(facts);
            return Ok(());
        }

        for row in view.nodes(TENANT)?.value {
            if let Some(facts) = self.readable_node(encoded, row) {
                encoded.put_node(facts);
            }
        }
        encoded.has_all_nodes = true;
        Ok(())
    }

    fn add_address(&self, encoded: &mut EncodedView, view: &View, ip: IpAddr) -> IfCached<()> {
        let (nodes, offers) = view.at_address(TENANT, ip)?;
        let permissions = &encoded.permissions;

        let nodes = nodes.into_iter().filter(|node| permissions.node_read(node.name.as_str()));
        let nodes = nodes.map(|node| Pointer::Node(self.facts_of(Some(node))));

        // The address of an instance's own node has the name of that node.
        let has_name = |offer: &Offer<'_>| {
            offer.node.address.parse() != Ok(ip) && permissions.instance_read(offer.instance)
        };
        let services: BTreeSet<Folded> = offers
            .into_iter()
            .filter(has_name)
            .map(|offer| offer.instance.service.fold())
            .collect();

        let names = nodes.chain(services.into_iter().map(Pointer::Service)).collect();
        encoded.addresses.insert(ip, names);
        Ok(())
    }
}
