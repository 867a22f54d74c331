//! The block `audit { enabled = true sink "NAME" { path = … } }`. Repeated blocks are merged key by key.
//!
//! Released versions accept anything within it, so whatever is wrong only causes a warning.
//!
//! Source: Consul, "Audit logging".

use crate::log::Rotation;
use crate::near_misses::unknown_key;
use crate::values::{Setting, duration, members_of, scalar, truth};
use gocompat::tree::{Member, Value};
use std::path::PathBuf;
use std::time::Duration;

const KEYS: [&str; 3] = ["enabled", "sink", "rpc_enabled"];
const KEYS_OF_SINK: [&str; 9] = [
    "path",
    "rotate_bytes",
    "rotate_duration",
    "rotate_max_files",
    "name",
    "type",
    "format",
    "delivery_guarantee",
    "mode",
];

const DEFAULT_ROTATION: Duration = Duration::from_secs(24 * 60 * 60);

/// A file of the audit log.
#[derive(Debug, Clone)]
pub struct AuditFile {
    /// The file, or the directory for it.
    pub path: PathBuf,
    /// When a new file begins.
    pub rotation: Rotation,
    /// Whether the agent must not start without it. Released versions read only the last block, so they start without
    /// a file that an earlier block contributes to.
    pub is_required: bool,
}

/// A sink as the blocks so far define it. A limit of zero counts as unset.
#[derive(Default)]
struct Sink {
    name: String,
    path: Option<PathBuf>,
    rotate_bytes: Option<u64>,
    rotate_duration: Option<Duration>,
    rotate_max_files: Option<usize>,
}

/// Returns the files to write, and adds the warnings.
pub(super) fn resolve(keys: &[Setting], warnings: &mut Vec<String>) -> Vec<AuditFile> {
    let blocks = Vec::from_iter(keys.iter().filter(|setting| setting.key == "audit"));
    let of_last_block = merge(blocks.last().copied().as_slice(), &mut Vec::new());

    let mut files = merge(&blocks, warnings);
    for file in &mut files {
        file.is_required = of_last_block.iter().any(|required| required.path == file.path);
    }
    files
}

fn merge(blocks: &[&Setting], warnings: &mut Vec<String>) -> Vec<AuditFile> {
    let mut reader = Reader { place: "", warnings, is_enabled: None, sinks: Vec::new() };
    for block in blocks {
        reader.read_block(block);
    }
    reader.finish()
}

struct Reader<'r> {
    /// The position of the latest block.
    place: &'r str,
    warnings: &'r mut Vec<String>,
    is_enabled: Option<bool>,
    sinks: Vec<Sink>,
}

impl<'r> Reader<'r> {
    fn read_block(&mut self, block: &'r Setting) {
        self.place = &block.place;

        // A sink continues only a sink of an earlier block. Within one block, `sink "file"` twice means two files.
        let mut sinks = Vec::new();
        for member in members_of(&block.tree).into_iter().flatten() {
            match member.key.to_ascii_lowercase().as_str() {
                _ if member.tree.value == Value::Null => {}
                "enabled" => {
                    self.is_enabled =
                        self.value("audit", member, "true or false", truth).or(self.is_enabled);
                }
                "sink" => {
                    for named in self.members("audit", member) {
                        sinks.push(self.read_sink(named));
                    }
                }
                "rpc_enabled" => self.expect_fixed("audit", member, "false"),
                _ => self.warn(&unknown_key("audit", &member.key, KEYS.into_iter())),
            }
        }
        self.sinks.append(&mut sinks);
    }

    fn read_sink(&mut self, named: &Member) -> Sink {
        let mut sink = match self.sinks.iter().position(|earlier| earlier.name == named.key) {
            Some(earlier) => self.sinks.remove(earlier),
            None => Sink { name: named.key.clone(), ..Sink::default() },
        };

        let block = &format!("audit.sink.{}", named.key);
        for member in self.members("audit.sink", named) {
            match member.key.to_ascii_lowercase().as_str() {
                _ if member.tree.value == Value::Null => {}
                "path" => sink.path = self.value(block, member, "a path", |it| Some(it.into())),
                "rotate_bytes" => {
                    sink.rotate_bytes =
                        self.value(block, member, "a whole number", |it| it.parse().ok())
                }
                "rotate_max_files" => {
                    sink.rotate_max_files =
                        self.value(block, member, "a whole number", |it| it.parse().ok())
                }
                "rotate_duration" => {
                    sink.rotate_duration =
                        self.value(block, member, "a duration with its unit", duration)
                }
                "type" => self.expect_fixed(block, member, "file"),
                "format" => self.expect_fixed(block, member, "json"),
                "delivery_guarantee" => self.expect_fixed(block, member, "best-effort"),
                "mode" => self.expect_fixed(block, member, "0600"),
                "name" => {}
                _ => self.warn(&unknown_key(block, &member.key, KEYS_OF_SINK.into_iter())),
            }
        }
        sink
    }

    fn finish(mut self) -> Vec<AuditFile> {
        if self.is_enabled.is_none() && !self.sinks.is_empty() {
            self.warn("audit records nothing without audit.enabled; set that to true or false");
        }
        if self.is_enabled != Some(true) {
            return Vec::new();
        }

        let mut files: Vec<AuditFile> = Vec::new();
        for sink in std::mem::take(&mut self.sinks) {
            let Some(path) = sink.path else {
                self.warn(&format!("audit.sink.{} has no path, so it records nothing", sink.name));
                continue;
            };
            let rotation = Rotation {
                bytes: sink.rotate_bytes.filter(|bytes| *bytes > 0),
                after: sink.rotate_duration.filter(|it| !it.is_zero()).unwrap_or(DEFAULT_ROTATION),
                keep: sink.rotate_max_files.filter(|files| *files > 0),
            };

            // Two sinks with one path would rotate each other's files away.
            files.retain(|earlier| earlier.path != path);
            files.push(AuditFile { path, rotation, is_required: true });
        }

        if files.is_empty() {
            self.warn("audit has no sink with a path, so no file is written");
        }
        files
    }

    fn members<'m>(&mut self, block: &str, member: &'m Member) -> Vec<&'m Member> {
        let members = members_of(&member.tree);
        if members.is_none() {
            let key = &member.key;
            self.warn(&format!(
                "{block}.{key} has no effect; write sink \"NAME\" {{ path = \"FILE\" }}"
            ));
        }
        members.unwrap_or_default()
    }

    fn value<T>(
        &mut self,
        block: &str,
        member: &Member,
        expected: &str,
        parse: fn(&str) -> Option<T>,
    ) -> Option<T> {
        let value = scalar(&member.tree).filter(|text| !text.is_empty()).as_deref().and_then(parse);
        if value.is_none() {
            self.warn(&format!("{block}.{} must be {expected}; the value is ignored", member.key));
        }
        value
    }

    /// Checks one of Consul's keys for which rutter supports a single value.
    fn expect_fixed(&mut self, block: &str, member: &Member, supported: &str) {
        if scalar(&member.tree).as_deref() != Some(supported) {
            self.warn(&format!("{block}.{} has no effect: it is always {supported}", member.key));
        }
    }

    fn warn(&mut self, what: &str) {
        self.warnings.push(format!("{}: {what}", self.place));
    }
}
