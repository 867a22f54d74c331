//! Makes the command reference in `docs/manual/cli.md` from the help that the program prints.
//!
//! The introduction of that page describes the flags that most commands share, so the reference leaves them out. The help
//! has clap's notation, and the page has that of the manual: `-format=pretty|json`.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use blackbox::binary::{rutter, workspace};
use blackbox::golden;
use blackbox::tools::printed;

/// The title of the section with the flags that select an agent.
const CONNECTION: &str = "Connection";

/// How the title of the section begins in which `init` and `join` repeat the flags of `agent`.
const AGENT_OPTIONS: &str = "Agent options";

/// Commands whose flags are only named. They keep the many flags of the programs that they replace.
const NAMES_ONLY: &[&str] = &["acl", "intention", "marathon-lb", "servicerouter"];

/// Commands that follow Python's `argparse`, where a single dash begins short flags.
const TWO_DASHES: &[&str] = &["haproxy-marathon-bridge", "marathon-lb", "servicerouter"];

/// Lines with this indentation continue the description of an entry.
const CONTINUATION: &str = "          ";

/// The longest list of possible values that becomes part of a flag's label.
const MAX_CHOICES: usize = 32;

/// What `-help` prints for one command.
struct Help {
    about: String,
    usage: String,
    entries: Vec<Entry>,
}

/// A subcommand, an argument or a flag.
struct Entry {
    section: String,
    /// For example `get`, `[KEY]...` or `--separator <TEXT>`.
    syntax: String,
    description: String,
    /// Its possible values.
    values: Vec<String>,
}

impl Help {
    fn of(words: &[&str]) -> Result<Self> {
        Self::printed_by(&[words, &["-help"]].concat())
    }

    fn printed_by(words: &[&str]) -> Result<Self> {
        let mut command = Command::new(rutter());
        // Wide enough that nothing is wrapped.
        command.args(words).env("COLUMNS", "10000");
        Self::parse(&printed(command)?).with_context(|| format!("the help of {words:?}"))
    }

    fn parse(text: &str) -> Result<Self> {
        let (about, rest) = text.split_once("\n\nUsage: ").context("it has no usage")?;
        let (usages, sections) = rest.split_once("\n\n").context("it has no sections")?;
        let usage = usages.lines().next().context("its usage is empty")?;

        let mut entries: Vec<Entry> = Vec::new();
        let mut section = "";
        for line in sections.lines().filter(|line| !line.trim().is_empty()) {
            if line.starts_with(CONTINUATION) {
                entries.last_mut().context("a description has no entry")?.describe(line.trim());
            } else if line.starts_with(' ') {
                entries.push(Entry::new(section, line.trim()));
            } else if line == "Examples:" {
                break;
            } else {
                section = line.trim_end_matches(':');
            }
        }

        entries.iter_mut().for_each(Entry::read_notes);
        Ok(Self { about: about.to_owned(), usage: usage.to_owned(), entries })
    }

    fn section(&self, title: &str) -> impl Iterator<Item = &Entry> {
        self.entries.iter().filter(move |entry| entry.section == title)
    }

    fn own_flags(&self) -> impl Iterator<Item = &Entry> {
        let flags = self.entries.iter().filter(|entry| entry.syntax.starts_with('-'));
        flags.filter(|flag| !flag.is_shared())
    }

    fn has_agent_flags(&self) -> bool {
        self.entries.iter().any(|entry| entry.section.starts_with(AGENT_OPTIONS))
    }
}

impl Entry {
    fn new(section: &str, line: &str) -> Self {
        let (syntax, description) = line.split_once("  ").unwrap_or((line, ""));
        Self {
            section: section.to_owned(),
            syntax: syntax.to_owned(),
            description: description.to_owned(),
            values: Vec::new(),
        }
    }

    fn describe(&mut self, line: &str) {
        if let Some(item) = line.strip_prefix("- ") {
            let (value, _meaning) = item.split_once(':').unwrap_or((item, ""));
            self.values.push(value.to_owned());
        } else if line != "Possible values:" {
            self.description.push(' ');
            self.description.push_str(line);
        }
    }

    /// Takes the possible values out of the description, and makes clap's other notes a part of it.
    fn read_notes(&mut self) {
        if let Some(values) = self.take_note("possible values") {
            self.values = values.split(", ").map(str::to_owned).collect();
        }
        let default = self.take_note("default");
        let alias = self.take_note("alias");

        self.description = self.description.trim().to_owned();
        if self.values.join("|").len() > MAX_CHOICES {
            let values = std::mem::take(&mut self.values);
            self.description += &format!("; values: {}", values.join(", "));
        }
        if let Some(default) = default {
            self.description += &format!("; default: {default}");
        }
        if let Some(alias) = alias {
            self.description += &format!("; also {}", &alias[1..]);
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

    /// The flag as a user types it: `--recurse`, `--separator=TEXT` or `--format=pretty|json`.
    fn label(&self) -> String {
        match self.syntax.split_once(" <") {
            Some((flag, _)) if !self.values.is_empty() => {
                format!("{flag}={}", self.values.join("|"))
            }
            Some((flag, value)) => format!("{flag}={}", value.replace(['<', '>'], "")),
            None => self.syntax.replace("[=<BOOL>]", "").replace(['<', '>'], ""),
        }
    }

    /// The flag as a line of usage shows it.
    fn short_label(&self) -> String {
        if self.selects_json() { "--json".to_owned() } else { self.label().replace(", ", "|") }
    }

    fn selects_json(&self) -> bool {
        matches!(self.label().as_str(), "--format=pretty|json" | "--format=json")
    }

    /// Whether the page has this flag in one place for all commands.
    fn is_shared(&self) -> bool {
        self.section == CONNECTION
            || self.section.starts_with(AGENT_OPTIONS)
            || self.syntax.starts_with("-h,")
    }

    fn explains_itself(&self) -> bool {
        self.selects_json() || self.description.contains("Sets the configuration key")
    }

    fn list_item(&self, label: &str) -> String {
        let description = markdown(self.description.trim());
        match description.strip_suffix("; may be repeated") {
            Some(description) => format!("- `{label}...`: {description}\n"),
            None => format!("- `{label}`: {description}\n"),
        }
    }
}

/// Escapes what Markdown would read as markup or as a link. Inline code stays as it is.
fn markdown(text: &str) -> String {
    let escape = |prose: &str| {
        let words = prose.split(' ').map(|word| {
            if word.contains("://") {
                let url = word.trim_end_matches([',', ';', ']', ')']);
                word.replace(url, &format!("`{url}`"))
            } else {
                word.replace('<', "\\<").replace('*', "\\*")
            }
        });
        words.collect::<Vec<_>>().join(" ")
    };

    let mut parts: Vec<_> = text.split('`').map(str::to_owned).collect();
    for prose in parts.iter_mut().step_by(2) {
        *prose = escape(prose);
    }
    parts.join("`")
}

/// The generated part of the page.
#[derive(Default)]
struct Reference {
    text: String,
    /// Whether the present command is one of [`NAMES_ONLY`].
    is_names_only: bool,
    /// Whether it is one of [`TWO_DASHES`].
    needs_two_dashes: bool,
    /// The latest description of each label. Commands share many flags, which are described only once.
    descriptions: BTreeMap<String, String>,
}

impl Reference {
    /// Adds a command of the top level, with its subcommands.
    fn add_chapter(&mut self, command: &str) -> Result<()> {
        self.is_names_only = NAMES_ONLY.contains(&command);
        self.needs_two_dashes = TWO_DASHES.contains(&command);
        writeln!(self.text, "\n### {command}")?;
        self.add_recursively(&[command])
    }

    fn add_recursively(&mut self, words: &[&str]) -> Result<()> {
        let help = Help::of(words)?;
        let subcommands: Vec<_> = help.section("Commands").collect();

        let is_only_a_group = !subcommands.is_empty() && help.usage.ends_with(" <COMMAND>");
        if !is_only_a_group || help.own_flags().next().is_some() {
            self.add(&help)?;
        }

        for subcommand in subcommands.iter().filter(|it| it.syntax != "help") {
            self.add_recursively(&[words, &[&subcommand.syntax]].concat())?;
        }
        Ok(())
    }

    fn add(&mut self, help: &Help) -> Result<()> {
        let mut list = String::new();
        let mut named_flags = String::new();
        for flag in help.own_flags() {
            let is_described =
                !(self.is_names_only || flag.explains_itself() || self.repeats(flag));
            let is_in_usage = help.usage.contains(&flag.syntax);

            if is_described {
                list.push_str(&flag.list_item(&self.spelled(&flag.label())));
            } else if !is_in_usage {
                write!(named_flags, " [{}]", flag.short_label())?;
            }
        }
        if help.has_agent_flags() {
            named_flags.push_str(" [AGENT FLAGS]");
        }

        let mut usage = help.usage.replace(" [OPTIONS]", &named_flags);
        for flag in help.own_flags() {
            usage = usage.replace(&flag.syntax, &flag.label());
        }
        let usage = self.spelled(&usage.replace(['<', '>'], ""));
        writeln!(self.text, "\n`{usage}`: {}.", markdown(help.about.trim_end_matches('.')))?;
        if !list.is_empty() {
            write!(self.text, "\n{list}")?;
        }
        Ok(())
    }

    /// Writes the flags in a text with one dash, unless the command requires two.
    fn spelled(&self, text: &str) -> String {
        if self.needs_two_dashes { text.to_owned() } else { text.replace("--", "-") }
    }

    /// Records the description of an entry, and returns whether its label last had the same description.
    fn repeats(&mut self, entry: &Entry) -> bool {
        let description = entry.description.trim();
        let previous = self.descriptions.insert(entry.label(), description.to_owned());
        previous.as_deref() == Some(description)
    }
}

#[test]
#[ignore = "full tier: it starts the program once for each command"]
fn the_manual_describes_every_command() -> Result<()> {
    let program = Help::printed_by(&["help", "all"])?;

    let mut reference = Reference::default();
    let mut group = "";
    for command in program.entries.iter().filter(|entry| entry.section != "Options") {
        if command.section != group {
            group = &command.section;
            writeln!(reference.text, "\n## {group}")?;
        }

        reference.add_chapter(&command.syntax)?;
    }

    reference.text.push('\n');
    golden::table("cli.md", &reference.text)
}

#[test]
fn the_introduction_has_a_row_for_every_connection_flag() -> Result<()> {
    let page = std::fs::read_to_string(workspace().join("docs/manual/cli.md"))?;

    let help = Help::of(&["kv", "get"])?;
    ensure!(help.section(CONNECTION).any(|flag| flag.label() == "--token=SECRET"));

    for flag in help.section(CONNECTION) {
        let label = flag.label();
        let (name, _value) = label[1..].split_once('=').unwrap_or((&label[1..], ""));
        ensure!(page.contains(&format!("\n| `{name}` |")), "docs/manual/cli.md lacks {name}");
    }
    Ok(())
}
