//! Runs the examples of a page in namespaces of their own.
//!
//! The namespaces have their own network, processes and host name, so the printed ports are free, and everything that
//! an example starts ends with the page.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;

use super::{Admission, Example, Machine, Page, Setup};
use crate::binary::rutter;
use crate::files::copy_directory;

/// Separates the outputs of two commands.
const MARK: &str = "-----8<-----";

/// How long a page may take, in seconds, on a busy machine too.
const LIMIT: &str = "240";

/// Prints the summary only if something still needs attention after the time that `# after a moment` allows.
const IS_CONTENT: &str = r#"summary=$(rutter status -wait=30s 2>&1) || echo "$summary""#;

/// How many lines of each agent's log a failure shows.
const LOG_LINES: usize = 8;

impl Page {
    /// Runs the examples, in a copy of the directory `files` or in an empty one.
    ///
    /// Fails with each example that prints something else than the page shows, and if `rutter status` is not content
    /// on a machine of a joined cluster afterwards.
    pub fn check(&self, files: Option<&Path>) -> Result<()> {
        let mut examples = self.examples.clone();
        if matches!(self.setup, Setup::Joined(_)) {
            examples.push(Example::silent(Machine::Server, IS_CONTENT));
            examples.push(Example::silent(Machine::Own, IS_CONTENT));
        }

        let scratch = TempDir::with_prefix("rutter-manual-")?;
        let scratch = scratch.path();
        self.prepare(scratch, files)?;
        fs::write(scratch.join("script"), script(&self.setup, &examples, scratch))?;
        let printed = shell(scratch)?;

        let mut outputs = printed.split(MARK);
        let of_setup = outputs.next().unwrap_or_default();
        ensure!(of_setup.is_empty(), "the setup failed:\n{of_setup}\n{}", logs(scratch));

        let mut wrong = Vec::new();
        for (example, output) in examples.iter().zip(outputs.by_ref()) {
            if !example.fits(output) {
                wrong.push(difference(example, output));
            }
        }
        if outputs.next().is_none() {
            wrong.push("the shell ended early, or ran out of time".to_owned());
        }

        ensure!(wrong.is_empty(), "{}\n{}", wrong.join("\n"), logs(scratch));
        Ok(())
    }

    /// Writes the programs and the files that the script expects.
    fn prepare(&self, scratch: &Path, files: Option<&Path>) -> Result<()> {
        let bin = scratch.join("bin");
        fs::create_dir(&bin)?;
        for name in ["rutter", "consul"] {
            std::os::unix::fs::symlink(std::path::absolute(rutter())?, bin.join(name))?;
        }
        crate::aws::write_command(&bin.join("aws"))?;

        let here = scratch.join("here");
        fs::create_dir(&here)?;
        if let Some(files) = files {
            copy_directory(files, &here)?;
        }

        for file in self.placed_files() {
            let directory = scratch.join(file.machine.name()).join("config");
            fs::create_dir_all(&directory)?;
            fs::write(directory.join(file.name), file.text)?;
        }

        // Without a terminal, curl would print a progress bar.
        fs::write(scratch.join(".curlrc"), "silent\nshow-error\nmax-time=30\n")?;
        fs::write(scratch.join("machines.sh"), include_str!("machines.sh"))?;
        Ok(())
    }
}

fn difference(example: &Example, output: &str) -> String {
    let Example { machine, command, prints } = example;
    let prints = prints.join("\n");

    format!("{}$ {command}\n--- the page\n{prints}\n--- the output\n{output}", machine.name())
}

/// The ends of the agents' logs.
fn logs(scratch: &Path) -> String {
    let mut ends = Vec::new();
    for name in [Machine::Server, Machine::Own].map(Machine::name) {
        let Ok(log) = fs::read_to_string(scratch.join(format!("{name}.log"))) else { continue };
        let lines = Vec::from_iter(log.lines());
        let end = lines[lines.len().saturating_sub(LOG_LINES)..].join("\n");
        ends.push(format!("--- the log of {name}\n{end}"));
    }

    ends.join("\n")
}

fn script(setup: &Setup, examples: &[Example], scratch: &Path) -> String {
    let start = match setup {
        Setup::Nothing => ONE_MACHINE.to_owned(),
        Setup::Agent(command) => start_agent(command),
        Setup::Joined(admission) => start_cluster(admission),
    };

    let mut steps = vec![format!("scratch='{}'\n{start}", scratch.display())];
    for example in examples {
        let status = r#"status=$?; test $status = 0 || echo "(status $status)""#;
        let command = format!("{}\n{status}", example.for_shell());
        steps.push(match example.machine {
            Machine::Server => on_server(&command),
            Machine::Own => command,
        });
    }

    steps.iter().map(|step| format!("{step}\nprintf %s '{MARK}'\n")).collect::<Vec<_>>().concat()
}

const ONE_MACHINE: &str = "ip link set lo up || exit\nhostname n1 || exit";

fn start_agent(command: &str) -> String {
    let services = match command.starts_with("rutter dev") {
        true => "consul hello",
        false => "consul",
    };

    format!(
        r#"{ONE_MACHINE}
           {command} > "$scratch/n1.log" 2>&1 &
           for service in {services}; do
             until curl --fail "http://127.0.0.1:8500/v1/health/service/$service?passing" 2>&1 | grep -q Node; do
               kill -0 $! || exit
               sleep 0.05
             done
           done"#
    )
}

fn start_cluster(admission: &Admission) -> String {
    let invite = admission.invite.as_deref().unwrap_or_default();
    let join = admission.join.as_deref().unwrap_or_default();

    let create = on_server(&format!(
        r#"set_up init || exit
           rutter invite {invite} > "$scratch/invitation" 2>> "$scratch/s1.log" || exit"#
    ));
    // A reader begins when the server lists the machine.
    let settle = on_server("rutter status -ready -wait -members=2 > /dev/null 2>&1");

    format!(
        r#". "$scratch/machines.sh"
           connect_machines || exit
           {create}
           set_up join -invitation-file="$scratch/invitation" {join} || exit
           {settle}"#
    )
}

fn on_server(commands: &str) -> String {
    format!("on_s1 <<'END OF THE ORDER'\n{commands}\nEND OF THE ORDER")
}

/// Runs the script in its own namespaces, which end with it.
fn shell(scratch: &Path) -> Result<String> {
    let mut paths = vec![scratch.join("bin")];
    paths.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
    paths.extend(["/usr/sbin", "/sbin"].map(Into::into));

    let as_root = nix::unistd::geteuid().is_root();
    let mut command = Command::new("timeout");
    command.args(["--kill-after=5", LIMIT, "unshare"]).args((!as_root).then_some("-r"));
    command.args(["--net", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    command.args(["sh", "-c", "exec sh \"$0\" 2>&1"]).arg(scratch.join("script"));

    command.env("PATH", std::env::join_paths(paths)?).env("HOME", scratch);
    command.current_dir(scratch.join("here"));
    // With these, `rutter init` would save credentials outside that home directory.
    command.env_remove("XDG_CONFIG_HOME").env_remove("SUDO_USER");
    for (name, _) in std::env::vars_os() {
        if ["CONSUL_", "RUTTER_HTTP_"].iter().any(|it| name.to_string_lossy().starts_with(it)) {
            command.env_remove(name);
        }
    }
    command.env("NO_COLOR", "1").stdin(Stdio::null());

    let output = command.output().context("unshare, with a network of its own")?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}
