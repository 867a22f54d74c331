//! A progress line for long commands, on stderr; only shown on a terminal.

use std::io::{self, IsTerminal, Write};

/// Returns to the start of the line and clears it.
const CLEAR: &str = "\r\x1b[K";

/// The progress line.
pub struct Progress<W> {
    out: Option<W>,
    /// The length of the input, if it is known.
    total: Option<u64>,
}

impl Progress<io::Stderr> {
    /// A progress line on stderr; disabled if that is not a terminal.
    pub fn on_stderr(total: Option<u64>) -> Progress<io::Stderr> {
        let stderr = io::stderr();
        Progress { out: stderr.is_terminal().then_some(stderr), total }
    }
}

impl<W: Write> Progress<W> {
    /// Updates the number of keys written and bytes read.
    pub fn show(&mut self, keys: u64, bytes: u64) {
        let megabytes = |bytes: u64| bytes as f64 / 1e6;
        let read = match self.total {
            Some(total) => format!("{:.1} of {:.1} MB", megabytes(bytes), megabytes(total)),
            None => format!("{:.1} MB", megabytes(bytes)),
        };
        self.write(&format!("{CLEAR}{keys} keys, {read}"));
    }

    /// Clears the line, so that other output can be printed.
    pub fn clear(&mut self) {
        self.write(CLEAR);
    }

    fn write(&mut self, text: &str) {
        if let Some(out) = &mut self.out {
            // A failure to show progress must not stop the command.
            let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_is_overwritten_and_cleared() {
        let mut progress = Progress { out: Some(Vec::new()), total: Some(4_100_000) };
        progress.show(128, 2_050_000);
        progress.clear();
        let shown = String::from_utf8(progress.out.unwrap_or_default());
        assert_eq!(shown.as_deref(), Ok("\r\x1b[K128 keys, 2.0 of 4.1 MB\r\x1b[K"));
    }

    #[test]
    fn nothing_is_written_without_a_terminal() {
        let mut progress: Progress<Vec<u8>> = Progress { out: None, total: None };
        progress.show(1, 1);
        assert!(progress.out.is_none());
    }
}
