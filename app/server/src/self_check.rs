//! Polls for the faults of this node that no event announces, or whose end no event announces.
//!
//! A part that sees both the beginning and the end of a fault has a `Reporter` of its own instead.

use crate::data_directory;
use crate::exposure::ExposureWatch;
use crate::process::Process;
use catalog::acl::{Access, Resource};
use catalog::{Token, View};
use config::Config;
use net::connections::{ConnectionLimit, Pool};
use rutter_core::{
    AgentTokens, CatalogReader, Finding, FindingKind, Reader, Reporter, writable_resources,
};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use supervisor::Task;
use tokio::time::sleep;

const PERIOD: Duration = Duration::from_secs(2);

/// How long after the last refused connection its finding ends.
const REFUSAL_MEMORY: Duration = Duration::from_secs(10);

/// What the polls read.
pub struct SelfCheck {
    tokens: AgentTokens,
    reader: Arc<dyn CatalogReader>,
    /// `None` if this node serves no DNS.
    dns: Option<dns::Metrics>,
    /// The connections of the ports for HTTP, xDS and other nodes.
    connections: Pool,
    data: Option<PathBuf>,
    exposure: Arc<ExposureWatch>,
}

impl SelfCheck {
    /// Polls from now on.
    pub fn start(
        config: &Config,
        process: &Process,
        reader: &Arc<dyn CatalogReader>,
        dns: &dns::Metrics,
        connections: &Pool,
    ) {
        let check = SelfCheck {
            tokens: process.tokens(),
            reader: Arc::clone(reader),
            dns: config.ports.dns.or(config.ports.dns_tls).map(|_| dns.clone()),
            connections: connections.clone(),
            data: config.data.clone(),
            exposure: Arc::clone(&process.exposure),
        };

        // `status` must not succeed in the time before the first poll.
        check.exposure.report();
        Task::reported("self-check").spawn(check.run());
    }

    async fn run(self) {
        // The usual delay lets a setup script set the tokens after it has enabled ACLs.
        let access = Reporter::new();
        let refusals = Reporter::new();

        loop {
            sleep(PERIOD).await;

            access.set(self.access_findings());
            self.exposure.report();
            if let Some(limit) = self.connections.take_refusal() {
                refusals.repeat(of_refused_connections(limit), REFUSAL_MEMORY);
            }
            if let Some(data) = &self.data {
                data_directory::retry_if_exposed(data);
            }
        }
    }

    fn access_findings(&self) -> Vec<Finding> {
        let view = self.reader.view();
        if view.acl_settings().is_none() || !self.reader.is_complete() || view.index().0 == 0 {
            return Vec::new();
        }

        let mut findings = Vec::new();
        if let Some(metrics) = &self.dns
            && let Some(finding) = of_dns_token(&view, &self.tokens.of_reader(Reader::Dns))
        {
            // DNS is on by default, also where nobody uses it.
            let is_used = !metrics.snapshot().answers.is_empty();
            findings.push(if is_used { finding } else { finding.into_note() });
        }

        // The anonymous token is the same on all nodes, so one report is enough.
        if self.reader.leadership().is_leader {
            findings.extend(of_anonymous_token(&view));
        }

        findings
    }
}

fn of_dns_token(view: &View, token: &Token) -> Option<Finding> {
    let permissions = view.authorizer(token);
    let reads_any = |resource| permissions.allows_any(resource, Access::Read);

    // The servers report a token that does not exist as `token-gone`.
    if permissions.is_unknown() || reads_any(Resource::Service) && reads_any(Resource::Node) {
        return None;
    }

    let detail = if token.is_anonymous() {
        "DNS has no token, so it finds no service"
    } else {
        "the token of DNS lacks service:read or node:read, so DNS finds no service"
    };
    Some(FindingKind::DnsToken.finding(detail).with_remedy(
        "create a token with `rutter acl token create -templated-policy=builtin/dns`, set it as acl.tokens.dns, and \
         run `rutter reload` on that node",
    ))
}

fn of_anonymous_token(view: &View) -> Option<Finding> {
    let writable = writable_resources(&view.authorizer(&Token::default())).join(", ");

    // The servers report the transition of `operator secure` as a problem, and at once.
    if writable.is_empty() || view.acl(model::Tenant::DEFAULT).is_in_transition() {
        return None;
    }

    let remedy = if view.acl_settings()?.default_allows {
        "give your programs tokens, then set acl.default_policy = \"deny\" and restart the servers"
    } else {
        "give your programs tokens, then remove the anonymous token's policies"
    };

    let detail = format!("ACLs are enabled, but anonymous requests may still write {writable}");
    Some(FindingKind::AnonymousWrites.finding(detail).with_remedy(remedy))
}

fn of_refused_connections(limit: ConnectionLimit) -> Finding {
    match limit {
        ConnectionLimit::Client => FindingKind::LimitReached
            .finding("a client keeps opening more connections than one address may have")
            .with_remedy("make that client reuse its connections, or raise limits.http_max_conns_per_client"),
        ConnectionLimit::All => FindingKind::LimitReached
            .finding("connections keep being refused, because too many are open")
            .with_remedy("raise the limit of open files (ulimit -n, LimitNOFILE), or spread the clients over more nodes")
            .into_problem(),
    }
}
