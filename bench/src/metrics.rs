//! Reads a server's metrics as a monitoring system does: `GET /metrics`.

use anyhow::{Context, Result, ensure};

use crate::http::Connection;

/// All metrics at one moment.
pub struct Scrape(String);

impl Scrape {
    /// The metrics of the server on this port.
    pub fn of(http_port: u16) -> Result<Self> {
        let (status, body) = Connection::open(http_port)?.get("/metrics")?;
        ensure!(status == 200, "metrics: {status}");
        Ok(Self(String::from_utf8(body).context("metrics are text")?))
    }

    /// The sum over all series of `name` whose labels contain each of `labels` (`key="value"`).
    pub fn sum(&self, name: &str, labels: &[&str]) -> f64 {
        self.series(name)
            .filter(|(held, _)| labels.iter().all(|label| held.contains(label)))
            .map(|(_, value)| value)
            .sum()
    }

    /// The increase of a sum since an earlier scrape.
    pub fn since(&self, before: &Self, name: &str, labels: &[&str]) -> f64 {
        self.sum(name, labels) - before.sum(name, labels)
    }

    fn series<'s>(&'s self, name: &'s str) -> impl Iterator<Item = (&'s str, f64)> {
        self.0.lines().filter_map(move |line| {
            let rest = line.strip_prefix(name)?;
            let (labels, value) = match rest.strip_prefix('{') {
                Some(rest) => rest.split_once('}')?,
                None => ("", rest),
            };
            Some((labels, value.strip_prefix(' ')?.parse().ok()?))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scrape(text: &str) -> Scrape {
        Scrape(text.into())
    }

    #[test]
    #[ignore = "full tier: the benchmarks"]
    fn counters_are_added_up_by_their_labels() {
        let scrape = scrape(
            "# HELP q_total x\nq_total{path=\"hot\",over=\"udp\"} 5\nq_total{path=\"slow\",over=\"udp\"} 2\n\
             q_total_more 9\nplain 3\n",
        );
        assert_eq!(scrape.sum("q_total", &["over=\"udp\""]), 7.0);
        assert_eq!(scrape.sum("q_total", &["over=\"udp\"", "path=\"hot\""]), 5.0);
        assert_eq!((scrape.sum("plain", &[]), scrape.sum("none", &[])), (3.0, 0.0));
    }
}
