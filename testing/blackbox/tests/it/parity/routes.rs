//! Each `GET` of the OpenAPI document, at the server and at both agents.

use super::stage::{Node, Rights, Stage, Token};
use anyhow::{Context, Result, ensure};
use blackbox::own_machine::on_own_machine;
use blackbox::server::Launch;
use blackbox::wait::{SOON, until};
use serde_json::Value;

/// The requests below `/v1/`. Each line gets a cold cache, so a request should not follow one that needs more of the same rows.
///
/// A word in capitals stands for the id of such an object.
const GROUPS: &[&str] = &[
    "catalog/services kv/app/mode session/info/SESSION config/service-defaults/web",
    "catalog/services?node-meta=round:2 kv/app/secret/mode session/node/app-1",
    "catalog/service/web kv/app/?recurse session/list coordinate/node/app-1",
    "catalog/nodes kv/app/?keys&separator=/ config/service-defaults",
    "catalog/node/hidden-1 catalog/node-services/app-1 kv/app/secret/?keys coordinate/nodes",
    "catalog/connect/web kv/?recurse health/connect/web health/ingress/web catalog/gateway-services/web",
    "health/service/web?near=app-1 health/service/db?passing rutter/min-healthy/web",
    "health/node/app-1 health/checks/web health/state/any",
    "query/web-query/execute query/web-query/explain query/QUERY query operator/usage",
    "internal/ui/node/app-1 internal/ui/nodes internal/ui/services",
    "rutter/why/web rutter/import rutter/import/managed",
    "rutter/route-states?route=routed.example rutter/route-states?request=routed.example/db \
     rutter/route-traffic rutter/entry-points/web rutter/service-metrics",
    "rutter/instances?service=web rutter/labels/services rutter/labels/nodes",
    "rutter/overview/nodes rutter/overview/services",
    "rutter/trend?service=web rutter/history/web rutter/history/routed.example rutter/history",
    "rutter/blame/app/ rutter/diff/web?since=1 rutter/diff?since=1 rutter/blame/routed.example rutter/blame",
    "rutter/served/web?node=app-1 rutter/proxy-findings/web rutter/drain/web@app-1 rutter/drain-tag/web?tag=on-app-1",
    "vips rutter/vips/web rutter/vips",
    // The server answers these, or they need no rows.
    "acl/tokens acl/token/self acl/token/TOKEN acl/policies acl/policy/POLICY acl/policy/name/Broad \
     acl/roles acl/role/ABSENT acl/role/name/absent acl/auth-methods acl/auth-method/absent \
     acl/binding-rules acl/binding-rule/ABSENT acl/templated-policies acl/templated-policy/name/builtin/dns \
     acl/replication rutter/quotas rutter/invitations rutter/nodes rutter/agents \
     rutter/weights/ rutter/weights/web rutter/drains/ rutter/drains/web \
     rutter/service-ports/ rutter/service-ports/web rutter/session-keys/SESSION \
     rutter/routes rutter/routes?service=web rutter/route-domains/ rutter/route-domains/routed.example \
     rutter/route-file rutter/route-acme rutter/route-certificates rutter/route-effect?service=web \
     connect/intentions connect/intentions/ABSENT connect/intentions/exact?source=cache&destination=web \
     connect/intentions/match?by=destination&name=web connect/intentions/check?source=cache&destination=web \
     connect/ca/roots connect/ca/configuration agent/connect/ca/roots \
     catalog/datacenters status/leader status/peers operator/raft/configuration operator/keyring \
     operator/autopilot/configuration operator/autopilot/health operator/autopilot/state \
     peerings exported-services internal/ui/exported-services?peer=a",
];

/// The paths that are not compared, with the reason.
const NOT_COMPARED: &[(&str, &str)] = &[
    (
        "it describes the node that answers",
        "/metrics /v1/agent/self /v1/agent/version /v1/agent/host /v1/agent/members /v1/agent/metrics /v1/agent/monitor \
      /v1/agent/services /v1/agent/service/{id} /v1/agent/checks /v1/agent/health/service/id/{id} \
      /v1/agent/health/service/name/{service} /v1/event/list /v1/coordinate/datacenters \
      /v1/rutter/ready /v1/rutter/ready/dns /v1/rutter/restart /v1/rutter/status /v1/rutter/doctor /v1/rutter/health \
      /v1/rutter/converge /v1/rutter/sources /v1/rutter/secure /v1/rutter/audit /v1/rutter/openapi.json",
    ),
    (
        "`templates` and `sinks` compare it",
        "/v1/rutter/rows /v1/agent/connect/ca/leaf/{service} /v1/rutter/sinks /v1/rutter/sinks/{kind}/{name}/{page}",
    ),
    ("it repeats one of the other reads", "/v1/rutter/stream/{path}"),
    (
        "a client agent refuses it, and says to ask a server",
        "/v1/rutter/digest /v1/rutter/history-limits",
    ),
    ("each response is another archive", "/v1/snapshot"),
    (
        "every node refuses it as not supported",
        "/v1/peering/{peer} /v1/discovery-chain/{service} /v1/internal/federation-state/{datacenter} \
      /v1/internal/federation-states /v1/internal/federation-states/mesh-gateways /v1/internal/ui/catalog-overview \
      /v1/internal/ui/gateway-intentions/{gateway} /v1/internal/ui/gateway-services-nodes/{gateway} \
      /v1/internal/ui/metrics-proxy/{path} /v1/internal/ui/service-topology/{service}",
    ),
];

/// The fields that name the node that answers, say how far it has read the log, or measure time. `why` on a client
/// agent also lacks the description of an author, because the agent does not get the tokens of others.
const OF_THE_NODE: &[&str] =
    &["Agent", "Index", "AgeSeconds", "StableSince", "LastContact", "ActorDescription"];

/// The requests that also report what the node's own DNS serves. The narrow agent's DNS has no token for that.
const WITH_OWN_DNS: &[&str] = &["rutter/why/", "rutter/drain/", "rutter/drain-tag/"];

/// Every node repeats its answer to these requests until the next second begins, so a first answer can be outdated.
const REPEATED_FOR_A_SECOND: &str = "/v1/rutter/overview/";

#[test]
fn every_read_route_is_compared() -> Result<()> {
    let server = Launch::dev().start()?;
    let document = server.client().get_json("/v1/rutter/openapi.json")?;
    let paths = document["paths"].as_object().context("no paths")?;
    let reads = Vec::from_iter(paths.keys().filter(|path| paths[*path]["get"].is_object()));

    let mut covered = Vec::from_iter(NOT_COMPARED.iter().flat_map(|(_, paths)| paths.split(' ')));
    for target in GROUPS.iter().flat_map(|group| group.split(' ')) {
        covered.push(route_of(target, &reads)?);
    }

    let missing = Vec::from_iter(reads.iter().filter(|path| !covered.contains(&path.as_str())));
    ensure!(missing.is_empty(), "add a request for each of {missing:?} to GROUPS");
    Ok(())
}

/// The path of the document that a request belongs to. Of several, the router prefers the longest fixed part.
fn route_of<'p>(target: &str, routes: &[&'p String]) -> Result<&'p str> {
    let path = format!("/v1/{}", target.split('?').next().unwrap_or(target));

    let mut matching = Vec::new();
    for route in routes {
        let Some((start, parameters)) = route.split_once('{') else {
            if path == **route {
                return Ok(route);
            }
            continue;
        };

        let end = parameters.rsplit('}').next().unwrap_or_default();
        let has_all_parts = path.matches('/').count() >= route.matches('/').count();
        if path.starts_with(start) && path.ends_with(end) && has_all_parts {
            matching.push((start.len() + end.len(), route.matches('{').count(), route.as_str()));
        }
    }

    let (.., route) = matching.into_iter().max().with_context(|| format!("{path} is no route"))?;
    Ok(route)
}

#[test]
#[ignore = "full tier: namespaces"]
fn an_agent_answers_each_read_as_the_server_does() -> Result<()> {
    on_own_machine(&[], || {
        let mut comparison = Comparison::start()?;

        for group in testkit::scheduled::sample(3, GROUPS) {
            comparison.run_group(group)?;
        }
        comparison.run_on_all_instances()?;

        ensure!(comparison.differences.is_empty(), "{}", comparison.differences.join("\n"));
        Ok(())
    })
}

/// What a client can tell of a response.
#[derive(Debug, PartialEq)]
struct Answer {
    status: u16,
    /// Whether it has `X-Consul-Results-Filtered-By-ACLs`.
    is_filtered: bool,
    body: Value,
}

struct Comparison {
    stage: Stage,
    narrow: Vec<Token>,
    broad: Token,
    /// A token whose rights change together with the catalog.
    changing: Token,
    query: String,
    differences: Vec<String>,
}

impl Comparison {
    fn start() -> Result<Comparison> {
        let stage = Stage::start()?;
        let narrow = [Rights::OneService, Rights::SomeNodes].map(|rights| stage.issue_for(rights));
        let queries = stage.request("GET", "/v1/query", "")?;

        Ok(Comparison {
            narrow: narrow.into_iter().collect::<Result<_>>()?,
            broad: stage.issue_for(Rights::Broad)?,
            changing: stage.issue("changing", "")?,
            query: blackbox::aws::text(&queries[0]["ID"])?,
            differences: Vec::new(),
            stage,
        })
    }

    fn run_group(&mut self, group: &str) -> Result<()> {
        self.stage.set_rules(&self.changing, Rights::Unrelated.rules())?;
        self.stage.restart_agents_cold()?;

        let mut tokens = Vec::from_iter(&self.narrow);
        tokens.push(&self.changing);
        let cold = self.compare(group, &tokens, "with a cold cache")?;

        self.stage.set_rules(&self.changing, Rights::OneService.rules())?;
        self.stage.change_catalog()?;
        self.await_changes()?;

        // The broad token comes last, because an agent that has seen it gets all rows.
        let tokens = Vec::from_iter(self.narrow.iter().chain([&self.changing, &self.broad]));
        let changed = self.compare(group, &tokens, "after changes")?;

        self.differences.extend(cold.into_iter().chain(changed));
        Ok(())
    }

    /// Some routes answer from the node's last view, so each agent first makes a read that waits for the leader.
    fn await_changes(&self) -> Result<()> {
        for agent in self.stage.agents() {
            agent
                .send(&self.changing.secret, "GET", "/v1/kv/app/absent?consistent", "")?
                .expect_status(404)?;
        }
        Ok(())
    }

    /// An agent that caches all instances answers from them, instead of fetching the rows of each read.
    fn run_on_all_instances(&mut self) -> Result<()> {
        self.stage.restart_agents_cold()?;

        let tokens = Vec::from_iter(&self.narrow);
        let of_registry = |target: &&str| {
            ["catalog/", "health/", "internal/"].iter().any(|start| target.starts_with(start))
        };
        let targets = GROUPS.iter().flat_map(|group| group.split(' ')).filter(of_registry);

        let group = Vec::from_iter(["vips"].into_iter().chain(targets)).join(" ");
        let differences = self.compare(&group, &tokens, "with all instances cached")?;
        self.differences.extend(differences);
        Ok(())
    }

    /// Returns the differences between the answers of the agents and of the server.
    fn compare(&self, group: &str, tokens: &[&Token], when: &str) -> Result<Vec<String>> {
        let mut differences = Vec::new();

        for token in tokens {
            for target in group.split(' ') {
                let mut agents = self.stage.agents().to_vec();
                if WITH_OWN_DNS.iter().any(|start| target.starts_with(start)) {
                    agents = vec![&self.stage.joined];
                }

                for difference in self.differences_of(&agents, token, &self.path(target))? {
                    differences
                        .push(format!("{target} {when}, token {}, {difference}", token.name));
                }
            }
        }
        Ok(differences)
    }

    fn path(&self, target: &str) -> String {
        format!("/v1/{target}")
            .replace("SESSION", &self.stage.session)
            .replace("QUERY", &self.query)
            .replace("TOKEN", &self.broad.accessor)
            .replace("POLICY", &self.broad.policy)
            .replace("ABSENT", "11111111-1111-4111-8111-111111111111")
    }

    /// An agent's first answer counts. The agents are only asked again if the server's answer has changed meanwhile.
    fn differences_of(&self, agents: &[&Node], token: &Token, path: &str) -> Result<Vec<String>> {
        until(&format!("a steady answer to {path}"), SOON, || {
            let expected = Answer::of(&self.stage.server, token, path)?;

            let mut differences = Vec::new();
            for agent in agents {
                let found = Answer::of(agent, token, path)?;
                if !found.agrees_with(&expected) {
                    differences.push(format!(
                        "agent {}: {}",
                        agent.name,
                        describe(&found, &expected)
                    ));
                }
            }

            if !differences.is_empty() {
                ensure!(!path.starts_with(REPEATED_FOR_A_SECOND), "{}", differences.join("\n"));

                let again = Answer::of(&self.stage.server, token, path)?;
                ensure!(again == expected, "{}", describe(&again, &expected));
            }
            Ok(differences)
        })
    }
}

impl Answer {
    fn of(node: &Node, token: &Token, path: &str) -> Result<Answer> {
        let response = node.send(&token.secret, "GET", path, "")?;

        // A refusal may name the node whose state was requested.
        let as_text =
            |_| response.text().replace(&format!("on {:?}", node.name), "on this node").into();
        let mut body = response.json().unwrap_or_else(as_text);
        remove_fields_of_the_node(&mut body);

        let is_filtered = response.header("x-consul-results-filtered-by-acls").is_some();
        Ok(Answer { status: response.status, is_filtered, body })
    }

    /// An agent cannot examine the rows that it does not get, so it may warn of hidden rows where the server knows that
    /// none belongs to the result. It must never miss the warning.
    fn agrees_with(&self, server: &Answer) -> bool {
        self.status == server.status
            && self.body == server.body
            && (self.is_filtered || !server.is_filtered)
    }
}

fn remove_fields_of_the_node(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|name, _| !OF_THE_NODE.contains(&name.as_str()));
            fields.values_mut().for_each(remove_fields_of_the_node);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_fields_of_the_node),
        _ => {}
    }
}

/// Quotes both answers around their first difference.
fn describe(found: &Answer, expected: &Answer) -> String {
    let [found, expected] = [found, expected]
        .map(|answer| format!("{} {} filtered={}", answer.status, answer.body, answer.is_filtered));
    let common =
        found.chars().zip(expected.chars()).take_while(|(one, other)| one == other).count();

    let [found, expected] = [found, expected]
        .map(|text| String::from_iter(text.chars().skip(common.saturating_sub(60)).take(200)));
    format!("\n    {found}\n  instead of\n    {expected}")
}
