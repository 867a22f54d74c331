//! All records of the zone, by task or by name.

use super::{MesosDns, pretty, serial};
use catalog::{IfCached, Interest};
use catalog::{InstanceKey, Watch};
use model::Mesos;
use rutter_core::{RecordData, ZoneRecord};
use rutter_http::problem::Stop;
use rutter_http::read::{Body, ReadInput, ReadOutput};
use serde::Serialize;
use std::collections::{BTreeMap, HashMap};

#[derive(Serialize)]
struct EnumerationShape<'v> {
    frameworks: Vec<FrameworkShape<'v>>,
}

#[derive(Serialize)]
struct FrameworkShape<'v> {
    tasks: Vec<TaskShape<'v>>,
    name: &'v str,
}

#[derive(Serialize)]
struct TaskShape<'v> {
    name: &'v str,
    id: &'v str,
    records: Vec<RecordShape<'v>>,
}

#[derive(Serialize)]
struct RecordShape<'v> {
    name: &'v str,
    host: String,
    rtype: &'static str,
}

/// `enumerate`: the records of each task. A record that several tasks share is listed for the first one.
pub fn enumerate(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let records = records(input)?;
    let mut tasks: HashMap<&InstanceKey, Vec<RecordShape>> = HashMap::new();
    for record in &records {
        if let Some(instance) = &record.instance {
            let ZoneRecord { name, data, .. } = record;
            let shape = RecordShape { name, host: host(data), rtype: rtype(data) };
            tasks.entry(instance).or_default().push(shape);
        }
    }
    let mut frameworks: BTreeMap<&str, Vec<TaskShape>> = BTreeMap::new();
    for (instance, records) in tasks {
        let Some(row) = input.view.instance(instance)? else { continue };
        match row.mesos.as_deref() {
            Some(Mesos::Task(task)) => {
                let shape = TaskShape { name: &task.name, id: &task.id, records };
                frameworks.entry(&task.framework).or_default().push(shape);
            }
            Some(Mesos::Framework(framework)) => {
                frameworks.entry(&framework.name).or_default();
            }
            _ => {}
        }
    }
    for tasks in frameworks.values_mut() {
        tasks.sort_unstable_by(|a, b| (a.name, a.id).cmp(&(b.name, b.id)));
    }
    let frameworks =
        frameworks.into_iter().map(|(name, tasks)| FrameworkShape { tasks, name }).collect();
    Ok(listed(input, &EnumerationShape { frameworks }))
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct TransferShape<'v> {
    #[serde(rename = "TTL")]
    ttl: i64,
    serial: u32,
    refresh_seconds: i64,
    mname: &'v str,
    rname: &'v str,
    domain: &'v str,
    records: RecordsShape<'v>,
}

#[derive(Default, Serialize)]
struct RecordsShape<'v> {
    #[serde(rename = "As")]
    ipv4: BTreeMap<&'v str, Vec<String>>,
    #[serde(rename = "AAAAs")]
    ipv6: BTreeMap<&'v str, Vec<String>>,
    #[serde(rename = "SRVs")]
    services: BTreeMap<&'v str, Vec<String>>,
}

/// `axfr`: the data of each name.
pub fn axfr(input: &ReadInput) -> Result<ReadOutput, Stop> {
    let records = records(input)?;
    let mut shape = RecordsShape::default();
    for ZoneRecord { name, data, .. } in &records {
        let names = match rtype(data) {
            "A" => &mut shape.ipv4,
            "AAAA" => &mut shape.ipv6,
            _ => &mut shape.services,
        };
        names.entry(name.as_str()).or_default().push(host(data));
    }
    let settings = input.call.dialect_as::<MesosDns>().settings.load();
    let config = &settings.config;
    let shape = TransferShape {
        ttl: config.ttl,
        serial: serial(input.view),
        refresh_seconds: config.refresh_seconds,
        mname: &config.soa_mname,
        rname: &config.soa_rname,
        domain: &config.domain,
        records: shape,
    };
    Ok(listed(input, &shape))
}

/// All records of the zone, each once.
fn records(input: &ReadInput) -> IfCached<Vec<ZoneRecord>> {
    input.view.require(Interest::Registry(input.tenant()))?;
    let settings = input.call.dialect_as::<MesosDns>().settings.load();
    let names = input.call.context.names.as_ref();
    let records = names.and_then(|names| names.records(input.view, &settings.config.domain));
    let mut records = records.unwrap_or_default();
    records.dedup_by(|next, record| (&next.name, &next.data) == (&record.name, &record.data));
    Ok(records)
}

/// The response, which is valid until an instance, a check or a node changes.
fn listed<T: Serialize>(input: &ReadInput, shape: &T) -> ReadOutput {
    let tenant = input.tenant();
    let watches = vec![Watch::Services(tenant), Watch::Checks(tenant), Watch::Nodes(tenant)];
    ReadOutput { watches, ..super::output(input, Body::Json(pretty(shape))) }
}

fn host(data: &RecordData) -> String {
    match data {
        RecordData::Address(ip) => ip.to_string(),
        RecordData::Service { target, port, .. } => format!("{target}:{port}"),
    }
}

fn rtype(data: &RecordData) -> &'static str {
    match data {
        RecordData::Address(ip) if ip.is_ipv4() => "A",
        RecordData::Address(_) => "AAAA",
        RecordData::Service { .. } => "SRV",
    }
}
