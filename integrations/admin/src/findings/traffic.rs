//! The findings about failing requests. The load balancers are asked for each list, so these have no delay.

use rutter_core::traffic::{Trouble, TroubleKind};
use rutter_core::{Finding, FindingKind};
use rutter_http::Context;

/// The most findings of this file. When a database fails, every route does.
const MAX_FINDINGS: usize = 100;

pub(super) async fn findings(context: &Context) -> Vec<Finding> {
    let Some(proxies) = context.lifecycle.proxies() else { return Vec::new() };
    let troubles = Trouble::all(&*proxies).await;
    let view = context.datacenters.here().reader.view();

    let finding = |trouble: &Trouble| {
        let see = format!("see `rutter why {}`", trouble.route);
        let (kind, remedy) = match trouble.kind {
            TroubleKind::Failing(_) | TroubleKind::Silent(_) => (FindingKind::RouteFailing, see),
            TroubleKind::Ejected(_) => (
                FindingKind::InstanceEjected,
                format!("{}; {see}", FindingKind::InstanceEjected.advice()),
            ),
        };
        let finding = kind
            .finding(trouble.describe(&view))
            .with_remedy(remedy)
            .about_service(trouble.service.as_str())
            .about_route(&trouble.route);

        match &trouble.instance {
            Some(instance) => finding
                .about_node(instance.key.node.as_str())
                .about_instance(instance.key.id.as_str()),
            None => finding,
        }
    };
    troubles.iter().take(MAX_FINDINGS).map(finding).collect()
}
