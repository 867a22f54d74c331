//! Command lines that are valid, but probably not what was meant: an unset variable, or a flag that is taken as data.
//!
//! A slip in a command that changes something is an error, and each error names the way to do the same on purpose. Other
//! slips get a warning, and so do all under the name `consul`, whose scripts may rely on them (decision 0105).

#[cfg(test)]
mod tests;

use crate::convention::is_list;
use crate::dialect::Dialect;
use crate::failure::Outcome;
use crate::line::{Flag, Line};
use crate::{progress, status};
use std::ffi::OsString;

/// A command, and those of its flags for which an empty value selects more, or erases something.
type Guarded = (&'static str, &'static str);

/// The commands that change something. A parent stands for its subcommands, apart from the [`READING_VERBS`], and the
/// first row that matches applies. A flag that refuses an empty value by itself is not listed.
const CHANGING: &[Guarded] = &[
    ("access-key", ""),
    ("acl auth-method update", "config"),
    ("acl binding-rule", "selector"),
    ("acl policy update", "id name rules"),
    ("acl role update", "id name"),
    ("acl", ""),
    ("config", ""),
    ("connect", ""),
    ("credentials", ""),
    ("drain", ""),
    ("event", "node service tag"),
    ("flapping", ""),
    ("force-leave", ""),
    ("haproxy reload", ""),
    ("import consul", "prefix consul-datacenter"),
    ("init", ""),
    ("intention", ""),
    ("invite", ""),
    ("join", ""),
    ("keyring", ""),
    ("kv import", "prefix"),
    ("kv", ""),
    ("leave", ""),
    ("lock", ""),
    ("logout", ""),
    ("maint", "service"),
    ("nodes", ""),
    ("operator raft transfer-leader", "id"),
    ("operator silence", "node service component"),
    ("operator", ""),
    ("reload", ""),
    ("reset", ""),
    ("restart", ""),
    ("route set", "group port"),
    ("route", ""),
    ("run", ""),
    ("services register", "id"),
    ("services", ""),
    ("sinks remove", ""),
    ("snapshot restore", ""),
    ("sources remove", "node"),
    ("weight", "id node tag"),
];

/// The last words of the subcommands that only read.
const READING_VERBS: &str =
    "check export find get get-config health instances list list-peers match preview read state";

/// The selectors of the commands that only read.
const READING: &[Guarded] = &[
    ("catalog nodes", "service filter"),
    ("catalog services", "node"),
    ("config list", "filter"),
    ("diff", "service node"),
    ("history", "service node"),
    ("members", "status filter"),
    ("route list", "service"),
    ("watch", "tag filter"),
    ("why", "tag"),
];

/// The flags of all commands that select where a change goes.
const TARGETS: [&str; 2] = ["http-addr", "datacenter"];

/// The commands that take `list` for a name, and what their user can do instead.
const TAKE_LIST_AS_NAME: &[(&str, &str)] = &[
    ("route domains", "leave it out to list all domains"),
    ("services min-healthy", "`status` lists the services that are below their minimum"),
];

/// What is suspicious about a command line.
#[derive(Debug, Default)]
pub struct Slips {
    /// The slips that could destroy data or take something out of service.
    harmful: Vec<String>,
    harmless: Vec<String>,
}

/// Finds the slips in a line.
pub fn find(line: &Line<'_>) -> Slips {
    let mut found = Vec::from_iter(hint(line));
    found.extend(flag_taken_as_value(line));

    // Whoever types `--` knows that data follows.
    if !line.words.iter().any(|word| word == "--") {
        found.extend(flag_taken_as_data(line));
    }

    let mut harmless = Vec::from_iter(list_taken_as_name(line));
    let Some(guarded) = guarded_flags_of_change(line) else {
        harmless.extend(found);
        harmless.extend(empty_selectors_of_read(line));
        return Slips { harmful: Vec::new(), harmless };
    };

    found.extend(empty_flags(line, guarded));
    found.extend(empty_argument(line));
    found.extend(mangled_program(line));
    Slips { harmful: found, harmless }
}

/// Prints the warnings, or fails if the command must not run.
pub fn report(slips: &Slips, dialect: Dialect) -> Outcome {
    if dialect == Dialect::Rutter
        && let Some(slip) = slips.harmful.first()
    {
        return Err(format!("{slip}. Nothing was changed.").into());
    }

    progress::warn(&slips.harmful);
    progress::warn(&slips.harmless);
    Ok(())
}

/// Explains `-wait 30s`, also for a line that clap refuses. The flag's value is optional, so the next word is an argument.
pub fn hint(line: &Line<'_>) -> Option<String> {
    line.definition("wait")?;

    let flag = line.flags.iter().find(|flag| flag.name == "wait" && flag.value.is_none())?;
    let next = line.words.get(flag.position + 1)?.to_str()?;

    // A bare number, such as a port or a weight, may well follow the flag.
    let is_duration = next.ends_with(char::is_alphabetic) && status::duration(next).is_ok();
    if !is_duration {
        return None;
    }

    Some(format!("{next} is taken as an argument; to limit the wait, write -wait={next}"))
}

/// The flags that must not be empty; `None` if the command only reads.
fn guarded_flags_of_change(line: &Line<'_>) -> Option<&'static str> {
    let verb = line.path.last()?;
    if READING_VERBS.split(' ').any(|reading| reading == *verb) {
        return None;
    }

    let is_below = |command: &str| line.path.starts_with(&Vec::from_iter(command.split(' ')));
    CHANGING.iter().find(|(command, _)| is_below(command)).map(|(_, flags)| *flags)
}

/// Whether a flag has an empty value, which is usually a variable that was not set.
fn is_empty(line: &Line<'_>, name: &str) -> bool {
    line.flags.iter().any(|flag| flag.name == name && flag.value.as_deref() == Some(""))
}

fn empty_flags(line: &Line<'_>, guarded: &str) -> Vec<String> {
    // `invite` and `init` have a `-datacenter` of their own.
    let is_target = |name: &&str| {
        line.definition(name).is_some_and(|flag| flag.get_help_heading() == Some("Connection"))
    };
    let names = guarded.split_whitespace().chain(TARGETS.into_iter().filter(is_target));

    let describe = |name| {
        let advice = match name {
            "service" if line.is("maint") => "leave the flag out to select the whole node",
            "rules" => "to erase the rules, pass -rules=@/dev/null",
            "selector" if line.is("acl binding-rule update") => "to erase it, use -no-merge",
            _ => "give it a value, or leave it out",
        };
        format!("-{name} is empty; {advice}")
    };
    names.filter(|name| is_empty(line, name)).map(describe).collect()
}

fn empty_selectors_of_read(line: &Line<'_>) -> Vec<String> {
    let selectors = READING.iter().filter(|(command, _)| line.is(command));
    let names = selectors.flat_map(|(_, flags)| flags.split(' '));

    let mut warnings = Vec::new();
    for name in names.filter(|name| is_empty(line, name)) {
        warnings.push(format!("-{name} is empty, so it does not restrict the selection"));
    }

    let lists_keys = line.flag("recurse").is_some() || line.flag("keys").is_some();
    let reads_prefix =
        line.is("kv export") || line.is("kv list") || (line.is("kv get") && lists_keys);
    if reads_prefix && line.arguments.iter().any(|word| word.is_empty()) {
        warnings.push("the prefix is empty, so this selects all keys".to_owned());
    }
    warnings
}

fn empty_argument(line: &Line<'_>) -> Option<String> {
    let arguments = &line.arguments;

    let slip = match line.path.join(" ").as_str() {
        "kv delete" if line.is_on("recurse") && !line.is_on("all") => {
            // The command drops a leading slash, so `$UNSET/` is as empty as a missing prefix.
            let selects_all = arguments.iter().all(|word| word.is_empty() || word == "/");
            selects_all.then_some("an empty prefix selects all keys; to delete them, pass -all")
        }
        // The next arguments belong to the program.
        "lock" if arguments.first()?.is_empty() => {
            Some("the prefix is empty; for the root, write /")
        }
        "lock" => arguments.get(1)?.is_empty().then_some("the program is empty"),
        // `HOST/$UNSET` names the whole site, and `HOST/PATH/` only its path. A pasted URL may end with a slash.
        "route set" | "route remove" if lacks_path(arguments.first()?) => {
            Some("the path is empty; for the whole site, leave out the slash")
        }
        "weight" => {
            let name = arguments.first()?.to_str()?;
            let is_partial = name.is_empty() || name.starts_with('@') || name.ends_with('@');
            is_partial.then_some("the service or the node is empty; write SERVICE or SERVICE@NODE")
        }
        "acl set-agent-token" => {
            let is_empty = arguments.get(1)?.is_empty();
            is_empty.then_some("the token is empty; to remove the agent's token, pass @/dev/null")
        }
        // These take any data, or judge an empty argument themselves.
        "event" | "kv delete" | "kv import" | "kv put" | "run" => None,
        _ => {
            let has_empty = arguments.iter().any(|word| word.is_empty());
            has_empty.then_some("an argument is empty; give it a value, or leave it out")
        }
    };
    slip.map(str::to_owned)
}

fn lacks_path(name: &OsString) -> bool {
    name.to_str().and_then(|name| name.strip_suffix('/')).is_some_and(|host| !host.contains('/'))
}

/// Finds `lock NAME sh -c 'exit 3'`. As in Consul, the words are joined for a shell, which splits the quoted word again.
fn mangled_program(line: &Line<'_>) -> Option<String> {
    if !line.is("lock") || line.flag("shell").is_some() {
        return None;
    }

    let mut words = line.arguments.get(2..)?.iter().filter_map(|word| word.to_str());
    let word = words.find(|word| word.contains(char::is_whitespace))?;

    Some(format!(
        "a shell would split the argument {word:?}; pass -shell=false, or give the whole command as one argument"
    ))
}

fn list_taken_as_name(line: &Line<'_>) -> Option<String> {
    let (_, advice) = TAKE_LIST_AS_NAME.iter().find(|(command, _)| line.is(command))?;

    match &line.arguments[..] {
        [word] if word.to_str().is_some_and(is_list) => {
            Some(format!("{} is taken as a name; {advice}", word.display()))
        }
        _ => None,
    }
}

/// Whether the command has a flag with this name or alias.
fn has_flag(line: &Line<'_>, name: &str) -> bool {
    matches!(name, "h" | "help") || line.definition(name).is_some()
}

/// Whether a word, as it was typed, is one of the command's flags.
fn is_own_flag(line: &Line<'_>, word: &str) -> bool {
    let Some(flag) = word.strip_prefix('-') else { return false };
    let name = flag.trim_start_matches('-').split('=').next().unwrap_or_default();

    has_flag(line, name)
}

/// Finds `-reason $UNSET -service=web`, in which the first flag swallows the second.
fn flag_taken_as_value(line: &Line<'_>) -> Option<String> {
    let mut separate = line.flags.iter().filter(|flag| flag.is_value_separate);

    separate.find_map(|Flag { name, value, .. }| {
        let value = value.as_deref().filter(|value| is_own_flag(line, value))?;

        Some(format!(
            "{value} is taken as the value of -{name}; if you mean that, write -{name}={value}"
        ))
    })
}

/// Finds a flag that a command with free arguments, such as `kv put`, takes for one of them.
fn flag_taken_as_data(line: &Line<'_>) -> Option<String> {
    let mut names = line.command.get_positionals().filter_map(clap::Arg::get_value_names).flatten();
    if names.any(|name| name == "PROGRAM" || name == "COMMAND") {
        // A program has flags of its own, and a flag in its place fails to run.
        return None;
    }

    // Clap itself refuses an unknown flag unless an argument may begin with a dash.
    if !line.command.get_positionals().any(clap::Arg::is_allow_hyphen_values_set) {
        return None;
    }

    if let Some(Flag { name, .. }) = line.flags.iter().find(|flag| !has_flag(line, &flag.name)) {
        return Some(format!(
            "the unknown flag -{name} is taken as an argument; if you mean that, put -- before it"
        ));
    }

    let mut words = line.arguments.iter().filter_map(|word| word.to_str());
    let word = words.find(|word| is_own_flag(line, word))?;
    Some(format!(
        "{word} is taken as a value, because it follows an argument; put flags first, or -- before the arguments"
    ))
}
