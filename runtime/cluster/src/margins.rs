//! Metrics of how much more a cluster can bear: failures of servers, their lag, and the space on the disk.

use crate::log::all;
use crate::members::Members;
use crate::metrics::on_scrape;
use consensus::{Consensus, Status};
use prometheus_client::encoding::{DescriptorEncoder, EncodeGaugeValue, EncodeMetric};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::{Registry, Unit};
use std::fmt;

/// Encodes the quorum margin, the health of the servers, the disk space and the replication lag.
pub(crate) fn encode(
    encoder: &mut DescriptorEncoder<'_>,
    members: &Members,
    status: &Status,
) -> fmt::Result {
    let progress = members.consensus.progress();
    let (autopilot, _) = members.autopilot.now();
    let progress_of = |id| progress.iter().find(|server| server.id == id);
    // The leader notices a failure before gossip does. Other servers know no replication progress, and rely on gossip
    // alone. The lag is passed as 0, because only the last contact matters here.
    let responds =
        |id| progress_of(id).is_none_or(|server| autopilot.keeps_up(server.last_contact, 0));
    let alive = members.alive();

    let up = status.voters.iter().filter(|voter| alive.contains(&voter.id) && responds(voter.id));
    let majority = status.voters.len() / 2 + 1;
    let margin = up.count() as i64 - majority as i64;
    let help = "Voters that may still fail before the majority is lost; negative if it is";
    gauge(encoder, "quorum_margin", help, None, Some(margin))?;

    let is_healthy = members.consensus.leadership().borrow().leader.is_some()
        && all(status).all(|it| alive.contains(&it.id) && responds(it.id));
    let help = "1 while there is a leader and all servers respond";
    gauge(encoder, "servers_healthy", help, None, Some(i64::from(is_healthy)))?;

    let (free, reserve) = members.consensus.disk_space().unzip();
    let bytes = Some(&Unit::Bytes);
    let help = "Free space on the file system of the data directory; absent in memory";
    gauge(encoder, "disk_free", help, bytes, free)?;
    let help = "Free space below which the leader rejects writes; absent in memory";
    gauge(encoder, "disk_reserve", help, bytes, reserve)?;

    let help = "On the leader: entries of its log that each server lacks";
    let mut lag =
        encoder.encode_descriptor("replication_lag_entries", help, None, MetricType::Gauge)?;
    if status.is_leader {
        for (shown, server) in members.list(status).into_iter().zip(all(status)) {
            let name = shown.name.unwrap_or(shown.address);
            let behind = progress_of(server.id)
                .map_or(0, |progress| status.last_log_index.saturating_sub(progress.matched));
            ConstGauge::new(behind).encode(lag.encode_family(&[("server", label(&name))])?)?;
        }
    }

    Ok(())
}

/// Adds by how much the responses of the followers are late, which is sampled whenever the metrics are read.
pub(crate) fn register_overdue(registry: &mut Registry, consensus: Consensus) {
    // From 1 ms to about 33 s.
    let seconds = Histogram::new(exponential_buckets(0.001, 2.0, 16));

    on_scrape(registry, move |encoder| {
        for age in consensus.progress().iter().filter_map(|server| server.last_contact) {
            seconds.observe(model::Autopilot::overdue(age).as_secs_f64());
        }

        let help =
            "On the leader: silence of each server beyond the usual pause, sampled at each scrape";
        let unit = Some(&Unit::Seconds);
        seconds.encode(encoder.encode_descriptor(
            "replication_overdue",
            help,
            unit,
            MetricType::Histogram,
        )?)
    });
}

/// Escapes a name for use as the value of a label, because the encoder does not.
fn label(name: &str) -> String {
    name.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

/// Encodes a gauge. Without a value, only its description is written.
fn gauge(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    unit: Option<&Unit>,
    value: Option<impl EncodeGaugeValue>,
) -> fmt::Result {
    let gauge = encoder.encode_descriptor(name, help, unit, MetricType::Gauge)?;
    match value {
        Some(value) => ConstGauge::new(value).encode(gauge),
        None => Ok(()),
    }
}
