//! The state machine for tests. It stores the number of commands and the latest value of each key.
//! A command is `key=value`, and its response is the number of commands.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use consensus::{
    Command, Consensus, Fsm, FsmError, FsmSnapshot, Limits, Options, Origin, StartError, Timing,
};

/// The state, as a test sees it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct State {
    pub count: u64,
    pub keys: BTreeMap<String, String>,
}

pub type View = Arc<Mutex<Arc<State>>>;

#[derive(Default)]
pub struct Counter {
    state: Arc<State>,
    pub view: View,
}

struct SavedState(Arc<State>);

impl Fsm for Counter {
    fn apply(&mut self, batch: Vec<Command>) -> Result<Vec<Bytes>, FsmError> {
        let state = Arc::make_mut(&mut self.state);
        let mut answers = Vec::with_capacity(batch.len());
        for command in batch {
            let text = String::from_utf8(command.bytes.to_vec()).expect("commands are text");
            match text.split_once('=').expect("a command is key=value") {
                ("fail", _) => return Err(FsmError("failed on purpose; see the test".into())),
                ("panic", _) => panic!("panicked on purpose"),
                (key, value) => state.keys.insert(key.into(), value.into()),
            };
            state.count += 1;
            answers.push(Bytes::from(state.count.to_string()));
        }
        *self.view.lock().unwrap() = self.state.clone();
        Ok(answers)
    }

    fn snapshot(&self) -> Box<dyn FsmSnapshot> {
        Box::new(SavedState(self.state.clone()))
    }

    fn restore(&mut self, source: &mut dyn Read) -> Result<(), FsmError> {
        let mut text = String::new();
        source.read_to_string(&mut text).map_err(|error| FsmError(error.to_string()))?;
        let mut lines = text.lines();
        let count = lines.next().and_then(|count| count.parse().ok());
        let count = count.ok_or_else(|| FsmError("no count in the snapshot".into()))?;
        let pairs = lines.filter_map(|line| line.split_once('='));
        let keys = pairs.map(|(key, value)| (key.into(), value.into())).collect();
        self.state = Arc::new(State { count, keys });
        *self.view.lock().unwrap() = self.state.clone();
        Ok(())
    }
}

impl FsmSnapshot for SavedState {
    fn format(&self) -> u32 {
        1
    }

    fn write_to(&self, out: &mut dyn Write) -> std::io::Result<()> {
        match self.0.keys.get("snapshot").map(String::as_str) {
            Some("fails") => return Err(std::io::Error::other("failed on purpose")),
            Some("panics") => panic!("panicked on purpose"),
            // As slowly as a disk, so that it never uses much space.
            Some("has no end") => loop {
                out.write_all(&[0; 64 << 10])?;
                std::thread::sleep(Duration::from_millis(1));
            },
            _ => {}
        }
        writeln!(out, "{}", self.0.count)?;
        self.0.keys.iter().try_for_each(|(key, value)| writeln!(out, "{key}={value}"))
    }
}

pub fn limits() -> Limits {
    Limits { disk_reserve_bytes: 0, ..Limits::default() }
}

pub fn options(data: Option<&Path>, limits: Limits) -> Options {
    let data = data.map(Path::to_owned);
    Options {
        data,
        owner: None,
        format: 1,
        format_of: |_| 1,
        address: "127.0.0.1:8300".into(),
        origin: Origin::Found,
        transport: None,
        timing: Timing::default(),
        limits,
    }
}

/// Starts a server. Returns it with its visible state.
pub async fn start(data: Option<&Path>, limits: Limits) -> Result<(Consensus, View), StartError> {
    let machine = Counter::default();
    let view = machine.view.clone();
    let server = consensus::start(options(data, limits), Box::new(machine)).await?;
    Ok((server, view))
}

pub async fn set(server: &Consensus, key: &str, value: &str) -> u64 {
    let command = Bytes::from(format!("{key}={value}"));
    server.propose(command).await.unwrap_or_else(|error| panic!("{key}={value}: {error}")).index
}
