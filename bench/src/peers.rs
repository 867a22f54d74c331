//! The configurations of the peers. A peer runs in each of them, and the one with the least CPU time is compared.
//!
//! Which one that is depends on the machine and on the load, so it is found in each run. No configuration gives up a
//! guarantee that rutter has: etcd still syncs before it responds.

use anyhow::Result;

use crate::measure::{self, Spread, Turn};

/// A configuration of a peer: its name, and its settings in the peer's own form.
pub type Setup<S> = (&'static str, S);

/// The number of nginx's workers, and the directives that say how it reads files.
pub type Nginx = (&'static str, &'static str);

/// `sendfile` saves a copy of the body, but needs more system calls, so it only pays for large ones.
pub const NGINX: &[Setup<Nginx>] = &[
    ("one worker", ("1", "sendfile off;")),
    ("one worker, sendfile", ("1", "sendfile on; tcp_nopush on;")),
    ("a worker for each core", ("auto", "sendfile off;")),
];

/// Lines of Knot's section `server`. A single worker gets larger batches, and is woken less often.
pub const KNOT: &[Setup<&str>] = &[
    ("a worker for each core", ""),
    ("the same with socket-affinity", "socket-affinity: on"),
    ("one worker", "udp-workers: 1"),
];

/// Variables of etcd's environment, from which it also reads its flags.
pub type Etcd = &'static [(&'static str, &'static str)];

/// The tuned ones collect garbage and commit to the database less often; the log is synced as before.
pub const ETCD: &[Setup<Etcd>] = &[
    ("defaults", &[]),
    ("tuned", &[RARE_COLLECTION, RARE_COMMITS, FREELIST]),
    ("tuned, one thread", &[RARE_COLLECTION, RARE_COMMITS, FREELIST, ("GOMAXPROCS", "1")]),
];

const RARE_COLLECTION: (&str, &str) = ("GOGC", "400");
const RARE_COMMITS: (&str, &str) = ("ETCD_BACKEND_BATCH_INTERVAL", "1s");
const FREELIST: (&str, &str) = ("ETCD_EXPERIMENTAL_BACKEND_BBOLT_FREELIST_TYPE", "map");

/// A line of HAProxy's section `global`, and one of `defaults`.
pub type Haproxy = (&'static str, &'static str);

/// Pipes and large buffers have the size of rutter's pipes.
pub const HAPROXY: &[Setup<Haproxy>] = &[
    ("splicing", ("tune.pipesize 262144", "option splice-request\noption splice-response")),
    ("large buffers", ("tune.bufsize 262144", "")),
    ("default buffers", ("", "")),
];

/// A peer that runs once in each of its configurations.
pub struct Peer<P> {
    name: &'static str,
    running: Vec<Running<P>>,
}

struct Running<P> {
    setup: &'static str,
    process: P,
    /// The turns since the last comparison.
    turns: Vec<Turn>,
}

impl<P> Peer<P> {
    /// Starts it with each of these settings.
    pub fn start<S: Copy>(
        name: &'static str,
        setups: &[Setup<S>],
        start: impl Fn(S) -> Result<P>,
    ) -> Result<Self> {
        let one = |&(setup, settings): &Setup<S>| {
            Ok(Running { setup, process: start(settings)?, turns: Vec::new() })
        };
        Ok(Self { name, running: setups.iter().map(one).collect::<Result<_>>()? })
    }

    /// Its processes.
    pub fn processes(&self) -> impl Iterator<Item = &P> {
        self.running.iter().map(|it| &it.process)
    }

    /// Measures one turn in each configuration.
    pub fn take_turns(&mut self, turn: impl Fn(&P) -> Result<Turn>) -> Result<()> {
        for it in &mut self.running {
            it.turns.push(turn(&it.process)?);
        }
        Ok(())
    }

    /// Prints the CPU time in each configuration, and returns the turns of the best. Later turns are counted anew.
    pub fn best(&mut self, operation: &str) -> Vec<Turn> {
        let cpu = |turns: &[Turn]| Spread::of(turns.iter().map(Turn::cpu_us));
        for Running { setup, turns, .. } in &self.running {
            println!("  {}, {setup}: CPU µs/{operation} {}", self.name, cpu(turns).show(2));
        }
        let all = self.running.iter_mut().map(|it| std::mem::take(&mut it.turns));
        all.min_by(|one, other| cpu(one).median.total_cmp(&cpu(other).median))
            .expect("a peer has a configuration")
    }

    /// Compares rutter's turns with those of the best configuration.
    pub fn compare(&mut self, operation: &str, ours: &[Turn]) {
        let best = self.best(operation);
        measure::compare(operation, ours, self.name, &best);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    #[ignore = "full tier: the benchmarks"]
    fn the_configuration_with_the_least_cpu_time_is_the_best() {
        let mut peer =
            Peer::start("p", &[("a", 2.0), ("b", 1.0), ("c", 3.0)], Ok).expect("started");
        let took = Duration::from_secs(1);
        let turn = |&cpu_seconds: &f64| {
            Ok(Turn { operations: 1e6, took, cpu_seconds, generator_seconds: 0.0 })
        };
        for _ in 0..2 {
            peer.take_turns(turn).expect("measured");
            assert_eq!(peer.best("read").iter().map(Turn::cpu_us).collect::<Vec<_>>(), [1.0]);
        }
    }
}
