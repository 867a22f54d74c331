//! Service ports that several apps define.
//!
//! Marathon assigns free ones, but accepts any number that a definition gives. All tasks keep the number, and no owner is
//! named here: each load balancer decides among the apps that it publishes, and different ones can each open the port.

use super::Known;
use model::Text;
use rutter_core::Finding;
use std::collections::{BTreeMap, BTreeSet};

impl Known {
    /// A diagnostic for each app with a service port that an older definition has too.
    pub(super) fn shared_service_ports(&self) -> Vec<Finding> {
        let mut claims: BTreeMap<u16, BTreeSet<(&Text, &Text)>> = BTreeMap::new();
        for (id, app) in &self.apps {
            for port in app.definition.ports.iter().filter(|port| port.service_port > 0) {
                claims.entry(port.service_port).or_default().insert((&app.definition.since, id));
            }
        }
        let mut diagnostics = Vec::new();
        for (port, claims) in claims {
            let mut apps = claims.into_iter().map(|(_, id)| id.escape_debug());
            let oldest = apps.next().expect("a port has a claim");
            diagnostics.extend(apps.map(|app| Finding::bad_input("several apps have one service port", format!(
                    "app {app}: service port {port} is also that of {oldest}; give one of them another port"
                ))));
        }
        diagnostics
    }
}
