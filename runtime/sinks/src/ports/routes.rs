//! The routes of ports, without those of hosts. Pure.
//!
//! A proxy sees a new view after each change of any instance, and listing thousands of hosts each time would be slow.

use catalog::View;
use catalog::routes::StoredRoute;
use model::Tenant;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The routes of ports in the latest view, service ports included.
#[derive(Clone, Default)]
pub struct PortRoutes {
    /// The view from which they were read.
    view: Option<Arc<View>>,
    by_port: BTreeMap<u16, StoredRoute>,
}

impl PortRoutes {
    /// Reads the routes of a view, and returns whether they have changed. A view that lacks the services changes nothing.
    pub fn follow(&mut self, view: &Arc<View>) -> bool {
        if self.view.as_ref().is_some_and(|before| view.has_routes_of(before)) {
            // An old view would keep all rows of its time in memory.
            self.view = Some(Arc::clone(view));
            return false;
        }
        let Ok(routes) = view.routes_of_ports(Tenant::DEFAULT) else { return false };

        let by_port: BTreeMap<u16, StoredRoute> = routes
            .into_iter()
            .filter_map(|stored| Some((stored.route.name.port()?.get(), stored)))
            .collect();
        let has_changed = by_port != self.by_port;

        *self = PortRoutes { view: Some(Arc::clone(view)), by_port };
        has_changed
    }

    /// The route of each port.
    pub fn by_port(&self) -> &BTreeMap<u16, StoredRoute> {
        &self.by_port
    }
}
