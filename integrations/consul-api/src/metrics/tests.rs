//! The three formats of the same registry.

use super::*;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family as Labelled;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

#[derive(Debug, Clone, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Labels {
    name: String,
}

struct Rig {
    exposition: Exposition,
    odd: Labelled<Labels, Counter>,
    open: Gauge,
    took: Histogram,
}

fn rig() -> Rig {
    let mut registry = Registry::with_prefix("rutter");
    let odd = Labelled::<Labels, Counter>::default();
    let open = Gauge::default();
    let took = Histogram::new([1.0, 2.0, 4.0]);
    registry.register("odd_things", "Things that were odd", odd.clone());
    registry.register("open_things", "Things that are open", open.clone());
    registry.register("took", "How long it took", took.clone());
    Rig { exposition: Exposition::new(registry), odd, open, took }
}

fn histogram<'j>(histograms: &'j [SampleShape], name: &str) -> &'j SampleShape {
    histograms.iter().find(|histogram| histogram.name == name).expect("it is reported")
}

#[test]
fn json_has_current_gauges_and_the_growth_of_everything_else() {
    let rig = rig();
    let name = "a\"b\\c,d=\"e".to_owned();
    rig.odd.get_or_create(&Labels { name: name.clone() }).inc_by(3);
    rig.open.set(-7);
    for seconds in [0.5, 1.5, 1.5, 9.0] {
        rig.took.observe(seconds);
    }
    let json = changes(&rig.exposition);
    assert_eq!((json.gauges[0].name.as_str(), json.gauges[0].value), ("consul.open.things", -7.0));
    let odd = histogram(&json.counters, "consul.odd.things");
    assert_eq!((odd.count, odd.sum), (3, 3.0));
    assert_eq!(odd.labels, BTreeMap::from([("name".to_owned(), name)]));
    let took = histogram(&json.samples, "consul.took");
    assert_eq!((took.count, took.sum, took.mean), (4, 12.5, 3.125));
    assert_eq!((took.min, took.max), (0.0, 4.0));
    assert!(took.rate > 0.0 && took.stddev > 0.0 && took.labels.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_new_interval_reports_only_what_grew_since() {
    let rig = rig();
    let odd = rig.odd.get_or_create(&Labels { name: "x".to_owned() }).clone();
    odd.inc();
    changes(&rig.exposition);
    tokio::time::advance(rutter_http::exposition::INTERVAL).await;
    odd.inc_by(5);
    assert_eq!(histogram(&changes(&rig.exposition).counters, "consul.odd.things").count, 6);
    assert_eq!(histogram(&changes(&rig.exposition).counters, "consul.odd.things").count, 5);
    tokio::time::advance(rutter_http::exposition::INTERVAL).await;
    changes(&rig.exposition);
    assert!(changes(&rig.exposition).counters.is_empty());
}

#[test]
fn the_prometheus_format_names_a_counter_as_its_samples() {
    let rig = rig();
    rig.odd.get_or_create(&Labels { name: "x".to_owned() }).inc();
    let text = rig.exposition.text();
    assert!(text.contains("# TYPE rutter_odd_things counter\n") && text.ends_with("# EOF\n"));
    let converted = to_prometheus_text(&text);
    for line in [
        "# TYPE rutter_odd_things_total counter",
        "# HELP rutter_odd_things_total Things that were odd.",
        "rutter_odd_things_total{name=\"x\"} 1",
        "# TYPE rutter_took histogram",
        "rutter_took_bucket{le=\"1.0\"} 0",
    ] {
        assert!(converted.lines().any(|is| is == line), "{line} is missing in\n{converted}");
    }
    assert!(!converted.contains("EOF"));
}

#[track_caller]
fn check(accept: &str, text: bool) {
    let mut headers = HeaderMap::new();
    headers.insert(ACCEPT, accept.parse().expect("a header"));
    assert_eq!(wants_text(&headers), text, "{accept}");
}

#[test]
fn the_accept_header_selects_the_format() {
    check("application/json", false);
    check("*/*", false);
    check("text/plain", false);
    check("text/plain;version=0.4.0", true);
    check("text/plain; version=0.0.4; q=0.5, */*;q=0.1", true);
    check("application/openmetrics-text; version=1.0.0,text/plain;version=0.0.4;q=0.5", true);
}
