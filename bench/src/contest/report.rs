//! Computes paired ratios from the turns of a contest, and decides whether the run counts.

use std::fmt;

use anyhow::{Result, ensure};

use crate::measure::Spread;

/// By how much rutter may differ from itself in a run that counts.
const CONTROL_TOLERANCE: f64 = 0.05;

/// One turn of one side.
pub struct Sample {
    pub operations: f64,
    pub elapsed_seconds: f64,
    pub cpu_seconds: f64,
    /// The CPU time that the side has used since its last turn, for example to collect garbage.
    pub background_seconds: f64,
}

impl Sample {
    fn cpu_us(&self) -> f64 {
        self.cpu_seconds * 1e6 / self.operations
    }

    fn rate(&self) -> f64 {
        self.operations / self.elapsed_seconds
    }
}

/// All turns of one side, with one sample for each round.
pub struct Record {
    pub name: String,
    pub samples: Vec<Sample>,
}

impl Record {
    /// The ratios of a figure to the other side's figure from the same round.
    fn paired_with(&self, other: &Record, figure: fn(&Sample) -> f64) -> Spread {
        let pairs = self.samples.iter().zip(&other.samples);
        Spread::of(pairs.map(|(ours, theirs)| figure(ours) / figure(theirs)))
    }

    fn cpu_ratio_to(&self, other: &Record) -> f64 {
        self.paired_with(other, Sample::cpu_us).median
    }

    /// All CPU time for each operation. Unlike a median, this includes rare work and the work between the turns.
    fn overall_cost(&self) -> f64 {
        let sum = |figure: fn(&Sample) -> f64| self.samples.iter().map(figure).sum::<f64>();
        sum(|sample| sample.cpu_seconds + sample.background_seconds)
            / sum(|sample| sample.operations)
    }
}

/// The result of a contest.
pub struct Report<'a> {
    pub operation: &'a str,
    /// The measured program, its second copy, and then any further programs.
    pub rutters: Vec<Record>,
    pub peers: Vec<Record>,
}

impl Report<'_> {
    fn control(&self) -> f64 {
        self.rutters[0].cpu_ratio_to(&self.rutters[1])
    }

    /// Fails if the two copies of rutter differ by more than [`CONTROL_TOLERANCE`].
    pub fn check_control(&self) -> Result<()> {
        let control = self.control();

        ensure!(
            (control - 1.0).abs() <= CONTROL_TOLERANCE,
            "the run for \"{}\" is rejected, because rutter costs × {control:.3} of itself; \
             stop other programs and repeat it",
            self.operation
        );
        Ok(())
    }

    /// The configuration against which rutter does worst; `None` in a contest between builds of rutter.
    fn best_peer(&self) -> Option<&Record> {
        let ratio = |peer| self.rutters[0].cpu_ratio_to(peer);
        self.peers.iter().max_by(|one, other| ratio(one).total_cmp(&ratio(other)))
    }
}

impl fmt::Display for Report<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "  {}, medians of {} turns", self.operation, self.rutters[0].samples.len())?;

        for record in self.rutters.iter().chain(&self.peers) {
            let cpu = Spread::of(record.samples.iter().map(Sample::cpu_us)).median;
            let rate = Spread::of(record.samples.iter().map(Sample::rate)).median;
            writeln!(f, "    {}: {cpu:.2} µs of CPU, {rate:.0} a second", record.name)?;
        }
        writeln!(f, "    control, rutter to itself: CPU × {:.3}", self.control())?;

        let measured = &self.rutters[0];
        let best_peer = self.best_peer();
        if let Some(peer) = best_peer {
            write_ratios(f, measured, peer)?;
        }

        for further in &self.rutters[2..] {
            if let Some(peer) = best_peer {
                write_ratios(f, further, peer)?;
            }
            write_ratios(f, measured, further)?;
        }
        Ok(())
    }
}

fn write_ratios(f: &mut fmt::Formatter<'_>, one: &Record, other: &Record) -> fmt::Result {
    writeln!(
        f,
        "    {} to {}: CPU × {:.2}, overall × {:.2}, rate × {:.2}",
        one.name,
        other.name,
        one.cpu_ratio_to(other),
        one.overall_cost() / other.overall_cost(),
        one.paired_with(other, Sample::rate).median,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A side whose turns have cost these microseconds for each operation.
    fn record(name: &str, costs: &[f64]) -> Record {
        let sample = |&cpu_seconds| Sample {
            operations: 1e6,
            elapsed_seconds: cpu_seconds,
            cpu_seconds,
            background_seconds: 0.0,
        };
        Record { name: name.to_owned(), samples: costs.iter().map(sample).collect() }
    }

    fn report(rutter: &[f64], twin: &[f64], peers: Vec<Record>) -> Report<'static> {
        let rutters = vec![record("rutter", rutter), record("twin", twin)];
        Report { operation: "read", rutters, peers }
    }

    #[test]
    #[ignore = "full tier: the benchmarks"]
    fn a_change_of_the_machines_speed_does_not_change_the_ratio() {
        // The machine becomes slower between the two turns of the third round. The ratio of the medians would be 1.
        let ours = record("rutter", &[20.0, 20.0, 20.0, 40.0, 40.0]);
        let theirs = record("peer", &[10.0, 10.0, 20.0, 20.0, 20.0]);

        assert_eq!(ours.cpu_ratio_to(&theirs), 2.0);
    }

    #[test]
    #[ignore = "full tier: the benchmarks"]
    fn a_run_is_rejected_if_rutter_differs_from_itself_by_more_than_five_percent() {
        for (cost, counts) in [(94.0, false), (96.0, true), (104.0, true), (106.0, false)] {
            let control = report(&[cost], &[100.0], Vec::new()).check_control();
            assert_eq!(control.is_ok(), counts, "{cost}");
        }
    }

    #[test]
    #[ignore = "full tier: the benchmarks"]
    fn the_configuration_with_the_least_cpu_time_is_the_best() {
        let peers = vec![record("a", &[2.0]), record("b", &[1.0]), record("c", &[3.0])];
        let printed = report(&[4.0], &[4.0], peers).to_string();

        let expected = "    rutter to b: CPU × 4.00, overall × 4.00, rate × 0.25";
        assert_eq!(printed.lines().last(), Some(expected));
    }

    #[test]
    #[ignore = "full tier: the benchmarks"]
    fn rare_work_and_work_between_the_turns_count_in_the_overall_cost() {
        let mut ours = record("rutter", &[1.0, 1.0, 4.0]);
        ours.samples[0].background_seconds = 3.0;
        let theirs = record("peer", &[1.0, 1.0, 1.0]);

        assert_eq!(ours.cpu_ratio_to(&theirs), 1.0);
        assert_eq!(ours.overall_cost(), 3e-6);
    }
}
