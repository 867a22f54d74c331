//! Sends the metrics that have Consul's names to statsd and DogStatsD.
//!
//! Source: statsd, "Metric types"; Datadog, "Datagram format".

use super::{Families, Json, names};
use net::secret::UrlText;
use rutter_core::{FindingKind, Reporter};
use rutter_http::exposition::{Exposition, INTERVAL, SampleValues};
use std::error::Error;
use tokio::net::{UdpSocket, UnixDatagram};
use tokio::time::{Instant, sleep, timeout};

/// The most bytes of a datagram, so that it is not fragmented.
const MAX_DATAGRAM: usize = 1400;

/// Sends them for ever, if a receiver is configured.
pub async fn push(metrics: Exposition) {
    let settings = &metrics.telemetry;
    let tags = if settings.tags.is_empty() {
        String::new()
    } else {
        format!("|#{}", settings.tags.join(",").replace(['\n', '|'], "_"))
    };
    // Datadog's agent adds the host itself.
    tokio::join!(
        push_to(&metrics, settings.statsd.as_deref(), names::host(settings), ""),
        push_to(&metrics, settings.dogstatsd.as_deref(), String::new(), &tags)
    );
}

async fn push_to(metrics: &Exposition, address: Option<&str>, host: String, tags: &str) {
    let Some(address) = address else { return };
    let mut last = SampleValues { at: Instant::now(), samples: Default::default() };
    let mut has_failed = false;
    // Longer than one interval, so that a single failure is no finding.
    let reporter = Reporter::after(INTERVAL * 2);

    loop {
        let text =
            names::translate(&metrics.text(), &metrics.telemetry, std::slice::from_ref(&host));
        let families = Families::of(&text);
        let at = Instant::now();
        let datagrams = datagrams(&families.changes_since(&last, at), tags);
        last = SampleValues { at, samples: families.samples() };
        let sent = timeout(INTERVAL, send(address, &datagrams))
            .await
            .unwrap_or_else(|late| Err(late.into()));

        reporter.set(sent.as_ref().err().map(|error| {
            let detail = format!("metrics are not sent to {}: {error}", UrlText(address));
            FindingKind::Failing
                .finding(detail)
                .with_remedy("check the block `telemetry`")
                .into_note()
        }));

        let had_failed = std::mem::replace(&mut has_failed, sent.is_err());
        if !had_failed && let Err(error) = sent {
            tracing::warn!(address = %UrlText(address), %error, "metrics not sent; check the block telemetry");
        }
        sleep(INTERVAL).await;
    }
}

fn datagrams(changes: &Json, tags: &str) -> Vec<String> {
    let gauges = changes.gauges.iter().map(|it| format!("{}:{}|g", it.name, it.value.max(0.0)));
    let counters = changes.counters.iter().map(|it| format!("{}:{}|c", it.name, it.sum));
    // With a sample rate, one line stands for all values of a bucket.
    let timers = changes.samples.iter().flat_map(|it| {
        it.values.iter().map(|(value, count)| {
            let rate = if *count > 1.0 { format!("|@{}", 1.0 / count) } else { String::new() };
            format!("{}:{value:.3}|ms{rate}", it.name)
        })
    });
    let mut all: Vec<String> = Vec::new();
    for line in gauges.chain(counters).chain(timers).map(|line| line + tags + "\n") {
        match all.last_mut() {
            Some(last) if last.len() + line.len() <= MAX_DATAGRAM => *last += &line,
            _ => all.push(line),
        }
    }
    all
}

/// The name is resolved each time, because the receiver may move.
async fn send(address: &str, datagrams: &[String]) -> Result<(), Box<dyn Error + Send + Sync>> {
    if let Some(path) = address.strip_prefix("unix://") {
        let socket = UnixDatagram::unbound()?;
        for datagram in datagrams {
            socket.send_to(datagram.as_bytes(), path).await?;
        }
        return Ok(());
    }
    let host = if address.starts_with(':') { "127.0.0.1" } else { "" };
    let found =
        tokio::net::lookup_host(format!("{host}{}", address.trim_start_matches("udp://"))).await?;
    let to = found.min_by_key(|it| it.is_ipv6()).ok_or("the name has no address")?;
    let socket = UdpSocket::bind(if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).await?;
    for datagram in datagrams {
        socket.send_to(datagram.as_bytes(), to).await?;
    }
    Ok(())
}
