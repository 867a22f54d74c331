//! Runs the examples of a manual page in one shell in its own namespaces, and compares their output.
//!
//! The namespaces have their own network, processes and host name, so the printed ports are free, and everything that
//! an example starts ends with the page. `docs/testing.md` describes how examples are written.

use std::fmt::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use crate::binary::rutter;
use crate::files::copy_directory;

/// A command of a page and its output.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Example {
    /// The command as it is typed, possibly over several lines.
    pub command: String,
    /// The output, line by line.
    pub prints: Vec<String>,
}

/// The code blocks of a page, by what a test can do with them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Page {
    /// The command of the server that runs during the examples, if any.
    pub server: Option<String>,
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

/// Separates the outputs of two commands.
const MARK: &str = "-----8<-----";

/// How long a page may take, in seconds, on a busy machine too.
const LIMIT: &str = "120";

/// Divides a page into parts that each get a shell and a server of their own.
const NEW_SERVER: &str = "<!-- new server -->";

/// Ends a command that shows the effect of something in the background. A reader types slowly enough to see that
/// effect, so the test retries the command until its output matches.
const AFTER_A_MOMENT: &str = "# after a moment";

impl Page {
    /// Reads a page whose parts run independently of each other.
    pub fn read_parts(text: &str) -> Vec<Page> {
        text.split(NEW_SERVER).map(Page::read).collect()
    }

    /// Reads a page as a whole.
    pub fn read(text: &str) -> Page {
        let server = (!text.contains("<!-- server: none -->")).then(|| "rutter dev".to_owned());
        let mut page = Page { server, ..Page::default() };
        let is_setting = |line: &&str| line.contains(" = ") && !line.starts_with("rutter ");
        for Block { language, section, lines } in blocks(text) {
            let text = lines.join("\n").trim_end().to_owned();
            match language {
                "server" => page.server = Some(text),
                "hcl" => page.configurations.push(text),
                "text" => {}
                "" | "sh" if text.starts_with("$ ") => page.examples.extend(examples(&text)),
                "" if section == "Synopsis" && !lines.iter().any(is_setting) => {}
                _ => page.others.push(text),
            }
        }
        page
    }

    /// Runs the examples, in a copy of the directory `files` or in an empty one. Returns the output of each, in order.
    pub fn run(&self, files: Option<&Path>) -> Result<Vec<String>> {
        let home = TempDir::with_prefix("rutter-manual-")?;
        let bin = home.path().join("bin");
        let here = home.path().join("here");
        std::fs::create_dir(&bin)?;
        std::fs::create_dir(&here)?;
        files.map_or(Ok(()), |files| copy_directory(files, &here))?;
        for name in ["rutter", "consul"] {
            std::os::unix::fs::symlink(std::path::absolute(rutter())?, bin.join(name))?;
        }
        crate::aws::write_command(&bin.join("aws"))?;
        // Without a terminal, curl would print a progress bar.
        std::fs::write(home.path().join(".curlrc"), "silent\nshow-error\nmax-time=30\n")?;
        let script = home.path().join("script");
        std::fs::write(&script, self.script(&home.path().join("server")))?;
        let output = shell(&script, &bin, home.path(), &here)?;
        let mut output: Vec<String> = output.split(MARK).map(str::to_owned).collect();
        ensure!(
            output.len() == self.examples.len() + 2 && output.remove(0).is_empty(),
            "the server or the shell ended early:\n{}\n{}",
            output.join("\n"),
            std::fs::read_to_string(home.path().join("server")).unwrap_or_default()
        );
        output.pop();
        Ok(output)
    }

    fn script(&self, log: &Path) -> String {
        let mut script = "ip link set lo up || exit\nhostname n1 || exit\n".to_owned();
        if let Some(server) = &self.server {
            let services = match server.starts_with("rutter dev") {
                true => "consul hello",
                false => "consul",
            };
            let log = log.display();
            write!(
                script,
                "{server} > {log} 2>&1 &\nfor service in {services}; do\n\
                 until curl --fail \"http://127.0.0.1:8500/v1/health/service/$service?passing\" \
                 2>&1 | grep -q Node; do kill -0 $! || exit; sleep 0.05; done\ndone\n"
            )
            .expect("a string");
        }
        writeln!(script, "printf %s '{MARK}'").expect("a string");
        for example in &self.examples {
            let command = example.for_shell();
            let status = "status=$?; test $status = 0 || echo \"(status $status)\"";
            writeln!(script, "{command}\n{status}\nprintf %s '{MARK}'").expect("a string");
        }
        script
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
        match (examples.last_mut(), line.strip_prefix("$ ")) {
            (Some(last), _) if is_open(&last.command) => last.command += &format!("\n{line}"),
            (_, Some(command)) => {
                examples.push(Example { command: command.to_owned(), prints: Vec::new() });
            }
            (last, None) => last.expect("a command precedes it").prints.push(line.to_owned()),
        }
    }
    examples
}

/// Runs a script in its own namespaces, which end with it.
fn shell(script: &Path, bin: &Path, home: &Path, here: &Path) -> Result<String> {
    let mut paths = vec![bin.to_owned()];
    paths.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
    paths.extend(["/usr/sbin", "/sbin"].map(Into::into));
    let as_root = nix::unistd::geteuid().is_root();
    let mut command = Command::new("timeout");
    command.args(["--kill-after=5", LIMIT, "unshare"]).args((!as_root).then_some("-r"));
    command.args(["--net", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command.args(["sh", "-c", "exec sh \"$0\" 2>&1"]).arg(script);
    command.env("PATH", std::env::join_paths(paths)?).env("HOME", home).current_dir(here);
    // With these, `rutter init` would save credentials outside that home directory.
    command.env_remove("XDG_CONFIG_HOME").env_remove("SUDO_USER");
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("CONSUL_") {
            command.env_remove(name);
        }
    }
    command.env("NO_COLOR", "1").stdin(Stdio::null());
    let output = command.output().context("unshare, with a network of its own")?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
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
        Example { command: command.to_owned(), prints }
    }

    #[test]
    fn a_page_is_read_into_commands_and_what_they_print() {
        let page = Page::read(
            "Text.\n\n```server\nrutter agent -dev\n```\n\n    $ a b\n    x y\n    z\n    $ c \\\n      \
             -d '{\n    }'\n    true\nOr\n\n    curl forgotten\n```sh\n$ cat > f <<'END'\n$ not\n\nEND\n$ d\n\nout\n```\n\
             ```json\n$ e\n```\n```text\noutput\n```\n```hcl\na = 1\n```\n## Synopsis\n\n    curl known\nOr\n\n    b = 2\n",
        );
        assert_eq!(page.server.as_deref(), Some("rutter agent -dev"));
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
        assert_eq!(Page::read("<!-- server: none -->").server, None);
        assert_eq!(Page::read("").server.as_deref(), Some("rutter dev"));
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
