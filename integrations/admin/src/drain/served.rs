//! `GET /v1/rutter/served/SERVICE?id=ID`: whether one instance gets traffic, also from the proxies of other hosts.

use super::describe_instance;
use super::proxies::{Report, Survey};
use crate::waits::has_agent;
use api::{DrainedInstance, Serving};
use catalog::{Health, NodeKey, View};
use model::{Folded, Instance, Tenant};
use rutter_core::{Consistency, ProxyGoal, ProxyQuestion, Routing};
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
        view.instance_for(&key)?;
        Ok(view.clone())
    };
    let mut view = call.evaluate(call.here().reader.view(), holds).await?;

    // The leader ends a drain in the entry after the registration that has dropped the drained tag. This node may have
    // seen only the registration so far.
    if let Ok(Some(row)) = view.instance_for(&key)
        && view.is_draining(Tenant::DEFAULT, row)
        && let Ok(current) = call.here().reader.current(Consistency::Default).await
    {
        view = call.evaluate(current, holds).await?;
    }

    let row = view.instance_for(&key).ok().flatten();
    let row = row.filter(|row| Folded::same(row.service.as_str(), &service));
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

        let question = ProxyQuestion {
            goal: ProxyGoal::Served,
            index,
            instances: vec![key.node_key().instance(&row.id)],
            services: vec![row.service.to_string()],
            ..ProxyQuestion::default()
        };
        let report = Survey::default().ask(&call, question).await;
        add_verdict(&mut serving, report, asks_for_proxy(row));
    }

    Ok(Answer::json(&serving))
}

/// Whether an instance says by its service port or its labels that clients reach it through a proxy.
fn asks_for_proxy(row: &Instance) -> bool {
    // A sidecar inherits the labels of its service.
    row.kind.is_empty()
        && (row.steered.service_port.is_some() || crate::why::has_haproxy_label(row))
}

/// Turns the responses of the proxies into what a wait must wait for, and what it only warns of.
///
/// One proxy that is broken or has a narrow token must not stop all deployments. So it delays a wait only if the instance
/// is known to get no traffic from any other proxy either.
fn add_verdict(serving: &mut Serving, report: Report, asks_for_proxy: bool) {
    let Report { delays, unknown, warnings, routing, has_silent_host, unreadable_on } = report;
    serving.pending = delays.into_iter().map(|delay| delay.text).collect();
    serving.unknown = unknown;
    serving.warnings = warnings;

    let needs_proxy = asks_for_proxy || routing >= Routing::Intended;
    if !needs_proxy {
        return;
    }

    let unreadable = unreadable_on.iter().map(|node| {
        format!("the token of a proxy on {node} may not read it; give the sink service:read and node:read")
    });
    if routing == Routing::Served || has_silent_host {
        serving.warnings.extend(unreadable);
        return;
    }

    serving.pending.extend(unreadable);
    if !serving.pending.is_empty() {
        return;
    }

    if serving.unknown.is_empty() {
        // A template, a replacement of Marathon-LB or another datacenter may publish it, and those cannot be asked.
        let DrainedInstance { id, node, .. } = &serving.instance;
        serving.warnings.push(format!(
            "no proxy of this datacenter publishes {id} on {node}; if one should, check that a load balancer runs, \
             and that its `groups` match the label HAPROXY_GROUP"
        ));
    } else {
        serving.pending.push("no working proxy serves it".to_owned());
    }
}

fn lacks_port_proxy(call: &Call) -> bool {
    let Some(proxies) = call.context.lifecycle.proxies() else { return false };

    !proxies.hosts().iter().any(|host| has_agent(host) && host.serves_service_ports)
}

#[cfg(test)]
mod tests {
    use super::*;
    use api::{DrainUse, UnknownProxy};

    #[derive(Debug, PartialEq)]
    enum Verdict {
        Served,
        Warned,
        Pending,
    }

    #[track_caller]
    fn check(report: Report, asks_for_proxy: bool, expected: Verdict) {
        let mut serving = Serving::default();
        add_verdict(&mut serving, report, asks_for_proxy);

        let verdict = if !serving.pending.is_empty() {
            Verdict::Pending
        } else if !serving.warnings.is_empty() || !serving.unknown.is_empty() {
            Verdict::Warned
        } else {
            Verdict::Served
        };
        assert_eq!(verdict, expected, "{serving:?}");
    }

    fn report(routing: Routing) -> Report {
        Report { routing, ..Report::default() }
    }

    #[test]
    fn an_instance_that_no_proxy_has_gets_a_warning_only_if_it_asks_for_one() {
        check(report(Routing::Absent), false, Verdict::Served);
        check(report(Routing::Absent), true, Verdict::Warned);
        check(report(Routing::Served), true, Verdict::Served);

        let with_silent_host = Report { has_silent_host: true, ..report(Routing::Absent) };
        check(with_silent_host, true, Verdict::Served);
    }

    #[test]
    fn a_refusal_of_one_proxy_is_pending_although_another_serves() {
        let refused = Report { delays: vec![DrainUse::default()], ..report(Routing::Served) };

        check(refused, true, Verdict::Pending);
    }

    #[test]
    fn a_narrow_token_is_pending_only_if_no_other_proxy_may_serve() {
        let narrow = |routing| Report { unreadable_on: vec!["lb".into()], ..report(routing) };

        check(narrow(Routing::Unreadable), true, Verdict::Pending);
        check(narrow(Routing::Unreadable), false, Verdict::Served);
        check(narrow(Routing::Served), true, Verdict::Warned);
        check(
            Report { has_silent_host: true, ..narrow(Routing::Unreadable) },
            true,
            Verdict::Warned,
        );
    }

    #[test]
    fn a_broken_proxy_is_pending_only_if_no_other_proxy_may_serve() {
        let broken = |routing| Report { unknown: vec![UnknownProxy::default()], ..report(routing) };

        check(broken(Routing::Intended), false, Verdict::Pending);
        check(broken(Routing::Absent), true, Verdict::Pending);
        check(broken(Routing::Absent), false, Verdict::Warned);
        check(broken(Routing::Served), true, Verdict::Warned);
        check(Report { has_silent_host: true, ..broken(Routing::Intended) }, true, Verdict::Warned);
    }
}
