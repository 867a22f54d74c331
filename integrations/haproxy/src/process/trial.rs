//! A start of HAProxy beside the one that serves, for what its check does not find: a port that cannot be opened, or a
//! right that is missing. A reload that fails for such a cause stops all ports for seconds, or ends HAProxy.
//!
//! The trial opens none of the ports that clients use.

use super::bind_lines::{BindLine, bind_lines};
use super::running::Running;
use super::validate::{LIMIT, Rejection, read};
use super::{master, ports, program};
use marathon_lb::templates::{lines, quote};
use os::files::Draft;
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// The words that need something of the system which HAProxy does not check.
const RISKY: [&str; 4] = ["usesrc", "interface", "namespace", "transparent"];

/// The options of `bind` that the sink writes itself.
const USUAL: [&str; 5] = ["ssl", "crt", "crt-list", "strict-sni", "v6only"];

/// Which configurations are started for a trial.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Trials {
    None,
    /// Those with a new line that may fail.
    #[default]
    Risky,
    /// All, because one without such a line has failed.
    All,
}

impl Trials {
    /// None, unless a trial would have the place and the privileges of this HAProxy, or of the one that this process `starts`.
    pub fn beside(self, running: Option<&Running>, starts: bool) -> Trials {
        let own = nix::unistd::geteuid();
        let is_alike = |it: &Running| {
            own.is_root()
                || std::fs::metadata(format!("/proc/{}", it.pid))
                    .is_ok_and(|it| it.uid() == own.as_raw())
        };
        if self == Trials::All || running.map_or(starts, is_alike) { self } else { Trials::None }
    }

    /// Whether HAProxy starts with a valid file. `loaded` is the text of the one that runs. Relative paths begin at
    /// `directory`. The outer error is not about the file.
    pub fn run(
        self,
        program: &str,
        directory: &Path,
        file: &Path,
        loaded: &str,
        scratch: &Path,
    ) -> Result<Result<(), Rejection>, String> {
        if self == Trials::None {
            return Ok(Ok(()));
        }
        let path = scratch.join(format!("trial-{:06x}", fastrand::u32(..1 << 24)));
        let failed = |error| format!("{}: {error}", path.display());
        let (text, is_risky) = harmless(&std::fs::read_to_string(file).map_err(failed)?, loaded);
        if self == Trials::Risky && !is_risky {
            return Ok(Ok(()));
        }
        let socket = path.with_extension("s");
        let name = path.to_string_lossy();
        let text = format!(
            "{text}global\n  stats socket {} mode 600\n",
            quote::join([&*socket.to_string_lossy()])
        );
        let _removed_at_end = Draft::at(&path).and_then(|it| it.with(text)).map_err(failed)?;
        let responds =
            || master::request(&socket, "show info", LIMIT).is_ok_and(|it| !it.is_empty());
        let ended = program::run_until(program, directory, &["-db", "-f", &name], LIMIT, &responds);
        let _ = std::fs::remove_file(&socket);
        Ok(ended?.map_or(Ok(()), |ended| Err(read(&ended.output, &name))))
    }
}

/// The text without what belongs to the HAProxy that runs, and whether it has a line that may fail. Lines keep their numbers.
fn harmless(text: &str, loaded: &str) -> (String, bool) {
    let known = BTreeSet::from_iter(loaded.lines());
    let open = bind_lines(loaded);
    let open: BTreeSet<&str> =
        open.iter().flat_map(|it| it.words()[1].split(',')).map(|it| split(it).1).collect();
    let mut out = String::with_capacity(text.len());
    let mut is_risky = false;
    for line in text.lines() {
        match lines::first_word(line) {
            ("daemon" | "master-worker" | "pidfile", _) => {}
            ("stats", rest) if rest.starts_with("socket") => {}
            ("bind", _) if known.contains(line) => {}
            ("bind", _) => {
                let moved = bind_lines(lines::without_comment(line))
                    .first()
                    .and_then(|it| moved(line, it, &open));
                is_risky |= moved.is_some();
                out.extend(moved);
            }
            _ => {
                is_risky |= RISKY.iter().any(|word| line.contains(word)) && !known.contains(line);
                out.push_str(line);
            }
        }
        out.push('\n');
    }
    (out, is_risky)
}

/// The host and the port, or else the whole address.
fn split(address: &str) -> (&str, &str) {
    address.rsplit_once(':').unwrap_or(("", address))
}

/// A new line with other ports in place of those that HAProxy can have; `None` if there is nothing to try.
fn moved(line: &str, bind: &BindLine, open: &BTreeSet<&str>) -> Option<String> {
    let [_, addresses, options @ ..] = bind.words() else { return None };
    let is_usual =
        options.iter().all(|word| USUAL.contains(&word.as_str()) || word.starts_with('/'));
    let is_free = bind.opens.len() == addresses.split(',').count()
        && bind.opens.iter().all(|it| ports::is_free(*it));
    if is_usual && is_free {
        return None;
    }
    // The line stays as it is written, since it may have variables.
    let mut line = line.to_owned();
    for (_, port) in addresses.split(',').map(split) {
        let is_open = open.contains(port);
        match port.parse() {
            Ok(number)
                if is_open || is_free || ports::is_free((Ipv4Addr::UNSPECIFIED, number).into()) =>
            {
                let other =
                    TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).ok()?.local_addr().ok()?.port();
                let ends = |at: &usize| {
                    !line[at + 1 + port.len()..]
                        .starts_with(|it: char| it.is_alphanumeric() || ":]".contains(it))
                };
                let at = line.match_indices(&format!(":{port}")).map(|it| it.0).find(ends)?;
                line.replace_range(at + 1..=at + port.len(), &other.to_string());
            }
            _ if is_open => return None,
            _ => {}
        }
    }
    Some(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trial_opens_nothing_that_the_running_haproxy_has() {
        let loaded = "daemon\nstats socket /s\nbind *:80\nbind unix@/a\nmode http\n";
        assert_eq!(harmless(loaded, loaded), ("\n\n\n\nmode http\n".to_owned(), false));
        let (text, is_risky) =
            harmless("bind *:80 tfo\nbind unix@/a mode 600\nbind unix@/b\n", loaded);
        assert!(
            is_risky && text.ends_with(" tfo\n\nbind unix@/b\n") && !text.contains(":80 "),
            "{text}"
        );
    }
}
