//! The keys of the log: `log_json`, `log_file`, `log_rotate_…`.

use crate::raw::Raw;
use crate::values::duration_of;
use std::path::PathBuf;
use std::time::Duration;

/// The destination and format of log lines.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogTo {
    /// Whether each line is a JSON object.
    pub json: bool,
    /// A file that also gets the lines; a path that ends in `/` is a directory.
    pub file: Option<PathBuf>,
    /// When the file is rotated.
    pub rotation: Rotation,
    /// The number of the facility, if syslog also gets the lines.
    pub syslog: Option<usize>,
}

/// Consul's default for the age at which a file is rotated.
const ROTATE_AFTER: Duration = Duration::from_secs(24 * 60 * 60);

/// Source: Consul, "Agents command-line reference", `-log-rotate-…`: for the number of old files, 0 keeps all and a
/// negative number none; for bytes, 0 is no limit.
pub(super) fn log_to(raw: &Raw) -> anyhow::Result<LogTo> {
    let after = duration_of("log_rotate_duration", &raw.log_rotate_duration)?;
    let most = raw.log_rotate_bytes.unwrap_or(0);
    let keep = raw.log_rotate_max_files.unwrap_or(0);
    Ok(LogTo {
        syslog: None,
        json: raw.log_json.unwrap_or(false),
        file: raw.log_file.clone().filter(|path| !path.as_os_str().is_empty()),
        rotation: Rotation {
            bytes: u64::try_from(most).ok().filter(|bytes| *bytes > 0),
            after: after.and_then(|given| given.positive()).unwrap_or(ROTATE_AFTER),
            keep: (keep != 0).then(|| usize::try_from(keep).unwrap_or(0)),
        },
    })
}

/// When the file is rotated, and how many old files are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rotation {
    /// The maximal size in bytes; `None` for no limit.
    pub bytes: Option<u64>,
    /// The maximal age.
    pub after: Duration,
    /// The number of old files to keep; `None` for all.
    pub keep: Option<usize>,
}
