//! Holds every command, also those of integrations, to the convention of decision 0105.

use anyhow::{Result, ensure};
use blackbox::addresses::ClosedPort;
use blackbox::commands::{Cli, dev_agent};
use blackbox::expect::contains;

/// The replaced programs, which keep their own conventions.
const FOREIGN: &[&str] = &["haproxy-marathon-bridge", "marathon-lb", "servicerouter"];

/// The last words of the commands that report nothing: they act, run a program, or print a file.
const ACTIONS: &str = "\
    agent allow-join bootstrap completion create debug delete deregister dev event force-leave import init install \
    join keygen leave lock login logout mesos-dns-config monitor put recover recovery-secret register \
    register-ecs-task reload remove remove-peer render reset reset-time restart restore revoke rotate run save secure \
    set-agent-token set-config shut-out template transfer-leader uninstall write";

/// The help of a command.
struct Help {
    words: Vec<String>,
    text: String,
}

struct Rule {
    applies: fn(&Help) -> bool,
    /// What such a command must accept.
    spellings: &'static [&'static str],
}

const RULES: &[Rule] = &[
    Rule { applies: Help::reports, spellings: &["-format=json --json"] },
    Rule {
        applies: |help| help.has("--wait") || help.has("--timeout"),
        spellings: &["-wait", "-wait=5s"],
    },
    Rule {
        applies: |help| {
            // `flapping -release` and `kv put -release` take back nothing that the command has done.
            let releases_port = help.words == ["services", "port"];
            help.has("--reset")
                || help.has("--disable")
                || help.text.contains(" --remove[")
                || releases_port
        },
        spellings: &["-undo"],
    },
    Rule {
        applies: |help| help.has("--list") || help.subcommands().contains(&"list"),
        spellings: &["list", "ls"],
    },
];

impl Help {
    /// The first words of the entries in all lists.
    fn entries(text: &str) -> impl Iterator<Item = &str> {
        let lines = text.lines().filter_map(|line| line.strip_prefix("  "));
        lines.filter_map(|line| line.split([' ', '=', '[']).next()).filter(|word| !word.is_empty())
    }

    fn has(&self, flag: &str) -> bool {
        // A flag without a short name is indented by the room for one.
        let mut lines = self.text.lines().filter_map(|line| line.strip_prefix("      "));
        lines.any(|line| line.split([' ', '[']).next() == Some(flag))
    }

    fn subcommands(&self) -> Vec<&str> {
        let Some((_, rest)) = self.text.split_once("\nCommands:\n") else { return Vec::new() };
        let list = rest.split("\n\n").next().unwrap_or_default();

        Help::entries(list).filter(|name| *name != "help").collect()
    }

    fn reports(&self) -> bool {
        let is_group = self.text.contains(&format!("{} <COMMAND>\n", self.words.join(" ")));
        let is_action =
            ACTIONS.split(' ').any(|verb| self.words.last().is_some_and(|it| it == verb));

        !is_group && !is_action
    }

    /// What breaks the convention. No command runs, because each line ends with `-h`.
    fn faults(&self, cli: &Cli) -> Result<Vec<String>> {
        let mut faults = Vec::new();

        for rule in RULES.iter().filter(|rule| (rule.applies)(self)) {
            for spelling in rule.spellings {
                let words = self.words.iter().map(String::as_str).chain(spelling.split(' '));
                if cli.run(&Vec::from_iter(words.chain(["-h"])))?.code != 0 {
                    faults.push(format!("refuses {spelling}"));
                }
            }
        }

        if self.has("--id") && self.has("--node") && !self.text.contains("ID@NODE") {
            faults.push("takes no ID@NODE".to_owned());
        }

        // Clap wraps a long example without a backslash, so that it cannot be pasted.
        let examples = self.text.lines().skip_while(|line| *line != "Examples:").skip(1);
        let mut is_continued = false;
        for line in examples.take_while(|line| !line.is_empty()) {
            if !is_continued && !line.starts_with("  $ ") {
                faults.push(format!("has an example that is wider than 80 columns: {line:?}"));
            }
            is_continued = line.ends_with('\\');
        }
        Ok(faults)
    }
}

#[test]
#[ignore = "full tier: it starts the program several times for each command"]
fn every_command_follows_the_convention() -> Result<()> {
    let closed = ClosedPort::reserve()?;
    let cli = Cli::of(closed.addr).env("COLUMNS", "80");

    let all = cli.output(&["help", "all"])?;
    let names = Help::entries(&all).filter(|name| !name.starts_with(['-', '$']));
    let names = names.filter(|name| !FOREIGN.contains(name));
    let mut pending = Vec::from_iter(names.map(|name| vec![name.to_owned()]));

    let mut count = 0;
    let mut faults = Vec::new();
    while let Some(words) = pending.pop() {
        let text =
            cli.output(&Vec::from_iter(words.iter().map(String::as_str).chain(["-help"])))?;
        let help = Help { words, text };

        for name in help.subcommands() {
            pending.push([&help.words[..], &[name.to_owned()]].concat());
        }
        for fault in help.faults(&cli)? {
            faults.push(format!("`{}` {fault}", help.words.join(" ")));
        }
        count += 1;
    }

    ensure!(count > 150, "only {count} commands were found");
    ensure!(faults.is_empty(), "see app/cli/src/convention.rs:\n{}", faults.join("\n"));
    Ok(())
}

#[test]
fn commands_name_an_instance_alike() -> Result<()> {
    let (server, cli) = dev_agent()?;
    for (id, address) in [("-id=db-1", "-address=10.0.0.1"), ("-id=db-2", "-address=10.0.0.2")] {
        cli.output(&["services", "register", "-name=db", id, address, "-port=1"])?;
    }

    let found =
        cli.output(&["services", "find", "db.service.consul", "-min=2", "-wait", "-json"])?;
    let found: serde_json::Value = serde_json::from_str(&found)?;
    let node = found[0]["Node"].as_str().unwrap_or_default();
    let [first, second] = ["db-1", "db-2"].map(|id| format!("{id}@{node}"));

    cli.prints(&["services", "find", &second], "10.0.0.2:1\n")?;
    cli.prints(&["weight", &second, "3"], "Set the weight 3; instances selected now: 1\n")?;
    contains(&cli.output(&["weight", "list"])?, &["db-2"])?;
    cli.prints(&["weight", &second, "-undo"], "Removed the weight\n")?;

    let history = cli.run(&["history", &second])?;
    ensure!(history.out.contains("db-2") && history.err.contains("all instances"), "{history:?}");

    cli.output(&["drain", &second, "-wait=1m"])?;
    let why = cli.run(&["why", "-as=dns", &second])?;
    ensure!(why.code == 2 && why.out.contains("db-2 on") && !why.out.contains("db-1"), "{why:?}");
    cli.output(&["why", "-as=dns", &first])?;

    let enabled = "Service maintenance is now enabled for \"db-1\"\n";
    cli.prints(&["maint", "-enable", "-service", &first], enabled)?;
    cli.prints(&["services", "deregister", "-id", &first], "Deregistered service: db-1\n")?;

    cli.run(&["services", "deregister", "-id=db-2@elsewhere"])?.has_error(1, &["rutter drain"])?;

    cli.output(&["services", "register", "-name=mail", "-id=mail@home"])?;
    cli.prints(&["services", "deregister", "-id=mail@home"], "Deregistered service: mail@home\n")?;

    server.stop()
}

#[test]
fn list_names_a_service_only_if_there_is_one() -> Result<()> {
    let (server, cli) = dev_agent()?;
    cli.output(&["services", "port", "web", "10001"])?;
    contains(&cli.output(&["services", "port", "ls"])?, &["web", "10001"])?;

    cli.output(&["services", "port", "ls", "10002"])?;
    cli.prints(&["services", "port", "ls"], "10002\n")?;

    server.stop()
}

#[test]
fn list_and_undo_reach_the_agent_as_the_commands_own_request() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let output = |line: &str| cli.output(&Vec::from_iter(line.split(' ')));

    output("services register -name=web -address=10.0.0.1 -port=1")?;
    output("drain -force web -tag=blue")?;
    contains(&output("drain list web -json")?, &["blue"])?;
    ensure!(!output("drain ls db -json")?.contains("blue"));
    for listing in ["flapping", "maint", "members", "operator silence", "sinks", "sources"] {
        ensure!(output(&format!("{listing} list"))? == output(listing)?, "{listing}");
    }

    output("services min-healthy web 3")?;
    ensure!(output("services min-healthy web -undo")? == "0\n");

    output("route allow shop.example web api")?;
    ensure!(cli.run(&["route", "allow", "shop.example", "-undo"])?.code == 1);
    let rules = output("route allow shop.example api -undo")?;
    ensure!(rules.contains("web") && !rules.contains("api"), "{rules}");

    server.stop()
}

#[test]
fn a_flag_that_a_file_overrides_gets_a_warning() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let directory = tempfile::tempdir()?;
    let file = directory.path().join("web.json");
    std::fs::write(&file, r#"{ "service": { "name": "web", "port": 80 } }"#)?;

    let file = file.display().to_string();
    let registered = cli.run(&["services", "register", "-port=81", "-address=10.0.0.1", &file])?;
    contains(&registered.err, &["the file's port 80 applies, and not 81"])?;
    ensure!(registered.code == 0 && !registered.err.contains("address"), "{registered:?}");

    server.stop()
}

#[test]
fn a_variable_may_have_our_name_but_consuls_comes_first() -> Result<()> {
    let (server, cli) = dev_agent()?;
    let closed = ClosedPort::reserve()?;

    Cli::new()
        .env("RUTTER_HTTP_ADDR", &server.http.to_string())
        .output(&["kv", "put", "a", "1"])?;
    cli.env("RUTTER_HTTP_ADDR", &closed.addr.to_string()).prints(&["kv", "list"], "a\n")?;

    server.stop()
}
