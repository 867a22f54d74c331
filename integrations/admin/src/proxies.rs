//! `GET /v1/rutter/proxy-findings/SERVICE`: what the proxies of all hosts report about one service.
//!
//! The cluster's list of findings needs `operator:read`, which the owner of a service lacks. So this agent asks the proxies
//! directly, as for a rollout, and decides what its caller may see of their answers.

use api::ProxyFindings;
use catalog::Authorizer;
use futures_util::{FutureExt, StreamExt, stream};
use rutter_core::{Proxies, ProxyAnswer, ProxyFinding, ProxyHost, ProxyQuestion, ProxyReach};
use rutter_http::Context;
use rutter_http::answer::Answer;
use rutter_http::call::Call;
use rutter_http::problem::Problem;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// The most hosts that are asked at once.
const AT_ONCE: usize = 64;

/// The most hosts that are asked for findings. With virtual IPs every node is a host, and most say the same.
const MAX_HOSTS: usize = 64;

/// How long `why` and `status` wait for the findings of other hosts.
const FINDINGS_LIMIT: Duration = Duration::from_millis(1500);

/// The most findings in a response.
const MAX_FINDINGS: usize = 20;

/// The remedy for a caller who sees only the cause of a finding.
pub(crate) const DETAILS_NEED: &str = "read the details with a token that has service:write";

/// What a caller may learn from one host about a service that it may read.
pub(crate) struct Audience<'h> {
    /// The name under which the host is shown.
    pub node: &'h str,
    /// Details can name other services and quote the host's files. They are for the owners of the service and the host.
    pub sees_details: bool,
}

impl<'h> Audience<'h> {
    pub fn new(permissions: &Authorizer, host: &'h ProxyHost, service: &str) -> Audience<'h> {
        Audience {
            node: shown_node(permissions, host),
            sees_details: permissions.service_write(service) || permissions.agent_read(&host.node),
        }
    }

    /// A finding as the caller sees it.
    pub fn describe(&self, found: &ProxyFinding) -> api::ProxyFinding {
        let ProxyFinding { cause, finding } = found;
        let node = self.node;
        let sink = finding.subject.component.as_ref().map_or("", |component| component.name());

        let mut text = format!("{sink} on {node} reports: {cause}");
        let mut detail = String::new();
        if self.sees_details {
            detail.clone_from(&finding.detail);
            text += &format!(": {detail}");
        }

        // Without a remedy of its own, the detail of a finding ends with what to do.
        let remedy = if self.sees_details { finding.remedy.as_deref() } else { Some(DETAILS_NEED) };
        if let Some(remedy) = remedy {
            text += &format!("; {remedy}");
        }

        api::ProxyFinding { sink: sink.to_owned(), cause: cause.clone(), detail, text }
    }
}

/// A proxy on a node that the token may not read is waited for, but not named.
pub(crate) fn shown_node<'h>(permissions: &Authorizer, host: &'h ProxyHost) -> &'h str {
    shown_name(permissions, &host.node)
}

/// The same for the name of the node.
pub(crate) fn shown_name<'n>(permissions: &Authorizer, node: &'n str) -> &'n str {
    if permissions.node_read(node) { node } else { "another node" }
}

/// The answer of each host; `None` if it has not responded within `limit`, which holds for all hosts together.
pub(crate) async fn ask_all(
    proxies: &dyn Proxies,
    hosts: &[ProxyHost],
    question: &ProxyQuestion,
    limit: Duration,
) -> Vec<Option<ProxyAnswer>> {
    let deadline = Instant::now() + limit;
    let requests =
        Vec::from_iter(hosts.iter().map(|host| timeout_at(deadline, proxies.ask(host, question))));

    let responses = stream::iter(requests).buffered(AT_ONCE).collect::<Vec<_>>().boxed().await;
    responses.into_iter().map(|response| response.ok()?.ok()).collect()
}

/// The findings of one host about some services.
pub(crate) struct HostFindings {
    pub host: ProxyHost,
    /// `None` if the host has not responded.
    pub findings: Option<Vec<ProxyFinding>>,
}

/// Asks the living hosts for their findings about these services. The caller checks the permissions.
pub(crate) async fn collect(context: &Context, services: Vec<String>) -> Vec<HostFindings> {
    let Some(proxies) = context.lifecycle.proxies() else { return Vec::new() };

    let mut hosts = proxies.hosts();
    hosts.retain(|host| matches!(host.reach, ProxyReach::Local | ProxyReach::Alive));
    // Load balancers open service ports, so they are the last to be left out.
    hosts.sort_by_key(|host| !host.serves_service_ports);
    hosts.truncate(MAX_HOSTS);

    let question = ProxyQuestion::for_findings(services);
    let answers = ask_all(&*proxies, &hosts, &question, FINDINGS_LIMIT).await;

    let findings = answers.into_iter().map(|answer| Some(answer?.findings));
    hosts
        .into_iter()
        .zip(findings)
        .map(|(host, findings)| HostFindings { host, findings })
        .collect()
}

/// Lists the findings about a service; 200 even if it has no instance.
pub async fn findings(call: Call) -> Result<Answer, Problem> {
    let service = call.required_name("service name")?;
    let permissions = call.authorizer();
    Problem::unless(permissions.service_read(&service), "service:read", &service)?;

    let mut response = ProxyFindings::default();
    for HostFindings { host, findings } in collect(&call.context, vec![service.clone()]).await {
        let audience = Audience::new(&permissions, &host, &service);

        match findings {
            Some(findings) => {
                response.findings.extend(findings.iter().map(|found| audience.describe(found)));
            }
            None => response.unanswered.push(audience.node.to_owned()),
        }
    }

    response.findings.truncate(MAX_FINDINGS);
    Ok(Answer::json(&response))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rutter_core::{Component, Finding};

    #[test]
    fn a_mere_reader_sees_the_cause_of_a_finding_and_not_its_detail() {
        let finding = Finding::bad_input("host is taken", "shop has it".to_owned())
            .with_remedy("ask shop")
            .about_component(Component::Sink("haproxy/edge".to_owned()));
        let found = ProxyFinding { cause: finding.cause.to_owned(), finding };

        let of_owner = Audience { node: "lb", sees_details: true }.describe(&found);
        assert_eq!(
            of_owner.text,
            "haproxy/edge on lb reports: host is taken: shop has it; ask shop"
        );

        let of_reader = Audience { node: "lb", sees_details: false }.describe(&found);
        assert!(of_reader.text.contains("host is taken"), "{of_reader:?}");
        assert!(!format!("{of_reader:?}").contains("shop"), "{of_reader:?}");
    }
}
