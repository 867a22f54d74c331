//! Runs `curl` and `dig`, and skips tests whose programs are not installed.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Output};

use anyhow::{Context, Result, ensure};
pub use testkit::{find, require, skip};

use crate::binary::workspace;

/// The directory for the clients of one kind.
pub fn clients(kind: &str) -> PathBuf {
    let root = std::env::var_os("RUTTER_CLIENTS").map(PathBuf::from);
    root.unwrap_or_else(|| workspace().join("target/clients")).join(kind)
}

/// The directory into which `make test-full` installed the clients of one kind. Without them the test is skipped.
pub fn installed(kind: &str) -> PathBuf {
    let dir = clients(kind);
    require(&[&dir.join("ready").to_string_lossy()]);
    dir
}

/// The output of a program, which must end with status 0.
pub fn printed(mut command: Command) -> Result<String> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    let Output { status, stdout, stderr } = output;
    let out = String::from_utf8_lossy(&stdout);
    let err = String::from_utf8_lossy(&stderr);
    ensure!(status.success(), "{command:?}: {status}\n{out}\n{err}");
    Ok(out.into_owned())
}

/// The output of a program with these arguments, which must end with status 0.
pub fn run(words: &[&str]) -> Result<String> {
    let (program, arguments) = words.split_first().context("no program")?;
    let mut command = Command::new(program);
    command.args(arguments);
    printed(command)
}

/// The body that `curl` received, and the status code.
pub fn curl(server: SocketAddr, path: &str, args: &[&str]) -> Result<(String, u16)> {
    require(&["curl"]);
    let mut command = Command::new("curl");
    command.args(["--silent", "--show-error", "--max-time", "20", "--write-out", "\n%{http_code}"]);
    command.args(args).arg(format!("http://{server}{path}"));
    let text = printed(command)?;
    let (body, status) = text.rsplit_once('\n').context("curl wrote no status")?;
    Ok((body.to_owned(), status.parse()?))
}

/// A response as `dig` printed it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Dug {
    /// The name of the response code.
    pub status: String,
    /// The flags, as dig writes them.
    pub flags: Vec<String>,
    /// Records of the answer section, with fields separated by one space.
    pub answer: Vec<String>,
    /// Records of the authority section.
    pub authority: Vec<String>,
    /// Records of the additional section, without OPT.
    pub additional: Vec<String>,
    /// The UDP size of an OPT record.
    pub edns: Option<u16>,
}

impl Dug {
    /// The last field of each answer record, sorted: addresses or targets.
    pub fn data(&self) -> Vec<&str> {
        let mut data: Vec<_> = self.answer.iter().filter_map(|r| r.rsplit(' ').next()).collect();
        data.sort_unstable();
        data
    }

    /// Requires exactly this [`data`](Self::data).
    pub fn has_data(&self, expected: &[&str]) -> Result<()> {
        ensure!(self.data() == expected, "expected {expected:?}: {self:?}");
        Ok(())
    }

    /// Requires this response code.
    pub fn has_status(&self, expected: &str) -> Result<()> {
        ensure!(self.status == expected, "expected {expected}: {self:?}");
        Ok(())
    }
}

/// Runs `dig`; `words` are the name, the type and options of its command line.
pub fn dig(server: SocketAddr, words: &str) -> Result<Dug> {
    require(&["dig"]);
    let mut command = Command::new("dig");
    command.arg(format!("@{}", server.ip())).arg("-p").arg(server.port().to_string());
    command.args(["+tries=1", "+time=5", "+nocookie"]).args(words.split_whitespace());
    Ok(read_dig(&printed(command)?))
}

fn read_dig(text: &str) -> Dug {
    let mut dug = Dug::default();
    let mut section = "";
    for line in text.lines().map(str::trim) {
        if let Some(rest) = line.strip_prefix(";; ->>HEADER<<-") {
            dug.status = between(rest, "status: ", ",").unwrap_or_default().to_owned();
        } else if let Some(flags) = between(line, ";; flags: ", ";") {
            dug.flags = flags.split_whitespace().map(str::to_owned).collect();
        } else if line.starts_with("; EDNS:") {
            dug.edns = line.rsplit(' ').next().and_then(|size| size.parse().ok());
        } else if let Some(name) =
            line.strip_prefix(";; ").and_then(|l| l.strip_suffix(" SECTION:"))
        {
            section = if name == "ANSWER" {
                "answer"
            } else if name == "AUTHORITY" {
                "authority"
            } else {
                "additional"
            };
        } else if !line.is_empty() && !line.starts_with(';') {
            let record = line.split_whitespace().collect::<Vec<_>>().join(" ");
            match section {
                "answer" => dug.answer.push(record),
                "authority" => dug.authority.push(record),
                _ => dug.additional.push(record),
            }
        }
    }
    dug
}

fn between<'t>(text: &'t str, before: &str, after: &str) -> Option<&'t str> {
    let rest = &text[text.find(before)? + before.len()..];
    Some(&rest[..rest.find(after)?])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sections_of_dig_are_parsed() {
        let dug = read_dig(
            ";; ->>HEADER<<- opcode: QUERY, status: NOERROR, id: 1\n;; flags: qr aa rd; QUERY: 1\n\
             ;; OPT PSEUDOSECTION:\n; EDNS: version: 0, flags:; udp: 1232\n;; QUESTION SECTION:\n;web. IN A\n\
             ;; ANSWER SECTION:\nweb.service.consul.\t0 IN\tA 10.0.0.1\n",
        );
        assert_eq!((dug.status.as_str(), dug.edns), ("NOERROR", Some(1232)));
        assert_eq!(dug.flags, ["qr", "aa", "rd"]);
        assert_eq!(dug.data(), ["10.0.0.1"]);
        assert_eq!(dug.additional, [] as [&str; 0]);
    }
}
