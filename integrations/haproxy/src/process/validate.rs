//! HAProxy's opinion of a configuration file.

use super::program;
use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

/// How long HAProxy may take; 5,000 backends take half a second on an idle machine.
pub const LIMIT: Duration = Duration::from_secs(60);

/// The most characters of HAProxy's messages that are quoted.
const MAX_QUOTED: usize = 500;

/// Why HAProxy rejects a file.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Rejection {
    /// Its messages that name a line, by the number of the line from 1.
    pub lines: BTreeMap<usize, String>,
    /// Its other messages.
    pub others: Vec<String>,
}

impl Rejection {
    /// All of it in one line.
    pub fn text(&self) -> String {
        quote(self.messages())
    }

    pub fn messages(&self) -> impl Iterator<Item = &str> {
        self.lines.values().chain(&self.others).map(String::as_str)
    }
}

/// Joins messages of HAProxy, up to a limit.
pub fn quote<'a>(messages: impl IntoIterator<Item = &'a str>) -> String {
    let text = messages.into_iter().collect::<Vec<_>>().join("; ");
    match text.char_indices().nth(MAX_QUOTED) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

/// Validates a file. The outer error is about the program, not the file.
pub fn validate(
    program: &str,
    directory: &Path,
    file: &Path,
) -> Result<Result<(), Rejection>, String> {
    let path = file.to_str().ok_or_else(|| format!("{}: the path is not UTF-8", file.display()))?;
    let began = std::time::Instant::now();
    let finished = match program::run(program, directory, &["-c", "-f", path], LIMIT) {
        // A line can make it wait, for a name server or a file.
        Err(why) if began.elapsed() >= LIMIT => {
            return Ok(Err(Rejection { others: vec![why], ..Rejection::default() }));
        }
        finished => finished?,
    };
    Ok(match finished.code {
        Some(0) => Ok(()),
        Some(2) => {
            Err(Rejection { others: vec!["it opens no port".into()], ..Rejection::default() })
        }
        _ => Err(read(&finished.output, path)),
    })
}

/// Reads lines such as `[ALERT]    (12) : config : parsing [/etc/haproxy/haproxy.cfg:7] : unknown keyword …`.
pub fn read(output: &str, path: &str) -> Rejection {
    let mut rejection = Rejection::default();
    for message in messages(output) {
        let place = format!("[{path}:");
        let Some((before, rest)) = message.split_once(&place) else {
            // The last lines only repeat that there are errors.
            if !message.contains(path) && !message.starts_with("Fatal errors found") {
                rejection.others.push(message);
            }
            continue;
        };
        let (number, text) = rest.split_once(']').unwrap_or((rest, ""));
        let mut text = text.trim_start_matches([' ', ':']).to_owned();

        // Most messages begin with the place, and some have it in the middle of their sentence.
        if let Some(beginning) = before.strip_suffix(" at ") {
            text = format!("{beginning} {text}").trim_end().to_owned();
        }
        let text = without_lines(&text.replace(path, "the configuration"));
        match number.parse() {
            Ok(number) => {
                rejection
                    .lines
                    .entry(number)
                    .and_modify(|first: &mut String| *first = format!("{first}; {text}"))
                    .or_insert(text);
            }
            Err(_) => rejection.others.push(text),
        }
    }
    rejection
}

/// Removes references such as ` at line 14`: the file is not the reader's.
fn without_lines(message: &str) -> String {
    let mut parts = message.split(" at line ");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.fold(first, |text, part| {
        text + part.trim_start_matches(|char: char| char.is_ascii_digit())
    })
}

/// HAProxy's errors without the words before them that all have.
pub fn messages(output: &str) -> impl Iterator<Item = String> {
    output.lines().filter_map(|line| {
        let (_, message) = line.strip_prefix("[ALERT]")?.split_once(" : ")?;
        Some(message.strip_prefix("config : ").unwrap_or(message).trim().to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_read_without_the_file_and_its_lines() {
        let output = "\
[NOTICE]   (12) : haproxy version is 2.6.12-1+deb12u4
[WARNING]  (12) : config : parsing [/etc/h.cfg.new:3] : a 'redirect' rule placed after a 'use_backend' rule
[ALERT]    (12) : config : parsing [/etc/h.cfg.new:7] : unknown keyword 'x' in 'backend' section
[ALERT]    (12) : config : parsing [/etc/h.cfg.new:7]: second
[ALERT]    (12) : config : parsing [/etc/h.cfg.new:9] : server 'a' was already defined at line 8, please use others.
[ALERT]    (12) : config : Proxy 'f': no SSL certificate for bind ':1' at [/etc/h.cfg.new:11] (use 'crt').
[ALERT]    (12) : config : Proxy 'f': unable to find required use_backend: 'b'.
[ALERT]    (12) : config : Error(s) found in configuration file : /etc/h.cfg.new
[ALERT]    (12) : config : Fatal errors found in configuration.
";
        let rejection = read(output, "/etc/h.cfg.new");
        let lines = [
            (7, "unknown keyword 'x' in 'backend' section; second"),
            (9, "server 'a' was already defined, please use others."),
            (11, "Proxy 'f': no SSL certificate for bind ':1' (use 'crt')."),
        ];
        assert_eq!(rejection.lines, lines.map(|(line, text)| (line, text.to_owned())).into());
        assert_eq!(rejection.others, ["Proxy 'f': unable to find required use_backend: 'b'."]);
        assert!(rejection.text().starts_with("unknown keyword 'x'"));
    }

    #[test]
    fn a_long_message_is_cut() {
        let long = "é".repeat(MAX_QUOTED + 1);
        assert_eq!(quote([long.as_str()]).chars().count(), MAX_QUOTED + 1);
        assert_eq!(quote(["a", "b"]), "a; b");
    }
}
