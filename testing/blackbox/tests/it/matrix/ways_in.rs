//! The ways in: how each registers an instance with labels for HAProxy and a virtual IP, and how it withdraws it.

use std::net::{Ipv4Addr, SocketAddr};

use anyhow::{Context, Result, ensure};
use blackbox::aws::records;
use blackbox::tasks::Apps;
use blackbox::tools::curl;
use blackbox::traffic::Backend;
use fakes::kubernetes::{self, path_of};
use serde_json::{Value, json};

use super::clients::{Caller, Client};
use super::site::Node::{self, WritingAgent, WritingServer};
use super::site::{MESOS_AGENT, Site};

/// What an instance is besides one of Consul. Some names exist only for one kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Plain,
    Task,
    CloudMap,
}

/// Registers or withdraws the instance of a service.
type Step = fn(&Client<'_>, &Service) -> Result<()>;

/// How a way in adds an instance and removes it again.
struct Steps {
    register: Step,
    withdraw: Step,
}

/// A way in.
pub struct WayIn {
    /// Its heading in the manual.
    pub title: &'static str,
    pub kind: Kind,
    /// Where requests are sent, or files are written.
    node: Node,
    /// The rules of its token; `NAME` is the service. Empty for sources, which no caller drives.
    rules: &'static str,
    steps: Steps,
}

const SERVICE: &str = r#"service "NAME" { policy = "write" }"#;
const SERVICE_AND_NODE: &str =
    r#"service "NAME" { policy = "write" } node "NAME" { policy = "write" }"#;
const SERVICE_AND_RELOAD: &str =
    r#"service "NAME" { policy = "write" } agent_prefix "" { policy = "write" }"#;

/// The columns of the table.
pub const WAYS_IN: &[WayIn] = &[
    way("server", Kind::Plain, WritingServer, SERVICE, AGENT_API),
    way("agent", Kind::Plain, WritingAgent, SERVICE, AGENT_API),
    way("catalog", Kind::Plain, WritingServer, SERVICE_AND_NODE, CATALOG),
    way("txn", Kind::Plain, WritingServer, SERVICE_AND_NODE, TRANSACTION),
    way("definition", Kind::Plain, WritingAgent, SERVICE_AND_RELOAD, DEFINITION),
    way("command", Kind::Plain, WritingAgent, SERVICE, COMMAND),
    way("file", Kind::Plain, WritingServer, "", FILE),
    way("Docker", Kind::Plain, WritingAgent, "", DOCKER),
    way("Kubernetes", Kind::Plain, WritingServer, "", KUBERNETES),
    way("Marathon", Kind::Task, WritingServer, "", app::<0>()),
    way("Mesos", Kind::Task, WritingServer, "", app::<1>()),
    way("both", Kind::Task, WritingServer, "", app::<2>()),
    way("Cloud Map", Kind::CloudMap, WritingServer, SERVICE, CLOUD_MAP),
    way("ECS", Kind::CloudMap, WritingServer, "", ECS),
];

const fn way(
    title: &'static str,
    kind: Kind,
    node: Node,
    rules: &'static str,
    steps: Steps,
) -> WayIn {
    WayIn { title, kind, node, rules, steps }
}

/// The port of all virtual IPs.
pub const VIP_PORT: u16 = 8000;

/// The service of a way in, with one instance.
pub struct Service {
    pub way: &'static WayIn,
    /// Also the id of the instance, where the way in takes one.
    pub name: String,
    /// The instance. It responds with this address, also after its withdrawal.
    pub endpoint: SocketAddr,
    /// The port that HAProxy opens for it.
    pub frontend: u16,
    writer: Caller,
    _backend: Backend,
}

impl Service {
    /// Starts a web server and creates a token for each way in.
    pub fn all(site: &Site) -> Result<Vec<Service>> {
        let start = |(nth, way): (u8, &'static WayIn)| {
            let own = Ipv4Addr::new(10, 0, 77, 110 + nth);
            let address = if way.kind == Kind::Task { MESOS_AGENT } else { own };
            site.add_address(address)?;
            let endpoint = SocketAddr::from((address, 31_000 + u16::from(nth)));
            let name = format!("by-{}", way.title.to_lowercase().replace(' ', "-"));
            let writer = Caller::writer(nth.into());
            if !way.rules.is_empty() {
                site.issue(writer, &way.rules.replace("NAME", &name))?;
            }
            let _backend = Backend::start_at(&endpoint.to_string(), endpoint)?;
            Ok(Service { way, name, endpoint, frontend: 10_000 + u16::from(nth), writer, _backend })
        };
        (0..).zip(WAYS_IN).map(start).collect()
    }

    pub fn register(&self, site: &Site) -> Result<()> {
        self.run_step(site, self.way.steps.register)
    }

    pub fn withdraw(&self, site: &Site) -> Result<()> {
        self.run_step(site, self.way.steps.withdraw)
    }

    /// Runs a step with the token of this way in. If it has one, the step must be refused without it.
    fn run_step(&self, site: &Site, step: Step) -> Result<()> {
        let title = self.way.title;
        let node = self.way.node;
        if !self.way.rules.is_empty() {
            let refusal = step(&site.client(node, Caller::ANONYMOUS), self).err();
            let refusal = refusal.with_context(|| format!("{title} needs no token"))?.to_string();
            ensure!(refusal.contains("lacks permission"), "{title}: {refusal}");
        }
        step(&site.client(node, self.writer), self).context(title)
    }

    fn labels(&self) -> Value {
        let port = self.frontend.to_string();
        let vip = format!("/{}:{VIP_PORT}", self.name);
        json!({ "HAPROXY_GROUP": "external", "HAPROXY_0_PORT": port, "VIP_0": vip })
    }

    /// The instance for an agent, with a check.
    fn definition(&self) -> Value {
        let name = &self.name;
        let at = self.endpoint;
        let check = json!({ "tcp": at, "interval": "1s" });
        json!({ "name": name, "address": at.ip(), "port": at.port(), "meta": self.labels(), "check": check })
    }

    /// The instance for the catalog. It has the address of its node, which has the name of the service.
    fn row(&self) -> Value {
        let name = &self.name;
        json!({ "ID": name, "Service": name, "Port": self.endpoint.port(), "Meta": self.labels() })
    }
}

const AGENT_API: Steps = Steps {
    register: |client, service| client.put("/v1/agent/service/register", &service.definition()),
    withdraw: |client, service| {
        client.put(&format!("/v1/agent/service/deregister/{}", service.name), &json!({}))
    },
};

const CATALOG: Steps = Steps {
    register: |client, service| {
        let node = &service.name;
        let address = service.endpoint.ip();
        client.put(
            "/v1/catalog/register",
            &json!({ "Node": node, "Address": address, "Service": service.row() }),
        )
    },
    withdraw: |client, Service { name, .. }| {
        client.put("/v1/catalog/deregister", &json!({ "Node": name, "ServiceID": name }))
    },
};

const TRANSACTION: Steps = Steps {
    register: |client, service| {
        let node = json!({ "Node": service.name, "Address": service.endpoint.ip() });
        let row = json!({ "Verb": "set", "Node": service.name, "Service": service.row() });
        client.put(
            "/v1/txn",
            &json!([{ "Node": { "Verb": "set", "Node": node } }, { "Service": row }]),
        )
    },
    withdraw: |client, Service { name, .. }| {
        let row =
            json!({ "Verb": "delete", "Node": name, "Service": { "ID": name, "Service": name } });
        client.put("/v1/txn", &json!([{ "Service": row }]))
    },
};

const DEFINITION: Steps = Steps {
    register: |client, service| {
        let mut definition = service.definition();
        definition["token"] = service.writer.token().into();
        define(client, "config.d", &[definition])?;
        command(client, &["reload"])
    },
    withdraw: |client, _| {
        define(client, "config.d", &[])?;
        command(client, &["reload"])
    },
};

const FILE: Steps = Steps {
    register: |client, service| define(client, "services.d", &[service.definition()]),
    withdraw: |client, _| define(client, "services.d", &[]),
};

fn define(client: &Client<'_>, directory: &str, services: &[Value]) -> Result<()> {
    let file = client.site.path(client.node, directory).join("services.json");
    Ok(std::fs::write(file, json!({ "services": services }).to_string())?)
}

const COMMAND: Steps = Steps {
    register: |client, service| {
        let name = &service.name;
        let address = service.endpoint.ip();
        let port = service.endpoint.port();
        let mut words = format!("services register -name={name} -address={address} -port={port}");
        for (key, value) in service.labels().as_object().into_iter().flatten() {
            words += &format!(" -meta={key}={}", value.as_str().unwrap_or_default());
        }
        command(client, &words.split(' ').collect::<Vec<_>>())
    },
    withdraw: |client, service| command(client, &["services", "deregister", "-id", &service.name]),
};

fn command(client: &Client<'_>, words: &[&str]) -> Result<()> {
    let ran = client.rutter(words)?;
    ensure!(ran.code == 0, "{words:?}: {}", ran.err);
    Ok(())
}

const DOCKER: Steps = Steps {
    register: |client, service| {
        let mut labels = service.labels();
        labels["rutter.name"] = json!(service.name);
        labels["rutter.check_tcp"] = json!("true");
        labels["rutter.check_interval"] = json!("1s");
        client.site.docker.run(&service.name, service.endpoint, &labels);
        Ok(())
    },
    withdraw: |client, service| {
        client.site.docker.remove(&service.name);
        Ok(())
    },
};

const KUBERNETES: Steps = Steps {
    register: |client, service| {
        let cluster = &client.site.kubernetes;
        let mut object = kubernetes::service(&service.name);
        for (key, value) in service.labels().as_object().into_iter().flatten() {
            object["metadata"]["annotations"][format!("consul.hashicorp.com/service-meta-{key}")] =
                value.clone();
        }
        let pod = ("pod".to_owned(), service.endpoint.ip().to_string().parse()?, true);
        cluster.post(&path_of("services", "default"), &object)?;
        let slice = kubernetes::slice(&service.name, service.endpoint.port(), [pod]);
        cluster.post(&path_of("endpointslices", "default"), &slice).map(drop)
    },
    withdraw: |client, service| {
        let path = path_of(&format!("endpointslices/{}", service.name), "default");
        client.site.kubernetes.delete(&path).map(drop)
    },
};

/// An app in one of the clusters of Mesos. The web server of the test has the port of its task.
const fn app<const CLUSTER: usize>() -> Steps {
    Steps {
        register: |client, service| post_app(&client.site.apps[CLUSTER], service),
        withdraw: |client, service| {
            let marathon = client.site.apps[CLUSTER].marathon.http.addr;
            let (body, status) =
                curl(marathon, &format!("/v2/apps/{}", service.name), &["-X", "DELETE"])?;
            ensure!(status == 200, "{body}");
            Ok(())
        },
    }
}

fn post_app(apps: &Apps, service: &Service) -> Result<()> {
    let labels = service.labels();
    let port = json!({ "port": service.endpoint.port(), "labels": { "VIP_0": labels["VIP_0"] } });
    let app = json!({
        "id": service.name, "cmd": "exec sleep infinity", "labels": labels,
        "portDefinitions": [port], "requirePorts": true, "healthChecks": [{ "protocol": "MESOS_TCP" }],
    });
    apps.post(&app.to_string()).map(drop)
}

const CLOUD_MAP: Steps = Steps {
    register: |client, service| {
        let mut input = records(&["A", "SRV"]);
        input["Name"] = json!(service.name);
        input["NamespaceId"] = json!(client.site.namespace);
        let id = client.cloud_map("create_service", input)?["Service"]["Id"].take();
        let mut attributes = service.labels();
        attributes["AWS_INSTANCE_IPV4"] = json!(service.endpoint.ip());
        attributes["AWS_INSTANCE_PORT"] = json!(service.endpoint.port().to_string());
        let input =
            json!({ "ServiceId": id, "InstanceId": service.name, "Attributes": attributes });
        client.cloud_map("register_instance", input).map(drop)
    },
    withdraw: |client, service| {
        let listed = client.cloud_map("list_services", json!({}))?;
        let input = json!({ "ServiceId": listed["Services"][0]["Id"], "InstanceId": service.name });
        client.cloud_map("deregister_instance", input).map(drop)
    },
};

const ECS: Steps = Steps {
    register: |client, service| {
        let mut account = client.site.ecs.account();
        let name = &service.name;
        account.service(name, "awsvpc");
        let ports = json!([{ "containerPort": service.endpoint.port() }]);
        account.define(name, "awsvpc", ports)["containerDefinitions"][0]["dockerLabels"] =
            service.labels();
        account.task(name, name, &service.endpoint.ip().to_string());
        Ok(())
    },
    withdraw: |client, service| {
        client.site.ecs.account().change(&service.name, "lastStatus", "STOPPED");
        Ok(())
    },
};
