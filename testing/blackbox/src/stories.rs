//! Replays recorded stories (requests with the responses of a real Consul) against the binary, and compares the
//! differences with the list of allowed ones.
//!
//! `testing/fixtures/consul/README.md` has their format and the rules of the comparison.

mod compare;
mod dns;
mod http;
mod indexes;
mod node;
mod pending;
mod placeholders;
mod player;
mod stubs;
mod tokens;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde_json::Value;
use tempfile::TempDir;

use crate::binary::workspace;
use node::Node;
use pending::Pending;
pub use pending::on_purpose;

/// How often a story is replayed whose steps came too late: the last time with the server's files in memory, if there is room.
const REPLAYS: usize = 3;

/// What the story's node is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// A server, as it was recorded.
    Server,
    /// A client agent of another server.
    Client,
    /// A server that denies by default. Each request has the narrowest token for it.
    Protected,
}

/// The result of one story.
#[derive(Debug, Default)]
struct Replay {
    /// Each difference with its step, in the order of the steps.
    differences: Vec<(u32, String)>,
    /// Why the story could not go on.
    stopped: Option<String>,
    /// When each step began and ended, in seconds.
    times: BTreeMap<u32, (f64, f64)>,
}

/// The directory of the stories.
pub fn fixtures() -> PathBuf {
    workspace().join("testing/fixtures/consul")
}

/// All recorded stories, such as `http/07-kv-locks`, in order.
pub fn recorded() -> Result<Vec<String>> {
    let mut stories = Vec::new();
    for kind in ["http", "dns"] {
        for entry in std::fs::read_dir(fixtures().join(kind))? {
            let path = entry?.path();
            let stem =
                path.file_stem().context("a file has a name")?.to_string_lossy().into_owned();
            stories.push(format!("{kind}/{stem}"));
        }
    }
    stories.sort();
    Ok(stories)
}

/// Replays one story with a new server. Only the steps listed in `pending.txt` may differ, and each of them must.
/// On a client agent, those in `on-client.txt` may differ too. With tokens, those in `with-tokens.txt` must.
pub fn replay(story: &str, role: Role) -> Result<()> {
    let mut replay = replay_once(story, role, None)?;
    let listed = |file| Pending::of(story, &std::fs::read_to_string(fixtures().join(file))?);
    let mut pending = listed("pending.txt")?;
    if role == Role::Client {
        pending.optional = listed("on-client.txt")?.steps;
        pending.steps.extend(&pending.optional);
    }
    if role == Role::Protected {
        // A narrow token may hide the row by which a step differs.
        pending.optional = pending.steps.clone();
        pending.steps.extend(listed("with-tokens.txt")?.steps);
    }
    for again in 2..=REPLAYS {
        if !pending.was_too_late(story, &replay) {
            break;
        }
        println!("{story} was replayed too slowly and is repeated:\n{:#?}", replay.differences);
        replay = replay_once(story, role, (again == REPLAYS).then(room_in_memory).flatten())?;
    }
    pending.judge(story, &replay)
}

/// A directory in memory, if it has room for a server and its disk reserve.
fn room_in_memory() -> Option<&'static Path> {
    let memory = Path::new("/dev/shm");
    let stat = nix::sys::statvfs::statvfs(memory).ok()?;
    let free = stat.blocks_available() as u64 * stat.fragment_size() as u64;
    (free >= 256 << 20).then_some(memory)
}

/// Replays a story, with the server's files in this directory or in the usual temporary one.
fn replay_once(story: &str, role: Role, directory: Option<&Path>) -> Result<Replay> {
    let story = std::fs::read_to_string(fixtures().join(format!("{story}.json")))?;
    let story: Value = serde_json::from_str(&stubs::with_own_ports(story))?;
    items(&story["stubs"]).iter().try_for_each(stubs::start)?;
    let files = directory.map_or_else(TempDir::new, TempDir::new_in)?;
    let node = Node::start(&story["config"], role, files.path())?;
    let mut replay = Replay::default();
    replay.stopped =
        player::play(&story, node, &mut replay).err().map(|error| format!("{error:#}"));
    Ok(replay)
}

impl Replay {
    /// The time from the beginning of one step to the end of another, if both were replayed.
    fn span(&self, (first, last): (u32, u32)) -> Option<f64> {
        Some(self.times.get(&last)?.1 - self.times.get(&first)?.0)
    }
}

/// A string of a story, which omits those that are empty.
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The same for a list.
fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The same for an object.
fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}
