//! Consul's metrics as it shows them to Prometheus: timers are summaries, and counters do not end in `_total`.

use super::{Families, SampleShape, names};
use rutter_http::Exposition;

/// The text for the metrics in `own`. A gauge is there with and without the name of the host, as in Consul.
pub(super) fn text(own: &str, metrics: &Exposition, is_open_metrics: bool) -> String {
    let mut hosts = vec![String::new(), names::host(&metrics.telemetry)];
    hosts.dedup();
    let translated = names::translate(own, &metrics.telemetry, &hosts);
    let families = Families::of(&translated);
    let recent = families.changes_in(&metrics.quantiles).samples;
    let mut text = String::new();
    for family in &families.0 {
        let name = valid(family.name);
        let kind = match family.kind {
            "histogram" => "summary",
            // There, the name of a counter must end in `_total`.
            "counter" if is_open_metrics => "unknown",
            kind => kind,
        };
        if own.contains(&format!("# TYPE {name} ")) {
            continue;
        }
        text += &format!(
            "# HELP {name} The counterpart of this metric of Consul.\n# TYPE {name} {kind}\n"
        );
        if kind == "summary" {
            for share in [0.5, 0.9, 0.99] {
                let value = recent
                    .iter()
                    .find(|it| it.name == family.name)
                    .and_then(|it| quantile(it, share));
                text += &format!("{name}{{quantile=\"{share}\"}} {}\n", value.unwrap_or(f64::NAN));
            }
        }
        for (sample, value) in family.samples.iter().filter(|(sample, _)| !sample.contains('{')) {
            text += &format!("{} {value}\n", valid(sample));
        }
    }
    text
}

fn valid(name: &str) -> String {
    let start = if name.starts_with(|it: char| it.is_ascii_digit()) { "_" } else { "" };
    start.to_owned() + &name.replace(|it: char| !it.is_ascii_alphanumeric(), "_")
}

fn quantile(sample: &SampleShape, share: f64) -> Option<f64> {
    let mut left = share * sample.count as f64;
    sample.values.iter().find_map(|(value, count)| {
        left -= count;
        (left <= 0.0).then_some(*value)
    })
}
