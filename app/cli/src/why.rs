//! `rutter why`: explains why instances are returned or withheld by DNS and HTTP.
//!
//! The agent makes the explanation (`/v1/rutter/why/`); this module queries and formats it. For a URL, a host or a port,
//! `way` first finds the service to which the load balancers lead it.

mod explanation;
mod goal;
mod way;

use super::failure::{CommandFailure, Outcome};
use super::flags::ConnectionFlags;
use super::instance_name::{self, OnNode};
use super::local_time;
use super::output::{self, Format};
use super::progress::{self, Observation};
use super::status;
use algorithms::sync::lock;
use anstream::{AutoStream, ColorChoice};
use api::{Explanation, NameKind, ProxyFindings};
use clap::{Args, ValueEnum};
use client::{Client, Query, Response, Typed, path};
use goal::Goal;
use serde_json::json;
use std::fmt;
use std::sync::Mutex;
use std::time::Duration;
use tokio::time::timeout;
use way::Way;

/// Explains why the instances of a service are returned or withheld.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter why web\n  $ rutter why web@n1\n  $ rutter why shop.example/api\n  $ rutter why -passing -tag=v1 web\n  \
                        $ rutter why v1.web.service.consul\n  $ rutter why -as=dns -type=A -edns=512 web\n  \
                        $ rutter why -token=SECRET web\n  $ rutter why -wait consul"
)]
pub struct Why {
    /// Explain a query for instances with this tag
    #[arg(long, value_name = "TAG")]
    tag: Option<String>,
    /// Explain a query for passing instances: HTTP with ?passing, DNS with only_passing
    #[arg(long)]
    passing: bool,
    /// Explain only this protocol
    #[arg(long = "as", value_enum, value_name = "PROTOCOL")]
    protocol: Option<Protocol>,
    /// DNS record type to query; default: SRV, for a node ANY
    #[arg(long = "type", value_name = "TYPE")]
    qtype: Option<String>,
    /// Response size that the DNS query allows by EDNS, 0 for no EDNS; default: 1232
    #[arg(long, value_name = "BYTES")]
    edns: Option<u16>,
    /// Explain a DNS query over TCP
    #[arg(long)]
    tcp: bool,
    /// Explain a DNS query or a request from this address; default: from a client that sees all private zones
    #[arg(long, value_name = "ADDRESS")]
    from: Option<String>,
    /// Explain the state at this index, duration such as 10m, or time such as 14:05
    #[arg(long, value_name = "WHEN", value_parser = super::history::when)]
    at: Option<rutter_http::At>,
    /// Wait for the first check results before explaining, by default for 1m; exits with 2 on a timeout
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true, default_missing_value = "1m", value_parser = status::duration, conflicts_with = "at")]
    wait: Option<Duration>,
    /// With -wait: the state to wait for; default: checked
    #[arg(long = "for", value_enum, value_name = "STATE", requires = "wait")]
    goal: Option<Goal>,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: Format,
    #[command(flatten)]
    connection: ConnectionFlags,
    /// The id of the only instance to explain, if the name was `ID@NODE`.
    #[arg(skip)]
    instance: Option<String>,
    /// A service, SERVICE@NODE, ID@NODE, a node, a DNS name, or the URL or :PORT of a route
    #[arg(value_name = "NAME")]
    arguments: Vec<String>,
}

/// A protocol that returns instances.
#[derive(ValueEnum, Debug, Clone, Copy, PartialEq, Eq)]
enum Protocol {
    Dns,
    Http,
}

/// What the argument of the command stands for.
enum Meaning {
    /// A service, a node or a DNS name, with its explanation if that was needed to find this out.
    Name(Option<Response>),
    /// A request to a load balancer.
    Request(Box<Way>),
}

/// The exit code if no instance is returned.
const NOTHING_SERVED: u8 = 2;

/// How long an explanation waits for the findings of other nodes.
const FINDINGS_LIMIT: Duration = Duration::from_secs(2);

/// How long an explanation waits for each request that finds the service of an id.
const LOOKUP_LIMIT: Duration = Duration::from_secs(2);

impl Why {
    fn query(&self, tag: Option<&str>) -> Query {
        let protocol = self.protocol.map(|protocol| match protocol {
            Protocol::Dns => "dns",
            Protocol::Http => "http",
        });
        let edns = self.edns.map(|size| size.to_string());

        self.connection
            .query()
            .with_flag("passing", self.passing)
            .with_flag("tcp", self.tcp)
            .with_some("tag", tag)
            .with_some("as", protocol)
            .with_some("at", self.at.map(|at| at.to_string()).as_deref())
            .with_some("from", self.from.as_deref())
            .with_some("type", self.qtype.as_deref())
            .with_some("edns", edns.as_deref())
    }

    /// Prints the explanation; exits with 2 if no instance is returned, or if the wait has timed out.
    pub async fn run(mut self) -> Outcome {
        let [name] = self.arguments.as_slice() else {
            return Err(
                "This command takes one name: a service, SERVICE@NODE, a node, or a DNS name"
                    .into(),
            );
        };
        let client = self.connection.client.explaining_client()?.without_notice();

        if let Some(OnNode { service, node, id: Some(id) }) = self.on_node(&client, name).await {
            self.instance = Some(id);
            return self.explain(&client, &format!("{service}@{node}"), None, None).await;
        }

        let way = match self.meaning(&client, name).await {
            Meaning::Name(known) => return self.explain(&client, name, None, known).await,
            Meaning::Request(way) => way,
        };
        if let Some(destination) = way.destination() {
            return self.explain(&client, destination.service, Some(&way), None).await;
        }

        match self.format {
            Format::Json => output::print_json(&json!({ "Way": way.states.json }), "    ")?,
            Format::Pretty => output::print_bytes(way.text(Colours::of_stdout()).as_bytes()),
        }
        Err(CommandFailure::silent(NOTHING_SERVED))
    }

    /// What a name with `@` selects. `why` must work without servers, so it does not wait long, and ignores errors.
    async fn on_node(&self, client: &Client, name: &str) -> Option<OnNode> {
        let query = self.connection.write().with_flag("stale", true).with_timeout(LOOKUP_LIMIT);

        match instance_name::resolve(client, &query, name).await {
            Ok(instance_name::Meaning::OnNode(selected)) => Some(selected),
            _ => None,
        }
    }

    /// Whether a name is a request to a load balancer. After an error it counts as a name, whose explanation reports the cause.
    async fn meaning(&self, client: &Client, name: &str) -> Meaning {
        // Proxies know only the present, and only their own datacenter.
        let is_elsewhere = !self.connection.write().text().is_empty();
        if self.at.is_some() || is_elsewhere || !name.contains(['.', '/', ':']) {
            return Meaning::Name(None);
        }

        // A service, a node or a DNS name keeps its meaning, even if a wildcard matches it.
        let query = self.query(self.tag.as_deref());
        let usual = client.get(&path("/v1/rutter/why/", name), &query).await.ok();
        let found = usual.as_ref().and_then(|response| response.parse::<Explanation>().ok());
        if found.is_some_and(|found| found.absence.is_none() || found.kind == NameKind::Name) {
            return Meaning::Name(usual);
        }

        match Way::find(client, name, self.from.as_deref()).await {
            Ok(way) if way::is_plainly_a_request(name) || way.is_known() => {
                Meaning::Request(Box::new(way))
            }
            _ => Meaning::Name(usual),
        }
    }

    /// Explains a name, which is the destination of `way` if there is one. `known` takes the place of the first request.
    async fn explain(
        &self,
        client: &Client,
        name: &str,
        way: Option<&Way>,
        known: Option<Response>,
    ) -> Outcome {
        let path = path("/v1/rutter/why/", name);
        let tag_of_route = way.and_then(|way| way.destination()?.tag);
        let query = self.query(self.tag.as_deref().or(tag_of_route));
        let goal = self.goal.unwrap_or_default();
        let awaited = goal.describe(name);

        let known = Mutex::new(known);
        let found = progress::poll(&awaited, self.wait, async || {
            let known = lock(&known).take();
            let response = match known {
                Some(response) => response,
                None => client.get(&path, &query).await?,
            };

            let mut value = response.typed::<Explanation>()?;
            if let Some(id) = &self.instance {
                keep_only(&mut value, id);
            }

            let obstacle = match response.header("x-rutter-warning") {
                // The agent has no leader, and its last known state proves nothing.
                Some(warning) if self.wait.is_some() => Some(output::escaped(warning).to_string()),
                _ => {
                    response.print_warning();
                    goal.obstacle(&value.body)
                }
            };
            Ok(Observation { obstacle, value })
        })
        .await;
        let Observation { value: mut found, obstacle } = found.map_err(|error| {
            local_time::sentence(&format!("cannot query the explanation: {error}"))
        })?;

        let is_here_and_now = self.at.is_none() && !found.body.agent.is_empty();
        if found.body.claims_port && is_here_and_now {
            add_remote_warnings(client, &mut found).await;
        }
        if let Some(way) = way {
            found.json["Way"] = way.states.json.clone();
            if let Some(traffic) = &way.traffic {
                found.json["Traffic"] = json!(traffic);
            }
        }

        match self.format {
            Format::Json => output::print_json(&found.json, "    ")?,
            // Not escaped again: it contains colour codes, and its texts are escaped already.
            Format::Pretty => output::print_bytes(text(client, &found.body, way).as_bytes()),
        }

        if let (Some(_), Some(obstacle)) = (self.wait, obstacle) {
            let text = format!("Timed out waiting for {awaited}: {obstacle}");
            return Err(CommandFailure { text, code: status::HAS_DIAGNOSTICS });
        }

        let is_served = way.and_then(Way::is_served).unwrap_or_else(|| is_served(&found.body));
        if is_served { Ok(()) } else { Err(CommandFailure::silent(NOTHING_SERVED)) }
    }
}

/// Leaves out the other instances of the service on the node, so that the counts and the exit status are about one.
fn keep_only(found: &mut Typed<Explanation>, id: &str) {
    let Explanation { instances, protocols, .. } = &mut found.body;
    instances.retain(|instance| instance.id == id);

    for protocol in protocols.iter_mut() {
        let verdicts = instances.iter().flat_map(|instance| &instance.verdicts);
        protocol.served =
            verdicts.filter(|it| it.protocol == protocol.protocol && it.served).count();
        protocol.instances = instances.len();
    }

    found.json["Instances"] = json!(instances);
    found.json["Doors"] = json!(protocols);
}

fn text(client: &Client, response: &Explanation, way: Option<&Way>) -> String {
    let colours = Colours::of_stdout();
    let url = client.url();
    let explanation = explanation::Explanation {
        response,
        colours,
        now: jiff::Timestamp::now(),
        url: &url,
        has_token: client.has_token(),
    };

    let text = match way {
        Some(way) => format!("{}\n\n{explanation}", way.text(colours)),
        None => explanation.to_string(),
    };
    text.trim_end().to_owned()
}

/// Adds what other nodes report about the service, because the proxy that refuses it usually runs elsewhere.
///
/// The explanation is useful without that, so failures are ignored.
async fn add_remote_warnings(client: &Client, found: &mut Typed<Explanation>) {
    let explanation = &mut found.body;
    let (listed, of_proxies) = tokio::join!(
        listed_by_other_nodes(client, explanation),
        proxy_findings(client, &explanation.name)
    );
    explanation.warnings.extend(listed);

    let known = explanation.warnings.join("\n");
    for finding in of_proxies.findings {
        // This agent's own sinks and the cluster's list have the same details in other words.
        if finding.detail.is_empty() || !known.contains(&finding.detail) {
            explanation.warnings.push(finding.text);
        }
    }
    for node in of_proxies.unanswered {
        explanation
            .warnings
            .push(format!("the proxies on {node} do not respond, so their findings are missing"));
    }

    if !explanation.warnings.is_empty() {
        found.json["Warnings"] = json!(explanation.warnings);
    }
}

/// The causes in the cluster's list of findings, which needs `operator:read` and servers that respond.
async fn listed_by_other_nodes(client: &Client, explanation: &Explanation) -> Vec<String> {
    let query = Query::new().with("service", explanation.name.as_str());
    let request = client.get_typed::<api::Health>("/v1/rutter/health", &query);
    let Ok(Ok(health)) = timeout(FINDINGS_LIMIT, request).await else { return Vec::new() };

    let mut causes = Vec::new();
    for finding in health.body.findings {
        if finding.nodes.iter().any(|node| *node != explanation.agent) {
            causes.push(finding.cause);
        }
    }
    causes
}

/// What the proxies tell the service's own token. They only add to an explanation, so a failure yields none.
async fn proxy_findings(client: &Client, service: &str) -> ProxyFindings {
    let path = path("/v1/rutter/proxy-findings/", service);

    match timeout(FINDINGS_LIMIT, client.get_typed(&path, &Query::new())).await {
        Ok(Ok(found)) => found.body,
        Ok(Err(_)) | Err(_) => ProxyFindings::default(),
    }
}

/// Whether any protocol returns an instance of the service; for a node, whether it exists.
fn is_served(found: &Explanation) -> bool {
    let is_about_instances = match found.kind {
        NameKind::Service => true,
        NameKind::Name => !found.instances.is_empty(),
        NameKind::Node | NameKind::Other(_) => false,
    };

    if is_about_instances {
        found.protocols.iter().any(|protocol| protocol.served > 0)
    } else {
        found.absence.is_none()
    }
}

/// Formats text in colours, if they are enabled.
#[derive(Clone, Copy)]
struct Colours(bool);

impl Colours {
    /// Enabled on a terminal that supports colours, unless `NO_COLOR` is set.
    fn of_stdout() -> Colours {
        Colours(AutoStream::choice(&std::io::stdout()) != ColorChoice::Never)
    }

    fn good(self, text: impl fmt::Display) -> String {
        self.with(anstyle::AnsiColor::Green.on_default(), text)
    }

    fn bad(self, text: impl fmt::Display) -> String {
        self.with(anstyle::AnsiColor::Red.on_default(), text)
    }

    fn strong(self, text: impl fmt::Display) -> String {
        self.with(anstyle::Style::new().bold(), text)
    }

    fn faint(self, text: impl fmt::Display) -> String {
        self.with(anstyle::Style::new().dimmed(), text)
    }

    fn with(self, style: anstyle::Style, text: impl fmt::Display) -> String {
        match self.0 {
            true => format!("{style}{text}{style:#}"),
            false => text.to_string(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_is_served_if_any_protocol_returns_it() {
        let service = |served: [u64; 2]| {
            let protocols = served.map(|served| json!({"Served": served}));
            json!({"Kind": "service", "Doors": protocols})
        };
        let is_served = |json| is_served(&serde_json::from_value(json).unwrap());

        assert!(is_served(service([0, 1])));
        assert!(!is_served(service([0, 0])));
        assert!(is_served(json!({"Kind": "node"})));
        assert!(!is_served(json!({"Kind": "node", "Absence": {"Name": "no_such_node"}})));
    }
}
