//! The instances of web sites. The operator registers them in the catalog, and they run on the test's own host.

use anyhow::Result;
use blackbox::cluster::CLIENT;
use fakes::http::{Reply, Server};
use serde_json::{Value, json};

use crate::background::for_the_day;
use crate::cast::Website;
use crate::chronicle::{Entrance, Origin};
use crate::observers;
use crate::stage::Stage;

/// The node of these instances in the catalog. It has no agent.
const NODE: &str = "webhost";

/// The labels of an instance.
pub struct Labels {
    pub port: u16,
    pub host: String,
    /// Whether the label of the host has a typo in its name, so that it declares nothing.
    pub is_host_mistyped: bool,
}

impl Labels {
    /// The labels that the instances of a site should have.
    pub fn of(website: Website) -> Labels {
        Labels { port: website.port(), host: format!("{website}.example"), is_host_mistyped: false }
    }

    pub fn metadata(&self) -> Value {
        let host_label = if self.is_host_mistyped { "HAPROXY_0_VHOSTS" } else { "HAPROXY_0_VHOST" };

        json!({
            "HAPROXY_GROUP": "external",
            "HAPROXY_0_PORT": self.port.to_string(),
            host_label: self.host,
        })
    }

    fn entrances(&self) -> Vec<Entrance> {
        let mut entrances = vec![Entrance::Port(self.port)];
        if !self.is_host_mistyped {
            entrances.push(Entrance::Host(self.host.clone()));
        }
        entrances
    }
}

/// Starts and registers an instance. From then on, clients visit each host and port that it declares.
pub fn publish(stage: Stage, website: Website, id: &str, labels: &Labels) -> Result<()> {
    let first_try = stage.diary.now();
    start(stage, id, json!({ "Service": website.name(), "Meta": labels.metadata() }))?;

    let origin = Origin {
        website,
        id: id.to_owned(),
        entrances: labels.entrances(),
        registration: stage.diary.since(first_try),
        leaving: None,
        deregistered: None,
    };
    for entrance in record(stage, origin) {
        observers::visit(stage, entrance);
    }
    Ok(())
}

/// Starts a server whose page is `id`, and registers it with these further fields of an instance.
pub fn start(stage: Stage, id: &str, fields: Value) -> Result<&'static Server> {
    let page = id.to_owned();
    let respond = move |_: &_| Reply::of(200, "text/plain", page.clone());
    let server = for_the_day(Server::start((CLIENT, 0).into(), 1, Box::new(respond))?);

    let note = format!("{id} is registered with {fields}");
    let mut instance = fields;
    instance["ID"] = id.into();
    instance["Port"] = server.addr.port().into();

    let registration = json!({ "Node": NODE, "Address": CLIENT, "Service": instance });
    write(stage, "/v1/catalog/register", &registration)?;
    stage.diary.note(note);
    Ok(server)
}

/// Deregisters an instance. That is no error if it was never registered.
pub fn withdraw(stage: Stage, id: &str) -> Result<()> {
    let first_try = stage.diary.now();
    amend(stage, id, |origin| origin.leaving = Some(first_try));

    write(stage, "/v1/catalog/deregister", &json!({ "Node": NODE, "ServiceID": id }))?;
    stage.diary.note(format!("{id} is deregistered"));

    let confirmed = stage.diary.now();
    amend(stage, id, |origin| origin.deregistered = Some(confirmed));
    Ok(())
}

fn write(stage: Stage, path: &str, body: &Value) -> Result<()> {
    let site = stage.site;

    site.persist(path, |server| {
        site.machine(server).call("PUT", path, &site.management_token(), body).map(drop)
    })
}

/// Adds an instance to the chronicle, and returns the entrances that it is the first to declare.
fn record(stage: Stage, origin: Origin) -> Vec<Entrance> {
    let origins = &mut stage.diary.chronicle().sites.origins;

    let mut new = origin.entrances.clone();
    new.retain(|entrance| !origins.iter().any(|earlier| earlier.entrances.contains(entrance)));

    origins.push(origin);
    new
}

fn amend(stage: Stage, id: &str, change: impl FnOnce(&mut Origin)) {
    let origins = &mut stage.diary.chronicle().sites.origins;

    if let Some(origin) = origins.iter_mut().find(|origin| origin.id == id) {
        change(origin);
    }
}
