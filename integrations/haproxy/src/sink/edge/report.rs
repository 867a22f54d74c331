//! What operators learn of a HAProxy after each view: its diagnostics and its metrics.

use super::deploys::Failure;
use super::{Edge, LastBuild};
use crate::runtime::{Followed, ServerCounts};
use crate::sink::build::{Built, Inputs};
use crate::sink::explanation;
use marathon_lb::EdgeDiagnostic;
use marathon_lb::routes::is_for_router;
use rutter_core::Finding;
use sinks::Way;
use tokio::time::Instant;

impl Edge {
    /// Whether a diagnostic only says that this machine lacks what a default needs.
    pub(super) fn is_expected(
        &self,
        diagnostic: &EdgeDiagnostic,
        redirects_to_https: bool,
    ) -> bool {
        diagnostic.shortage.is_some_and(|shortage| {
            self.templates.options().has_expected(shortage, redirects_to_https)
        })
    }

    /// Everything that is wrong with the apps, the files and HAProxy.
    pub(super) fn diagnostics(
        &mut self,
        built: &Built,
        followed: &Followed,
    ) -> Vec<EdgeDiagnostic> {
        let Inputs { apps, options, .. } = &built.inputs;
        let mut diagnostics = built.diagnostics.clone();

        let disagreeing = apps.apps.iter().filter(|app| app.has_disagreement());
        let published = disagreeing.filter(|app| {
            is_for_router(app, &options.router)
                || built.routed.routes.iter().any(|it| *it.app_name() == app.id)
        });
        diagnostics.extend(self.disagreements.update(published, Instant::now()));

        diagnostics.extend(self.templates.findings().into_iter().map(EdgeDiagnostic::from));
        if let Some(omissions) = &self.omissions {
            diagnostics.extend(omissions.diagnostics.iter().cloned());
            diagnostics.extend(explanation::closed_hosts(
                &built.routed.routes,
                options,
                &omissions.closed,
            ));
        }
        diagnostics.extend(self.inspection.diagnostics(&built.routed, options));

        // A deploy fails for a version that is too old, which the inspection reports too.
        if let Some(Failure { diagnostic, .. }) = &self.failure
            && !diagnostics.contains(diagnostic)
        {
            diagnostics.push(diagnostic.clone());
        }

        diagnostics.extend(followed.diagnostics.iter().cloned().map(EdgeDiagnostic::from));

        // Before its first configuration, HAProxy is not expected to run.
        if self.loaded.is_some()
            && let Some(detail) = &followed.error
        {
            let cause = "HAProxy does not run or respond";
            diagnostics.push(Finding::failure(cause, detail.clone()).into());
        }

        diagnostics.extend(self.files.diagnostic.clone().map(EdgeDiagnostic::from));
        diagnostics.extend(self.sites.effect().findings.iter().cloned().map(EdgeDiagnostic::from));
        let of_datacenters = self.datacenters.follows.diagnostics();
        diagnostics.extend(of_datacenters.into_iter().map(EdgeDiagnostic::from));
        diagnostics
    }

    pub(super) fn update_metrics(
        &self,
        followed: &Followed,
        began: Instant,
        servers: &ServerCounts,
    ) {
        let metrics = &self.block.metrics;
        let (succeeded, failed) = followed.commands;
        if succeeded + failed > 0 {
            metrics.ran_commands(succeeded, failed);
            metrics.applied(Way::Runtime, began.elapsed());
        }

        if let Some(LastBuild { built, .. }) = &self.last_build {
            metrics.set_excluded_apps(built.left_out.len());
            metrics.set_servers(|state| servers.total(state));
        }
    }
}
