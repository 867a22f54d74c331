//! Compares programs that all keep running and take short turns.
//!
//! The speed of a shared machine changes by half within seconds. Turns that are only milliseconds apart see the same
//! speed, so their ratio repeats although their times do not. A second rutter takes part as a control: if it does not
//! cost the same as the first, the run has measured the machine and is rejected.
//!
//! Decision 0047.

mod report;

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use testkit::rng::Rng;

use crate::entrants::Entrant;
use crate::measure::CpuClock;
use report::{Record, Report, Sample};

/// The length of a turn.
const TURN: Duration = Duration::from_millis(30);

/// How many turns each side takes.
const ROUNDS: usize = 200;

/// For every ten counted rounds, one more runs first as a warm-up, so that caches and pools are full.
const WARM_UP_SHARE: usize = 10;

/// The kernel adds a thread's time to the CPU clock when the thread sleeps, so we wait for that before we read the clock.
const SETTLE: Duration = Duration::from_millis(2);

/// Puts load on a program for about the given time, and returns how many operations it has completed.
type Load<'a> = Box<dyn FnMut(Duration) -> Result<u64> + 'a>;

/// A program with its load.
pub struct Side<'a> {
    clock: CpuClock,
    load: Load<'a>,
    preparation: Option<Box<dyn FnMut() -> Result<()> + 'a>>,
}

impl<'a> Side<'a> {
    /// `load` runs for about the time that it is given, and returns how many operations it has completed. A slow
    /// operation may ignore the time and run once.
    pub fn new(clock: CpuClock, load: impl FnMut(Duration) -> Result<u64> + 'a) -> Side<'a> {
        Side { clock, load: Box::new(load), preparation: None }
    }

    /// Adds a step before each turn, whose CPU time does not count.
    pub fn prepared_by(self, preparation: impl FnMut() -> Result<()> + 'a) -> Side<'a> {
        Side { preparation: Some(Box::new(preparation)), ..self }
    }
}

/// A side while the contest runs.
struct Player<'a> {
    side: Side<'a>,
    record: Record,
    /// The reading of the side's clock at the end of its last turn.
    last_reading: f64,
}

impl<'a> Player<'a> {
    fn new(name: &str, side: Side<'a>) -> Result<Player<'a>> {
        let record = Record { name: name.to_owned(), samples: Vec::new() };
        Ok(Player { last_reading: side.clock.seconds()?, side, record })
    }

    fn take_turn(&mut self, length: Duration) -> Result<()> {
        let background_seconds = self.side.clock.seconds()? - self.last_reading;

        if let Some(prepare) = &mut self.side.preparation {
            prepare()?;
            sleep(SETTLE);
        }

        let first_reading = self.side.clock.seconds()?;
        let began = Instant::now();
        let operations = (self.side.load)(length)?;
        let elapsed_seconds = began.elapsed().as_secs_f64();

        sleep(SETTLE);
        self.last_reading = self.side.clock.seconds()?;

        self.record.samples.push(Sample {
            operations: operations as f64,
            elapsed_seconds,
            cpu_seconds: self.last_reading - first_reading,
            background_seconds,
        });
        Ok(())
    }
}

/// A comparison of the cost of one operation.
pub struct Contest<'a> {
    operation: &'a str,
    turn: Duration,
    rounds: usize,
    rutters: Vec<Player<'a>>,
    peers: Vec<Player<'a>>,
}

impl<'a> Contest<'a> {
    /// A contest without any side yet.
    pub fn new(operation: &'a str) -> Contest<'a> {
        Contest { operation, turn: TURN, rounds: ROUNDS, rutters: Vec::new(), peers: Vec::new() }
    }

    /// Changes the number of turns, for operations that are slow.
    pub fn in_rounds(self, rounds: usize) -> Contest<'a> {
        Contest { rounds, ..self }
    }

    /// Changes the length of a turn, for a load that includes something rare.
    pub fn in_turns_of(self, turn: Duration) -> Contest<'a> {
        Contest { turn, ..self }
    }

    /// Adds the programs that [`crate::entrants::rutters`] has started.
    pub fn with_rutters<P>(
        mut self,
        rutters: &'a [Entrant<P>],
        side: impl Fn(&'a P) -> Result<Side<'a>>,
    ) -> Result<Contest<'a>> {
        for rutter in rutters {
            self.rutters.push(Player::new(&rutter.name, side(&rutter.process)?)?);
        }
        Ok(self)
    }

    /// Adds a peer in each of its configurations. The cheapest configuration counts.
    pub fn with_peers<P>(
        mut self,
        peers: &'a [Entrant<P>],
        side: impl Fn(&'a P) -> Result<Side<'a>>,
    ) -> Result<Contest<'a>> {
        for peer in peers {
            self = self.with_peer(&peer.name, side(&peer.process)?)?;
        }
        Ok(self)
    }

    /// Adds a peer with a single configuration.
    pub fn with_peer(mut self, name: &str, side: Side<'a>) -> Result<Contest<'a>> {
        self.peers.push(Player::new(name, side)?);
        Ok(self)
    }

    /// Runs all turns and prints the result. It is an error if the control rejects the run.
    pub fn run(mut self) -> Result<()> {
        let warm_up = self.rounds.div_ceil(WARM_UP_SHARE);
        let mut players: Vec<_> = self.rutters.iter_mut().chain(&mut self.peers).collect();
        let mut random = Rng::new(1);

        for _ in 0..warm_up + self.rounds {
            // A side inherits the caches and the unfinished work of the side before it, so the order must vary.
            random.shuffle(&mut players);

            for player in &mut players {
                player.take_turn(self.turn).with_context(|| player.record.name.clone())?;
            }
        }

        let counted = |mut player: Player<'_>| {
            player.record.samples.drain(..warm_up);
            player.record
        };
        let report = Report {
            operation: self.operation,
            rutters: self.rutters.into_iter().map(counted).collect(),
            peers: self.peers.into_iter().map(counted).collect(),
        };

        report.check_control()?;
        print!("{report}");
        Ok(())
    }
}
