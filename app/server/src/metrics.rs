//! The registry of all metrics, and the metrics of the process itself.
//!
//! Each part gets its own meters and registers them here; there are no global metrics.

use crate::nofile::soft_limit;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Registry, Unit};
use rutter_http::Exposition;
use std::fmt;
use supervisor::Task;
use tokio::signal::unix::{SignalKind, signal};

/// The metrics of all parts, and their registry.
pub struct Numbers {
    /// The registry of all metrics.
    pub registry: Registry,
    /// The metrics of the HTTP server.
    pub http: rutter_http::Metrics,
    /// The metrics of the DNS server.
    pub dns: dns::Metrics,
}

impl Default for Numbers {
    fn default() -> Numbers {
        let mut registry = Registry::with_prefix("rutter");
        registry.register_collector(Box::new(Process));
        let http = rutter_http::Metrics::default();
        let dns = dns::Metrics::default();
        Numbers { registry, http, dns }
    }
}

/// Makes the metrics available: for HTTP, to statsd, and on standard error at SIGUSR1.
pub fn expose(registry: Registry, config: &config::Config) -> std::io::Result<Exposition> {
    let exposition = Exposition::new(registry).with(config.telemetry.clone());
    Task::reported("metrics-push")
        .may_finish()
        .spawn(consul_api::metrics::push(exposition.clone()));
    let mut requests = signal(SignalKind::user_defined1())?;
    let metrics = exposition.clone();
    Task::reported("metrics-dump").spawn(async move {
        while requests.recv().await.is_some() {
            client::output::eprint(&consul_api::metrics::dump(&metrics));
        }
    });
    Ok(exposition)
}

/// What the kernel reports of this process, read at each scrape.
///
/// Source: proc(5), `/proc/PID/statm`, `stat`, `fd`.
#[derive(Debug)]
struct Process;

impl Collector for Process {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let open = std::fs::read_dir("/proc/self/fd").ok().map(|open| open.count() as u64);
        let gauges = [
            (
                "process_resident_memory",
                "Memory of this process that is resident",
                Some(&Unit::Bytes),
                resident_bytes(),
            ),
            ("process_open_fds", "Open file descriptors", None, open),
            ("process_max_fds", "File descriptors that this process may have", None, soft_limit()),
        ];
        for (name, help, unit, value) in gauges {
            let Some(value) = value else { continue };
            let gauge = encoder.encode_descriptor(name, help, unit, MetricType::Gauge)?;
            ConstGauge::new(value).encode(gauge)?;
        }

        if let Some(seconds) = cpu_seconds() {
            let help = "Processor time used, user and system";
            let unit = Some(&Unit::Seconds);
            let counter =
                encoder.encode_descriptor("process_cpu", help, unit, MetricType::Counter)?;
            ConstCounter::new(seconds).encode(counter)?;
        }
        Ok(())
    }
}

fn resident_bytes() -> Option<u64> {
    let statm = std::fs::read_to_string("/proc/self/statm").ok()?;
    let pages: u64 = statm.split_whitespace().nth(1)?.parse().ok()?;
    let page = nix::unistd::sysconf(nix::unistd::SysconfVar::PAGE_SIZE).ok()??;
    Some(pages * u64::try_from(page).ok()?)
}

fn cpu_seconds() -> Option<f64> {
    let ticks = os::Process::read("self")?.cpu_ticks;
    let a_second = nix::unistd::sysconf(nix::unistd::SysconfVar::CLK_TCK).ok()??;
    Some(ticks as f64 / a_second as f64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_process_has_metrics() {
        let mut text = String::new();
        let numbers = Numbers::default();
        prometheus_client::encoding::text::encode(&mut text, &numbers.registry).expect("encodes");
        for name in ["resident_memory_bytes", "open_fds", "max_fds", "cpu_seconds_total"] {
            let line = text.lines().find_map(|line| {
                line.strip_prefix(&format!("rutter_process_{name} "))?.parse::<f64>().ok()
            });
            assert!(line.is_some_and(|value| value >= 0.0), "{name} in\n{text}");
        }
    }
}
