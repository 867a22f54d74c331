//! Log lines in the format of Python's `logging`, on standard error and in the system's log.

use model::escaped;
use std::fmt::{Debug, Write as _};
use std::io::Write as _;
use std::os::unix::net::UnixDatagram;
use std::path::PathBuf;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::util::SubscriberInitExt;

/// The facility `user` of syslog, times eight.
const USER: u8 = 8;

/// The widest field of a format.
const WIDEST: usize = 1000;

/// Where and how lines are written.
pub struct Log {
    /// The value of `%(name)s`.
    pub name: &'static str,
    /// The format, such as `%(name)s: %(message)s`.
    pub format: String,
    /// The socket of the system's log. One that does not exist is no error.
    pub syslog: Option<PathBuf>,
    /// Whether lines are written to standard error even if the system's log has them.
    pub is_echoed: bool,
}

/// Parses the name of a level of Python's.
pub fn level(name: &str) -> Result<LevelFilter, String> {
    match name.to_ascii_uppercase().as_str() {
        "CRITICAL" => Ok(LevelFilter::OFF),
        "ERROR" => Ok(LevelFilter::ERROR),
        "WARNING" | "NOTSET" => Ok(LevelFilter::WARN),
        "INFO" => Ok(LevelFilter::INFO),
        "DEBUG" => Ok(LevelFilter::DEBUG),
        _ => Err("use CRITICAL, ERROR, WARNING, INFO or DEBUG".to_owned()),
    }
}

impl Log {
    /// Starts logging; called once in a process.
    pub fn start(self, level: LevelFilter) {
        // The second is the crate of the driver.
        let ours =
            Targets::new().with_targets([(env!("CARGO_CRATE_NAME"), level), ("haproxy", level)]);
        tracing_subscriber::registry().with(self.with_filter(ours)).init();
    }

    /// Sends a line to the system's log, and returns whether that was possible without waiting.
    fn send(&self, severity: u8, line: &str) -> bool {
        let Some(path) = &self.syslog else { return false };
        let socket = UnixDatagram::unbound().and_then(|it| it.set_nonblocking(true).map(|()| it));
        let message = format!("<{}>{line}", USER + severity);
        socket.and_then(|socket| socket.send_to(message.as_bytes(), path)).is_ok()
    }
}

impl<S: Subscriber> Layer<S> for Log {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut message = String::new();
        event.record(&mut |field: &Field, value: &dyn Debug| {
            let _ = match field.name() {
                "message" => write!(message, "{value:?}"),
                name => write!(message, " {name}={value:?}"),
            };
        });
        let (level, number, severity) = match *event.metadata().level() {
            Level::ERROR => ("ERROR", 40, 3),
            Level::WARN => ("WARNING", 30, 4),
            Level::INFO => ("INFO", 20, 6),
            _ => ("DEBUG", 10, 7),
        };
        let now = jiff::Timestamp::now();
        let line = formatted(&self.format, |key| match key {
            "message" => escaped(&message).into_owned(),
            "name" | "module" => self.name.to_owned(),
            "asctime" => now.strftime("%Y-%m-%d %H:%M:%S,%3f").to_string(),
            "created" => now.strftime("%s.%6f").to_string(),
            "levelname" => level.to_owned(),
            "levelno" => number.to_string(),
            "process" => std::process::id().to_string(),
            _ => "-".to_owned(),
        });
        if !self.send(severity, &line) || self.is_echoed {
            // There is no place to report it.
            let _ = std::io::stderr().write_all(format!("{line}\n").as_bytes());
        }
    }
}

/// Replaces `%(KEY)s` and the like, with a width if there is one.
fn formatted(format: &str, value: impl Fn(&str) -> String) -> String {
    let mut line = String::new();
    let mut rest = format;
    while let Some((before, after)) = rest.split_once('%') {
        line.push_str(before);
        let field = after.strip_prefix('(').and_then(|field| {
            let (key, after) = field.split_once(')')?;
            Some((key, after.split_once(|char: char| char.is_ascii_alphabetic())?))
        });
        let Some((key, (options, after))) = field else {
            line.push('%');
            rest = after.strip_prefix('%').unwrap_or(after);
            continue;
        };
        let width = options.trim_start_matches('-').split('.').next().unwrap_or_default();
        let width = width.parse().unwrap_or(0).min(WIDEST);
        let _ = match options.starts_with('-') {
            true => write!(line, "{:<width$}", value(key)),
            false => write!(line, "{:>width$}", value(key)),
        };
        rest = after;
    }
    line + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_format_has_pythons_fields() {
        let check = |format, expected| assert_eq!(formatted(format, str::to_uppercase), expected);
        check("%(name)s: %(message)s", "NAME: MESSAGE");
        check("[%(a)-3s] [%(b)3d] 100%%", "[A  ] [  B] 100%");
        check("% %(a", "% %(a");
    }
}
