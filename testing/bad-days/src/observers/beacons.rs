//! The clients of a day with two datacenters. Some write the beacons, and the others ask for them.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use super::{Clients, PAUSE, dns, monitor};
use crate::background::repeat;
use crate::cast::{Datacenter, Node};
use crate::chronicle::{Beacon, Beacons, Edition, Probe, Question, Sighting, Signal};
use crate::site::{Machine, Site};
use crate::stage::Stage;

/// The time between two editions, and between two reports of dc2.
const SLOW_PAUSE: Duration = Duration::from_secs(3);

/// The description of a beacon's token is this text and the edition.
const TOKEN_PREFIX: &str = "beacon ";

fn service(datacenter: Datacenter) -> String {
    format!("beacon-{}", datacenter.name())
}

fn probes(site: &Site) -> Vec<Probe> {
    let mut probes =
        Vec::from(Node::SECONDARY.map(|node| Probe { node, question: Question::LocalName }));

    for node in [Node::S1, Node::S2, Node::S3, Node::A1, Node::T1, Node::B1] {
        probes.extend(
            [Question::RemoteName, Question::Failover].map(|question| Probe { node, question }),
        );
    }
    if !site.management_token().is_empty() {
        probes.push(Probe { node: Node::T1, question: Question::GlobalToken });
    }
    probes
}

/// Creates the failover queries, and starts the clients.
pub fn start(stage: Stage) -> Result<()> {
    let site = stage.site;
    let clients = Clients { stage, interests: Vec::new() };

    for datacenter in Datacenter::BOTH {
        let other = datacenter.other();
        let failover = json!({ "Datacenters": [other.name()] });
        let query = json!({ "Name": service(other), "Service": { "Service": service(other), "Failover": failover } });
        site.persist("a failover query", |_| call(site, datacenter, "POST", "/v1/query", &query))?;

        clients.spawn_at(None, move || keep_publishing(stage, Beacon::Service(datacenter)));
    }
    if !site.management_token().is_empty() {
        clients.spawn_at(None, move || keep_publishing(stage, Beacon::Token));
    }

    for probe in probes(site) {
        clients.spawn_at(Some(probe.node), move || keep_asking(stage, probe));
    }
    clients.spawn_at(Some(Node::T1), move || keep_monitoring(stage));
    Ok(())
}

/// Fails until every client finds its beacon, and dc2 has nothing to report.
pub fn ensure_all_are_seen(site: &Site, beacons: &Beacons) -> Result<()> {
    for probe in probes(site) {
        let last = beacons.sightings.iter().rfind(|it| it.probe == probe).map(|it| &it.signal);
        ensure!(matches!(last, Some(Signal::Edition(_))), "{probe:?} got {last:?}");
    }

    let report = beacons.reports.last().context("dc2 has given no report")?;
    ensure!(report.entries.is_empty(), "dc2 reports {:?}", report.texts());
    Ok(())
}

fn call(
    site: &Site,
    datacenter: Datacenter,
    method: &str,
    path: &str,
    body: &Value,
) -> Result<Value> {
    let server = match datacenter {
        Datacenter::Primary => site.working_server()?,
        Datacenter::Secondary => Node::T1,
    };

    site.machine(server).call(method, path, &site.management_token(), body)
}

fn keep_publishing(stage: Stage, beacon: Beacon) -> Result<()> {
    let mut number = 0;

    repeat(SLOW_PAUSE, || {
        number += 1;
        let began = stage.diary.now();
        let written = match beacon {
            Beacon::Service(datacenter) => move_instance(stage.site, datacenter, number),
            Beacon::Token => replace_token(stage.site, number),
        };

        if written.is_ok() {
            let edition = Edition { beacon, number, span: stage.diary.since(began) };
            stage.diary.chronicle().beacons.editions.push(edition);
        }
        Ok(())
    })
}

fn move_instance(site: &Site, datacenter: Datacenter, port: u16) -> Result<()> {
    let instance = json!({ "Service": service(datacenter), "Port": port });
    let registration = json!({ "Node": "beacon", "Address": "10.0.77.99", "Service": instance });

    call(site, datacenter, "PUT", "/v1/catalog/register", &registration).map(drop)
}

fn replace_token(site: &Site, number: u16) -> Result<()> {
    let primary = Datacenter::Primary;
    call(
        site,
        primary,
        "PUT",
        "/v1/acl/token",
        &json!({ "Description": format!("{TOKEN_PREFIX}{number}") }),
    )?;

    let listed = call(site, primary, "GET", "/v1/acl/tokens", &Value::Null)?;
    let tokens = listed.as_array().context("no list of tokens")?;
    ensure!(
        tokens.iter().any(|it| edition_of(it) == Some(number)),
        "a restore has removed the new token"
    );

    for former in tokens.iter().filter(|it| edition_of(it).is_some_and(|edition| edition < number))
    {
        let accessor = former["AccessorID"].as_str().context("no accessor")?;
        call(site, primary, "DELETE", &format!("/v1/acl/token/{accessor}"), &Value::Null)?;
    }
    Ok(())
}

fn edition_of(token: &Value) -> Option<u16> {
    token["Description"].as_str()?.strip_prefix(TOKEN_PREFIX)?.parse().ok()
}

fn keep_asking(stage: Stage, probe: Probe) -> Result<()> {
    repeat(PAUSE, || {
        let asked = stage.diary.now();
        let signal = match ask(stage.site, probe) {
            Ok(Some(edition)) => Signal::Edition(edition),
            Ok(None) => Signal::Denied,
            Err(error) => Signal::Failed(format!("{error:#}")),
        };

        let sighting = Sighting { probe, span: stage.diary.since(asked), signal };
        stage.diary.chronicle().beacons.sightings.push(sighting);
        Ok(())
    })
}

fn ask(site: &Site, probe: Probe) -> Result<Option<u16>> {
    let own = probe.node.datacenter();
    let name = match probe.question {
        Question::LocalName => format!("{}.service.consul", service(own)),
        Question::RemoteName => {
            format!("{}.service.{}.consul", service(own.other()), own.other().name())
        }
        Question::Failover => format!("{}.query.consul", service(own.other())),
        Question::GlobalToken => return oldest_token(site),
    };

    Ok(dns::endpoints(&name)?.first().map(|endpoint| endpoint.port()))
}

fn oldest_token(site: &Site) -> Result<Option<u16>> {
    let token = site.management_token();
    let response = Machine::local_client().send_with(
        "GET",
        "/v1/acl/tokens?stale",
        &[("X-Consul-Token", &token)],
        b"",
    )?;

    // The management token is global too.
    if response.status == 403 {
        return Ok(None);
    }

    let listed = response.expect_status(200)?.json()?;
    Ok(listed.as_array().context("no list of tokens")?.iter().filter_map(edition_of).min())
}

fn keep_monitoring(stage: Stage) -> Result<()> {
    repeat(SLOW_PAUSE, || {
        let report = monitor::report(stage, Node::T1);
        stage.diary.chronicle().beacons.reports.push(report);
        Ok(())
    })
}
