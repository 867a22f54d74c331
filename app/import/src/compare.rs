//! Sends the same requests to both systems and collects the differences.
//!
//! The lists of a part are compared first. They name the services and queries, whose responses are compared next.

use super::answers::Judge;
use super::dns::{self, Question, Records, Resolvers};
use super::inventory::{Direction, Inventory};
use super::kubernetes;
use super::moved::{self, Machines};
use super::read::{CHECKS, ENTRIES, NODES, QUERIES, SERVICES, fits_in_path, keys_path};
use super::report::{Difference, Report, Topic};
use super::round::Import;
use super::row::{Id, Part, is_empty, text};
use super::system::{AT_ONCE, Error};
use client::path;
use futures_util::{StreamExt, TryStreamExt, stream};
use gocompat::url::query_escape;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// The most tags of a service that are requested one by one.
const MAX_TAGS: usize = 8;

/// A request that is sent to both systems in order to compare their responses.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Probe {
    /// The path of a list of instances.
    Instances(String),
    /// The path that executes a prepared query.
    Execution(String),
    /// A DNS query.
    Name(Question),
}

impl Probe {
    fn title(&self) -> String {
        match self {
            Probe::Instances(path) | Probe::Execution(path) => format!("GET {path}"),
            Probe::Name(question) => format!("DNS {question}"),
        }
    }
}

/// A service as the instances of both systems show it.
#[derive(Default)]
struct ServiceSummary<'i> {
    /// One spelling of its name. Instances may differ in case.
    name: &'i str,
    tags: BTreeSet<&'i str>,
}

/// The response to a probe over HTTP.
struct ProbeResponse {
    /// The other compared fields of a query's result; null for a plain list.
    summary: Value,
    instances: Value,
}

impl ProbeResponse {
    fn of(mut body: Value) -> ProbeResponse {
        let Some(instances) = body.get_mut("Nodes").map(Value::take) else {
            return ProbeResponse { summary: Value::Null, instances: body };
        };

        let summary = json!({
            "Service": body["Service"],
            "DNS": body["DNS"],
            "Failovers": body["Failovers"],
        });
        ProbeResponse { summary, instances }
    }
}

/// A comparison of both systems.
pub struct Comparison<'c> {
    /// The systems.
    pub import: &'c Import,
    /// Their DNS servers, if names are compared.
    pub resolvers: Option<&'c Resolvers>,
    /// The requests whose responses were the same. They are not repeated, so that a busy system can be found equal.
    pub passed: BTreeSet<String>,
    /// Whether a switch follows, after which Consul's agents keep no row of rutter up to date.
    pub is_for_switch: bool,
}

impl Comparison<'_> {
    /// Compares a part.
    pub async fn run(&mut self, part: Part, direction: Direction) -> Result<Report, Error> {
        // ACL objects are never copied back.
        if part == Part::Acl && direction == Direction::Back {
            return Ok(Report::default());
        }
        self.import.with_progress(part, "comparing", self.compare(part, direction)).await
    }

    async fn compare(&mut self, part: Part, direction: Direction) -> Result<Report, Error> {
        let import = self.import;
        let mut report = Report::default();
        let (mut source, mut target) = import.read(part, direction).await?;
        let (from, to) = direction.names();
        report.note_incomplete(&source, from);
        report.note_incomplete(&target, to);
        if part == Part::Catalog && direction == Direction::In {
            report.add(self.losses(&source, &target).await);
        }

        let mut judge = Judge::new(direction);
        let mut partly_ignored = judge.ignore_uncopied(&source, &target);
        // Queries return the instances of the catalog, so they are executed only if that is imported too.
        let has_catalog = import.store.lock().await.record.phase(Part::Catalog).is_some();
        let executes_queries = part == Part::Queries && has_catalog && !source.rows.is_empty();
        if executes_queries {
            let (source, target) = import.read(Part::Catalog, direction).await?;
            partly_ignored = judge.ignore_uncopied(&source, &target);
        }

        judge.select(&mut source);
        judge.select(&mut target);
        let own =
            judge.take_own(&source, &mut target, import.store.lock().await.record.marks(part));
        for id in own {
            report.note(Topic::Own, to, &id);
        }

        let mut compared = 0;
        for list in lists(part, &import.prefixes) {
            let in_source = list.take_rows(&mut source);
            let in_target = list.take_rows(&mut target);
            let request = format!("GET {}", list.path);
            report.differences.extend(judge.rows(&request, &in_source, &in_target));
            if !source.missing.contains(&list.path) {
                compared += 1;
            }

            // The rows are put back because the probes are made from them. Keys have no probes.
            if part != Part::Keys {
                source.rows.extend(in_source.rows);
                target.rows.extend(in_target.rows);
            }
        }

        let probes = match part {
            // A snapshot cannot answer requests.
            _ if import.consul.snapshot.is_some() => Vec::new(),
            Part::Catalog => self.catalog_probes(&source, &target, &partly_ignored),
            Part::Queries if executes_queries => self.query_probes(&source, &partly_ignored),
            Part::Queries | Part::Keys | Part::Acl | Part::Config => Vec::new(),
        };

        *report.compared.get_or_insert(0) += compared;
        report.add(self.probe_all(probes, &judge).await?);
        Ok(report)
    }

    /// Reports the services that an agent or a source of rutter should have taken over, but has not. Their rows are not
    /// copied, so the other comparisons ignore them.
    async fn losses(&self, consul: &Inventory, rutter: &Inventory) -> Report {
        let running = match self.is_for_switch {
            true => moved::unreplaced_agents(consul, rutter),
            false => self.import.running_agents(consul, rutter),
        };

        let store = self.import.store.lock().await;
        let machines = Machines::new(consul, rutter);
        let awaited =
            machines.awaited(store.record.awaited(), store.record.marks(Part::Catalog), &running);

        let mut report = Report::default();
        report.add_losses(machines.losses(&awaited), moved::REMEDY);
        report.add_losses(kubernetes::unserved(consul, rutter), kubernetes::REMEDY);
        report
    }

    /// Sends the probes that have not passed yet. A probe that passed earlier still counts as compared.
    async fn probe_all(&mut self, probes: Vec<Probe>, judge: &Judge) -> Result<Report, Error> {
        let (passed, probes): (Vec<_>, Vec<_>) =
            probes.into_iter().partition(|it| self.passed.contains(&it.title()));
        let results = stream::iter(&probes).map(|probe| self.probe(probe, judge)).buffered(AT_ONCE);
        let results: Vec<_> = results.try_collect().await?;

        let (from, _) = judge.direction.names();
        let mut report = Report::default();
        let mut compared = 0;
        for (probe, found) in probes.iter().zip(results) {
            match found {
                None => report.note(
                    Topic::Missing,
                    format!("{from} does not have the endpoint"),
                    &probe.title(),
                ),
                Some(found) => {
                    compared += 1;
                    if found.is_empty() {
                        self.passed.insert(probe.title());
                    }
                    report.differences.extend(found);
                }
            }
        }

        report.compared = Some(compared + passed.len());
        Ok(report)
    }

    /// The requests that clients would send for each service and node.
    ///
    /// `partly_ignored` names the services of which some instances are not compared. They get no DNS probes, because
    /// those instances cannot be filtered out of a DNS response.
    fn catalog_probes(
        &self,
        source: &Inventory,
        target: &Inventory,
        partly_ignored: &BTreeSet<String>,
    ) -> Vec<Probe> {
        let mut services: BTreeMap<String, ServiceSummary<'_>> = BTreeMap::new();
        for (_, row, service) in source.instances().chain(target.instances()) {
            let ServiceSummary { name, tags } = services.entry(service).or_default();
            *name = row.text("Service").max(*name);
            tags.extend(row.body["Tags"].as_array().into_iter().flatten().map(text));
        }

        let mut probes = Vec::new();
        for (service, ServiceSummary { name, tags }) in &services {
            // Such a service cannot be requested by name. Its instances were already compared as rows.
            if !fits_in_path(name) {
                continue;
            }

            let tags = tags.iter().filter(|tag| !tag.is_empty()).take(MAX_TAGS);
            let health = path("/v1/health/service/", name);
            let tagged = tags.clone().map(|tag| format!("{health}?tag={}", query_escape(tag)));
            let plain =
                [path("/v1/catalog/service/", name), health.clone(), format!("{health}?passing")];
            probes.extend(plain.into_iter().chain(tagged).map(Probe::Instances));

            if !partly_ignored.contains(service) {
                probes.extend(self.dns_probes(&[name, "service"], &dns::OF_SERVICES));
                probes.extend(
                    tags.flat_map(|tag| self.dns_probes(&[tag, name, "service"], &[dns::SRV])),
                );
            }
        }

        let nodes = source.rows.iter().filter(|(id, _)| matches!(id, Id::Node(_)));
        probes.extend(
            nodes.flat_map(|(_, row)| self.dns_probes(&[row.text("Node"), "node"], &dns::OF_NODES)),
        );
        probes
    }

    /// The requests that execute each prepared query. Templates are skipped, because their result depends on the name
    /// that a client uses.
    fn query_probes(&self, source: &Inventory, partly_ignored: &BTreeSet<String>) -> Vec<Probe> {
        let mut probes = Vec::new();
        for row in source.rows.values().filter(|row| is_empty(&row.body["Template"])) {
            let name = row.text("Name");
            probes.push(Probe::Execution(format!("{}/execute", path("/v1/query/", name))));
            if !partly_ignored.contains(&text(&row.body["Service"]["Service"]).to_lowercase()) {
                probes.extend(self.dns_probes(&[name, "query"], &[dns::SRV]));
            }
        }
        probes
    }

    /// A DNS probe for each type; none if names are not compared, or if the labels make no host name.
    fn dns_probes(&self, labels: &[&str], types: &[dns::Type]) -> Vec<Probe> {
        let question = |kind: &dns::Type| self.resolvers?.question(labels, *kind);
        types.iter().filter_map(question).map(Probe::Name).collect()
    }

    /// The differences of the responses; `None` if the source does not have the endpoint.
    async fn probe(&self, probe: &Probe, judge: &Judge) -> Result<Option<Vec<Difference>>, Error> {
        let request = probe.title();
        let path = match (probe, self.resolvers) {
            (Probe::Instances(path) | Probe::Execution(path), _) => path,
            (Probe::Name(_), None) => return Ok(None),
            (Probe::Name(question), Some(resolvers)) => {
                let (consul, rutter) = resolvers.resolve(question).await?;
                return Ok(Some(different_records(&request, &consul, &rutter)));
            }
        };

        let (source, target) = self.import.sides(judge.direction);
        let (source, target) =
            tokio::try_join!(source.system.read(path), target.system.read(path))?;
        let Some(source) = source else { return Ok(None) };
        let Some(target) = target else {
            return Ok(Some(vec![judge.one_sided(&request, "the response".to_owned(), true)]));
        };

        let source = ProbeResponse::of(source.body);
        let target = ProbeResponse::of(target.body);
        let mut found = judge.values(&request, "the result", &source.summary, &target.summary);

        let mut source_rows = judge.rows_of(source.instances);
        self.import.unknown_fields.borrow().remove_from(&mut source_rows);
        found.extend(judge.rows(&request, &source_rows, &judge.rows_of(target.instances)));
        Ok(Some(found))
    }
}

/// The records that only one DNS server returns. A missing response is a difference too, so its query is repeated.
fn different_records(request: &str, consul: &Records, rutter: &Records) -> Vec<Difference> {
    if let (Ok(consul), Ok(rutter)) = (consul, rutter) {
        let judge = Judge::new(Direction::In);
        let records = consul.symmetric_difference(rutter);
        return records
            .map(|it| judge.one_sided(request, it.clone(), consul.contains(it)))
            .collect();
    }

    let state =
        |records: &Records| records.as_ref().err().map_or("present", String::as_str).to_owned();
    vec![Difference {
        request: request.to_owned(),
        row: "the response".to_owned(),
        field: String::new(),
        consul: state(consul),
        rutter: state(rutter),
    }]
}

/// An endpoint that lists rows. Differences in those rows are reported under its path.
struct List<'p> {
    path: String,
    table: &'static str,
    /// The prefix of its keys; empty for other tables.
    prefix: &'p str,
}

impl List<'_> {
    /// Moves the rows of this list out of an inventory.
    fn take_rows(&self, all: &mut Inventory) -> Inventory {
        let is_listed = |id: &Id| match id {
            Id::Key(key) => key.starts_with(self.prefix),
            other => other.table() == self.table,
        };

        let rows = all.rows.extract_if(.., |id, _| is_listed(id)).collect();
        Inventory { rows, ..Inventory::default() }
    }
}

fn lists(part: Part, prefixes: &[String]) -> Vec<List<'_>> {
    let whole = |path: &str, table| List { path: path.to_owned(), table, prefix: "" };

    match part {
        Part::Catalog => {
            vec![whole(NODES, "nodes"), whole(SERVICES, "instances"), whole(CHECKS, "checks")]
        }
        Part::Keys => prefixes
            .iter()
            .map(|prefix| List { path: keys_path(prefix), table: "keys", prefix })
            .collect(),
        Part::Queries => vec![whole(QUERIES, "queries")],
        Part::Acl => super::acl::KINDS.map(|kind| whole(kind.list, kind.table)).into(),
        Part::Config => vec![whole(ENTRIES, "config entries")],
    }
}
