//! The clients that follow the log, each with a buffer of its own.
//!
//! Logging never waits for a client: lines that do not fit into its buffer are dropped and counted.

use super::line::{Fields, Format, Line};
use algorithms::sync::lock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use tokio::sync::Notify;
use tracing::Level;

/// The most clients at the same time. Further ones are rejected.
pub const MONITORS_MAX: usize = 64;

/// The most bytes that wait for one client, besides those that are being sent.
const BUFFER_BYTES: usize = 256 << 10;

/// All clients.
#[derive(Default)]
pub struct Monitors {
    all: Mutex<Vec<Arc<Monitor>>>,
    /// Whether there is any, so that lines need no lock otherwise.
    has_any: AtomicBool,
}

/// One client.
pub struct Monitor {
    level: Level,
    format: Format,
    buffer: Mutex<Buffer>,
    filled: Notify,
}

#[derive(Default)]
struct Buffer {
    text: String,
    /// The lines that came after `text` and did not fit.
    dropped: u64,
}

impl Monitors {
    /// Adds a client; `None` if there are too many.
    pub fn add(&self, level: Level, format: Format) -> Option<Arc<Monitor>> {
        let mut all = lock(&self.all);
        if all.len() >= MONITORS_MAX {
            return None;
        }
        let monitor = Monitor { level, format, buffer: Mutex::default(), filled: Notify::new() };
        all.push(Arc::new(monitor));
        self.has_any.store(true, Ordering::Relaxed);
        all.last().cloned()
    }

    /// Removes a client.
    pub fn remove(&self, monitor: &Arc<Monitor>) {
        let mut all = lock(&self.all);
        all.retain(|other| !Arc::ptr_eq(other, monitor));
        self.has_any.store(!all.is_empty(), Ordering::Relaxed);
    }

    /// The most verbose level of any client.
    pub fn level(&self) -> Option<Level> {
        let any = self.has_any.load(Ordering::Relaxed).then(|| lock(&self.all))?;
        any.iter().map(|monitor| monitor.level).max()
    }

    /// Gives a line to the clients whose level includes it.
    pub fn write(&self, level: Level, line: &Line<'_>) {
        for monitor in lock(&self.all).iter().filter(|monitor| level <= monitor.level) {
            let mut buffer = lock(&monitor.buffer);
            // An empty buffer takes a line of any length.
            match buffer.text.len() < BUFFER_BYTES {
                true => buffer.text.push_str(&line.render(monitor.format, false)),
                false => buffer.dropped += 1,
            }
            monitor.filled.notify_one();
        }
    }
}

impl Monitor {
    /// Waits for lines and takes them.
    pub async fn next(&self) -> String {
        loop {
            let Buffer { mut text, dropped } = std::mem::take(&mut *lock(&self.buffer));
            if dropped > 0 {
                let message = "log lines were dropped because this client reads too slowly";
                let fields = Fields::of(message, "dropped_count", dropped.into());
                text += &Line::now(Level::WARN, "rutter", fields).render(self.format, false);
            }
            if !text.is_empty() {
                return text;
            }
            self.filled.notified().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(monitors: &Monitors, level: Level, number: u64) {
        monitors.write(level, &Line::now(level, "agent", Fields::of("line", "n", number.into())));
    }

    #[tokio::test]
    async fn a_slow_client_gets_the_number_of_lines_that_it_has_missed() {
        let monitors = Monitors::default();
        let slow = monitors.add(Level::INFO, Format::Json).unwrap();
        (0..10_000).for_each(|number| write(&monitors, Level::INFO, number));
        let text = slow.next().await;
        assert!(text.len() < BUFFER_BYTES + 1000);
        let last: serde_json::Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
        assert_eq!(last["dropped_count"], 10_000 - (text.lines().count() - 1));
        write(&monitors, Level::DEBUG, 1);
        write(&monitors, Level::WARN, 2);
        let text = slow.next().await;
        assert!(text.lines().count() == 1 && text.contains("\"n\":2"), "{text}");
    }

    #[test]
    fn the_number_of_clients_is_limited_and_the_level_follows_them() {
        let monitors = Monitors::default();
        assert_eq!(monitors.level(), None);
        let verbose = monitors.add(Level::TRACE, Format::Text).unwrap();
        let others: Vec<_> =
            std::iter::from_fn(|| monitors.add(Level::WARN, Format::Text)).collect();
        assert_eq!((others.len() + 1, monitors.level()), (MONITORS_MAX, Some(Level::TRACE)));
        monitors.remove(&verbose);
        assert_eq!(monitors.level(), Some(Level::WARN));
        others.iter().for_each(|monitor| monitors.remove(monitor));
        assert_eq!(monitors.level(), None);
    }
}
