//! Runs the script `play` of an example, which starts real programs on a machine of its own.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};

use crate::binary::{rutter, workspace};
use crate::manual::{Example, Page, fits};
use crate::server::{Launch, Process};
use crate::tools::{require, skip};

/// How long a script may take on a busy machine.
pub const PLAY: Duration = Duration::from_secs(120);

/// A script that runs. Its files are in a directory of the test.
pub struct Play {
    /// How it was started.
    pub launch: Launch,
    /// Its first process.
    pub process: Process,
    script: PathBuf,
}

/// The output of each command in a script's `output` that begins with `command`, as one line with single spaces.
pub fn outputs_of(output: &str, command: &str) -> Vec<String> {
    let mut outputs = Vec::new();
    for run in output.split("\n$ ").filter(|run| run.starts_with(command)) {
        // A line with `#` introduces the next command.
        let lines = run.lines().skip(1).take_while(|line| !line.starts_with("# "));
        let words: Vec<&str> = lines.flat_map(str::split_whitespace).collect();
        outputs.push(words.join(" "));
    }
    outputs
}

impl Play {
    /// Starts a script, if these programs are installed and network namespaces are allowed here. `prepare` adds what else
    /// it needs, such as a variable.
    pub fn start(
        script: &str,
        tools: &[&str],
        prepare: impl FnOnce(Launch) -> Launch,
    ) -> Result<Play> {
        require(tools);
        let network = Command::new("unshare")
            .args(["--net", "--mount", "--pid", "--fork", "true"])
            .output()?;
        if !network.status.success() {
            skip("no private network");
        }
        let script = workspace().join(script);
        let launch = Launch::bare(&[]).program(&script).env("RUTTER_BIN", rutter());
        let temporary = launch.dir().join("tmp");
        std::fs::create_dir(&temporary)?;
        let launch = prepare(launch.env("TMPDIR", temporary));
        Ok(Play { process: launch.spawn()?, launch, script })
    }

    /// Waits for its end and returns its output. It must succeed, print each command of its README, and leave no file.
    pub fn finish(mut self, limit: Duration) -> Result<String> {
        let status = self.process.wait_end(limit)?;
        let output = self.process.output();
        ensure!(status.success(), "{status}:\n{output}");
        let readme = std::fs::read_to_string(self.script.with_file_name("README.md"))?;
        for Example { command, .. } in Page::read(&readme).examples {
            let mut commands = output.lines().filter_map(|line| line.strip_prefix("$ "));
            let is_run = command == "./play" || commands.any(|run| fits(&command, run));
            ensure!(is_run, "the README has `{command}`, which is not in:\n{output}");
        }
        self.left_no_file()?;
        Ok(output)
    }

    /// Requires that its temporary directory is empty.
    pub fn left_no_file(&self) -> Result<()> {
        ensure!(std::fs::read_dir(self.launch.dir().join("tmp"))?.count() == 0, "files are left");
        Ok(())
    }
}
