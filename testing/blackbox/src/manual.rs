//! Reads the examples of a manual page, and compares their output with what the page shows.
//!
//! The machines of a page follow from the text that its reader sees, so a page that omits a right fails.
//! `docs/testing.md` describes how examples are written.

mod run;

/// A command of a page and its output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Example {
    /// The machine on which the reader types it.
    pub machine: Machine,
    /// The command as it is typed, possibly over several lines.
    pub command: String,
    /// The output, line by line.
    pub prints: Vec<String>,
}

/// A machine of a guide.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Machine {
    /// The server `s1`, whose user is an operator. Its prompt is `s1$`.
    Server,
    /// The reader's machine `n1`. Its prompt is `$`.
    Own,
}

impl Machine {
    /// Its host name.
    pub fn name(self) -> &'static str {
        match self {
            Machine::Server => "s1",
            Machine::Own => "n1",
        }
    }
}

/// What runs before the first example.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Setup {
    /// Nothing, because the examples start what they need.
    Nothing,
    /// One agent with this command.
    Agent(String),
    /// A cluster from `rutter init` on `s1`, which `n1` has joined.
    Joined(Admission),
}

/// How `n1` joins its cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Admission {
    /// The flags of `rutter invite`; `None` if the page names no invitation.
    pub invite: Option<String>,
    /// The flags of `rutter join`.
    pub join: Option<String>,
}

/// A configuration whose first line says where it belongs, as `# /etc/rutter/dns.hcl on s1` does.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacedFile<'p> {
    /// The machine that has it.
    pub machine: Machine,
    /// Its name in the configuration directory.
    pub name: &'p str,
    /// Its contents.
    pub text: &'p str,
}

/// The code blocks of a page, by what a test can do with them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// What runs during the examples.
    pub setup: Setup,
    /// The commands in their order.
    pub examples: Vec<Example>,
    /// Configuration files of an agent.
    pub configurations: Vec<String>,
    /// Blocks that are none of these, and neither output nor a synopsis.
    pub others: Vec<String>,
}

/// An indented or fenced block.
struct Block<'t> {
    /// The word after the fence; empty if the block is indented.
    language: &'t str,
    /// The title of its section.
    section: &'t str,
    lines: Vec<&'t str>,
}

/// Divides a page into parts that each get a shell and a server of their own.
const NEW_SERVER: &str = "<!-- new server -->";

/// Ends a command that shows the effect of something in the background. A reader types slowly enough to see that
/// effect, so the test retries the command until its output matches.
const AFTER_A_MOMENT: &str = "# after a moment";

impl Page {
    /// Reads a page whose parts run independently of each other. A part that names no invitation has the first part's.
    pub fn read_parts(text: &str) -> Vec<Page> {
        let mut parts = Vec::from_iter(text.split(NEW_SERVER).map(Page::read));
        let Setup::Joined(first) = parts[0].setup.clone() else { return parts };

        for part in &mut parts {
            if part.setup == Setup::Joined(Admission::default()) {
                part.setup = Setup::Joined(first.clone());
            }
        }
        parts
    }

    /// Reads a page as a whole.
    pub fn read(text: &str) -> Page {
        let setup = match text.contains("<!-- server: none -->") {
            true => Setup::Nothing,
            false => Setup::Joined(admission(text)),
        };
        let mut page =
            Page { setup, examples: Vec::new(), configurations: Vec::new(), others: Vec::new() };

        let is_setting = |line: &&str| line.contains(" = ") && !line.starts_with("rutter ");
        for Block { language, section, lines } in blocks(text) {
            let text = lines.join("\n").trim_end().to_owned();
            match language {
                "server" => page.setup = Setup::Agent(text),
                "hcl" => page.configurations.push(text),
                "text" => {}
                "" | "sh" if after_prompt(&text).is_some() => page.examples.extend(examples(&text)),
                "" if section == "Synopsis" && !lines.iter().any(is_setting) => {}
                _ => page.others.push(text),
            }
        }
        page
    }

    /// The configurations that the machines have from their start.
    pub fn placed_files(&self) -> Vec<PlacedFile<'_>> {
        self.configurations.iter().filter_map(|text| placed_file(text)).collect()
    }
}

fn placed_file(text: &str) -> Option<PlacedFile<'_>> {
    let place = text.lines().next()?.strip_prefix("# /etc/rutter/")?;
    let (name, host) = place.split_once(" on ")?;
    let machine = [Machine::Server, Machine::Own].into_iter().find(|it| it.name() == host)?;

    Some(PlacedFile { machine, name, text })
}

/// The admission that the text names before its first command.
fn admission(text: &str) -> Admission {
    let before = text.lines().take_while(|line| after_prompt(line.trim_start()).is_none());
    let introduction = Vec::from_iter(before).join(" ");

    Admission {
        invite: quoted_flags(&introduction, "rutter invite"),
        join: quoted_flags(&introduction, "rutter join"),
    }
}

/// The flags of the first `command` in backticks. Placeholders such as `INVITATION` are left out.
fn quoted_flags(text: &str, command: &str) -> Option<String> {
    let (_, rest) = text.split_once(&format!("`{command}"))?;
    let (arguments, _) = rest.split_once('`')?;
    let flags = arguments.split_whitespace().filter(|word| word.starts_with('-'));

    Some(Vec::from_iter(flags).join(" "))
}

/// The machine and the command of a line that begins with a prompt.
fn after_prompt(line: &str) -> Option<(Machine, &str)> {
    match line.split_once("$ ")? {
        ("", command) => Some((Machine::Own, command)),
        ("s1", command) => Some((Machine::Server, command)),
        _ => None,
    }
}

fn blocks(text: &str) -> Vec<Block<'_>> {
    let mut blocks = Vec::new();
    let mut section = "";
    let mut previous = "";
    let mut rest = text.lines().peekable();
    while let Some(line) = rest.next() {
        if let Some(language) = line.trim_start().strip_prefix("```") {
            let lines = rest.by_ref().take_while(|line| line.trim() != "```").collect();
            blocks.push(Block { language, section, lines });
        } else if previous.is_empty()
            && let Some(first) = line.strip_prefix("    ")
        {
            let mut lines = vec![first];
            while let Some(line) = rest.next_if(|line| line.is_empty() || line.starts_with("    "))
            {
                lines.push(line.get(4..).unwrap_or_default());
            }
            blocks.push(Block { language: "", section, lines });
        } else if let Some(title) = line.strip_prefix("## ") {
            section = title;
        }
        previous = line;
    }
    blocks
}

/// The commands of a block that begins with one.
fn examples(block: &str) -> Vec<Example> {
    let mut examples: Vec<Example> = Vec::new();
    for line in block.lines() {
        match (examples.last_mut(), after_prompt(line)) {
            (Some(last), _) if is_open(&last.command) => last.command += &format!("\n{line}"),
            (_, Some((machine, command))) => examples.push(Example::silent(machine, command)),
            (last, None) => last.expect("a command precedes it").prints.push(line.to_owned()),
        }
    }
    examples
}

/// Whether the command continues on the next line.
fn is_open(command: &str) -> bool {
    if let Some((_, after)) = command.split_once("<<") {
        let word = after.split_whitespace().next().unwrap_or_default();
        let end = word.trim_start_matches('-').trim_matches(['\'', '"']);
        return command.lines().last() != Some(end);
    }
    command.ends_with('\\') || quote_is_open(command)
}

/// Whether a shell quote is still open at the end.
fn quote_is_open(text: &str) -> bool {
    let mut open = None;
    let mut escaped = false;
    for sign in text.chars() {
        match (open, sign) {
            _ if escaped => escaped = false,
            (None | Some('"'), '\\') => escaped = true,
            (None, '\'' | '"') => open = Some(sign),
            (Some(quote), _) if quote == sign => open = None,
            _ => {}
        }
    }
    open.is_some()
}

impl Example {
    /// A command that prints nothing.
    pub fn silent(machine: Machine, command: &str) -> Example {
        Example { machine, command: command.to_owned(), prints: Vec::new() }
    }

    /// The command, in a loop of at most 30 s of sleep if it ends with [`AFTER_A_MOMENT`].
    pub fn for_shell(&self) -> String {
        let Some(command) = self.command.strip_suffix(AFTER_A_MOMENT) else {
            return self.command.clone();
        };

        let expected: String = self.prints.concat().split_whitespace().collect();
        let pattern = expected.replace('\'', r"'\''").replace('…', "'*'");

        format!(
            r#"for _ in $(seq 150); do
                 printed=$({{ {command}; }} 2>&1 || echo "(status $?)")
                 case $(printf %s "$printed" | tr -d '[:space:]') in '{pattern}') break; esac
                 sleep 0.2
               done
               printf '%s\n' "$printed""#
        )
    }

    /// Whether the output matches the page. White space within lines is ignored, and records of `dig` may be in any
    /// order.
    pub fn fits(&self, printed: &str) -> bool {
        let printed = &crate::commands::without_wait_notices(printed);
        let squeezed = |line: &str| line.split_whitespace().collect::<String>();
        let expected: Vec<String> = self.prints.iter().map(|line| squeezed(line)).collect();
        let expected: Vec<&String> = expected.iter().filter(|line| !line.is_empty()).collect();
        let whole: String = expected.iter().map(|line| line.as_str()).collect();
        if fits(&whole, &squeezed(printed)) {
            return true;
        }
        let mut lines: Vec<String> = printed.lines().map(squeezed).collect();
        lines.retain(|line| !line.is_empty());
        let found = expected.iter().all(|expected| {
            let at = lines.iter().position(|line| fits(expected, line));
            at.map(|at| lines.remove(at)).is_some()
        });
        self.command.starts_with("dig ") && found && lines.is_empty()
    }
}

/// Whether the text has the chunks between `…` in this order, and additional text only at `…`.
pub(crate) fn fits(expected: &str, text: &str) -> bool {
    let chunks: Vec<&str> = expected.split('…').collect();
    let [first, rest @ ..] = &chunks[..] else { return false };
    let Some(mut left) = text.strip_prefix(first) else { return false };
    let Some((last, middle)) = rest.split_last() else { return left.is_empty() };
    for chunk in middle {
        let Some(at) = left.find(chunk) else { return false };
        left = &left[at + chunk.len()..];
    }
    left.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example(command: &str, prints: &[&str]) -> Example {
        let prints = prints.iter().map(|&line| line.to_owned()).collect();
        Example { machine: Machine::Own, command: command.to_owned(), prints }
    }

    #[test]
    fn a_page_is_read_into_commands_and_what_they_print() {
        let page = Page::read(
            "Text.\n\n```server\nrutter agent -dev\n```\n\n    $ a b\n    x y\n    z\n    $ c \\\n      \
             -d '{\n    }'\n    true\nOr\n\n    curl forgotten\n```sh\n$ cat > f <<'END'\n$ not\n\nEND\n$ d\n\nout\n```\n\
             ```json\n$ e\n```\n```text\noutput\n```\n```hcl\na = 1\n```\n## Synopsis\n\n    curl known\nOr\n\n    b = 2\n",
        );
        assert_eq!(page.setup, Setup::Agent("rutter agent -dev".to_owned()));
        assert_eq!(
            page.examples,
            [
                example("a b", &["x y", "z"]),
                example("c \\\n  -d '{\n}'", &["true"]),
                example("cat > f <<'END'\n$ not\n\nEND", &[]),
                example("d", &["", "out"]),
            ]
        );
        assert_eq!(page.configurations, ["a = 1"]);
        assert_eq!(page.others, ["curl forgotten", "$ e", "b = 2"]);
        assert_eq!(Page::read("<!-- server: none -->").setup, Setup::Nothing);
    }

    #[test]
    fn the_invitation_is_the_first_that_the_reader_sees_before_a_command() {
        for (text, invite) in [
            (
                "Join with `rutter invite\n-service=a`, not `rutter invite -server`.",
                Some("-service=a"),
            ),
            ("Join with [`rutter invite`](nodes.md).", Some("")),
            ("Run:\n\n    s1$ true\n\nThen run `rutter invite -server`.", None),
            ("`rutter invite -proxy`\n<!-- new server -->\nMore.", Some("-proxy")),
            ("`rutter invite -proxy`\n<!-- new server -->\n`rutter invite`", Some("")),
        ] {
            let admission = Admission { invite: invite.map(str::to_owned), join: None };
            let last = Page::read_parts(text).pop().expect("a part");
            assert_eq!(last.setup, Setup::Joined(admission), "{text}");
        }
    }

    #[test]
    fn prompts_and_first_lines_name_the_machine() {
        let page = Page::read(
            "\n    s1$ a\n    $ b\n\n```hcl\n# /etc/rutter/x.hcl on s1\n```\n```hcl\n# /etc/rutter/y.hcl\n```",
        );

        let expected = [Example::silent(Machine::Server, "a"), Example::silent(Machine::Own, "b")];
        assert_eq!(page.examples, expected);

        let text = "# /etc/rutter/x.hcl on s1";
        assert_eq!(
            page.placed_files(),
            [PlacedFile { machine: Machine::Server, name: "x.hcl", text }]
        );
    }

    #[test]
    fn an_ellipsis_matches_any_text() {
        for (expected, text, fit) in [
            ("true", "true", true),
            ("true", "truer", false),
            ("[…\"a\": 1,…]", "[{\"z\":0,\"a\":1,\"b\":2}]", true),
            ("[…\"a\":1,…]", "[{\"a\":2}]", false),
            ("a…a", "a", false),
            ("", "error", false),
        ] {
            assert_eq!(example("curl x", &[expected]).fits(text), fit, "{expected} {text}");
        }
    }

    #[test]
    fn records_of_dig_match_in_any_order_but_completely() {
        let two = example("dig x", &["a.  0 IN A …", "b. 0 IN A 2"]);
        assert!(two.fits("b. 0 IN A 2\na. 0 IN A 1\n"));
        assert!(!two.fits("b. 0 IN A 2\n"));
        assert!(!two.fits("b. 0 IN A 2\na. 0 IN A 1\nc. 0 IN A 3\n"));
        let other = example("curl x", &["a", "b"]);
        assert!(!other.fits("b\na\n"));
    }
}
