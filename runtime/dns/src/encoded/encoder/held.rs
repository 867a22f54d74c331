//! Encodes the part of the catalog that a client agent holds.
//!
//! A service that is held has a row even without instances, so a missing row means that it must be fetched. Other schemes
//! than Consul's have no rows before the agent holds all instances, and reverse look-ups always take the slow path.

use super::{Encoder, ReadableView, TENANT};
use crate::encoded::view::{CONSUL, EncodedView};
use catalog::{Held, Holdings, Interest, NodeKey, ServiceKey, Touched, View};
use model::Folded;
use std::net::IpAddr;

impl Encoder {
    /// Encodes the services and nodes that were requested one by one.
    pub(super) fn fill_held(&self, encoded: &mut EncodedView, readable: &ReadableView<'_>) {
        let Holdings::Only(interests) = readable.view.holdings() else { return };
        for interest in interests.iter() {
            match interest {
                Interest::Node(key) => self.renew_node(encoded, readable, key),
                Interest::Service(key) => self.renew_service(encoded, readable, key),
                _ => {}
            }
        }
    }

    /// Encodes each touched node and service again, as far as it is held.
    pub(super) fn follow_held(
        &self,
        encoded: &mut EncodedView,
        readable: &ReadableView<'_>,
        touched: &Touched,
    ) {
        touched.nodes().for_each(|key| self.renew_node(encoded, readable, key));
        touched.services().for_each(|key| self.renew_service(encoded, readable, key));
    }

    /// Adds the rows under a key of a scheme to a copy of the table.
    pub fn add_service(
        &self,
        encoded: &mut EncodedView,
        view: &View,
        scheme: usize,
        key: &str,
    ) -> Held<()> {
        if scheme == CONSUL {
            let readable = ReadableView::new(view, self);
            return self.put_service(encoded, &readable, scheme, &Folded::new(key));
        }
        view.require(Interest::Registry(TENANT))?;
        *encoded = self.whole(view);
        Ok(())
    }

    /// Adds a node. If there is none, it adds all others, because their names may end in this one.
    pub fn add_node(&self, encoded: &mut EncodedView, view: &View, name: &str) -> Held<()> {
        let readable = ReadableView::new(view, self);
        let found = view.node_row(&NodeKey { tenant: TENANT, node: Folded::new(name) })?;
        let found = found.filter(|row| readable.authorizer.node_read(row.name.as_str()));
        let rows = match found {
            Some(row) => vec![row],
            None => view.nodes(TENANT)?.value,
        };
        rows.into_iter().for_each(|row| self.put_node(encoded, &readable, row));
        encoded.has_all_nodes |= found.is_none();
        Ok(())
    }

    /// Adds the names of an address.
    pub fn add_address(&self, encoded: &mut EncodedView, view: &View, ip: IpAddr) -> Held<()> {
        let readable = ReadableView::new(view, self);
        let (nodes, offers) = view.at_address(TENANT, ip)?;
        nodes.into_iter().for_each(|row| self.put_node(encoded, &readable, row));
        for offer in offers {
            encoded.update_service_pointer(
                &readable,
                (None, None),
                (Some(offer.node), Some(offer.instance)),
            );
        }
        encoded.held_address = Some(ip);
        Ok(())
    }

    fn renew_node(&self, encoded: &mut EncodedView, readable: &ReadableView<'_>, key: &NodeKey) {
        if key.tenant == TENANT {
            encoded.drop_node(&key.node);
            if let Ok(Some(row)) = readable.view.node_row(key) {
                self.put_node(encoded, readable, row);
            }
        }
    }

    fn renew_service(
        &self,
        encoded: &mut EncodedView,
        readable: &ReadableView<'_>,
        key: &ServiceKey,
    ) {
        if key.tenant == TENANT {
            encoded.rows[CONSUL].remove(&key.service);
            // One that is not held gets no row.
            let _ = self.put_service(encoded, readable, CONSUL, &key.service);
        }
    }
}
