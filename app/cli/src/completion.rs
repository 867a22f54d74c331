//! `rutter completion`, and Consul's two flags that install it in the startup files of shells.

use super::failure::Outcome;
use super::output;
use clap::{Args, ValueEnum};
use clap_complete::Shell;
use std::ffi::OsString;
use std::path::{Path, PathBuf};

/// Prints a shell completion script.
#[derive(Args)]
#[command(
    after_help = "Examples:\n  $ rutter completion bash > /tmp/rutter.bash\n  $ rutter completion fish > /tmp/rutter.fish"
)]
pub struct Completion {
    /// The shell
    #[arg(value_enum)]
    shell: SupportedShell,
}

/// The supported shells.
#[derive(ValueEnum, Debug, Clone, Copy, PartialEq, Eq)]
enum SupportedShell {
    Bash,
    Zsh,
    Fish,
}

impl SupportedShell {
    /// Adds the spelling with one dash to the long flags in a line of clap's script.
    ///
    /// The manual shows that spelling, and clap's scripts would complete nothing after `-rec`.
    fn with_one_dash(self, line: &str) -> String {
        let flags = |text: &str| {
            Vec::from_iter(
                text.split([' ', '"']).filter(|it| it.starts_with("--")).map(|it| &it[1..]),
            )
            .join(" ")
        };
        match (self, line.trim_start()) {
            (SupportedShell::Bash, text) if text.starts_with("opts=\"-") => {
                line.replacen('"', &format!("\"{} ", flags(text)), 1)
            }
            (SupportedShell::Bash, text) if text.starts_with("--") && text.ends_with(')') => {
                line.replacen(')', &format!("|{}", flags(text)), 1)
            }
            (SupportedShell::Zsh, text)
                if (text.starts_with("'--") || text.starts_with("'*--"))
                    && text.ends_with("' \\") =>
            {
                format!("{line}\n{}", line.replacen("--", "-", 1))
            }
            (SupportedShell::Fish, text) if text.starts_with("complete ") => match text
                .split_once(" -l ")
            {
                Some((before, after)) => {
                    format!("{before} -o {} -l {after}", after.split(' ').next().unwrap_or(after))
                }
                None => line.to_owned(),
            },
            _ => line.to_owned(),
        }
    }
}

impl Completion {
    /// Prints the script.
    pub fn run(self, mut tree: clap::Command, invoked_as: &str) -> Outcome {
        let shell = match self.shell {
            SupportedShell::Bash => Shell::Bash,
            SupportedShell::Zsh => Shell::Zsh,
            SupportedShell::Fish => Shell::Fish,
        };
        let mut script = Vec::new();
        clap_complete::generate(shell, &mut tree, invoked_as, &mut script);
        let script = String::from_utf8_lossy(&script);
        let lines = Vec::from_iter(script.lines().map(|line| self.shell.with_one_dash(line)));
        output::print_bytes(lines.join("\n").trim_end().as_bytes());
        Ok(())
    }
}

/// A change to the startup files of shells.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Change {
    /// Add the line that loads the completion script.
    Install,
    /// Remove it.
    Uninstall,
}

/// The change requested by `-autocomplete-install` or `-autocomplete-uninstall`.
pub fn requested_change(arguments: &[OsString]) -> Option<Change> {
    match arguments.get(1)?.to_str()?.strip_prefix('-')?.trim_start_matches('-') {
        "autocomplete-install" => Some(Change::Install),
        "autocomplete-uninstall" => Some(Change::Uninstall),
        _ => None,
    }
}

/// Changes `.bashrc` and `.zshrc`, as far as they exist.
pub fn change_startup_files(requested: Change, name: &str) -> Outcome {
    let home = std::env::var_os("HOME").map(PathBuf::from).ok_or("HOME is not set".to_owned())?;
    let files = [(".bashrc", "bash"), (".zshrc", "zsh")];
    let mut changed = false;
    for (file, shell) in files {
        let file = home.join(file);
        if file.is_file() {
            let line = format!("source <({name} completion {shell})");
            change(&file, &line, requested)
                .map_err(|error| format!("cannot change {}: {error}", file.display()))?;
            changed = true;
        }
    }
    match changed {
        true => Ok(()),
        false => Err("Did not find any shells to install".into()),
    }
}

fn change(file: &Path, line: &str, requested: Change) -> std::io::Result<()> {
    let text = std::fs::read_to_string(file)?;
    let mut lines: Vec<&str> = text.lines().filter(|known| *known != line).collect();
    if requested == Change::Install {
        lines.push(line);
    }
    let mut text = lines.join("\n");
    text.push('\n');
    std::fs::write(file, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_is_added_once_and_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = dir.path().join(".bashrc");
        std::fs::write(&file, "alias x=y\n").expect("written");
        for _ in 0..2 {
            change(&file, "source it", Change::Install).expect("is changed");
            assert_eq!(std::fs::read_to_string(&file).expect("is read"), "alias x=y\nsource it\n");
        }
        change(&file, "source it", Change::Uninstall).expect("is changed");
        assert_eq!(std::fs::read_to_string(&file).expect("is read"), "alias x=y\n");
    }
}
