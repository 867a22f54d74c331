//! The block `audit { enabled = true sink "NAME" { path = … } }`. Repeated blocks are merged key by key.
//!
//! A mistake in it would leave the audit log empty or incomplete, so it is an error unless the block is disabled.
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

/// Returns the files to write, and adds the errors and warnings.
pub(super) fn resolve(
    keys: &[Setting],
    errors: &mut Vec<String>,
    warnings: &mut Vec<String>,
) -> Vec<AuditFile> {
    let mut reader = Reader::default();
    for block in keys.iter().filter(|setting| setting.key == "audit") {
        reader.read_block(block);
    }
    let files = reader.files();

    warnings.append(&mut reader.warnings);
    if reader.is_enabled == Some(false) {
        warnings.append(&mut reader.mistakes);
    } else {
        errors.append(&mut reader.mistakes);
    }
    files
}

#[derive(Default)]
struct Reader<'r> {
    /// The position of the latest block.
    place: &'r str,
    mistakes: Vec<String>,
    /// About values that Consul takes, and that change nothing here.
    warnings: Vec<String>,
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
                _ => self.report(&unknown_key("audit", &member.key, KEYS.into_iter())),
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
                _ => self.report(&unknown_key(block, &member.key, KEYS_OF_SINK.into_iter())),
            }
        }
        sink
    }

    fn files(&mut self) -> Vec<AuditFile> {
        if self.is_enabled.is_none() && !self.sinks.is_empty() {
            self.report("audit records nothing without audit.enabled; set that to true or false");
        }
        if self.is_enabled != Some(true) {
            return Vec::new();
        }

        let mut files: Vec<AuditFile> = Vec::new();
        for sink in std::mem::take(&mut self.sinks) {
            let Some(path) = sink.path else {
                self.report(&format!(
                    "audit.sink.{} has no path, so it records nothing",
                    sink.name
                ));
                continue;
            };
            let rotation = Rotation {
                bytes: sink.rotate_bytes.filter(|bytes| *bytes > 0),
                after: sink.rotate_duration.filter(|it| !it.is_zero()).unwrap_or(DEFAULT_ROTATION),
                keep: sink.rotate_max_files.filter(|files| *files > 0),
            };

            // Two sinks with one path would rotate each other's files away.
            files.retain(|earlier| earlier.path != path);
            files.push(AuditFile { path, rotation });
        }

        if files.is_empty() && self.mistakes.is_empty() {
            self.report(
                "audit has no sink, so it records nothing; add sink \"NAME\" { path = \"FILE\" }",
            );
        }
        files
    }

    fn members<'m>(&mut self, block: &str, member: &'m Member) -> Vec<&'m Member> {
        let members = members_of(&member.tree);
        if members.is_none() {
            let key = &member.key;
            self.report(&format!(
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
            self.report(&format!("{block}.{} must be {expected}", member.key));
        }
        value
    }

    /// Checks one of Consul's keys for which rutter supports a single value.
    fn expect_fixed(&mut self, block: &str, member: &Member, supported: &str) {
        if scalar(&member.tree).as_deref() != Some(supported) {
            let Reader { place, warnings, .. } = self;
            let key = &member.key;
            warnings
                .push(format!("{place}: {block}.{key} has no effect: it is always {supported}"));
        }
    }

    fn report(&mut self, what: &str) {
        self.mistakes.push(format!("{}: {what}", self.place));
    }
}
