//! `/v1/agent/metrics` and `/metrics`: the metrics of the process in three formats.
//!
//! The registry writes OpenMetrics. Older scrapers get the Prometheus text format, and Consul's JSON has the
//! changes over an interval. Source: Consul, "Agent HTTP API", "View metrics"; OpenMetrics 1.0; "Prometheus
//! exposition formats".

mod names;
mod statsd;
mod summaries;

pub use statsd::push;

use http::StatusCode;
use http::header::{ACCEPT, HeaderMap};
use rutter_http::answer::{Answer, Content};
use rutter_http::call::Call;
use rutter_http::exposition::{Exposition, SampleValues};
use rutter_http::problem::Problem;
use serde::Serialize;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// The changes since the beginning of the interval.
fn changes(metrics: &Exposition) -> Json {
    let own = metrics.text();
    let text = names::translate(&own, &metrics.telemetry, &[names::host(&metrics.telemetry)]);
    let mut json = Families::of(&(own + &text)).changes_in(&metrics.changes);
    // The memory is there twice unless the settings change its name.
    let mut seen = std::collections::BTreeSet::new();
    json.gauges.retain(|it| seen.insert((it.name.clone(), it.labels.clone())));
    json
}

/// The same as the lines that Consul prints at SIGUSR1.
pub fn dump(metrics: &Exposition) -> String {
    let Json { timestamp, gauges, counters, samples, .. } = changes(metrics);
    let line = |kind, name: String, labels: BTreeMap<String, String>, value| {
        format!(
            "[{timestamp}][{kind}] '{}': {value}",
            labels.values().fold(name, |name, label| name + "." + label)
        )
    };
    let gauges =
        gauges.into_iter().map(|it| line('G', it.name, it.labels, format!("{:.3}", it.value)));
    let others =
        counters.into_iter().map(|it| ('C', it)).chain(samples.into_iter().map(|it| ('S', it)));
    let others = others.map(
        |(kind, SampleShape { name, labels, count, min, mean, max, stddev, sum, .. })| {
            let spread = format!("Min: {min:.3} Mean: {mean:.3} Max: {max:.3} Stddev: {stddev:.3}");
            line(kind, name, labels, format!("Count: {count} {spread} Sum: {sum:.3}"))
        },
    );
    Vec::from_iter(gauges.chain(others)).join("\n")
}

/// `GET /metrics`: OpenMetrics, or the Prometheus text format if the client does not accept it.
pub async fn scrape(call: Call) -> Result<Answer, Problem> {
    call.must_read_agent()?;
    Ok(prometheus_response(&call, false))
}

/// `GET /v1/agent/metrics`: JSON, or text if `format=prometheus` or `Accept` requests it.
pub async fn metrics(call: Call) -> Result<Answer, Problem> {
    call.must_read_agent()?;
    let format = call.query.first("format").unwrap_or_default();
    if format == "prometheus" || wants_text(&call.request.head.headers) {
        return Ok(prometheus_response(&call, true));
    }
    Ok(Answer::json(&changes(&call.context.exposition)))
}

fn accepts(headers: &HeaderMap, what: &str) -> bool {
    let accept = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
    accept.into_iter().any(|value| value.contains(what))
}

fn wants_text(headers: &HeaderMap) -> bool {
    let prometheus = accepts(headers, "text/plain") && accepts(headers, "version=0.0.4")
        || accepts(headers, "text/plain;version=0.4.0");
    prometheus || accepts(headers, "application/openmetrics-text")
}

const OPEN_METRICS: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";

fn prometheus_response(call: &Call, with_consul_names: bool) -> Answer {
    let metrics = &call.context.exposition;
    let is_open = accepts(&call.request.head.headers, "application/openmetrics-text");
    let own = metrics.text();
    let more =
        if with_consul_names { summaries::text(&own, metrics, is_open) } else { String::new() };
    let content = match is_open {
        true => Content::Typed(OPEN_METRICS, (more + &own).into()),
        false => Content::Typed(PROMETHEUS, (more + &to_prometheus_text(&own)).into()),
    };
    Answer::new(StatusCode::OK, content)
}

/// Converts OpenMetrics to the Prometheus text format: families of counters have the names of their samples,
/// and units and the end marker are omitted.
fn to_prometheus_text(text: &str) -> String {
    let counters: Vec<&str> = text
        .lines()
        .filter_map(|line| line.strip_prefix("# TYPE ")?.strip_suffix(" counter"))
        .collect();
    let mut out = String::with_capacity(text.len());
    for line in text.lines().filter(|line| *line != "# EOF" && !line.starts_with("# UNIT ")) {
        let named = ["# HELP ", "# TYPE "].iter().find_map(|word| {
            let (name, rest) = line.strip_prefix(word)?.split_once(' ')?;
            counters.contains(&name).then(|| format!("{word}{name}_total {rest}"))
        });
        out.push_str(named.as_deref().unwrap_or(line));
        out.push('\n');
    }
    out
}

/// The metric families in the registry's text.
struct Families<'t>(Vec<Family<'t>>);

struct Family<'t> {
    name: &'t str,
    kind: &'t str,
    /// (name with labels, value).
    samples: Vec<(&'t str, f64)>,
}

impl<'t> Families<'t> {
    /// Parses the text of our own encoder.
    fn of(text: &'t str) -> Families<'t> {
        let mut families: Vec<Family<'t>> = Vec::new();
        for line in text.lines() {
            if let Some(typed) = line.strip_prefix("# TYPE ") {
                let (name, kind) = typed.split_once(' ').unwrap_or((typed, "unknown"));
                families.push(Family { name, kind, samples: Vec::new() });
            } else if !line.starts_with('#')
                && let Some((sample, value)) = line.rsplit_once(' ')
                && let Some(family) = families.last_mut()
            {
                family.samples.push((sample, value.parse().unwrap_or(0.0)));
            }
        }
        Families(families)
    }

    fn samples(&self) -> BTreeMap<String, f64> {
        let all = self.0.iter().flat_map(|family| &family.samples);
        all.map(|(sample, value)| ((*sample).to_owned(), *value)).collect()
    }

    fn changes_in(&self, interval: &rutter_http::exposition::Interval) -> Json {
        let at = Instant::now();
        interval.since(SampleValues { at, samples: self.samples() }, |began| {
            self.changes_since(began, at)
        })
    }

    fn changes_since(&self, began: &SampleValues, now: Instant) -> Json {
        let seconds = (now - began.at).as_secs_f64().max(0.001);
        let timestamp = jiff::Timestamp::now().strftime("%Y-%m-%d %H:%M:%S +0000 UTC").to_string();
        let mut json = Json { timestamp, ..Json::default() };
        for family in &self.0 {
            if family.name == RESIDENT {
                json.gauges
                    .extend(family.gauges().map(|gauge| GaugeShape { name: allocated(), ..gauge }));
            }
            match family.kind {
                "gauge" => json.gauges.extend(family.gauges()),
                "counter" => json.counters.extend(family.counters(began, seconds)),
                "histogram" => json.samples.extend(family.histograms(began, seconds)),
                _ => {}
            }
        }
        json
    }
}

/// The memory of the process, which is also reported under Consul's name.
const RESIDENT: &str = "rutter_process_resident_memory_bytes";

/// Consul's name for it. Names of its gauges contain the host name. Source: Consul, "Agent telemetry".
fn allocated() -> String {
    format!("consul.{}runtime.alloc_bytes", names::host(&Default::default()))
}

impl Family<'_> {
    /// The name in Consul's style: with dots, and beginning with the product's name.
    fn consul_name(&self) -> String {
        if self.name.contains('.') {
            return self.name.to_owned();
        }
        let name = self.name.strip_prefix("rutter_").unwrap_or(self.name);
        format!("consul.{}", name.replacen('_', ".", 1))
    }

    fn gauges(&self) -> impl Iterator<Item = GaugeShape> {
        self.samples.iter().map(|(sample, value)| GaugeShape {
            name: self.consul_name(),
            value: *value,
            labels: labels(sample, ""),
        })
    }

    fn counters(&self, began: &SampleValues, seconds: f64) -> Vec<SampleShape> {
        let grown = self.samples.iter().map(|(sample, value)| {
            (sample, value - began.samples.get(*sample).copied().unwrap_or(0.0))
        });
        let changes = grown.filter(|(_, by)| *by > 0.0).map(|(sample, by)| SampleShape {
            name: self.consul_name(),
            count: by as u64,
            rate: by / seconds,
            sum: by,
            min: 1.0,
            max: 1.0,
            mean: 1.0,
            stddev: 0.0,
            values: Vec::new(),
            labels: labels(sample, ""),
        });
        changes.collect()
    }

    /// The changes of histograms, by their labels without `le`. The minimum and maximum are edges of buckets.
    fn histograms(&self, began: &SampleValues, seconds: f64) -> Vec<SampleShape> {
        let mut histograms: BTreeMap<String, HistogramChange> = BTreeMap::new();
        for (sample, value) in &self.samples {
            let by = value - began.samples.get(*sample).copied().unwrap_or(0.0);
            let key = serde_json::to_string(&labels(sample, "le")).unwrap_or_default();
            let histogram = histograms.entry(key).or_default();
            histogram.labels = labels(sample, "le");
            let name = sample.split('{').next().unwrap_or_default();
            if name.ends_with("_sum") {
                histogram.sum = by;
            } else if name.ends_with("_count") {
                histogram.count = by;
            } else if let Some(edge) = labels(sample, "").get("le") {
                let edge = edge.parse().unwrap_or(f64::INFINITY);
                histogram.bucket(edge, by);
            }
        }
        let changes = histograms.into_values().filter(|histogram| histogram.count > 0.0);
        changes.map(|histogram| histogram.shape(self.consul_name(), seconds)).collect()
    }
}

#[derive(Default)]
struct HistogramChange {
    labels: BTreeMap<String, String>,
    sum: f64,
    count: f64,
    below: f64,
    edge: f64,
    min: Option<f64>,
    max: f64,
    /// Sums over the middles of the buckets, from which the standard deviation is estimated.
    middles: f64,
    squares: f64,
    /// The middle and the count of each bucket that has grown.
    values: Vec<(f64, f64)>,
}

impl HistogramChange {
    /// Adds the next bucket: `up_to` is the number of values at or below its edge.
    fn bucket(&mut self, edge: f64, up_to: f64) {
        let within = up_to - self.below;
        let most = if edge.is_finite() { edge } else { self.edge };
        if within > 0.0 {
            self.min.get_or_insert(self.edge);
            self.max = most;
            let middle = f64::midpoint(self.edge, most);
            self.values.push((middle, within));
            self.middles += within * middle;
            self.squares += within * middle * middle;
        }
        self.below = up_to;
        self.edge = most;
    }

    fn shape(self, name: String, seconds: f64) -> SampleShape {
        let mean = self.sum / self.count;
        let middle = self.middles / self.count;
        let variance = (self.squares / self.count - middle * middle).max(0.0);
        SampleShape {
            name,
            count: self.count as u64,
            rate: self.sum / seconds,
            sum: self.sum,
            min: self.min.unwrap_or(0.0),
            max: self.max,
            mean,
            stddev: variance.sqrt(),
            values: self
                .values
                .iter()
                .map(|(value, count)| (value * mean / middle, *count))
                .collect(),
            labels: self.labels,
        }
    }
}

/// The labels in a sample's name, except one.
fn labels(sample: &str, without: &str) -> BTreeMap<String, String> {
    let inside = sample.split_once('{').map_or("", |(_, rest)| rest.trim_end_matches('}'));
    let mut labels = BTreeMap::new();
    let mut rest = inside;
    while let Some((name, value)) = rest.split_once("=\"") {
        let Some(end) = closing_quote(value) else { break };
        if name != without {
            labels.insert(name.to_owned(), unescape(&value[..end]));
        }
        rest = value[end + 1..].trim_start_matches(',');
    }
    labels
}

fn closing_quote(text: &str) -> Option<usize> {
    let mut escaped = false;
    text.char_indices().find_map(|(at, sign)| {
        let ends = sign == '"' && !escaped;
        escaped = sign == '\\' && !escaped;
        ends.then_some(at)
    })
}

fn unescape(text: &str) -> String {
    text.replace("\\n", "\n").replace("\\\"", "\"").replace("\\\\", "\\")
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Json {
    timestamp: String,
    gauges: Vec<GaugeShape>,
    points: [(); 0],
    counters: Vec<SampleShape>,
    samples: Vec<SampleShape>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct GaugeShape {
    name: String,
    value: f64,
    labels: BTreeMap<String, String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct SampleShape {
    name: String,
    count: u64,
    rate: f64,
    sum: f64,
    min: f64,
    max: f64,
    mean: f64,
    stddev: f64,
    /// Estimates of the values in ascending order, each with its count; their sum is exact.
    #[serde(skip)]
    values: Vec<(f64, f64)>,
    labels: BTreeMap<String, String>,
}

#[cfg(test)]
mod tests;
