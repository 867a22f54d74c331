//! Writes log lines to the terminal, to a file and to the clients that follow them, as text or JSON.
//!
//! A single layer writes them, because scripts depend on Consul's formats: its file rotates by size and by any age
//! (`tracing-appender` only by hours and days), its JSON has other keys than that of `tracing-subscriber`, and some of
//! its messages are searched for. All lines within a span have its fields, such as a request's id.

mod file;
mod line;
mod monitors;
mod syslog;
mod words;

pub use file::RotatingFile;

use algorithms::sync::{ignore_poison, lock};
use anyhow::Context as _;
use config::{Config, LogTo};
use line::{Fields, Format, Line};
use monitors::{MONITORS_MAX, Monitor, Monitors};
use rutter_core::{BoxFuture, LogLines, LogMonitor, TooManyMonitors};
use std::io::{IsTerminal, Write};
use std::sync::{Arc, Mutex, RwLock};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Registry;
use tracing_subscriber::filter::{LevelFilter, Targets};
use tracing_subscriber::layer::{Context, Layer, SubscriberExt};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::reload;
use tracing_subscriber::util::SubscriberInitExt;

/// The present log level, and the clients that follow the log. Clones refer to the same.
#[derive(Clone)]
pub struct LogLevel {
    /// Lets through what any destination wants, so that other lines cost nothing. The lock orders its changes.
    filter: Arc<Mutex<reload::Handle<Targets, Registry>>>,
    levels: Arc<Levels>,
}

/// The level of each destination of the log.
struct Levels {
    /// The level of the terminal and the file.
    configured: RwLock<Level>,
    monitors: Monitors,
}

impl Levels {
    fn configured(&self) -> Level {
        *ignore_poison(self.configured.read())
    }
}

/// Starts logging; called once in a process. Invoked as `consul`, lines go to standard output and include Consul's
/// messages, otherwise to standard error.
pub fn start(config: &Config, invoked_as: &str) -> anyhow::Result<LogLevel> {
    let (filter, handle) = reload::Layer::new(targets(config.log_level));
    let configured = RwLock::new(config.log_level);
    let levels = Arc::new(Levels { configured, monitors: Monitors::default() });
    let lines = Lines::new(&config.log, invoked_as, Arc::clone(&levels))?;
    tracing_subscriber::registry().with(lines.with_filter(filter)).init();
    Ok(LogLevel { filter: Arc::new(Mutex::new(handle)), levels })
}

impl LogLevel {
    /// Changes the log level.
    pub fn set(&self, level: Level) {
        *ignore_poison(self.levels.configured.write()) = level;
        self.update_filter();
    }

    fn update_filter(&self) {
        let filter = lock(&self.filter);
        let level = self.levels.monitors.level().unwrap_or(Level::ERROR);
        // This fails only after logging has ended.
        let _ = filter.reload(targets(level.max(self.levels.configured())));
    }
}

impl LogMonitor for LogLevel {
    fn follow(
        &self,
        level: rutter_core::LogLevel,
        is_json: bool,
    ) -> Result<Box<dyn LogLines>, TooManyMonitors> {
        let level = match level {
            rutter_core::LogLevel::Error => Level::ERROR,
            rutter_core::LogLevel::Warn => Level::WARN,
            rutter_core::LogLevel::Info => Level::INFO,
            rutter_core::LogLevel::Debug => Level::DEBUG,
            rutter_core::LogLevel::Trace => Level::TRACE,
        };
        let format = if is_json { Format::Json } else { Format::Text };
        let monitor = self.levels.monitors.add(level, format);
        let monitor = monitor.ok_or(TooManyMonitors(MONITORS_MAX))?;
        self.update_filter();
        Ok(Box::new(Following { monitor, log: self.clone() }))
    }
}

/// A client follows the log until this is dropped.
struct Following {
    monitor: Arc<Monitor>,
    log: LogLevel,
}

impl LogLines for Following {
    fn next(&mut self) -> BoxFuture<'_, String> {
        Box::pin(self.monitor.next())
    }
}

impl Drop for Following {
    fn drop(&mut self) {
        self.log.levels.monitors.remove(&self.monitor);
        self.log.update_filter();
    }
}

/// Logs rutter's own lines at the configured level, and only warnings of libraries. The consensus engine warns at every
/// normal start, so only its errors are logged.
fn targets(level: Level) -> Targets {
    // The crates of the AWS SDK, whose names begin with `aws_`, would trace whole requests with their credentials.
    let libraries = ["aws_", "h2", "hyper", "hyper_util", "raft_log", "rustls"];
    let quiet = libraries.map(|name| (name, level.min(Level::WARN)));
    let engine = ("openraft", level.min(Level::ERROR));
    // Sources and sinks report these errors themselves, once and with their cause.
    let silent =
        ["kube_client", "kube_runtime", "tower", "tower_http"].map(|name| (name, LevelFilter::OFF));
    Targets::new()
        .with_default(level)
        .with_targets(quiet)
        .with_targets(silent)
        .with_target(engine.0, engine.1)
        // It logs each call that an orderly stop ends, and also returns that error.
        .with_target("openraft::raft::raft_inner", LevelFilter::OFF)
}

/// The destinations of log lines.
struct Lines {
    format: Format,
    /// Whether lines on the terminal are coloured.
    colours: bool,
    as_consul: bool,
    file: Option<Mutex<RotatingFile>>,
    syslog: Option<syslog::Syslog>,
    levels: Arc<Levels>,
}

impl Lines {
    fn new(to: &LogTo, invoked_as: &str, levels: Arc<Levels>) -> anyhow::Result<Lines> {
        let as_consul = invoked_as == "consul";
        let terminal = match as_consul {
            true => std::io::stdout().is_terminal(),
            false => std::io::stderr().is_terminal(),
        };
        let plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let name = if as_consul { "consul" } else { "rutter" };
        let file = to.file.as_ref().map(|path| {
            RotatingFile::open(path, name, to.rotation)
                .with_context(|| format!("log_file {}", path.display()))
        });
        Ok(Lines {
            format: if to.json { Format::Json } else { Format::Text },
            colours: terminal && !plain && !to.json,
            as_consul,
            file: file.transpose()?.map(Mutex::new),
            syslog: to.syslog.map(|facility| syslog::Syslog::start(facility, name)).transpose()?,
            levels,
        })
    }

    fn write(&self, level: Level, line: &Line<'_>) {
        let plain = line.render(self.format, false);
        let shown = if self.colours { line.render(self.format, true) } else { plain.clone() };
        // A closed pipe does not end the process.
        let _ = match self.as_consul {
            true => std::io::stdout().lock().write_all(shown.as_bytes()),
            false => std::io::stderr().lock().write_all(shown.as_bytes()),
        };
        if let Some(syslog) = &self.syslog {
            syslog.write(level, &plain);
        }
        if let Some(file) = &self.file {
            lock(file).write(plain.as_bytes());
        }
    }
}

impl<S: Subscriber + for<'s> LookupSpan<'s>> Layer<S> for Lines {
    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        let Some(span) = context.span(id) else { return };
        let mut fields = Fields::default();
        attributes.record(&mut fields);
        span.extensions_mut().insert(fields);
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        let Some(span) = context.span(id) else { return };
        if let Some(fields) = span.extensions_mut().get_mut::<Fields>() {
            values.record(fields);
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let level = *event.metadata().level();
        // A monitor enables further spans, whose fields the other destinations do not get.
        let lines = |widest: Level, write: &dyn Fn(&Line<'_>)| {
            let mut fields = Fields::default();
            event.record(&mut fields);
            let spans = context.event_scope(event).into_iter().flatten();
            for span in spans.filter(|span| *span.metadata().level() <= widest) {
                if let Some(outer) = span.extensions().get::<Fields>() {
                    fields.add(outer);
                }
            }
            let line = Line::now(level, event.metadata().target(), fields);
            if self.as_consul {
                for words in words::of_consul(&line) {
                    write(&line.with_message(words));
                }
            }
            write(&line);
        };
        let configured = self.levels.configured();
        let monitors = &self.levels.monitors;
        if level <= configured {
            lines(configured, &|line| self.write(level, line));
        }
        if let Some(widest) = monitors.level().filter(|widest| level <= *widest) {
            lines(widest, &|line| monitors.write(level, line));
        }
    }
}
