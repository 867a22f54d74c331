//! The top-level help, which lists the commands by task. Clap has only one list for all of them.

use clap::Command;

struct Group {
    heading: &'static str,
    commands: &'static str,
}

const GROUPS: &[Group] = &[
    Group { heading: "Start an agent", commands: "dev init agent validate reload restart" },
    Group { heading: "Register and find services", commands: "run services catalog watch dns" },
    Group { heading: "Deploy", commands: "route drain weight maint converge flapping" },
    Group {
        heading: "Find out what is wrong",
        commands: "status why doctor sources sinks history diff blame monitor info debug",
    },
    Group { heading: "Store and coordinate", commands: "kv lock event config" },
    Group {
        heading: "Operate a cluster",
        commands: "members nodes invite join reset leave force-leave rtt operator snapshot import",
    },
    Group {
        heading: "Secure a cluster",
        commands: "acl credentials login logout tls connect intention keygen keyring",
    },
    Group { heading: "About this program", commands: "version completion" },
];

/// The heading of the commands that integrations add.
const OTHERS: &str = "Work with other programs";

/// Gives the root of all commands the grouped help.
pub fn grouped(root: Command) -> Command {
    let mut remaining: Vec<&Command> =
        root.get_subcommands().filter(|command| !command.is_hide_set()).collect();
    let mut sections = String::new();

    for group in GROUPS {
        let mut commands = Vec::new();
        for name in group.commands.split(' ') {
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
