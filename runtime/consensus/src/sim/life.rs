//! A single run of the server: start, load and end; and the checks after the next start.
//!
//! Each command is a number followed by bytes that are derived from it, so that a partial command
//! is detected. The model records the responses, and the state of the machine is compared with it
//! after a start.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use openraft::AsyncRuntime;

use super::adapter::SimRuntime;
use super::disk::SimDisk;
use super::invariants::{SameState, applied_once, nothing_lost};
use super::power::Tally;
use super::runtime::Sim;
use super::seeds::Random;
use super::server::{RESERVE, open, small_limits};
use crate::data_directory::Identity;
use crate::engine::run;
use crate::error::ProposeError;
use crate::fsm::{Command, Fsm, FsmError, FsmSnapshot};
use crate::handle::{Applied, Consensus};
use crate::options::{Options, Origin, Timing};

/// How a run ends.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Ending {
    InOrder,
    PowerFails { after: u64 },
    PowerFailsIn { operation: &'static str, nth: u64 },
    DiskFull { after: u64 },
}

/// The proposals and their results.
#[derive(Debug, Default)]
pub(super) struct Model {
    next: u64,
    /// The index of each command by its number; `None` if it was not acknowledged.
    answered: BTreeMap<u64, Option<u64>>,
    identity: Option<Identity>,
    refused: BTreeSet<u64>,
}

impl Model {
    pub(super) fn acknowledged(&self) -> u64 {
        self.answered.values().filter(|index| index.is_some()).count() as u64
    }

    pub(super) fn check(&self, state: &[(u64, u64)]) {
        applied_once::check(state, |number| {
            self.answered.contains_key(&number) && !self.refused.contains(&number)
        });
        let acknowledged =
            self.answered.iter().filter_map(|(number, index)| Some((*number, (*index)?)));
        nothing_lost::check(state, acknowledged);
    }

    /// The number of the next command.
    pub(super) fn begin(&mut self) -> u64 {
        self.next += 1;
        self.answered.insert(self.next, None);
        self.next
    }

    /// Records the response to a command. Returns whether its outcome is known.
    pub(super) fn end(&mut self, number: u64, result: &Result<Applied, ProposeError>) -> bool {
        match result {
            Ok(applied) => {
                assert_eq!(applied.response, number.to_be_bytes()[..], "another's answer");
                self.answered.insert(number, Some(applied.index));
            }
            Err(ProposeError::Unknown) => return false,
            Err(_) => {
                self.refused.insert(number);
            }
        }
        true
    }

    /// The highest index of an acknowledged command.
    pub(super) fn newest(&self) -> u64 {
        self.answered.values().flatten().max().copied().unwrap_or(0)
    }
}

/// Index and number of each applied command.
pub(super) type State = Arc<Vec<(u64, u64)>>;

#[derive(Default)]
pub(super) struct Recorder {
    state: State,
    pub shown: Arc<Mutex<State>>,
    /// How many snapshots were restored.
    pub restored: Arc<AtomicU64>,
    /// Shared by the servers of a cluster.
    same: SameState,
}

struct SavedState(State);

pub(super) fn command(number: u64) -> Bytes {
    let mut random = Random(number);
    let mut bytes = number.to_be_bytes().to_vec();
    bytes.extend((0..random.below(60)).map(|_| random.next_u64() as u8));
    bytes.into()
}

impl Recorder {
    pub(super) fn new(same: SameState) -> Recorder {
        Recorder { same, ..Recorder::default() }
    }
}

impl Fsm for Recorder {
    fn apply(&mut self, batch: Vec<Command>) -> Result<Vec<Bytes>, FsmError> {
        let state = Arc::make_mut(&mut self.state);
        let mut answers = Vec::new();
        for Command { index, bytes, .. } in batch {
            let number = u64::from_be_bytes(bytes[..8].try_into().expect("eight bytes at least"));
            assert_eq!(bytes, command(number), "half a command");
            self.same.check(index, number);
            state.push((index, number));
            answers.push(bytes.slice(..8));
        }
        *self.shown.lock().unwrap() = self.state.clone();
        Ok(answers)
    }

    fn snapshot(&self) -> Box<dyn FsmSnapshot> {
        Box::new(SavedState(self.state.clone()))
    }

    fn restore(&mut self, source: &mut dyn Read) -> Result<(), FsmError> {
        let mut bytes = Vec::new();
        source.read_to_end(&mut bytes).map_err(|error| FsmError(error.to_string()))?;
        assert_eq!(bytes.len() % 16, 0, "half a snapshot");
        let pair = |pair: &[u8]| {
            let (index, number) = pair.split_at(8);
            let number_of = |bytes: &[u8]| u64::from_be_bytes(bytes.try_into().expect("eight"));
            (number_of(index), number_of(number))
        };
        self.state = Arc::new(bytes.chunks(16).map(pair).collect());
        self.restored.fetch_add(1, Relaxed);
        self.state.iter().for_each(|(index, number)| self.same.check(*index, *number));
        *self.shown.lock().unwrap() = self.state.clone();
        Ok(())
    }
}

impl FsmSnapshot for SavedState {
    fn format(&self) -> u32 {
        1
    }

    fn write_to(&self, out: &mut dyn Write) -> std::io::Result<()> {
        for (index, number) in self.0.iter() {
            out.write_all(&index.to_be_bytes())?;
            out.write_all(&number.to_be_bytes())?;
        }
        out.flush()
    }
}

/// The options of the only server.
fn alone() -> Options {
    Options {
        data: None,
        owner: None,
        format: 1,
        format_of: |_| 1,
        address: "sim:8300".into(),
        origin: Origin::Found,
        transport: None,
        timing: Timing::default(),
        limits: small_limits(),
    }
}

/// Runs the server once, and checks the state after its start.
pub(super) fn live(
    random: &mut Random,
    disk: &SimDisk,
    model: &mut Model,
    ending: Ending,
    tally: &mut Tally,
) {
    match ending {
        Ending::InOrder => {}
        Ending::PowerFails { after } => disk.fail_power_after(after),
        Ending::PowerFailsIn { operation, nth } => disk.fail_power_in(operation, nth),
        Ending::DiskFull { after } => disk.fill_after(after),
    }
    let mut of_runtime = random.split();
    let shared = Arc::new(Mutex::new(std::mem::take(model)));
    let life = one_life(random, disk, shared.clone(), ending, tally);
    super::run(&mut of_runtime, Duration::from_secs(120), life)
        .expect("a life ends in two minutes");
    *model = std::mem::take(&mut shared.lock().unwrap());
    if let Some(operation) = disk.cut_in()
        && !matches!(ending, Ending::DiskFull { .. })
    {
        *tally.cut_in.entry(operation).or_default() += 1;
    }
}

async fn one_life(
    random: &mut Random,
    disk: &SimDisk,
    model: Arc<Mutex<Model>>,
    ending: Ending,
    tally: &mut Tally,
) {
    let recorder = Recorder::default();
    let shown = recorder.shown.clone();
    let opened = open(disk, alone(), Box::new(recorder));
    tally.torn += disk.repairs();
    let started = match opened {
        Ok(parts) => {
            let identity = parts.identity.clone();
            let started = run::<Sim>(parts).await;
            if started.is_ok() {
                let mut model = model.lock().unwrap();
                let identity = identity.get();
                assert_eq!(*model.identity.get_or_insert(identity), identity);
            }
            started
        }
        Err(error) => Err(error),
    };
    let server = match started {
        Ok(server) => server,
        Err(error) => {
            assert!(disk.cut_in().is_some(), "refused to start on a sound disk: {error}");
            return;
        }
    };
    model.lock().unwrap().check(&shown.lock().unwrap());
    let load = load(random, disk, &server, &model, tally);
    load.await;
    tally.snapshots += u64::from(server.status().last_snapshot_index > 0);
    tally.purges += u64::from(server.status().first_log_index > 0);
    if disk.cut_in().is_some() && matches!(ending, Ending::DiskFull { .. }) {
        // By now, the free space is measured again.
        SimRuntime::sleep(Duration::from_millis(50)).await;
        let probe = server.propose(command(u64::MAX)).await;
        let why = probe.expect_err("a full disk took a command");
        let message = SimRuntime::timeout(Duration::from_secs(5), server.fatal()).await;
        let message = message.unwrap_or_else(|_| {
            panic!("a full disk ends the process; {why}, cut in {:?}", disk.cut_in())
        });
        assert!(message.to_string().contains("the disk is full; free some space"), "{message}");
        tally.died_full += 1;
    }
    if disk.cut_in().is_none() {
        model.lock().unwrap().check(&shown.lock().unwrap());
        server.shutdown().await;
    }
}

/// Runs several clients for some time or until a failure of the disk.
async fn load(
    random: &mut Random,
    disk: &SimDisk,
    server: &Consensus,
    model: &Arc<Mutex<Model>>,
    tally: &mut Tally,
) {
    let until = Duration::from_millis(100 + random.below(300));
    let counts = Arc::new(Mutex::new((0, 0)));
    let clients: Vec<_> = (0..1 + random.below(12))
        .map(|_| {
            let client = client(random.split(), server.clone(), model.clone(), counts.clone());
            SimRuntime::spawn(client)
        })
        .collect();
    let failure = disk.failure.clone();
    let nearly_full = random.one_in(3);
    let _over = SimRuntime::timeout(until / 2, failure.notified()).await;
    if nearly_full {
        disk.set_free(RESERVE - 1);
        SimRuntime::sleep(Duration::from_millis(60)).await;
        disk.set_free(u64::MAX);
    }
    if disk.cut_in().is_none() {
        let _over = SimRuntime::timeout(until / 2, failure.notified()).await;
    }
    // Running proposals complete, or their clients get an error.
    server.leadership();
    model.lock().unwrap().next |= 1 << 63;
    for client in clients {
        client.await.expect("a client does not panic");
    }
    model.lock().unwrap().next &= !(1 << 63);
    let (unknown, full) = *counts.lock().unwrap();
    tally.unknown += unknown;
    tally.refused_full += full;
}

async fn client(
    mut random: Random,
    server: Consensus,
    model: Arc<Mutex<Model>>,
    counts: Arc<Mutex<(u64, u64)>>,
) {
    loop {
        let number = {
            let mut model = model.lock().unwrap();
            if model.next >> 63 == 1 {
                return;
            }
            model.begin()
        };
        let result = server.propose(command(number)).await;
        let is_known = model.lock().unwrap().end(number, &result);
        let is_full = matches!(result, Err(ProposeError::DiskFull { .. }));
        {
            let mut counts = counts.lock().unwrap();
            *counts = (counts.0 + u64::from(!is_known), counts.1 + u64::from(is_full));
        }
        if result == Err(ProposeError::Stopped) {
            return;
        }
        SimRuntime::sleep(Duration::from_micros(random.below(30_000))).await;
    }
}
