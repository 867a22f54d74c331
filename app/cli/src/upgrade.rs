//! The steps of the changelog that apply to a cluster which still has nodes of 0.3, for `status` and `validate`.
//!
//! The command works them out itself, through requests that 0.3 answers, because it runs before any agent is upgraded.
//! `config::upgrade` has the steps that follow from one machine's configuration.

use crate::flags::ClientFlags;
use crate::output::items;
use crate::{local_agent, next_start};
use api::{ClusterStatus, LabelList, LabelRow, Route, RouteAtProxies, RouteStates, ServicePort};
use catalog::acl::TRANSITION_POLICY;
use client::{Client, ClientError, Query};
use config::Loaded;
use config::upgrade::Record;
use serde::Deserialize;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most routes of one request for their states.
const ROUTES_AT_ONCE: usize = 100;

/// How long `validate` waits for the running agent, which may be the reason why someone validates.
const STATUS_TIMEOUT: Duration = Duration::from_secs(5);

/// The labels of one instance, by their names in capitals.
type Labels = BTreeMap<String, String>;

/// The steps as a paragraph.
pub fn text(steps: &[String]) -> String {
    let lines = Vec::from_iter(steps.iter().map(|step| format!("- {step}")));
    format!("Before you upgrade from 0.3, note that:\n{}", lines.join("\n"))
}

/// The steps for the agent behind this client if it runs on this machine, and for its cluster.
pub async fn steps(client: &Client, status: &ClusterStatus) -> Vec<String> {
    if !has_previous_release(status) {
        return Vec::new();
    }

    let mut steps = match local_agent::behind(client).await.and_then(next_start::load) {
        Some(Ok(loaded)) if is_previous(&loaded, Some(status)) => config::upgrade::steps(&loaded),
        Some(Err(error)) => vec![format!("this machine's agent would not start: {error:#}")],
        _ => Vec::new(),
    };
    steps.extend(of_cluster(client).await);
    steps
}

/// The steps for the machine with this configuration, and for its cluster if its agent runs.
pub fn steps_of(loaded: &Loaded) -> Vec<String> {
    let of_machine = |status: Option<&ClusterStatus>| {
        if is_previous(loaded, status) { config::upgrade::steps(loaded) } else { Vec::new() }
    };
    if loaded.config.data.as_deref().and_then(local_agent::find).is_none() {
        return of_machine(None);
    }

    let with_cluster = client::run(async {
        let client = ClientFlags::default().client()?.without_notice();
        let query = Query::new().with_timeout(STATUS_TIMEOUT);
        let status = client.get_typed::<ClusterStatus>("/v1/rutter/status", &query).await;
        let status = status.map_err(crate::status::reason)?.body;
        if status.node.as_deref() != Some(loaded.config.node.name.as_str()) {
            return Err("this command does not reach that agent with a token".into());
        }

        let mut steps = of_machine(Some(&status));
        if has_previous_release(&status) {
            steps.extend(of_cluster(&client).await);
        }
        Ok(steps)
    });

    with_cluster.unwrap_or_else(|failure| {
        let mut steps = of_machine(None);
        if is_previous(loaded, None) {
            steps.push(unseen(&failure.text));
        }
        steps
    })
}

/// Whether this machine runs 0.3. After a downgrade, only its running agent shows that, and not its data directory.
fn is_previous(loaded: &Loaded, status: Option<&ClusterStatus>) -> bool {
    let members = status.and_then(|status| status.members.as_ref());
    let mut listed = members.into_iter().flat_map(|members| &members.listed);

    match listed.find(|member| member.name == loaded.config.node.name.as_str()) {
        Some(own) => is_previous_version(own.version.as_deref()),
        None => loaded.config.data.as_deref().map(Record::read) == Some(Record::Previous),
    }
}

fn has_previous_release(status: &ClusterStatus) -> bool {
    let mut versions = status.members.iter().flat_map(|members| &members.versions);

    versions.any(|count| is_previous_version(count.version.as_deref()))
}

fn is_previous_version(version: Option<&str>) -> bool {
    version.is_some_and(|version| version.starts_with("0.3."))
}

async fn of_cluster(client: &Client) -> Vec<String> {
    of_catalog(client).await.unwrap_or_else(|error| vec![unseen(&crate::status::reason(error))])
}

/// Not knowing the steps must not look like having none.
fn unseen(cause: &str) -> String {
    format!("the steps for the cluster are unknown; run `rutter status` as an operator ({cause})")
}

async fn of_catalog(client: &Client) -> Result<Vec<String>, ClientError> {
    let labels = labels_by_service(client).await?;

    let mut steps = closing_ports(client, &labels).await?;
    steps.extend(labels.iter().filter_map(|(service, instances)| withholding(service, instances)));
    steps.extend(of_auth_methods(client).await?);
    steps.extend(of_anonymous_token(client).await?);
    Ok(steps)
}

/// An instance as Consul's catalog lists it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Instance {
    service_tags: Option<Vec<String>>,
    service_meta: Option<BTreeMap<String, String>>,
}

impl Instance {
    fn labels(&self) -> Labels {
        let meta = self.service_meta.iter().flatten().map(|(name, value)| (&**name, &**value));
        let tags = self.service_tags.iter().flatten().filter_map(|tag| tag.split_once('='));

        let pairs = meta.chain(tags).map(|(name, value)| (name.trim(), value.trim()));
        let labels = pairs.filter(|(name, _)| model::is_haproxy_label(name));
        labels.map(|(name, value)| (name.to_ascii_uppercase(), value.to_owned())).collect()
    }
}

/// The labels of all instances of the services that have any, by the service's name in lower case.
async fn labels_by_service(client: &Client) -> Result<BTreeMap<String, Vec<Labels>>, ClientError> {
    let search = Query::new().with("word", model::HAPROXY_PREFIX);
    let found = client.get_typed::<LabelList>("/v1/rutter/labels/services", &search).await?;

    let mut labels = BTreeMap::new();
    for row in found.body.rows {
        let LabelRow::Match(service) = row else { continue };
        let path = client::path("/v1/catalog/service/", &service);
        let instances = client.get_typed::<Vec<Instance>>(&path, &Query::new()).await?.body;

        labels.insert(service, instances.iter().map(Instance::labels).collect());
    }
    Ok(labels)
}

/// A step for each port that a load balancer has opened to the network although no group asks for that.
async fn closing_ports(
    client: &Client,
    labels: &BTreeMap<String, Vec<Labels>>,
) -> Result<Vec<String>, ClientError> {
    let all = Query::new();
    let routes = client.get_typed::<Vec<Route>>("/v1/rutter/routes", &all).await?.body;
    let ports = client.get_typed::<Vec<ServicePort>>("/v1/rutter/service-ports/", &all).await?.body;

    // The first port of each service is its service port.
    let mut service_ports = BTreeMap::new();
    for ServicePort { service, port, .. } in ports {
        service_ports.entry(service).or_insert(format!(":{port}"));
    }

    let mut remedies = BTreeMap::new();
    for route in routes.iter().filter(|it| it.route.starts_with(':') && it.group.is_empty()) {
        let Route { route: name, service, .. } = route;
        let folded = service.to_lowercase();

        let follows_labels = service_ports.get(&folded) == Some(name) && has_no_options(route);
        if follows_labels && labels.get(&folded).into_iter().flatten().any(names_group) {
            continue;
        }

        let remedy = if follows_labels {
            format!("give {service} the label HAPROXY_GROUP with their group, usually external")
        } else {
            // A proxy of 0.3 closes a port that has a group.
            format!(
                "run `rutter route set {name} {service} -group=GROUP` with their group, usually external, \
                 after upgrading any machines with -proxy"
            )
        };
        remedies.insert(name.as_str(), remedy);
    }

    let mut steps = Vec::new();
    for names in Vec::from_iter(remedies.keys()).chunks(ROUTES_AT_ONCE) {
        let query = names.iter().fold(Query::new(), |query, name| query.with("route", name));
        let states = client.get_typed::<RouteStates>("/v1/rutter/route-states", &query).await?;

        for RouteAtProxies { route, service, proxies, .. } in states.body.routes {
            let balancers = proxies.iter().filter(|proxy| proxy.sink.starts_with("haproxy/"));
            let nodes = BTreeSet::from_iter(balancers.map(|proxy| proxy.node.as_str()));

            if let Some(remedy) = remedies.get(route.as_str())
                && !nodes.is_empty()
            {
                steps.push(format!(
                    "the port {} of {service} will close to other machines at {}; to keep it open, {remedy}",
                    route.trim_start_matches(':'),
                    Vec::from_iter(nodes).join(", "),
                ));
            }
        }
    }
    Ok(steps)
}

/// Labels apply only to a service port without a tag and options.
fn has_no_options(route: &Route) -> bool {
    let texts = [&route.tag, &route.target_port, &route.timeout];

    texts.iter().all(|text| text.is_empty()) && !route.sticky && !route.close_connections
}

fn names_group(labels: &Labels) -> bool {
    ["HAPROXY_GROUP", "HAPROXY_0_GROUP"].iter().any(|name| labels.contains_key(*name))
}

/// The step for a service with labels that only a trusted service may have.
fn withholding(service: &str, instances: &[Labels]) -> Option<String> {
    let needs_trust = |(name, value): &(&String, &String)| {
        integration::all().iter().any(|it| (it.label_needs_trust)(name, value))
    };
    let (name, _) = instances.iter().flatten().find(needs_trust)?;

    Some(format!(
        "load balancers will withhold {service}, because its label {} has HAProxy's syntax or a file's path, unless \
         their `trusted_services` include it. Remove the label, or add the service there",
        name.escape_debug()
    ))
}

/// A step for each auth method that has accepted any audience.
async fn of_auth_methods(client: &Client) -> Result<Vec<String>, ClientError> {
    let names = read_acls(client, "/v1/acl/auth-methods").await?;

    let mut steps = Vec::new();
    for name in items(&names).iter().filter_map(|it| it["Name"].as_str()) {
        let path = client::path("/v1/acl/auth-method/", name);
        let settings = &client.get_json(&path, &Query::new()).await?["Config"];

        let has_discovery = settings["OIDCDiscoveryURL"].as_str().is_some_and(|it| !it.is_empty());
        let has_audiences = settings["BoundAudiences"].as_array().is_some_and(|it| !it.is_empty());
        if has_discovery && !has_audiences {
            steps.push(format!(
                "the auth method {name} will refuse every login. Set its BoundAudiences"
            ));
        }
    }
    Ok(steps)
}

/// The step for a cluster in which requests without a token have permissions.
async fn of_anonymous_token(client: &Client) -> Result<Option<String>, ClientError> {
    let token = read_acls(client, "/v1/acl/token/00000000-0000-0000-0000-000000000002").await?;
    let policies = items(&token["Policies"]);

    if policies.iter().any(|policy| policy["Name"] == TRANSITION_POLICY) {
        return Ok(Some(format!(
            "`status` will report that the transition of `operator secure` has not ended. Give your programs tokens, \
             and run `rutter acl policy delete -name={TRANSITION_POLICY}`"
        )));
    }

    Ok((!policies.is_empty()).then(|| {
        "sinks and watches on joined machines will read all services, and not what the anonymous token may read. To \
         limit one, give it a `token`"
            .to_owned()
    }))
}

/// Reads from the API of ACLs. The result is `null` without ACLs, and for all but operators, who alone take these steps.
async fn read_acls(client: &Client, path: &str) -> Result<Value, ClientError> {
    match client.get_json(path, &Query::new()).await {
        Err(ClientError::ErrorStatus { code: 401 | 403, .. }) => Ok(Value::Null),
        read => read,
    }
}
