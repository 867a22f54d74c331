//! `rutter status -all`: what `rutter operator health` and `rutter doctor` find.

use crate::operator::health;
use crate::{doctor, status};
use client::{Client, ClientError, Query, Typed};
use serde_json::{Value, json};

/// The two reports. Either may be refused, which must not hide the other.
pub(super) struct Details {
    health: Result<Typed<api::Health>, ClientError>,
    doctor: Result<Typed<api::Doctor>, ClientError>,
}

impl Details {
    pub(super) async fn fetch(client: &Client) -> Details {
        let query = Query::new();
        let (health, doctor) = tokio::join!(
            client.get_typed("/v1/rutter/health", &query),
            client.get_typed("/v1/rutter/doctor", &query)
        );

        Details { health, doctor }
    }

    pub(super) fn has_problems(&self) -> bool {
        self.doctor.as_ref().is_ok_and(|found| found.body.problems > 0)
    }

    /// Whether all registrations were examined. What is wrong with the servers is in the summary's findings too.
    pub(super) fn is_complete(&self) -> bool {
        self.doctor.as_ref().is_ok_and(|found| doctor::has_examined_catalog(&found.body))
    }

    /// Adds the reports to the JSON of the summary; a missing one is `null`.
    pub(super) fn add_to(&self, summary: &mut Value) {
        summary["Health"] = json!(self.health.as_ref().ok().map(|found| &found.json));
        summary["Doctor"] = json!(self.doctor.as_ref().ok().map(|found| &found.json));
    }

    /// The doctor lists the cluster's findings too, so those of the health report are left out.
    pub(super) fn text(&self) -> String {
        let servers = match &self.health {
            Ok(found) => health::servers_and_silences(&found.body),
            Err(error) => format!("Could not see the servers: {}", status::reason(error.clone())),
        };
        let findings = match &self.doctor {
            Ok(found) => doctor::text(&found.body),
            Err(error) => {
                format!("Could not examine the catalog: {}", status::reason(error.clone()))
            }
        };

        format!("{servers}\n\n{findings}")
    }
}
