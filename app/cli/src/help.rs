//! The top-level help: the first screen, and the topic `all`. Clap lays out the help of each command.

use crate::commands::GROUPS;
use clap::Command;
use std::ffi::OsString;

/// The everyday commands, on a screen of 80 columns and 24 rows.
const FIRST_SCREEN: &str = "\
{about}

Usage: {usage}

Everyday commands:
  dev       Try things on this machine, without configuration
  init      Create a secured cluster
  invite    Invite a machine or a person to the cluster
  join      Add this machine to a cluster
  nodes     List and remove the machines of the cluster
  run       Run a program, and keep it registered meanwhile
  services  List, find and register services
  route     Lead a host name or a port to a service
  drain     Take instances out of use gracefully
  dns       Make services resolve by name on this machine
  kv        Read and write the key-value store
  status    Show what needs attention
  why       Explain why an instance gets traffic or not
  history   List what changed, when and by whom
  snapshot  Save and restore backups

`{name} help all` lists all commands. `{name} COMMAND -h` shows examples.
Long flags take one dash or two.
";

/// The heading of the commands that integrations add.
const OTHERS: &str = "Work with other programs";

/// Gives the root of all commands the short help.
pub fn with_first_screen(root: Command) -> Command {
    root.help_template(FIRST_SCREEN)
}

/// The text of `help all`, if the arguments ask for it.
pub fn topic(tree: &Command, arguments: &[OsString]) -> Option<String> {
    match arguments {
        [_, help, topic] if help == "help" && topic == "all" => {
            Some(grouped(tree.clone()).render_help().to_string())
        }
        _ => None,
    }
}

/// Lists all commands by task. Clap has only one list for all of them.
fn grouped(root: Command) -> Command {
    let mut remaining: Vec<&Command> =
        root.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    let mut sections = String::new();

    for group in &GROUPS {
        let mut commands = Vec::new();
        for name in (group.define)(Command::default()).get_subcommands().map(Command::get_name) {
            commands.extend(remaining.extract_if(.., |command| command.get_name() == name));
        }
        sections += &section(group.heading, &commands);
    }
    sections += &section(OTHERS, &remaining);

    root.help_template(format!(
        "{{about}}\n\nUsage: {{usage}}\n\n{sections}Options:\n{{options}}{{after-help}}"
    ))
}

fn section(heading: &str, commands: &[&Command]) -> String {
    let mut text = format!("{heading}:\n");
    for command in commands {
        let about = command.get_about().map(ToString::to_string).unwrap_or_default();
        text += &format!("  {:<13}  {about}\n", command.get_name());
    }
    text + "\n"
}
