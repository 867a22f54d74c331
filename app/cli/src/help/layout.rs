//! Rewrites clap's help: wraps it, and writes each flag as it is typed.
//!
//! Clap can wrap, but has no setting for its notation, such as `-stale[=<BOOL>]` and `[possible values: …]`.

/// The heading of the flags that select an agent.
const CONNECTION: &str = "Connection:";

/// Clap indents the further lines of a description at least this much, and so do we.
const CONTINUATION: usize = 10;

/// The column in which descriptions begin at the latest. A longer flag gets a line of its own.
const MAX_COLUMN: usize = 26;

/// The longest list of possible values that becomes part of a flag's syntax, which cannot be wrapped.
const MAX_CHOICES: usize = 32;

/// How a help text is laid out.
pub struct Page<'f> {
    /// The number of columns.
    pub width: usize,
    /// The connection flags that are left out, because all commands have them.
    pub shared_flags: Vec<&'f str>,
    /// The sentence that takes their place.
    pub pointer: String,
}

/// A subcommand, an argument or a flag.
struct Entry {
    syntax: String,
    description: String,
    /// The values that clap explains, each as `NAME: MEANING`.
    values: Vec<String>,
}

impl Page<'_> {
    /// Lays out a help text whose flags have one dash.
    pub fn lay_out(&self, help: &str) -> String {
        let mut lines = Vec::new();
        let mut remaining = help.trim_end().lines().peekable();

        while let Some(first) = remaining.next() {
            let mut body = Vec::new();
            while let Some(line) = remaining.next_if(|it| it.is_empty() || it.starts_with(' ')) {
                body.push(line);
            }

            lines.extend(self.block(first, &body));
        }

        lines.join("\n").trim_end().to_owned()
    }

    /// Lays out a line without indentation, and the indented or empty lines that follow it.
    fn block(&self, first: &str, body: &[&str]) -> Vec<String> {
        if first.starts_with("Usage: ") {
            let usages = [first].into_iter().chain(body.iter().copied());
            return usages.flat_map(|line| self.paragraph(&plain(line))).collect();
        }

        let has_examples = body.iter().any(|line| line.starts_with("  $ "));
        let mut lines = self.paragraph(first);
        if has_examples {
            lines.extend(body.iter().flat_map(|line| self.example(line)));
        } else if first.ends_with(':') {
            lines.extend(self.list(first, entries(body)));
            lines.push(String::new());
        } else {
            lines.extend(body.iter().flat_map(|line| self.paragraph(line)));
        }
        lines
    }

    fn list(&self, heading: &str, mut entries: Vec<Entry>) -> Vec<String> {
        let mut lines = Vec::new();
        if heading == CONNECTION {
            entries.retain(|entry| !self.shared_flags.contains(&entry.flag()));
        }

        let ends = entries.iter().map(|entry| length(&entry.syntax) + 4);
        let column = ends.filter(|end| *end <= MAX_COLUMN).max().unwrap_or(0).max(CONTINUATION);
        let margin = " ".repeat(column);

        for entry in entries {
            let mut head = format!("  {}  ", entry.syntax);
            if length(&head) > column {
                lines.push(head.trim_end().to_owned());
                head.clear();
            }

            lines.extend(self.wrap(&format!("{head:column$}"), &margin, &entry.description));
            for value in &entry.values {
                lines.extend(self.wrap(&format!("{margin}- "), &format!("{margin}  "), value));
            }
        }

        if heading == CONNECTION {
            lines.extend(self.wrap("  ", "  ", &self.pointer));
        }
        lines.retain(|line| !line.is_empty());
        lines
    }

    fn paragraph(&self, line: &str) -> Vec<String> {
        let text = line.trim_start();
        let margin = &line[..line.len() - text.len()];

        self.wrap(margin, margin, text)
    }

    /// Breaks text between words. `head` precedes its first line, and `margin` the others.
    fn wrap(&self, head: &str, margin: &str, text: &str) -> Vec<String> {
        fill(head, margin, text.split_whitespace(), self.width)
    }

    /// Breaks a command so that it can still be pasted into a shell.
    fn example(&self, line: &str) -> Vec<String> {
        const CONTINUED: &str = " \\";

        let command = match line.strip_prefix("  $ ") {
            Some(command) if length(line) > self.width && !command.contains('#') => command,
            _ => return vec![line.to_owned()],
        };

        let width = self.width.saturating_sub(CONTINUED.len());
        let mut lines = fill("  $ ", "      ", shell_words(command), width);
        for line in lines.iter_mut().rev().skip(1) {
            line.push_str(CONTINUED);
        }
        lines
    }
}

fn fill<'t>(
    head: &str,
    margin: &str,
    mut words: impl Iterator<Item = &'t str>,
    width: usize,
) -> Vec<String> {
    let mut lines = Vec::new();
    let mut line = format!("{head}{}", words.next().unwrap_or_default());

    for word in words {
        if length(&line) + 1 + length(word) > width {
            lines.push(line);
            line = format!("{margin}{word}");
        } else {
            line = format!("{line} {word}");
        }
    }

    lines.push(line.trim_end().to_owned());
    lines
}

/// Splits a command at the spaces outside quotes.
fn shell_words(command: &str) -> impl Iterator<Item = &str> {
    let mut open_quote = None;

    command.split(move |character| {
        match open_quote {
            Some(quote) if quote == character => open_quote = None,
            None if matches!(character, '\'' | '"') => open_quote = Some(character),
            _ => {}
        }
        character == ' ' && open_quote.is_none()
    })
}

fn entries(body: &[&str]) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();

    for line in body.iter().filter(|line| !line.trim().is_empty()) {
        let text = line.trim();
        match entries.last_mut() {
            Some(entry) if line.len() - line.trim_start().len() >= CONTINUATION => entry.add(text),
            _ => {
                let (syntax, description) = text.split_once("  ").unwrap_or((text, ""));
                let description = description.trim().to_owned();
                entries.push(Entry { syntax: plain(syntax), description, values: Vec::new() });
            }
        }
    }

    entries.iter_mut().for_each(Entry::rewrite_notes);
    entries
}

impl Entry {
    /// The name of the flag, without its dash.
    fn flag(&self) -> &str {
        self.syntax.trim_start_matches('-').split(['=', '[']).next().unwrap_or_default()
    }

    fn add(&mut self, line: &str) {
        if let Some(value) = line.strip_prefix("- ") {
            self.values.push(value.to_owned());
        } else if line != "Possible values:" {
            self.description = format!("{} {line}", self.description);
        }
    }

    /// Moves the possible values into the syntax, and makes clap's other notes part of the description.
    fn rewrite_notes(&mut self) {
        let default = self.take_note("default");
        let alias = self.take_note("alias").or_else(|| self.take_note("aliases"));
        let choices = match self.take_note("possible values") {
            Some(values) => values.replace(", ", "|"),
            None => {
                let names = self.values.iter().filter_map(|value| value.split(':').next());
                Vec::from_iter(names).join("|")
            }
        };

        self.description = self.description.trim().replace("'--help'", "-help");
        self.values.retain(|value| value.contains(':'));

        if !choices.is_empty() {
            match self.syntax.split_once('=') {
                Some((flag, _)) if length(&choices) <= MAX_CHOICES => {
                    self.syntax = format!("{flag}={choices}");
                }
                _ => self.description += &format!("; values: {}", choices.replace('|', ", ")),
            }
        }
        if let Some(default) = default {
            self.description += &format!("; default: {default}");
        }
        if let Some(alias) = alias {
            self.description += &format!("; also {}", alias.replace("--", "-"));
        }
    }

    /// Removes `[LABEL: TEXT]` from the description, and returns its text.
    fn take_note(&mut self, label: &str) -> Option<String> {
        let (before, rest) = self.description.split_once(&format!("[{label}: "))?;
        let (note, after) = rest.split_once(']')?;
        let note = note.to_owned();

        self.description = format!("{before}{after}");
        Some(note)
    }
}

/// Rewrites the syntax of flags and arguments: `-n <N> -stale[=<BOOL>] <KEY>` becomes `-n=N -stale KEY`.
fn plain(syntax: &str) -> String {
    let mut words: Vec<String> = Vec::new();
    let mut awaits_value = false;

    for word in syntax.split(' ') {
        let bare = word.replace(['<', '>'], "");

        if let Some((flag, value)) = word.split_once("[=<")
            && is_boolean(flag, value.trim_end_matches(">]"))
        {
            words.push(flag.to_owned());
        } else if awaits_value
            && word.starts_with('<')
            && let Some(flag) = words.last_mut()
        {
            *flag += &format!("={bare}");
        } else {
            words.push(bare);
        }

        awaits_value = word.starts_with('-') && word != "--" && !word.contains('=');
    }
    words.join(" ")
}

/// Clap calls the value of a boolean `BOOL`, or repeats the flag's name.
fn is_boolean(flag: &str, value: &str) -> bool {
    value == "BOOL" || flag.ends_with(&value.to_lowercase().replace('_', "-"))
}

fn length(text: &str) -> usize {
    text.chars().count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_is_wrapped_and_shows_flags_as_they_are_typed() {
        let help = "\
Print a value, which takes more words than fit

Usage: rutter get -n <N> <KEY>

Options:
      -keys[=<BOOL>]      List only the names of the keys
      -wait[=<DURATION>]  Wait
      -as <AS>            How [default: a] [possible values: a, b]

Connection:
      -token <SECRET>  Token
      -stale[=<BOOL>]  Any server

Examples:
  $ rutter get -n=1 -reason='it takes long' key";
        let expected = "\
Print a value, which takes more words
than fit

Usage: rutter get -n=N KEY

Options:
  -keys             List only the names
                    of the keys
  -wait[=DURATION]  Wait
  -as=a|b           How; default: a

Connection:
  -stale  Any server
  See elsewhere.

Examples:
  $ rutter get -n=1 \\
      -reason='it takes long' key";

        let pointer = "See elsewhere.".to_owned();
        let page = Page { width: 40, shared_flags: vec!["token"], pointer };
        assert_eq!(page.lay_out(help), expected);
    }
}
