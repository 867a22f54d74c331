//! `GET /v1/rutter/served/SERVICE?id=ID`: whether one instance gets traffic, also from the proxies of other hosts.

use super::describe_instance;
use super::proxies::Survey;
use api::Serving;
use catalog::{Health, NodeKey, View};
use model::{Folded, Tenant};
use rutter_core::{Consistency, ProxyGoal, ProxyQuestion, ProxyReach};
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;

/// Reports on an instance of `node`, by default of this agent. With `brief`, no proxy is asked.
pub async fn served(call: Call) -> Result<Answer, Problem> {
    let service = call.required_name("service name")?;
    let id = call.query.given("id").unwrap_or(&service);
    let node = call.query.given("node").unwrap_or(call.context.identity.node_name.as_str());

    Problem::unless(call.authorizer().service_read(&service), "service:read", &service)?;
    // As in the agent API, a program may look at its own registration without a permission for the node.
    if call.query.given("node").is_some() {
        Problem::unless(call.authorizer().node_read(node), "node:read", node)?;
    }

    let key = NodeKey::new(Tenant::DEFAULT, &node.into()).instance(&id.into());
    let holds = |view: &View| {
        view.node(&key.node_key())?;
        view.instance(&key)?;
        Ok(view.clone())
    };
    let mut view = call.evaluate(call.here().reader.view(), holds).await?;

    // The leader ends a drain in the entry after the registration that has dropped the drained tag. This node may have
    // seen only the registration so far.
    if view.state().instance(&key).is_some_and(|row| view.is_draining(Tenant::DEFAULT, row))
        && let Ok(current) = call.here().reader.current(Consistency::Default).await
    {
        view = call.evaluate(current, holds).await?;
    }

    let row =
        view.state().instance(&key).filter(|row| Folded::same(row.service.as_str(), &service));
    let row =
        row.ok_or_else(|| Problem::Absent(format!("{service} has no instance {id:?} on {node}")))?;
    let mut serving = Serving {
        instance: describe_instance(&view, row),
        is_healthy: view.health(Tenant::DEFAULT, row) != Health::Critical,
        lacks_port_proxy: lacks_port_proxy(&call),
        ..Serving::default()
    };

    if serving.is_healthy && !call.query.has("brief") {
        // The newest index would be a moving target for the proxies of a busy cluster.
        let service = catalog::ServiceKey::new(Tenant::DEFAULT, &row.service);
        let changed = |view: &View| Ok(view.service_mark(&service)?.health);
        let index = call.evaluate(call.here().reader.view(), changed).await?;

        let question = ProxyQuestion { goal: ProxyGoal::Served, index, instances: vec![key] };
        let report = Survey::default().ask(&call, question).await;
        serving.pending = report.delays.into_iter().map(|delay| delay.text).collect();
        serving.unknown = report.unknown;
    }

    Ok(Answer::json(&serving))
}

fn lacks_port_proxy(call: &Call) -> bool {
    let Some(proxies) = call.context.lifecycle.proxies() else { return false };

    proxies.hosts().iter().all(|host| match host.reach {
        ProxyReach::Local | ProxyReach::Alive => !host.serves_service_ports,
        ProxyReach::Down => true,
        ProxyReach::Older => false,
    })
}
