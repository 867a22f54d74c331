//! The columns of the matrix: how a client of each protocol and sink learns which addresses get new traffic.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result};
use blackbox::aws::CloudMap;
use catalog::assessment::{Policy, policy};
use fakes::kubernetes::path_of;
use serde_json::{Value, json};
use xds_client::Stream;

use crate::cases::{Case, Origin};
use crate::rows::NAMESPACE;
use crate::site::Site;

/// A protocol or sink.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Way {
    Dns,
    Query,
    QueryDns,
    Xds,
    Passing,
    Template,
    MesosDns,
    DcosDns,
    CloudMapDns,
    /// `DiscoverInstances` with `HEALTHY_OR_ELSE_ALL`.
    Discover,
    HaProxy,
    VirtualIp,
    Nixy,
    Bamboo,
    Kubernetes,
}

impl Way {
    pub const ALL: [Way; 15] = [
        Way::Dns,
        Way::Query,
        Way::QueryDns,
        Way::Xds,
        Way::Passing,
        Way::Template,
        Way::MesosDns,
        Way::DcosDns,
        Way::CloudMapDns,
        Way::Discover,
        Way::HaProxy,
        Way::VirtualIp,
        Way::Nixy,
        Way::Bamboo,
        Way::Kubernetes,
    ];

    /// The policy that it must follow; `None` if it does not show such instances.
    pub fn policy(self, origin: Origin) -> Option<Policy> {
        let cloud_map = match origin {
            Origin::Ecs => Some(policy::CLOUD_MAP),
            Origin::EcsUnchecked => Some(policy::CLOUD_MAP_UNCHECKED),
            Origin::Catalog | Origin::Mesos | Origin::Marathon => None,
        };

        match self {
            Way::Dns | Way::Query | Way::QueryDns | Way::Xds => Some(policy::CONSUL_DNS),
            Way::Passing | Way::Template => Some(policy::CONSUL_PASSING),
            Way::MesosDns => origin.is_task().then_some(policy::MESOS_DNS),
            Way::DcosDns => origin.is_task().then_some(policy::TASK_NAMES),
            Way::CloudMapDns => cloud_map,
            Way::Discover => cloud_map.or(Some(policy::CONSUL_NAMESPACE)),
            Way::HaProxy => Some(policy::HAPROXY),
            Way::VirtualIp => Some(policy::VIRTUAL_IP),
            Way::Nixy => (origin == Origin::Marathon).then_some(policy::NIXY),
            Way::Bamboo => (origin == Origin::Marathon).then_some(policy::BAMBOO),
            Way::Kubernetes => Some(policy::KUBERNETES),
        }
    }

    /// The addresses that get new traffic, among other numbers. No two instances have the same address.
    pub fn addresses(self, site: &Site, cases: &[Case]) -> Result<BTreeSet<String>> {
        let mut services = Vec::new();
        for case in cases.iter().filter(|case| self.policy(case.origin).is_some()) {
            for place in case.places() {
                services.push(Service { name: case.service(*place), origin: case.origin });
            }
        }

        let text = match self {
            Way::Dns => dig(site, &services, "NAME.service.consul")?,
            Way::Query => get(site, &services, "/v1/query/NAME/execute")?,
            Way::QueryDns => dig(site, &services, "NAME.query.consul")?,
            Way::Xds => xds(site, &services)?,
            Way::Passing => get(site, &services, "/v1/health/service/NAME?passing")?,
            Way::Template => fs::read_to_string("/run/service.txt")?,
            Way::MesosDns => dig(site, &services, "NAME.FRAMEWORK.mesos")?,
            Way::DcosDns => dig(site, &services, "NAME.FRAMEWORK.agentip.dcos.thisdcos.directory")?,
            Way::CloudMapDns => dig(site, &services, &format!("NAME.{NAMESPACE}"))?,
            Way::Discover => discover(site, &services)?,
            Way::HaProxy => site.edge.haproxy.servers("")?.join(" "),
            Way::VirtualIp => virtual_ips(site)?,
            Way::Nixy => fs::read_to_string("/run/nixy.txt")?,
            Way::Bamboo => fs::read_to_string("/run/bamboo.txt")?,
            Way::Kubernetes => kube_proxy(site)?,
        };

        let numbers = text.split(|sign: char| !sign.is_ascii_digit() && sign != '.');
        Ok(numbers.filter(|number| number.contains('.')).map(str::to_owned).collect())
    }
}

struct Service {
    name: String,
    origin: Origin,
}

impl Service {
    fn fill_in(&self, pattern: &str) -> String {
        let framework = if self.origin == Origin::Marathon { "marathon" } else { "other" };
        pattern.replace("NAME", &self.name).replace("FRAMEWORK", framework)
    }
}

pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn dig(site: &Site, services: &[Service], pattern: &str) -> Result<String> {
    let names = Vec::from_iter(services.iter().map(|service| service.fill_in(pattern)));
    Ok(site.edge.agent.dig(&names.join(" "))?.data().join(" "))
}

fn get(site: &Site, services: &[Service], pattern: &str) -> Result<String> {
    let mut client = site.edge.agent.client();
    let mut text = String::new();

    for service in services {
        text += &client.get(&service.fill_in(pattern))?.expect_status(200)?.text();
    }
    Ok(text)
}

fn xds(site: &Site, services: &[Service]) -> Result<String> {
    let names = Vec::from_iter(services.iter().map(|service| service.name.as_str()));
    let mut stream = Stream::open(site.edge.agent.address_of("xds")?, "matrix", &[])?;
    stream.follow(&names)?;

    let mut text = String::new();
    while !names.iter().all(|name| text.contains(name)) {
        text += &stream.endpoints()?;
    }
    Ok(text)
}

fn discover(site: &Site, services: &[Service]) -> Result<String> {
    let mut api = CloudMap::of(&site.edge.agent)?;
    let mut text = String::new();

    for service in services {
        let request = json!({
            "NamespaceName": if service.origin.is_ecs() { NAMESPACE } else { "consul" },
            "ServiceName": service.name,
            "HealthStatus": "HEALTHY_OR_ELSE_ALL",
        });
        text += &api.call("DiscoverInstances", request)?.to_string();
    }
    Ok(text)
}

fn virtual_ips(site: &Site) -> Result<String> {
    let listed = site.edge.agent.client().get_json("/v1/rutter/vips")?;
    let endpoints = items(&listed["VIPs"]).flat_map(|vip| items(&vip["Endpoints"]));
    let weighted = endpoints.filter(|endpoint| endpoint["Weight"] != 0);

    Ok(weighted.map(|endpoint| endpoint["Address"].to_string()).collect())
}

/// Selects as kube-proxy does: the ready endpoints of a Service, or else those that are terminating and serving.
fn kube_proxy(site: &Site) -> Result<String> {
    let cluster = site.kubernetes.as_ref().context("the site has no Kubernetes")?;
    let slices = cluster.get(&path_of("endpointslices", "out"))?;
    let mut text = String::new();

    for slice in items(&slices["items"]) {
        let has_ready = items(&slice["endpoints"]).any(|it| it["conditions"]["ready"] == true);
        let needed: &[&str] = if has_ready { &["ready"] } else { &["terminating", "serving"] };

        for endpoint in items(&slice["endpoints"]) {
            if needed.iter().all(|condition| endpoint["conditions"][condition] == true) {
                text += &endpoint["addresses"].to_string();
            }
        }
    }
    Ok(text)
}
