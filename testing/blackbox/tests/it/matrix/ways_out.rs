//! The ways out: how each finds the endpoints of a service. To add one: a function, and a line in `WAYS_OUT`.
//!
//! A function returns no endpoints if the node says that there are none or refuses the caller, and an error for
//! everything else.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use blackbox::aws::text;
use blackbox::http::Http;
use blackbox::json::items;
use blackbox::tasks::by_srv;
use blackbox::tools::printed;
use serde_json::{Value, json};

use super::clients::{Client, Refused};
use super::site::NAMESPACE;
use super::ways_in::{Kind, Service, VIP_PORT};

type Found = Result<Vec<SocketAddr>>;

/// A way out.
pub struct WayOut {
    /// Its heading in the manual.
    pub title: &'static str,
    /// The instances that have a name in it.
    pub shows: &'static [Kind],
    /// Whether each caller has its own permissions. If not, all have those of the reader.
    pub has_tokens: bool,
    pub find: fn(&Client<'_>, &Service) -> Found,
}

const ALL: &[Kind] = &[Kind::Plain, Kind::Task, Kind::CloudMap];

/// The rows of the table.
pub const WAYS_OUT: &[WayOut] = &[
    with_tokens("`/v1/health/service`", ALL, health),
    with_tokens("`/v1/catalog/service`", ALL, catalog),
    with_tokens("stream", ALL, stream),
    with_tokens("prepared query, HTTP", ALL, query),
    open("prepared query, DNS", ALL, query_name),
    open("Consul's DNS", ALL, consul_name),
    open("Consul's DNS over TLS", ALL, consul_name_over_tls),
    open("Mesos-DNS, names", &[Kind::Task], mesos_name),
    open("Mesos-DNS, HTTP", &[Kind::Task], mesos_api),
    with_tokens("`DiscoverInstances`", &[Kind::CloudMap], own_namespace),
    with_tokens(
        "`DiscoverInstances` in `consul_namespace`",
        &[Kind::Plain, Kind::Task],
        consul_namespace,
    ),
    open("Cloud Map's DNS", &[Kind::CloudMap], cloud_map_name),
    with_tokens("Route 53, record sets", &[Kind::CloudMap], record_sets),
    with_tokens("Route 53, `TestDNSAnswer`", &[Kind::CloudMap], test_answer),
    open("HAProxy", ALL, haproxy),
    open("template", ALL, template),
    open("virtual IP", ALL, virtual_ip),
    with_tokens("xDS", ALL, xds),
    with_tokens("`rutter why`", ALL, why),
];

const fn open(
    title: &'static str,
    shows: &'static [Kind],
    find: fn(&Client<'_>, &Service) -> Found,
) -> WayOut {
    WayOut { title, shows, has_tokens: false, find }
}

const fn with_tokens(
    title: &'static str,
    shows: &'static [Kind],
    find: fn(&Client<'_>, &Service) -> Found,
) -> WayOut {
    WayOut { title, shows, has_tokens: true, find }
}

/// The response; null if the request was refused.
fn unless_refused(response: Result<Value>) -> Result<Value> {
    response.or_else(|error| if error.is::<Refused>() { Ok(Value::Null) } else { Err(error) })
}

/// The first address that is not empty, with a port that is a number or a text.
fn endpoint(addresses: &[&Value], port: &Value) -> Result<SocketAddr> {
    let address = addresses.iter().filter_map(|one| one.as_str()).find(|one| !one.is_empty());
    let port = port.to_string().trim_matches('"').parse()?;
    Ok(SocketAddr::new(address.context("no address")?.parse()?, port))
}

fn entries(list: &Value) -> Found {
    let of = |row: &Value| {
        endpoint(&[&row["Service"]["Address"], &row["Node"]["Address"]], &row["Service"]["Port"])
    };
    items(list).map(of).collect()
}

fn health(client: &Client<'_>, service: &Service) -> Found {
    entries(&client.get(&format!("/v1/health/service/{}?passing", service.name))?)
}

fn stream(client: &Client<'_>, service: &Service) -> Found {
    entries(&client.first_event(&format!("/v1/rutter/stream/service/{}?passing", service.name))?)
}

fn catalog(client: &Client<'_>, service: &Service) -> Found {
    let rows = client.get(&format!("/v1/catalog/service/{}", service.name))?;
    items(&rows)
        .map(|row| endpoint(&[&row["ServiceAddress"], &row["Address"]], &row["ServicePort"]))
        .collect()
}

fn query(client: &Client<'_>, service: &Service) -> Found {
    entries(&client.get(&format!("/v1/query/find-{}/execute", service.name))?["Nodes"])
}

fn query_name(client: &Client<'_>, service: &Service) -> Found {
    by_srv(&client.dig(&format!("find-{}.query.consul SRV", service.name))?)
}

fn consul_name(client: &Client<'_>, service: &Service) -> Found {
    by_srv(&client.dig(&format!("{}.service.consul SRV", service.name))?)
}

fn consul_name_over_tls(client: &Client<'_>, service: &Service) -> Found {
    by_srv(&client.dig_tls(&format!("{}.service.consul SRV", service.name))?)
}

fn mesos_name(client: &Client<'_>, service: &Service) -> Found {
    by_srv(&client.dig(&format!("_{}._tcp.marathon.mesos SRV", service.name))?)
}

fn mesos_api(client: &Client<'_>, service: &Service) -> Found {
    let path = format!("/v1/services/_{}._tcp.marathon.mesos", service.name);
    let rows = client.curl(8123, &path, &[])?;
    // A name without records has one row of empty texts.
    let rows = items(&rows).filter(|row| row["service"] != "");
    rows.map(|row| endpoint(&[&row["ip"]], &row["port"])).collect()
}

fn own_namespace(client: &Client<'_>, service: &Service) -> Found {
    discover(client, NAMESPACE, service)
}

fn consul_namespace(client: &Client<'_>, service: &Service) -> Found {
    discover(client, "consul", service)
}

fn discover(client: &Client<'_>, namespace: &str, service: &Service) -> Found {
    let input = json!({ "NamespaceName": namespace, "ServiceName": service.name, "HealthStatus": "HEALTHY" });
    let found = unless_refused(client.cloud_map("discover_instances", input))?;
    let attributes = items(&found["Instances"]).map(|one| &one["Attributes"]);
    attributes
        .map(|one| endpoint(&[&one["AWS_INSTANCE_IPV4"]], &one["AWS_INSTANCE_PORT"]))
        .collect()
}

fn cloud_map_name(client: &Client<'_>, service: &Service) -> Found {
    by_srv(&client.dig(&format!("{}.{NAMESPACE} SRV", service.name))?)
}

fn record_sets(client: &Client<'_>, service: &Service) -> Found {
    let input = json!({ "HostedZoneId": client.site.zone });
    let listed = unless_refused(client.route53("list_resource_record_sets", input))?;
    follow_srv(service, |name, kind| {
        let sets = items(&listed["ResourceRecordSets"])
            .filter(|set| set["Name"] == name && set["Type"] == kind);
        sets.flat_map(|set| items(&set["ResourceRecords"])).map(|one| text(&one["Value"])).collect()
    })
}

fn test_answer(client: &Client<'_>, service: &Service) -> Found {
    follow_srv(service, |name, kind| {
        let input =
            json!({ "HostedZoneId": client.site.zone, "RecordName": name, "RecordType": kind });
        let answer = unless_refused(client.route53("test_dns_answer", input))?;
        items(&answer["RecordData"]).map(text).collect()
    })
}

/// The endpoints of a service of Cloud Map. `data` returns the records of a name and a type.
fn follow_srv(service: &Service, data: impl Fn(&str, &str) -> Result<Vec<String>>) -> Found {
    let mut found = Vec::new();
    for record in data(&format!("{}.{NAMESPACE}.", service.name), "SRV")? {
        let mut fields = record.rsplit(' ');
        let (target, port) = fields.next().zip(fields.next()).context("no port")?;
        let addresses = data(target, "A")?;
        ensure!(!addresses.is_empty(), "{target} has no address");
        for address in addresses {
            found.push(SocketAddr::new(address.parse()?, port.parse()?));
        }
    }
    Ok(found)
}

fn haproxy(client: &Client<'_>, service: &Service) -> Found {
    let is_closed = |error: &std::io::Error| error.kind() == ErrorKind::ConnectionRefused;
    match Http::new((client.node.address(), service.frontend).into()).get("/") {
        Err(error) if error.downcast_ref().is_some_and(is_closed) => Ok(Vec::new()),
        response => Ok(vec![response?.expect_status(200)?.text().parse()?]),
    }
}

fn template(client: &Client<'_>, service: &Service) -> Found {
    let text = std::fs::read_to_string(client.site.path(client.node, "rendered"))?;
    let own = text.lines().filter_map(|line| line.strip_prefix(&service.name)?.strip_prefix(' '));
    own.map(|endpoint| Ok(endpoint.parse()?)).collect()
}

fn virtual_ip(client: &Client<'_>, service: &Service) -> Found {
    let framework = if service.way.kind == Kind::Task { "marathon" } else { "consul" };
    let dug = client.dig(&format!("{}.{framework}.l4lb.thisdcos.directory A", service.name))?;
    let host = client.site.host(client.node);
    let request = |address| Ok(host.curl(&[&format!("http://{address}:{VIP_PORT}/")])?.parse()?);
    dug.data().into_iter().map(request).collect()
}

fn xds(client: &Client<'_>, service: &Service) -> Found {
    let address = format!("-address={}:8502", client.node.address());
    let ca = format!("-ca-file={}", client.site.authority());
    let bootstrap = client.rutter(&[
        "xds",
        "bootstrap",
        "-format=envoy",
        &address,
        &ca,
        "-token",
        &client.caller.token(),
    ])?;
    let mut envoy = Command::new(&client.site.xds_client);
    envoy.args(["envoy", &bootstrap.out]);
    let text = printed(envoy)?;
    text.lines()
        .filter_map(|line| line.strip_prefix(&service.name)?.strip_prefix(' '))
        .map(|it| Ok(it.parse()?))
        .collect()
}

fn why(client: &Client<'_>, service: &Service) -> Found {
    let ran = client.rutter(&["why", "-format=json", &service.name])?;
    if ran.code == 1 && ran.err.contains("lacks permission") {
        return Ok(Vec::new());
    }
    let explained: Value = serde_json::from_str(&ran.out).with_context(|| format!("{ran:?}"))?;
    let is_served = |one: &&Value| items(&one["Verdicts"]).any(|verdict| verdict["Served"] == true);
    let served = items(&explained["Instances"]).filter(is_served);
    served.map(|one| endpoint(&[&one["Address"]], &one["Port"])).collect()
}
